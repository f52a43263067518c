//! When the slowest tokens of a round were under way, by the clock of `perf record -k monotonic`.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// One in so many tokens lies beyond the p99.9.
const TOKENS_PER_SLOW_TOKEN: usize = 1_000;

/// The delay and the arrival of each token.
#[derive(Debug, Default)]
pub(crate) struct SlowTokens(Vec<(Duration, Duration)>);

impl SlowTokens {
    /// Records a token that has just arrived.
    pub(crate) fn record(&mut self, delay: Duration) {
        let now = Duration::try_from(clock_gettime(ClockId::Monotonic));
        self.0.push((delay, now.expect("this clock begins at zero")));
    }

    /// A line for each slow token, the slowest first: when it was due, its arrival, and the side.
    pub(crate) fn into_lines(mut self, side: &str) -> String {
        self.0.sort_unstable();
        let count = self.0.len().div_ceil(TOKENS_PER_SLOW_TOKEN);
        let line = |(delay, arrival): (Duration, Duration)| {
            let due = arrival.saturating_sub(delay);
            format!("{:.6}\t{:.6}\t{side}\n", due.as_secs_f64(), arrival.as_secs_f64())
        };
        self.0.into_iter().rev().take(count).map(line).collect()
    }
}
