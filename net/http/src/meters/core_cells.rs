//! Counters and histograms that only one core writes to. The exporter has one value for each
//! series, and cores that counted every request there would take that memory from each other. So
//! each core counts in cells of its own, and the metrics thread adds them up before it renders.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use metrics::{Counter, CounterFn, Histogram, HistogramFn};

/// The cells of all cores. Cheap to clone.
#[derive(Debug, Clone)]
pub struct CoreCells(Option<Arc<Mutex<Cells>>>);

/// Each cell with the exporter's handle that it is added to.
#[derive(Debug, Default)]
struct Cells {
    counters: Vec<(Arc<Count>, Counter)>,
    histograms: Vec<(Arc<Samples>, Histogram)>,
}

/// Aligned so that it shares no cache line with a cell of another core.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Count(AtomicU64);

/// The samples since the last collection, which comes every few seconds.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Samples(Mutex<Vec<f64>>);

impl CounterFn for Count {
    fn increment(&self, value: u64) {
        self.0.fetch_add(value, Ordering::Relaxed);
    }

    fn absolute(&self, _: u64) {
        unreachable!("a core knows only its own part of a counter");
    }
}

impl HistogramFn for Samples {
    fn record(&self, value: f64) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(value);
    }
}

impl CoreCells {
    /// The caller must see to it that [`CoreCells::collect`] is called regularly.
    pub(crate) fn new() -> CoreCells {
        CoreCells(Some(Arc::default()))
    }

    /// For a process in which nothing would collect them: handles stay as they are.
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

    /// The same for a histogram.
    pub fn histogram(&self, series: Histogram) -> Histogram {
        let Some(cells) = &self.0 else { return series };
        let cell = Arc::new(Samples::default());
        cells
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .histograms
            .push((Arc::clone(&cell), series));
        Histogram::from_arc(cell)
    }

    /// Moves what the cores have counted to the exporter.
    pub fn collect(&self) {
        let Some(cells) = &self.0 else { return };
        let cells = cells.lock().unwrap_or_else(PoisonError::into_inner);
        for (cell, series) in &cells.counters {
            series.increment(cell.0.swap(0, Ordering::Relaxed));
        }
        let take = |cell: &Samples| {
            std::mem::take(&mut *cell.0.lock().unwrap_or_else(PoisonError::into_inner))
        };
        let histograms = cells.histograms.iter().map(|(cell, series)| (take(cell), series.clone()));
        let histograms: Vec<_> = histograms.filter(|(samples, _)| !samples.is_empty()).collect();
        // A core that meets a new tenant must not wait for the samples.
        drop(cells);
        for (samples, series) in histograms {
            samples.into_iter().for_each(|sample| series.record(sample));
        }
    }
}
