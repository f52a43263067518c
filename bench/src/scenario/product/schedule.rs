//! When the visits and the turns of a round begin.
//!
//! The measured time is a window into a steady load. Answers are shortened outside of it, so that
//! a round spends little time on its warm-up and none on its end.

use std::ops::Range;
use std::time::Duration;

use histories::dice::Dice;

use crate::options::Product;
use crate::scenario::product::store::{Chat, Result, SIDEBAR_CHATS};
use crate::scenario::seconds;

pub(crate) const TOKEN_GAP: Duration = Duration::from_millis(20);
const WARMUP_MAX: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy)]
pub(crate) struct Schedule {
    users: usize,
    answers: u32,
    visits: u32,
    /// The time of a whole answer.
    answer: Duration,
    warmup: Duration,
    length: Duration,
}

/// A visit or a turn.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Arrival {
    pub(super) number: usize,
    pub(super) chat: Chat,
    /// From the start of the round.
    pub(crate) planned: Duration,
    /// A visit has none.
    pub(crate) tokens: u32,
}

impl Schedule {
    /// # Errors
    /// If the measured time is not valid.
    pub(crate) fn new(options: &Product) -> Result<Schedule> {
        let answer = TOKEN_GAP * options.tokens;
        Ok(Schedule {
            users: options.users.get() as usize,
            answers: options.answers.get(),
            visits: options.visits,
            answer,
            warmup: answer.min(WARMUP_MAX),
            length: seconds(options.seconds)?,
        })
    }

    pub(crate) fn measured(self) -> Range<Duration> {
        self.warmup..self.warmup + self.length
    }

    pub(super) fn visits(self, round: u64) -> impl Iterator<Item = Arrival> {
        self.arrivals(2 * round, Duration::from_secs(1) / self.visits, self.measured().end)
    }

    pub(crate) fn turns(self, round: u64) -> impl Iterator<Item = Arrival> {
        let Schedule { answer, warmup, length, .. } = self;
        // A steady load would begin one answer before the measured time.
        self.arrivals(2 * round + 1, answer / self.answers, answer + length).map(move |turn| {
            let planned = match turn.planned.checked_sub(answer) {
                Some(measured) => warmup + measured,
                None => warmup.mul_f64(turn.planned.div_duration_f64(answer)),
            };
            let end = warmup + turn.planned.min(length);
            let tokens = end.saturating_sub(planned).as_micros().div_ceil(TOKEN_GAP.as_micros());
            Arrival { planned, tokens: tokens.try_into().expect("an answer is short"), ..turn }
        })
    }

    /// One in each interval, at a random time and with a random chat.
    fn arrivals(
        self,
        seed: u64,
        interval: Duration,
        end: Duration,
    ) -> impl Iterator<Item = Arrival> {
        let mut dice = Dice::unsalted(seed);
        let all = (0_usize..).map(move |number| {
            let planned = interval.mul_f64(number as f64 + dice.below(1_000_000) as f64 / 1e6);
            let chat = Chat { user: dice.index(self.users), number: dice.index(SIDEBAR_CHATS) };
            Arrival { number, chat, planned, tokens: 0 }
        });
        all.take_while(move |arrival| arrival.planned < end)
    }
}
