use crate::report::plot::{Point, Series, svg};

#[test]
fn delays_are_drawn_on_a_logarithmic_scale() {
    let point = |answers, p50_millis, p99_millis| Point { answers, p50_millis, p99_millis };
    let points = vec![point(500, 1.0, 10.0), point(1000, 100.0, 1000.0)];
    let plot = svg(&[Series { name: "a <&> b".to_owned(), points }]);
    let p99 = r#"points="377.0,212.0 690.0,36.0""#;
    let p50 = r#"points="377.0,300.0 690.0,124.0""#;
    for part in [p99, p50, ">1 ms<", ">100 ms<", ">1 s<", ">500<", ">a &lt;&amp;> b<"] {
        assert!(plot.contains(part), "no {part} in\n{plot}");
    }
}

#[test]
fn a_series_without_results_keeps_its_name() {
    let plot = svg(&[Series { name: "Redis".to_owned(), points: Vec::new() }]);
    assert!(plot.contains(">Redis<") && !plot.contains("NaN"), "{plot}");
}
