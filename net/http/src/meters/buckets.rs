//! Histograms whose samples each core sorts into buckets of its own. The exporter takes only single
//! samples, which one thread would have to sort for all cores, so this module also renders them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use metrics::HistogramFn;
use metrics_exporter_prometheus::formatting::{
    sanitize_label_value, write_help_line, write_type_line,
};
use model::metric::{Kind, Metric};

/// One core's part of a series. Only that core writes to it, so it needs no atomic addition.
#[derive(Debug)]
#[repr(align(128))]
pub(super) struct Buckets {
    metric: Metric,
    /// As they stand between the braces.
    labels: String,
    edges: &'static [f64],
    /// For each edge, and then for infinity, the samples up to it and above the edge before.
    counts: Box<[AtomicU64]>,
    sum_bits: AtomicU64,
}

impl Buckets {
    /// `values` are those of the metric's labels.
    pub(super) fn new(metric: Metric, values: &[&str]) -> Buckets {
        let Kind::Histogram(edges) = metric.kind() else { panic!("{metric:?} has no buckets") };
        assert!(!values.is_empty() && values.len() == metric.labels().len());
        let labels = metric.labels().iter().zip(values);
        let labels = labels.map(|(name, it)| format!("{name}=\"{}\"", sanitize_label_value(it)));
        Buckets {
            metric,
            labels: labels.collect::<Vec<_>>().join(","),
            edges,
            counts: (0..=edges.len()).map(|_| AtomicU64::new(0)).collect(),
            sum_bits: AtomicU64::new(0_f64.to_bits()),
        }
    }

    fn sum(&self) -> f64 {
        f64::from_bits(self.sum_bits.load(Relaxed))
    }
}

impl HistogramFn for Buckets {
    fn record(&self, value: f64) {
        // Most samples belong to the first buckets, so a scan is quicker than a binary search.
        let bucket = self.edges.iter().take_while(|edge| **edge < value).count();
        let count = &self.counts[bucket];
        count.store(count.load(Relaxed) + 1, Relaxed);
        self.sum_bits.store((self.sum() + value).to_bits(), Relaxed);
    }
}

/// Adds the sums over all cores to a page.
pub(super) fn render(parts: &[Arc<Buckets>], page: &mut String) {
    let mut series: BTreeMap<_, Vec<&Buckets>> = BTreeMap::new();
    for part in parts {
        series.entry((part.metric.name(), &part.labels)).or_default().push(part);
    }
    let mut described = "";
    for ((name, labels), parts) in series {
        if std::mem::replace(&mut described, name) != name {
            write_help_line(page, name, None, None, parts[0].metric.help());
            write_type_line(page, name, None, None, "histogram");
        }
        let edges = parts[0].edges.iter().map(f64::to_string).chain(["+Inf".to_owned()]);
        let mut count = 0;
        for (place, edge) in edges.enumerate() {
            count += parts.iter().map(|part| part.counts[place].load(Relaxed)).sum::<u64>();
            *page += &format!("{name}_bucket{{{labels},le=\"{edge}\"}} {count}\n");
        }
        let sum: f64 = parts.iter().map(|part| part.sum()).sum();
        *page += &format!("{name}_sum{{{labels}}} {sum}\n{name}_count{{{labels}}} {count}\n");
    }
}
