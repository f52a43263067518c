//! The time at which each token is due.
//!
//! The answers take turns, which spreads their phases evenly. Times are whole milliseconds, so that
//! the generator's timer fires at most a thousand times a second. Each answer begins with a token 0
//! that precedes the timetable.

use std::num::NonZeroU32;
use std::time::Duration;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Timetable {
    answers: u64,
    /// Tokens a second of all answers together.
    pub(crate) rate: u64,
    pub(crate) warmup: Duration,
    pub(crate) end: Duration,
    /// The number of scheduled tokens of all answers.
    pub(crate) tokens: u64,
}

impl Timetable {
    /// A timetable for answers with `rate` tokens a second each.
    pub(crate) fn new(
        answers: NonZeroU32,
        rate: NonZeroU32,
        warmup: Duration,
        measured: Duration,
    ) -> Timetable {
        let (answers, end) = (u64::from(answers.get()), warmup + measured);
        let rate = answers * u64::from(rate.get());
        Timetable { answers, rate, warmup, end, tokens: (millis(end) * rate).div_ceil(1_000) }
    }

    pub(crate) fn answers(&self) -> usize {
        usize::try_from(self.answers).expect("it was a u32")
    }

    /// The time of a scheduled token, by its number among all answers; `None` after the last.
    pub(crate) fn time(&self, number: u64) -> Option<Duration> {
        (number < self.tokens).then(|| Duration::from_millis(number * 1_000 / self.rate))
    }

    /// The answer of a scheduled token.
    pub(crate) fn answer(&self, number: u64) -> usize {
        usize::try_from(number % self.answers).expect("it is less than a u32")
    }

    /// The time of an answer's token; `None` for token 0 and after the last.
    pub(crate) fn time_of(&self, answer: usize, token: u64) -> Option<Duration> {
        self.time(token.checked_sub(1)?.checked_mul(self.answers)?.checked_add(answer as u64)?)
    }

    /// The number of scheduled tokens that are due at a time.
    pub(crate) fn due_at(&self, now: Duration) -> u64 {
        ((millis(now) + 1) * self.rate).div_ceil(1_000).min(self.tokens)
    }

    /// How many tokens an answer has, including token 0, once `due` scheduled tokens are due.
    pub(crate) fn tokens_of(&self, answer: usize, due: u64) -> u64 {
        1 + due.saturating_sub(answer as u64).div_ceil(self.answers)
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).expect("a run of few centuries")
}
