//! A plot of delay against load, as SVG. It has no background, and its colors are legible on both
//! light and dark pages.

const COLORS: [&str; 8] =
    ["#2f81f7", "#e5534b", "#2da44e", "#bf8700", "#a371f7", "#1b9aaa", "#db61a2", "#a0785a"];
const GRAY: &str = "#778089";
/// The edges of the area of the curves.
const LEFT: f64 = 64.0;
const RIGHT: f64 = 690.0;
const TOP: f64 = 36.0;
const BOTTOM: f64 = 300.0;
const LEGEND_COLUMNS: u32 = 3;

/// The results of one server.
#[derive(Debug)]
pub(crate) struct Series {
    pub(crate) name: String,
    pub(crate) points: Vec<Point>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Point {
    pub(crate) answers: u32,
    pub(crate) p50_millis: f64,
    pub(crate) p99_millis: f64,
}

/// Draws p99 and p50 of each series, on a logarithmic scale of whole decades.
pub(crate) fn svg(all: &[Series]) -> String {
    let points = || all.iter().flat_map(|series| &series.points);
    let answers_max = f64::from(points().map(|point| point.answers).max().unwrap_or(1));
    let low = points().map(|point| point.p50_millis.log10().floor()).fold(0.0, f64::min);
    let high = points().map(|point| point.p99_millis.log10().ceil()).fold(2.0, f64::max);
    let x = |answers: u32| LEFT + (RIGHT - LEFT) * f64::from(answers) / answers_max;
    let y = |millis: f64| BOTTOM - (BOTTOM - TOP) * (millis.log10() - low) / (high - low);
    let title = "Delay until a reader has a token: p99 (solid) and p50 (dashed)";
    let mut parts = vec![format!("<title>{title}</title>"), text(LEFT, 18.0, "start", title)];
    for decade in (-6..=6).filter(|decade| (low..=high).contains(&f64::from(*decade))) {
        let millis = 10_f64.powi(decade);
        let label = if decade < 3 { format!("{millis} ms") } else { format!("{} s", millis / 1e3) };
        let y = y(millis);
        parts.push(format!(r#"<path d="M{LEFT} {y:.1}H{RIGHT}" stroke="{GRAY}" opacity=".35"/>"#));
        parts.push(text(LEFT - 8.0, y + 4.0, "end", &label));
    }
    let mut loads: Vec<u32> = points().map(|point| point.answers).collect();
    loads.sort_unstable();
    // Labels that are closer would overlap.
    loads.dedup_by(|next, kept| x(*next) - x(*kept) < 40.0);
    parts.extend(loads.iter().map(|it| text(x(*it), BOTTOM + 18.0, "middle", &it.to_string())));
    parts.push(text(f64::midpoint(LEFT, RIGHT), BOTTOM + 38.0, "middle", "live answers"));
    let mut legend_y = BOTTOM;
    for ((series, color), place) in all.iter().zip(COLORS.iter().cycle()).zip(0..) {
        let line = |millis: fn(&Point) -> f64, style: &str| {
            let corner = |point: &Point| format!("{:.1},{:.1}", x(point.answers), y(millis(point)));
            let corners = series.points.iter().map(corner).collect::<Vec<_>>().join(" ");
            format!(r#"<polyline points="{corners}" fill="none" stroke="{color}" {style}/>"#)
        };
        let dot =
            |x: f64, y: f64| format!(r#"<circle cx="{x:.1}" cy="{y:.1}" r="4" fill="{color}"/>"#);
        parts.push(line(|point| point.p99_millis, r#"stroke-width="2.5""#));
        parts.push(line(|point| point.p50_millis, r#"stroke-width="1.5" stroke-dasharray="5 4""#));
        parts.extend(series.points.iter().map(|point| dot(x(point.answers), y(point.p99_millis))));
        let legend_x = LEFT + 215.0 * f64::from(place % LEGEND_COLUMNS);
        legend_y = BOTTOM + 62.0 + 20.0 * f64::from(place / LEGEND_COLUMNS);
        parts.push(dot(legend_x + 4.0, legend_y - 4.5));
        parts.push(text(legend_x + 14.0, legend_y, "start", &series.name));
    }
    let height = legend_y + 12.0;
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"720\" height=\"{height}\" \
         viewBox=\"0 0 720 {height}\" font-family=\"sans-serif\" font-size=\"13\" \
         fill=\"{GRAY}\">\n{}\n</svg>\n",
        parts.join("\n")
    )
}

fn text(x: f64, y: f64, anchor: &str, content: &str) -> String {
    let content = content.replace('&', "&amp;").replace('<', "&lt;");
    format!(r#"<text x="{x:.1}" y="{y:.1}" text-anchor="{anchor}">{content}</text>"#)
}
