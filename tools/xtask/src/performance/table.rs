//! Writes a section's commands and its table in Markdown.

use std::collections::BTreeMap;

use crate::performance::plot::grouped;
use crate::performance::results::{Figure, Results};
use crate::performance::sections::{Column, Load, Section, VALUE};

/// The longest line of a command, without its backslash.
const COMMAND_WIDTH: usize = 96;

/// `results` has each of the section's commands. A cell shows those of its column's figures that
/// its row's cases have.
///
/// # Errors
/// If a case is missing, or a column is empty. A benchmark has then renamed something.
pub(crate) fn draw(
    section: &Section,
    results: &BTreeMap<String, Results>,
) -> Result<String, String> {
    let mut rows = Vec::new();
    for row in section.rows() {
        let cases = row.cases.iter().map(|name| results[&row.command].case(name));
        let cases = cases.collect::<Result<Vec<_>, _>>();
        let cases = cases.map_err(|why| format!("`starcite-bench {}`: {why}", row.command))?;
        let cell = |Column(heading, names): &Column| {
            let figures =
                cases.iter().flat_map(|it| names.iter().filter_map(|name| it.figure(name)));
            figures.map(|figure| show(figure, heading)).collect::<Vec<_>>().join(" / ")
        };
        rows.push((row.label, section.columns.iter().map(cell).collect::<Vec<_>>()));
    }
    for (index, Column(heading, _)) in section.columns.iter().enumerate() {
        if rows.iter().all(|(_, cells)| cells[index].is_empty()) {
            return Err(format!("no row of `{}` has a figure for `{heading}`", section.name));
        }
    }

    let line = |(label, cells): (String, Vec<String>)| {
        format!("| {label} | {} |", cells.join(" | ")).replace("  ", " ")
    };
    Ok([head(section)].into_iter().chain(rows.into_iter().map(line)).collect::<Vec<_>>().join("\n"))
}

/// The commands, and the lines above the first row.
pub(crate) fn head(section: &Section) -> String {
    let commands: Vec<String> = section.loads.iter().map(command).collect();
    let headings: Vec<&str> = section.columns.iter().map(|column| column.0).collect();
    format!(
        "```sh\n{}\n```\n\n| {} | {} |\n|{}",
        commands.join("\n"),
        section.corner,
        headings.join(" | "),
        " --- |".repeat(1 + headings.len())
    )
}

fn command(load: &Load) -> String {
    let mut line = format!("starcite-bench {}", load.command);
    if line.contains(VALUE) {
        let values: Vec<String> = load.values.iter().map(u32::to_string).collect();
        return format!("for n in {}; do\n  {line}\ndone", values.join(" "));
    }
    if let Some(flag) = line.get(..COMMAND_WIDTH).and_then(|start| start.rfind(" --")) {
        line.insert_str(flag, " \\\n ");
    }
    line
}

/// Shows a time in the unit with which the heading ends.
fn show(figure: &Figure, heading: &str) -> String {
    match (figure.unit.as_str(), heading.rsplit(' ').next()) {
        ("x", _) if heading.contains("ratio") => ratio(figure),
        ("us", Some("ms")) | ("ms", Some("s")) => number(figure.median / 1e3),
        _ => number(figure.median),
    }
}

/// The median with the range of all rounds.
pub(crate) fn ratio(figure: &Figure) -> String {
    let round = |it: f64| if it < 9.995 { format!("{it:.2}") } else { number(it) };
    let [median, min, max] = [figure.median, figure.min, figure.max].map(round);
    format!("{median} ({min} to {max})")
}

/// Rounds to two or three digits, since further ones differ from run to run.
fn number(value: f64) -> String {
    match value {
        0.0 => "0".to_owned(),
        ..0.995 => format!("{value:.2}"),
        ..9.95 => format!("{value:.1}"),
        _ => {
            let step = 10_f64.powf((value.log10().floor() - 2.0).max(0.0));
            grouped((value / step).round() * step)
        }
    }
}
