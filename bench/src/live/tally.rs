//! The results of live answers: delays, and the check that each token arrives once and in order.

use std::ops::Range;
use std::time::Duration;

use crate::live::timetable::Timetable;
use crate::report::Latencies;

#[derive(Debug)]
pub(crate) struct Tally {
    /// From the time that a token was due until its reader had it.
    pub(crate) delays: Latencies,
    /// From the time that a token was due until the generator turned to it.
    pub(crate) lags: Latencies,
    /// The longest time between two tokens at one reader.
    pub(crate) gap_max: Duration,
    /// The number of tokens that have arrived, including those before the measured time.
    pub(crate) arrived: u64,
    /// The number of tokens that had not arrived at the end.
    pub(crate) undelivered: u64,
    pub(crate) reconnections: u64,
    /// The cause of the first reconnection.
    pub(crate) disconnection: Option<String>,
    /// The first token out of order, or the first failure of a connection that cannot resume.
    pub(crate) fault: Option<String>,
    timetable: Timetable,
    answers: Vec<Progress>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Progress {
    next_token: u64,
    arrived_at: Duration,
}

impl Tally {
    pub(crate) fn new(timetable: Timetable) -> Tally {
        Tally {
            delays: Latencies::default(),
            lags: Latencies::default(),
            gap_max: Duration::ZERO,
            arrived: 0,
            undelivered: 0,
            reconnections: 0,
            disconnection: None,
            fault: None,
            timetable,
            answers: vec![Progress::default(); timetable.answers()],
        }
    }

    pub(crate) fn next_token(&self, answer: usize) -> u64 {
        self.answers[answer].next_token
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.timetable.tokens + self.answers.len() as u64 <= self.arrived
    }

    /// Records that the generator has turned to due tokens.
    pub(crate) fn offered(&mut self, answer: usize, tokens: Range<u64>, now: Duration) {
        for token in tokens {
            if let Some(due) = self.measured_time(answer, token) {
                self.lags.record(now.saturating_sub(due));
            }
        }
    }

    /// Records that a reader has a token.
    pub(crate) fn arrive(&mut self, answer: usize, token: u64, now: Duration) {
        let Progress { next_token, arrived_at } = self.answers[answer];
        if token != next_token {
            self.fault.get_or_insert_with(|| {
                format!("the reader of answer {answer} expected token {next_token}, not {token}")
            });
        }
        if token < next_token {
            return;
        }
        self.arrived += 1;
        // Token 0 arrives before the clock starts.
        let now = if token == 0 { Duration::ZERO } else { now };
        self.answers[answer] = Progress { next_token: token + 1, arrived_at: now };
        if let Some(due) = self.measured_time(answer, token) {
            self.delays.record(now.saturating_sub(due));
        }
        // A token of the warm-up can end a pause that lasts into the measured time.
        if self.timetable.warmup <= now {
            self.gap_max = self.gap_max.max(now.saturating_sub(arrived_at));
        }
    }

    /// Records the tokens that have not arrived, with the time that they have waited so far.
    pub(crate) fn finish(&mut self, now: Duration) {
        for answer in 0..self.answers.len() {
            let end = self.timetable.tokens_of(answer, self.timetable.tokens);
            for token in self.next_token(answer)..end {
                self.undelivered += 1;
                self.gap_max =
                    self.gap_max.max(now.saturating_sub(self.answers[answer].arrived_at));
                if let Some(due) = self.measured_time(answer, token) {
                    self.delays.record(now.saturating_sub(due));
                }
            }
        }
    }

    fn measured_time(&self, answer: usize, token: u64) -> Option<Duration> {
        self.timetable.time_of(answer, token).filter(|due| self.timetable.warmup <= *due)
    }
}
