use crate::tests::tidy::{file, findings_of};

const TESTS: &str = "#[test]\nfn a_torn_write_is_truncated() {}\n// fn an_old_test_is_gone() {}\n";

/// Checks a page that cites `name`, beside a test, a field of the product and a list of the gate.
#[track_caller]
fn check(page: &str, name: &str, is_missing: bool) {
    let found = findings_of(&[
        file(page, &format!("```\n`a_name_in_an_example`\n```\nSee `seq` and `{name}`.")),
        file("raft/src/tests/torn_writes.rs", TESTS),
        file("raft/src/status.rs", "struct Status { groups_without_a_leader: u32 }"),
        file("tools/xtask/src/slow.rs", "const SLOW: &str = \"an_old_test_is_gone\";"),
    ]);
    let finding = format!("{page}:4: `{name}` names no test, and nothing in the product");
    assert_eq!(found, Vec::from_iter(is_missing.then_some(finding)));
}

#[test]
fn cited_tests_exist() {
    for page in ["docs/internals/a.md", "docs/operating/a.md"] {
        for name in ["a_torn_write_is_truncated", "torn_write_is", "torn_writes", "torn_writes::"] {
            check(page, name, false);
        }
        for name in ["a_torn_write_is_truncated_twice", "an_old_test_is_gone", "status::"] {
            check(page, name, true);
        }
    }
    check("docs/internals/a.md", "old_test", true);
}

#[test]
fn other_names_are_not_citations() {
    for name in ["groups_without_a_leader", "fastpaca_rows_in_total", "A_LONG_NAME_MAX", "::"] {
        check("docs/internals/a.md", name, false);
    }
    check("docs/operating/a.md", "proxy_read_timeout", false);
}
