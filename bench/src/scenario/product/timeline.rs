//! The latencies of each operation over the measured time.

use std::ops::Range;
use std::time::Duration;

use crate::report::Latencies;
use crate::report::plot::{self, Series};

/// The measured time has this many equal slots. The number has many divisors.
const SLOTS: usize = 24;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Operation {
    Token,
    /// From the time at which a turn is due until its reader has a token.
    FirstToken,
    Sidebar,
    Open,
    Create,
    Question,
    Follow,
    History,
    RunStart,
    RunEnd,
    Delete,
    /// How late the generator wakes up for a token.
    Lag,
}

impl Operation {
    /// With their names, in the order of their declaration.
    pub(crate) const ALL: [(Operation, &str); 12] = [
        (Operation::Token, "token"),
        (Operation::FirstToken, "first token"),
        (Operation::Sidebar, "sidebar"),
        (Operation::Open, "open chat"),
        (Operation::Create, "create chat"),
        (Operation::Question, "question"),
        (Operation::Follow, "follow"),
        (Operation::History, "history"),
        (Operation::RunStart, "start run"),
        (Operation::RunEnd, "end run"),
        (Operation::Delete, "delete chat"),
        (Operation::Lag, "generator lag"),
    ];

    pub(crate) fn name(self) -> &'static str {
        Operation::ALL[self as usize].1
    }
}

#[derive(Debug)]
pub(crate) struct Timeline {
    /// From the start of the traffic.
    measured: Range<Duration>,
    /// By operation, then by slot.
    samples: Vec<[Vec<Duration>; SLOTS]>,
}

impl Timeline {
    pub(crate) fn new(measured: Range<Duration>) -> Timeline {
        Timeline { measured, samples: vec![Default::default(); Operation::ALL.len()] }
    }

    /// Records an operation at its planned time, so that a stall cannot move it out of the
    /// measured time.
    pub(crate) fn record(&mut self, operation: Operation, planned: Duration, latency: Duration) {
        if self.measured.contains(&planned) {
            let nanos = (planned - self.measured.start).as_nanos();
            let slot = usize::try_from(nanos * SLOTS as u128 / self.length().as_nanos());
            self.samples[operation as usize][slot.expect("it is below SLOTS")].push(latency);
        }
    }

    pub(super) fn merge(&mut self, other: Timeline) {
        let pairs = self.samples.iter_mut().flatten().zip(other.samples.into_iter().flatten());
        pairs.for_each(|(ours, theirs)| ours.extend(theirs));
    }

    pub(super) fn length(&self) -> Duration {
        self.measured.end - self.measured.start
    }

    pub(crate) fn total(&self, operation: Operation) -> Latencies {
        latencies(&self.samples[operation as usize])
    }

    /// A percentile in equal intervals, which are as short as its need for samples permits.
    pub(crate) fn steps(&self, operation: Operation, percentile: &str) -> Vec<f64> {
        let of_width = |width| {
            let intervals = self.samples[operation as usize].chunks(width);
            intervals.map(|slots| latencies(slots).percentile(percentile)).collect()
        };
        (1..=SLOTS).filter(|it| SLOTS.is_multiple_of(*it)).find_map(of_width).unwrap_or_default()
    }
}

/// A plot for each operation, with all sides.
pub(crate) fn plots(sides: &[(&str, &Timeline)]) -> Vec<String> {
    let Some((_, first)) = sides.first() else { return Vec::new() };
    let plot = |(operation, title)| {
        let all = sides.iter().enumerate().map(|(color, (name, timeline))| {
            let points = plot::OVER_TIME.map(|it| timeline.steps(operation, it.0)).into();
            Series { name: (*name).to_owned(), color, points }
        });
        plot::over_time(title, first.length().as_secs_f64(), &all.collect::<Vec<_>>())
    };
    Operation::ALL.map(plot).into()
}

fn latencies(slots: &[Vec<Duration>]) -> Latencies {
    let mut latencies = Latencies::default();
    slots.iter().flatten().for_each(|latency| latencies.record(*latency));
    latencies
}
