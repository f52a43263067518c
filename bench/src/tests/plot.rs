use crate::report::plot::{ANSWERS, Point, Series, WIDE, against_load};

fn svg(name: &str, points: Vec<Point>) -> String {
    against_load(ANSWERS, &[Series { name: name.to_owned(), color: 0, points }], WIDE)
}

#[test]
fn delays_are_drawn_on_a_logarithmic_scale() {
    let point =
        |load, p50_micros, p99_micros| Point { load, p50_micros, p99_micros, is_limited: false };
    let points = vec![point(500, 1e3, 1e4), point(1000, 1e5, 1e6)];
    let plot = svg("a <&> b", points);
    let p99 = r#"points="377.0,212.0 690.0,36.0""#;
    let p50 = r#"points="377.0,300.0 690.0,124.0""#;
    for part in [p99, p50, ">1 ms<", ">100 ms<", ">1 s<", ">500<", ">a &lt;&amp;> b<"] {
        assert!(plot.contains(part), "no {part} in\n{plot}");
    }
}

#[test]
fn a_series_without_results_keeps_its_name() {
    let plot = svg("Redis", Vec::new());
    assert!(plot.contains(">Redis<") && !plot.contains("NaN"), "{plot}");
}
