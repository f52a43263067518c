//! How many events a node has taken in each interval of the last hour, how long that took, and how
//! many readers were too slow, for the console.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use model::metric::Metric;
use serde_json::{Value, json};

/// The time between two samples of the metrics.
pub(crate) const STEP: Duration = Duration::from_secs(10);
const STEPS_PER_MINUTE: u64 = 60 / STEP.as_secs();
/// Intervals that a series keeps.
const INTERVALS_MAX: usize = 60;

/// The last hour by minutes, and the last ten minutes by steps. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct History(Arc<Mutex<Kept>>);

#[derive(Debug, Default)]
struct Kept {
    samples: u64,
    steps: Series,
    minutes: Series,
}

#[derive(Debug, Default)]
struct Series {
    intervals: VecDeque<Interval>,
    /// The counters at the end of the last interval.
    last: Counters,
}

/// Events appended, and the time below which half and 99 % of the appends were answered; `None`
/// without appends. Also tails that ended because their client did not read.
#[derive(Debug, Clone, PartialEq)]
struct Interval {
    events: u64,
    slow_tails: u64,
    milliseconds: Option<[f64; 2]>,
}

/// What the metrics say since the start of the process.
#[derive(Debug, Clone, Default)]
struct Counters {
    events: u64,
    slow_tails: u64,
    /// Appends that took at most so many milliseconds, by the text of that number.
    below: BTreeMap<String, u64>,
}

impl Counters {
    /// Reads a page of metrics.
    fn read(metrics: &str) -> Counters {
        let events = format!("{}{{", Metric::EventsAppend.name());
        let slow_tails = format!("{}{{", Metric::TailsTooSlow.name());
        let answered = format!("{}_bucket{{", Metric::RequestDuration.name());
        let mut counters = Counters::default();
        for line in metrics.lines() {
            let Some((series, value)) = line.rsplit_once(' ') else { continue };
            let value = value.parse().unwrap_or(0);
            if series.starts_with(&events) {
                counters.events += value;
            } else if series.starts_with(&slow_tails) {
                counters.slow_tails += value;
            } else if series.starts_with(&answered)
                && series.contains("operation=\"append_event\"")
                && let Some((_, edge)) = series.split_once("le=\"")
                && let Some((edge, _)) = edge.split_once('"')
            {
                *counters.below.entry(edge.to_owned()).or_default() += value;
            }
        }
        counters
    }

    /// What has happened since earlier ones.
    fn since(&self, earlier: &Counters) -> Interval {
        let added = |(edge, count): (&String, &u64)| {
            let before = earlier.below.get(edge).copied().unwrap_or(0);
            Some((edge.parse::<f64>().ok()?, count.saturating_sub(before)))
        };
        let mut added: Vec<(f64, u64)> = self.below.iter().filter_map(added).collect();
        added.sort_by(|one, other| one.0.total_cmp(&other.0));
        let all = added.last().map_or(0, |(_, count)| *count);
        // Beyond the last edge the metrics know no number.
        let longest = added.iter().rev().map(|(edge, _)| *edge).find(|edge| edge.is_finite());
        let longest = longest.unwrap_or(0.0);
        let quantile = |percent: u64| {
            let wanted = (all * percent).div_ceil(100);
            let edge = added.iter().find(|(_, count)| wanted <= *count).map(|(edge, _)| *edge);
            edge.unwrap_or(longest).min(longest)
        };
        let milliseconds = (0 < all).then(|| [quantile(50), quantile(99)]);
        let events = self.events.saturating_sub(earlier.events);
        let slow_tails = self.slow_tails.saturating_sub(earlier.slow_tails);
        Interval { events, slow_tails, milliseconds }
    }
}

impl History {
    /// Adds the step that ends now.
    pub(crate) fn add(&self, metrics: &str) {
        let counters = Counters::read(metrics);
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        kept.samples += 1;
        if kept.samples.is_multiple_of(STEPS_PER_MINUTE) {
            kept.minutes.add(counters.clone());
        }
        kept.steps.add(counters);
    }

    /// The minutes, the newest last: events, the milliseconds of half and 99 % of the appends, and
    /// slow tails.
    pub fn minutes(&self) -> Value {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).minutes.to_json()
    }

    /// The steps, in the form of the minutes.
    pub fn steps(&self) -> Value {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).steps.to_json()
    }
}

impl Series {
    fn add(&mut self, counters: Counters) {
        self.intervals.push_back(counters.since(&self.last));
        self.last = counters;
        if INTERVALS_MAX < self.intervals.len() {
            self.intervals.pop_front();
        }
    }

    fn to_json(&self) -> Value {
        let rows = self.intervals.iter().map(|Interval { events, slow_tails, milliseconds }| {
            let [half, most] = milliseconds.map_or([None; 2], |both| both.map(Some));
            json!([events, half, most, slow_tails])
        });
        rows.collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{History, INTERVALS_MAX};

    fn metrics(events: u64, counts: [u64; 3]) -> String {
        let [one, ten, all] = counts;
        let bucket = |edge, count| {
            format!(
                "starcite_request_duration_ms_bucket{{operation=\"append_event\",le=\"{edge}\"}} {count}\n"
            )
        };
        format!(
            "# TYPE starcite_events_append_total counter\nstarcite_tails_too_slow_total{{shard=\"0\"}} {all}\n\
             starcite_events_append_total{{tenant=\"a\"}} {events}\n\
             starcite_request_duration_ms_bucket{{operation=\"list\",le=\"1\"}} 9\n{}{}{}",
            bucket("1", one),
            bucket("10", ten),
            bucket("+Inf", all)
        )
    }

    #[test]
    fn a_step_has_what_was_added_in_it() {
        let history = History::default();
        history.add(&metrics(100, [90, 100, 100]));
        history.add(&metrics(100, [90, 100, 100]));
        history.add(&metrics(150, [91, 150, 150]));
        assert_eq!(
            history.steps(),
            json!([[100, 1.0, 10.0, 100], [0, null, null, 0], [50, 10.0, 10.0, 50]])
        );
    }

    #[test]
    fn what_took_longer_than_is_measured_is_shown() {
        let history = History::default();
        history.add(&metrics(10, [1, 2, 10]));
        assert_eq!(history.steps(), json!([[10, 10.0, 10.0, 10]]));
    }

    #[test]
    fn an_hour_is_kept() {
        let history = History::default();
        for step in 1..=601 {
            history.add(&metrics(step * step, [0, 0, 0]));
        }
        let shown = history.minutes();
        assert_eq!(shown.as_array().map(Vec::len), Some(INTERVALS_MAX));
        assert_eq!(shown[59], json!([600 * 600 - 594 * 594, null, null, 0]));
    }
}
