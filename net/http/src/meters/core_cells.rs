//! Counters and histograms that only one core writes to. The exporter has one value for each
//! series, and cores that counted every request there would take that memory from each other. So
//! each core counts in cells of its own, and the metrics thread adds them up before it renders.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use metrics::{Counter, CounterFn, Histogram};
use model::metric::Metric;

use crate::meters::buckets::{self, Buckets};

/// The cells of all cores. Cheap to clone.
#[derive(Debug, Clone)]
pub struct CoreCells(Option<Arc<Mutex<Cells>>>);

#[derive(Debug, Default)]
struct Cells {
    /// Each cell with the exporter's handle that it is added to.
    counters: Vec<(Arc<Count>, Counter)>,
    histograms: Vec<Arc<Buckets>>,
}

/// Aligned so that it shares no cache line with a cell of another core.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Count(AtomicU64);

impl CounterFn for Count {
    fn increment(&self, value: u64) {
        self.0.fetch_add(value, Ordering::Relaxed);
    }

    fn absolute(&self, _: u64) {
        unreachable!("a core knows only its own part of a counter");
    }
}

impl CoreCells {
    /// The caller must see to it that [`CoreCells::collect`] is called regularly.
    pub(crate) fn new() -> CoreCells {
        CoreCells(Some(Arc::default()))
    }

    /// For a process in which nothing would collect them.
    pub fn off() -> CoreCells {
        CoreCells(None)
    }

    /// A handle for one core to keep. Its cell lives as long as the process.
    pub fn counter(&self, series: Counter) -> Counter {
        let Some(cells) = &self.0 else { return series };
        let cell = Arc::new(Count::default());
        cells
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .counters
            .push((Arc::clone(&cell), series));
        Counter::from_arc(cell)
    }

    /// The same for a histogram with these values of its labels. The exporter must have no series
    /// of this metric.
    pub fn histogram(&self, metric: Metric, labels: &[&str]) -> Histogram {
        let Some(cells) = &self.0 else { return Histogram::noop() };
        let cell = Arc::new(Buckets::new(metric, labels));
        cells.lock().unwrap_or_else(PoisonError::into_inner).histograms.push(Arc::clone(&cell));
        Histogram::from_arc(cell)
    }

    /// Moves the cores' counters to the exporter.
    pub fn collect(&self) {
        let Some(cells) = &self.0 else { return };
        let cells = cells.lock().unwrap_or_else(PoisonError::into_inner);
        for (cell, series) in &cells.counters {
            series.increment(cell.0.swap(0, Ordering::Relaxed));
        }
    }

    /// Adds the cores' histograms to the exporter's page.
    pub(crate) fn with_histograms(&self, mut page: String) -> String {
        let Some(cells) = &self.0 else { return page };
        // A core that meets a new tenant must not wait for the rendering.
        let parts = cells.lock().unwrap_or_else(PoisonError::into_inner).histograms.clone();
        buckets::render(&parts, &mut page);
        page
    }
}
