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

/// An entry is a paragraph that begins with the cause, if there is one, and the alert.
#[test]
fn the_manual_has_a_remedy_for_exactly_the_causes_and_alerts_there_are() {
    let page = crate::root().expect("there is a root").join("docs/operating/troubleshooting.md");
    let (page, rules) = (fs::read_to_string(page).expect("it is there"), rules());
    let mut explained: Vec<&str> = Vec::new();
    for entry in page.split("\n\n").filter(|paragraph| paragraph.starts_with("**`")) {
        let (names, remedy) = entry.split_once(':').expect("a colon follows the names");
        assert!(remedy.contains('.'), "{names} has no remedy");
        explained.push(names);
    }

    let names_of = |rule: &str| {
        let alert = rule.lines().next().expect("a rule has a name");
        let is_about = |cause: &&Cause| rule.contains(&format!("cause='{}'", cause.name()));
        match Cause::ALL.iter().find(is_about) {
            Some(cause) => format!("**`{}`** (`{alert}`)", cause.name()),
            None => format!("**`{alert}`**"),
        }
    };
    let mut shipped: Vec<String> = rules.split("- alert: ").skip(1).map(names_of).collect();
    explained.sort_unstable();
    shipped.sort_unstable();
    assert!(Cause::ALL.len() < shipped.len());
    assert_eq!(explained, shipped);
}
