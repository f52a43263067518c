use std::collections::BTreeMap;
use std::fs;

use crate::performance::results::Results;
use crate::performance::sections::{Column, Load, SECTIONS, Section};
use crate::performance::{self, MACHINE, PAGE, split, table};

const JSON: &str = r#"{"cases": [
    {"name": "quiet, 1000 answers, ours", "figures": [
        {"name": "p99", "unit": "us", "min": 400, "median": 532.6, "max": 900},
        {"name": "rate", "unit": "1/s", "min": 1, "median": 123456, "max": 200000},
        {"name": "p99 / peer", "unit": "x", "min": 0.011, "median": 0.043, "max": 1.5}]},
    {"name": "quiet, 1000 answers, peer", "figures": [
        {"name": "p99", "unit": "us", "min": 9000, "median": 12345, "max": 20000}]},
    {"name": "quiet", "figures": [{"name": "rate", "unit": "1/s", "min": 0, "median": 0, "max": 0}]}
]}"#;

const SECTION: Section = Section {
    name: "example",
    corner: "load",
    columns: &[
        Column("p99 ms", &["p99"]),
        Column("ratio", &["p99 / peer"]),
        Column("a second", &["rate"]),
    ],
    loads: &[Load {
        command: "answers --answers $n",
        values: &[1_000],
        rows: &[("$n answers", &["$n answers, ours", "$n answers, peer"]), ("idle", &[""])],
    }],
};

fn draw(json: &str) -> Result<String, String> {
    let results = BTreeMap::from([("answers --answers 1000".to_owned(), Results::parse(json)?)]);
    table::draw(&SECTION, &results)
}

#[test]
fn a_table_has_its_command_and_the_figures_of_each_case() {
    let expected = "```sh\nfor n in 1000; do\n  starcite-bench answers --answers $n\ndone\n```\n\n\
        | load | p99 ms | ratio | a second |\n| --- | --- | --- | --- |\n\
        | 1,000 answers | 0.53 / 12 | 0.04 (0.01 to 1.50) | 123,000 |\n| idle | | | 0 |";
    assert_eq!(draw(JSON).unwrap(), expected);
}

#[test]
fn a_renamed_case_or_figure_is_an_error() {
    let error = draw(&JSON.replace("answers, peer", "answers, other")).unwrap_err();
    assert!(error.contains("no case is named `1000 answers, peer`"), "{error}");
    let error = draw(&JSON.replace("p99 / peer", "other")).unwrap_err();
    assert!(error.contains("no row of `example` has a figure for `ratio`"), "{error}");
}

#[test]
fn the_page_shows_the_commands_and_rows_that_are_measured() {
    let page = fs::read_to_string(crate::root().unwrap().join(PAGE)).unwrap();
    for section in &SECTIONS {
        let (_, part, _) = split(&page, section.name).unwrap();
        let rows = part.trim().strip_prefix(&table::head(section));
        let rows = rows.unwrap_or_else(|| panic!("run `cargo xtask performance {}`", section.name));
        let labels = rows.lines().filter_map(|row| Some(row.split('|').nth(1)?.trim()));
        assert!(labels.eq(section.rows().map(|row| row.label)), "{}", section.name);
    }
    assert!(!split(&page, MACHINE).unwrap().1.trim().is_empty());
    assert_eq!(page.lines().filter(|line| line.starts_with("| --- |")).count(), SECTIONS.len());
}

#[test]
fn an_unknown_section_is_refused_before_any_build() {
    let error = performance::run(&crate::root().unwrap(), &["latencies"]).unwrap_err();
    assert!(error.contains("no section `latencies`, only latency, open-loop"), "{error}");
}
