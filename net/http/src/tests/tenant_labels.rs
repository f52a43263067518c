//! Tests the labels of tenants in metrics.

use std::collections::BTreeSet;

use metrics::counter;
use metrics_exporter_prometheus::PrometheusBuilder;
use model::limits::{TENANT_LABEL_BYTES_MAX, TENANTS_IN_METRICS};

use crate::meters::tenant_labels::{TenantLabels, TenantRecorder};

#[test]
fn tenants_are_one_until_they_are_distinguished() {
    let labels = TenantLabels::default();
    assert_eq!(labels.of("acme"), "service");
    labels.clone().tell_apart();
    assert_eq!((labels.of("acme"), labels.of("service")), ("acme", "service"));
    let long = "x".repeat(TENANT_LABEL_BYTES_MAX + 1);
    assert_eq!(labels.of(&long), "_other");
    let names: Vec<String> = (0..2 * TENANTS_IN_METRICS).map(|n| format!("t{n}")).collect();
    let called: BTreeSet<&str> = names.iter().map(|name| labels.of(name)).collect();
    assert_eq!(called.len(), TENANTS_IN_METRICS, "acme has a name too, the others share one");
    assert_eq!((labels.of("t0"), labels.of("acme")), ("t0", "acme"), "a name stays");
    assert_eq!(labels.of("t1999"), "_other");
}

#[test]
fn series_of_tenants_without_a_name_are_summed() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let (handle, labels) = (recorder.handle(), TenantLabels::default());
    let recorder = TenantRecorder { recorder, labels: labels.clone() };
    let count = |tenant: &str| {
        metrics::with_local_recorder(&recorder, || {
            counter!("c", "kind" => "k", "tenant_id" => tenant.to_owned()).increment(1);
        });
    };
    ["a", "b"].into_iter().for_each(count);
    labels.tell_apart();
    ["a", "a", "say \"b\"\n"].into_iter().for_each(count);
    let text = handle.render();
    for line in [
        r#"c{kind="k",tenant_id="service"} 2"#,
        r#"c{kind="k",tenant_id="a"} 2"#,
        r#"c{kind="k",tenant_id="say \"b\"\n"} 1"#,
    ] {
        assert!(text.lines().any(|found| found == line), "{line} in\n{text}");
    }
}
