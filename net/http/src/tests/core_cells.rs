//! Tests that the cells of cores add up.

use std::thread;

use metrics::{counter, describe_histogram, histogram, with_local_recorder};
use metrics_exporter_prometheus::PrometheusBuilder;
use model::metric::{Kind, Metric};

use crate::meters::core_cells::CoreCells;

#[test]
fn what_cores_count_is_collected_once() {
    let (recorder, cells) = (PrometheusBuilder::new().build_recorder(), CoreCells::new());
    thread::scope(|scope| {
        for _ in 0..2 {
            let appends = cells.counter(with_local_recorder(&recorder, || counter!("appends")));
            scope.spawn(move || (0..10_000).for_each(|_| appends.increment(1)));
        }
        (0..100).for_each(|_| cells.collect());
    });
    cells.collect();
    let page = recorder.handle().render();
    assert!(page.lines().any(|line| line == "appends 20000"), "{page}");
}

#[test]
fn the_buckets_of_cores_are_rendered_as_by_the_exporter() {
    let (metric, cells) = (Metric::EventsPayloadBytes, CoreCells::new());
    let Kind::Histogram(edges) = metric.kind() else { panic!("it is a histogram") };
    let recorder = PrometheusBuilder::new().set_buckets(edges).unwrap().build_recorder();
    with_local_recorder(&recorder, || {
        describe_histogram!(metric.name(), metric.help());
        for (tenant, count) in [("a", usize::MAX), ("b\"\\\n", 2), ("a", 3), ("idle", 0)] {
            let ours = cells.histogram(metric, &[tenant]);
            let theirs = histogram!(metric.name(), "tenant_id" => tenant);
            for sample in edges.iter().take(count).flat_map(|at| [at - 0.5, *at, at + 0.25]) {
                ours.record(sample);
                theirs.record(sample);
            }
        }
    });
    let [ours, theirs] =
        [cells.with_histograms(String::new()), recorder.handle().render()].map(|page| {
            let mut lines: Vec<_> = page.trim().lines().map(str::to_owned).collect();
            lines.sort();
            lines
        });
    assert_eq!(ours, theirs);
}
