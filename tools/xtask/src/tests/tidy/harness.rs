use crate::tests::tidy::{file, findings_of};

#[test]
fn the_harness_has_no_item_that_the_tests_do_not_use() {
    let harness = "pub(crate) fn until() {}\npub(crate) const PAUSE: u8 = 1;\n";
    let found = findings_of(&[
        file("tools/cli/tests/harness/wait.rs", harness),
        file("tools/cli/tests/api/tail.rs", "fn check() { until() }"),
        file("raft/src/timers.rs", "const PAUSE: u8 = 2;"),
    ]);
    assert_eq!(found, ["tools/cli/tests/harness/wait.rs:2: no test uses `PAUSE`"]);
}
