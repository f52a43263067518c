//! Tests that the cells of cores add up.

use std::thread;

use metrics::{counter, histogram, with_local_recorder};
use metrics_exporter_prometheus::PrometheusBuilder;

use crate::meters::core_cells::CoreCells;

#[test]
fn what_cores_count_is_collected_once() {
    let (recorder, cells) = (PrometheusBuilder::new().build_recorder(), CoreCells::new());
    let series = || with_local_recorder(&recorder, || (counter!("appends"), histogram!("bytes")));
    thread::scope(|scope| {
        for (appends, bytes) in [series(), series()] {
            let (appends, bytes) = (cells.counter(appends), cells.histogram(bytes));
            scope.spawn(move || {
                for _ in 0..10_000 {
                    appends.increment(1);
                    bytes.record(3);
                }
            });
        }
        (0..100).for_each(|_| cells.collect());
    });
    cells.collect();
    let page = recorder.handle().render();
    for line in ["appends 20000", "bytes_count 20000", "bytes_sum 60000"] {
        assert!(page.lines().any(|shown| shown == line), "{line} in {page}");
    }
}
