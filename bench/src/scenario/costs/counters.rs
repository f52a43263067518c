//! What a cluster uses during some work, and the part of it that the work has caused.

use std::time::Instant;

use model::metric::Metric;

use super::cluster::Cluster;
use crate::report::{Figure, Unit};

pub(super) const CPU: &str = "cpu";
pub(super) const CORE_MESSAGES: &str = "messages between cores";
pub(super) const FRAMES: &str = "frames between nodes";
pub(super) const SYNCS: &str = "log syncs";

pub(super) struct Usage {
    pub(super) counters: Vec<Growth>,
    pub(super) has_elections: bool,
}

/// How much a counter has grown between two readings.
pub(super) struct Growth {
    pub(super) name: &'static str,
    pub(super) unit: Unit,
    pub(super) amount: f64,
    pub(super) seconds: f64,
}

impl Usage {
    pub(super) fn during<T>(
        cluster: &Cluster,
        work: impl FnOnce() -> Result<T, String>,
    ) -> Result<(Usage, T), String> {
        // A page of metrics takes CPU time, so the pages enclose the readings of that time.
        let metrics_before = cluster.metrics()?;
        let metrics_at = Instant::now();
        let work_before = cluster.work()?;
        let work_at = Instant::now();

        let result = work()?;

        let amount = cluster.work()? - work_before;
        let seconds = work_at.elapsed().as_secs_f64();
        let (name, unit) = match cluster.counts_instructions {
            true => ("instructions", Unit::Count),
            false => (CPU, Unit::Micros),
        };
        let mut counters = vec![Growth { name, unit, amount, seconds }];

        let metrics = cluster.metrics()?;
        let seconds = metrics_at.elapsed().as_secs_f64();
        let growth = |name: &str| metrics.sum(name) - metrics_before.sum(name);
        let counts = [
            (CORE_MESSAGES, growth(Metric::CoreMessages.name())),
            // Both the sender and the receiver count a frame.
            (FRAMES, growth(Metric::PeerFrames.name()) / 2.0),
            // The histogram is current, whereas a shard publishes its counters once a second.
            (SYNCS, growth(&format!("{}_count", Metric::LogSync.name()))),
        ];
        counters.extend(counts.map(|(name, amount)| Growth {
            name,
            unit: Unit::Count,
            amount,
            seconds,
        }));
        let has_elections = 0.0 < growth(Metric::ElectionsWon.name());
        Ok((Usage { counters, has_elections }, result))
    }

    pub(super) fn has_syncs(&self) -> bool {
        self.counters.iter().any(|it| it.name == SYNCS && 0.0 < it.amount)
    }

    pub(super) fn per_second(&self) -> Vec<Figure> {
        self.counters.iter().map(|it| Figure::new(it.name, it.unit, it.rate())).collect()
    }

    /// The idle cost varies, so a figure near zero may be negative.
    pub(super) fn per_operation(&self, operations: u64, idle: &Usage) -> Vec<Figure> {
        let each = self.counters.iter().zip(&idle.counters).map(|(busy, idle)| {
            let caused = busy.amount - idle.rate() * busy.seconds;
            Figure::new(busy.name, busy.unit, caused / operations as f64)
        });
        each.chain([Figure::count("operations", operations)]).collect()
    }
}

impl Growth {
    fn rate(&self) -> f64 {
        self.amount / self.seconds
    }
}
