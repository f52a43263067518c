//! Plots of latency, as SVG. They have no background, and their colors are legible on both light
//! and dark pages.

pub(crate) const COLORS: [&str; 8] =
    ["#2f81f7", "#e5534b", "#2da44e", "#bf8700", "#a371f7", "#1b9aaa", "#db61a2", "#a0785a"];
pub(crate) const GRAY: &str = "#778089";
pub(crate) const WIDE: f64 = 720.0;
/// The width for a phone, and for several plots in a row.
pub(crate) const NARROW: f64 = 360.0;
/// The margins around the area of the curves.
const LEFT: f64 = 64.0;
const RIGHT: f64 = 30.0;
const TOP: f64 = 36.0;
/// An estimate, since the viewer chooses the font.
pub(crate) const CHARACTER_WIDTH: f64 = 7.5;
const SOLID: &str = r#"stroke-width="2.5""#;
const DASHED: &str = r#"stroke-width="1.5" stroke-dasharray="5 4""#;
const THIN: &str = r#"stroke-width="1""#;
/// The percentiles of a plot over time, with the styles of their lines.
pub(crate) const OVER_TIME: [(&str, &str); 3] = [("p50", DASHED), ("p99", SOLID), ("p99.9", THIN)];

pub(crate) const ANSWERS: Labels =
    Labels { title: "Delay until a reader has a token", load: "live answers" };
pub(crate) const APPENDS: Labels =
    Labels { title: "Latency of an acknowledged append", load: "appends a second" };

#[derive(Debug, Clone, Copy)]
pub(crate) struct Labels {
    title: &'static str,
    pub(crate) load: &'static str,
}

/// The results of one server.
#[derive(Debug)]
pub(crate) struct Series<P> {
    pub(crate) name: String,
    /// An index, so that a server has the same color in every plot.
    pub(crate) color: usize,
    pub(crate) points: Vec<P>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Point {
    pub(crate) load: u32,
    pub(crate) p50_micros: f64,
    pub(crate) p99_micros: f64,
    /// Whether the generator was the limit.
    pub(crate) is_limited: bool,
}

/// Draws p99 and p50 of each series against the load.
pub(crate) fn against_load(labels: Labels, all: &[Series<Point>], width: f64) -> String {
    let points = || all.iter().flat_map(|series| &series.points);
    let load_max = f64::from(points().map(|point| point.load).max().unwrap_or(1));
    let share = |point: &Point| f64::from(point.load) / load_max;
    let micros: Vec<f64> = points().flat_map(|it| [it.p50_micros, it.p99_micros]).collect();
    let mut canvas = Canvas::new(labels.title, width, &micros);
    canvas.axis(labels.load, points().map(|it| (share(it), grouped(it.load.into()))).collect());
    for series in all {
        let (color, points) = (COLORS[series.color % COLORS.len()], series.points.iter());
        canvas.line(points.clone().map(|it| (share(it), it.p99_micros)), color, SOLID);
        canvas.line(points.clone().map(|it| (share(it), it.p50_micros)), color, DASHED);
        for point in points {
            let (x, y) = (canvas.x(share(point)), canvas.y(point.p99_micros));
            canvas.parts.push(if point.is_limited { ring(x, y, color) } else { dot(x, y, color) });
        }
        canvas.legend(&series.name, |x, y| dot(x, y, color));
    }
    for (name, style) in [("p99", SOLID), ("p50", DASHED)] {
        canvas.legend(name, |x, y| stroke(x, y, style));
    }
    if points().any(|point| point.is_limited) {
        canvas.legend("generator was the limit", |x, y| ring(x, y, GRAY));
    }
    canvas.finish()
}

/// Draws latency against the percentile. A point is a number of nines, and microseconds.
pub(crate) fn percentiles(title: &str, all: &[Series<(f64, f64)>]) -> String {
    let micros: Vec<f64> = all.iter().flat_map(|it| &it.points).map(|point| point.1).collect();
    let mut canvas = Canvas::new(title, NARROW, &micros);
    let share = |nines: f64| (nines - 0.3) / 3.7;
    let ticks = [(0.3, "50"), (1.0, "90"), (2.0, "99"), (3.0, "99.9"), (4.0, "99.99")];
    canvas.axis("percentile", ticks.map(|(nines, name)| (share(nines), name.to_owned())).into());
    for series in all {
        let color = COLORS[series.color % COLORS.len()];
        canvas.line(series.points.iter().map(|point| (share(point.0), point.1)), color, SOLID);
        canvas.legend(&series.name, |x, y| dot(x, y, color));
    }
    canvas.finish()
}

/// Draws latency against time. For each percentile of [`OVER_TIME`], a series has the microseconds
/// of equal intervals.
pub(crate) fn over_time(title: &str, seconds: f64, all: &[Series<Vec<f64>>]) -> String {
    let micros: Vec<f64> = all.iter().flat_map(|series| series.points.concat()).collect();
    let mut canvas = Canvas::new(title, NARROW, &micros);
    let tick = |share: f64| (share, ((share * seconds * 100.0).round() / 100.0).to_string());
    canvas.axis("seconds", [0.0, 0.25, 0.5, 0.75, 1.0].map(tick).into());
    for series in all {
        let color = COLORS[series.color % COLORS.len()];
        for (steps, (_, style)) in series.points.iter().zip(OVER_TIME) {
            let ends =
                |at: usize| [at, at + 1].map(|it| (it as f64 / steps.len() as f64, steps[at]));
            canvas.line((0..steps.len()).flat_map(ends), color, style);
        }
        canvas.legend(&series.name, |x, y| dot(x, y, color));
    }
    for (name, style) in OVER_TIME {
        canvas.legend(name, |x, y| stroke(x, y, style));
    }
    canvas.finish()
}

/// Arranges narrow plots of the same height in rows of three.
pub(crate) fn grid(plots: &[String]) -> String {
    let height = |svg: &String| svg.split_once("height=\"")?.1.split('"').next()?.parse().ok();
    let row: f64 = plots.first().and_then(height).unwrap_or(0.0) + 12.0;
    let cell = |(place, svg): (usize, &String)| {
        let (x, y) = (NARROW * (place % 3) as f64, row * (place / 3) as f64);
        format!(r#"<g transform="translate({x} {y})">{svg}</g>"#)
    };
    let cells: Vec<String> = plots.iter().enumerate().map(cell).collect();
    document(3.0 * NARROW, row * plots.len().div_ceil(3) as f64, &cells)
}

/// A whole number with commas between its thousands.
pub(crate) fn grouped(number: f64) -> String {
    let mut text = format!("{number:.0}");
    (1..text.len()).rev().skip(2).step_by(3).for_each(|place| text.insert(place, ','));
    text
}

/// Text as the content of an element of SVG or HTML.
pub(crate) fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}

/// A plot with latency on a logarithmic scale of whole decades.
struct Canvas {
    parts: Vec<String>,
    width: f64,
    bottom: f64,
    /// The logarithms of the microseconds at the bottom and at the top.
    low: f64,
    high: f64,
    /// The place of the legend's next entry.
    legend: (f64, f64),
}

impl Canvas {
    fn new(title: &str, width: f64, micros: &[f64]) -> Canvas {
        let low = micros.iter().map(|it| it.log10().floor()).fold(3.0, f64::min);
        let high = micros.iter().map(|it| it.log10().ceil()).fold(low + 1.0, f64::max);
        let parts =
            vec![format!("<title>{}</title>", escaped(title)), text(LEFT, 18.0, "start", title)];
        let bottom = 100.0 + width / 3.6;
        let mut canvas = Canvas { parts, width, bottom, low, high, legend: (LEFT, bottom + 62.0) };
        for decade in (-3..=9).filter(|decade| (low..=high).contains(&f64::from(*decade))) {
            let micros = 10_f64.powi(decade);
            let (number, unit) =
                if decade < 6 { (micros / 1e3, "ms") } else { (micros / 1e6, "s") };
            let (y, right) = (canvas.y(micros), canvas.x(1.0));
            canvas.parts.extend([
                format!(r#"<path d="M{LEFT} {y:.1}H{right}" stroke="{GRAY}" opacity=".35"/>"#),
                text(LEFT - 8.0, y + 4.0, "end", &format!("{number} {unit}")),
            ]);
        }
        canvas
    }

    /// The place of a share of the horizontal axis, from 0 to 1.
    fn x(&self, share: f64) -> f64 {
        LEFT + (self.width - LEFT - RIGHT) * share
    }

    fn y(&self, micros: f64) -> f64 {
        self.bottom - (self.bottom - TOP) * (micros.log10() - self.low) / (self.high - self.low)
    }

    fn axis(&mut self, name: &str, mut ticks: Vec<(f64, String)>) {
        ticks.sort_by(|a, b| a.0.total_cmp(&b.0));
        // Labels that are closer would overlap.
        ticks.dedup_by(|next, kept| {
            self.x(next.0) - self.x(kept.0) < CHARACTER_WIDTH * (next.1.len() + 1) as f64
        });
        for (share, label) in ticks {
            self.parts.push(text(self.x(share), self.bottom + 18.0, "middle", &label));
        }
        self.parts.push(text(self.x(0.5), self.bottom + 38.0, "middle", name));
    }

    fn line(&mut self, points: impl Iterator<Item = (f64, f64)>, color: &str, style: &str) {
        let corner = |(share, micros)| format!("{:.1},{:.1}", self.x(share), self.y(micros));
        let corners = points.map(corner).collect::<Vec<_>>().join(" ");
        let line =
            format!(r#"<polyline points="{corners}" fill="none" stroke="{color}" {style}/>"#);
        self.parts.push(line);
    }

    fn legend(&mut self, name: &str, symbol: impl Fn(f64, f64) -> String) {
        let width = 14.0 + CHARACTER_WIDTH * name.len() as f64;
        let (x, y) = self.legend;
        let (x, y) = if self.width < x + width { (LEFT, y + 20.0) } else { (x, y) };
        self.parts.extend([symbol(x + 4.0, y - 4.5), text(x + 14.0, y, "start", name)]);
        self.legend = (x + width + 18.0, y);
    }

    fn finish(self) -> String {
        document(self.width, self.legend.1 + 12.0, &self.parts)
    }
}

pub(crate) fn document(width: f64, height: f64, parts: &[String]) -> String {
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{width}\" height=\"{height}\" \
         viewBox=\"0 0 {width} {height}\" font-family=\"sans-serif\" font-size=\"13\" \
         fill=\"{GRAY}\" role=\"img\">\n{}\n</svg>\n",
        parts.join("\n")
    )
}

pub(crate) fn dot(x: f64, y: f64, color: &str) -> String {
    format!(r#"<circle cx="{x:.1}" cy="{y:.1}" r="4" fill="{color}"/>"#)
}

fn stroke(x: f64, y: f64, style: &str) -> String {
    format!(r#"<path d="M{x} {y}m-8 0h14" stroke="{GRAY}" {style}/>"#)
}

fn ring(x: f64, y: f64, color: &str) -> String {
    format!(r#"<circle cx="{x:.1}" cy="{y:.1}" r="5.5" fill="none" stroke="{color}"/>"#)
}

pub(crate) fn text(x: f64, y: f64, anchor: &str, content: &str) -> String {
    format!(r#"<text x="{x:.1}" y="{y:.1}" text-anchor="{anchor}">{}</text>"#, escaped(content))
}
