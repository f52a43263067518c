//! The scenario as one bar chart: a row for each operation, and a panel for each set-up.

use crate::options::Setup;
use crate::report::plot::{CHARACTER_WIDTH, COLORS, GRAY, document, dot, escaped, text};
use crate::scenario::product::SERVER_CPUS;
use crate::scenario::product::side::Side;
use crate::scenario::product::timeline::Operation;

const WIDTH: f64 = 760.0;
const LABEL_WIDTH: f64 = 100.0;
/// The room for the number after a bar.
const NUMBER_WIDTH: f64 = 58.0;
const BAR_PITCH: f64 = 12.0;
const ROW_PADDING: f64 = 4.0;
const CPU_TOP: f64 = 76.0;

/// One figure of a panel's sides.
struct Cell {
    values: Option<Vec<f64>>,
    /// Of all panels, so that their bars can be compared.
    longest: f64,
}

/// Draws the figures that `value` returns by name.
pub(crate) fn draw(
    sides: &[&Side],
    caption: &str,
    value: impl Fn(&Side, &str) -> Option<f64>,
) -> String {
    let panels: Vec<_> = sides.chunk_by(|a, b| a.setup == b.setup).collect();
    let fullest = panels.iter().copied().max_by_key(|it| it.len()).unwrap_or_default();
    let panel_width = (WIDTH - LABEL_WIDTH) / panels.len() as f64;
    let row_height = BAR_PITCH * fullest.len() as f64 + 2.0 * ROW_PADDING;
    let row_top = |row: usize| CPU_TOP + 28.0 + row_height * (row + 1) as f64;
    let operations = Operation::ALL.iter().filter(|it| !matches!(it.0, Operation::Lag));
    let rows: Vec<_> = operations.enumerate().map(|(row, it)| (row_top(row), it.1)).collect();

    let mut parts = vec!["<title>The CPU time and the latencies of a chat product</title>".into()];
    parts.extend(legend(fullest));
    for (top, name) in [(CPU_TOP, "CPU cores")].iter().chain(&rows) {
        parts.push(format!(r#"<path d="M0 {top}H{WIDTH}" stroke="{GRAY}" opacity=".25"/>"#));
        parts.push(text(0.0, top + row_height / 2.0 + 4.5, "start", name));
    }

    for (place, panel) in panels.iter().enumerate() {
        let left = LABEL_WIDTH + panel_width * place as f64;
        let cell = |figure: &str, unit: f64| Cell {
            values: panel.iter().map(|side| value(side, figure).map(|it| it / unit)).collect(),
            longest: sides.iter().filter_map(|it| value(it, figure)).fold(0.0, f64::max) / unit,
        };
        parts.extend(heading(left, panel[0].setup));
        parts.extend(bars(left, CPU_TOP, panel_width, cell(SERVER_CPUS, 1.0)));
        for (left, percentile) in [(left, "p50"), (left + panel_width / 2.0, "p99")] {
            parts.push(text(left, row_top(0) - 7.0, "start", &format!("{percentile}, ms")));
            for (top, name) in &rows {
                let millis = cell(&format!("{name} {percentile}"), 1e3);
                parts.extend(bars(left, *top, panel_width / 2.0, millis));
            }
        }
    }

    let bottom = row_top(rows.len());
    parts.push(small(0.0, bottom + 18.0, caption));
    document(WIDTH, bottom + 26.0, &parts)
}

fn legend(sides: &[&Side]) -> Vec<String> {
    let mut parts =
        vec![text(WIDTH, 16.0, "end", "Shorter is better. Each figure has its own scale.")];
    let mut left = 0.0;
    for (side, color) in sides.iter().zip(COLORS) {
        parts.push(dot(left + 4.0, 11.5, color));
        parts.push(text(left + 14.0, 16.0, "start", &side.software_name));
        left += 26.0 + CHARACTER_WIDTH * side.software_name.len() as f64;
    }
    parts
}

fn heading(left: f64, setup: Setup) -> [String; 2] {
    let (title, includes) = match setup {
        Setup::Complete => ("Complete", "ready for browsers: TLS, access tokens and gzip"),
        Setup::Bare => ("Bare", "storage alone"),
    };
    let title = text(left, CPU_TOP - 25.0, "start", title);
    [format!(r#"<g font-weight="bold">{title}</g>"#), small(left, CPU_TOP - 9.0, includes)]
}

fn bars(left: f64, top: f64, width: f64, cell: Cell) -> Vec<String> {
    let top = top + ROW_PADDING;
    let Some(values) = cell.values else {
        return vec![small(left, top + BAR_PITCH + 2.0, "too few samples")];
    };

    let longest = cell.longest.max(f64::MIN_POSITIVE);
    let bar = |(place, value): (usize, f64)| {
        let y = top + BAR_PITCH * place as f64 + 1.0;
        let length = (width - NUMBER_WIDTH) * (value / longest);
        let color = COLORS[place];
        let decimals = usize::from(value < 1.0) + usize::from(value < 10.0);
        [
            format!(r#"<rect x="{left}" y="{y}" width="{length:.1}" height="10" fill="{color}"/>"#),
            small(left + length + 4.0, y + 9.0, &format!("{value:.decimals$}")),
        ]
    };
    values.into_iter().enumerate().flat_map(bar).collect()
}

fn small(x: f64, y: f64, content: &str) -> String {
    format!(r#"<text x="{x:.1}" y="{y:.1}" font-size="11">{}</text>"#, escaped(content))
}
