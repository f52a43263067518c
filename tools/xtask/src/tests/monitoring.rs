//! Checks that the alert rules are complete and documented. The black-box tests run them.

use std::fs;

use model::health::Cause;
use model::metric::Metric;

use crate::monitoring::rules;

#[test]
fn each_cause_of_a_problem_has_a_rule() {
    for cause in Cause::ALL {
        let rule = format!("expr: \"{}{{cause='{}'}} > 0\"", Metric::Problem.name(), cause.name());
        assert_eq!(rules().matches(&rule).count(), 1, "{cause:?}");
    }
}

#[test]
fn no_rule_drops_the_labels_of_its_target() {
    for expression in rules().lines().filter(|line| line.trim().starts_with("expr:")) {
        let aggregations = ["sum", "min", "max", "avg", "count", "group"];
        let words: Vec<&str> = expression.split([' ', '(', '"']).collect();
        for pair in words.windows(2).filter(|pair| aggregations.contains(&pair[0])) {
            assert_eq!(pair[1], "without", "{expression}");
        }
    }
}

#[test]
fn the_manual_explains_exactly_the_rules_there_are() {
    let page = crate::root().expect("there is a root").join("docs/operating/alerts.md");
    let (page, rules) = (fs::read_to_string(page).expect("it is there"), rules());
    let mut explained: Vec<String> = page
        .lines()
        .filter_map(|line| line.strip_prefix("| `Starcite"))
        .map(|row| row.split(" | ").take(3).collect::<Vec<_>>().join(" ").replace('`', ""))
        .collect();
    let describe = |rule: &str| {
        let field = |name: &str| rule.lines().find_map(|line| line.trim().strip_prefix(name));
        Some(format!("{} {} {}", rule.lines().next()?, field("severity: ")?, field("for: ")?))
    };
    let mut shipped: Vec<String> =
        rules.split("- alert: Starcite").skip(1).filter_map(describe).collect();
    explained.sort();
    shipped.sort();
    assert!(Cause::ALL.len() < shipped.len());
    assert_eq!(explained, shipped);
}
