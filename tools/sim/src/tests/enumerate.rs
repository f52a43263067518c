//! Small versions of the enumerations. `cargo sim --enumerate` runs them completely.

use crate::enumerate::failing::{Operation, Way, fail, places};
use crate::enumerate::script::Script;
use crate::enumerate::{FAILING_APPENDS, Report, Share, crashes, damages, failures};

/// The steps are primes, so that they do not coincide with a rhythm of the script.
const SHARE: Share = Share { moments: 13, places: 199, damage: 97, threads: 1 };

fn check(report: Report) -> Report {
    report.lines.iter().for_each(|line| println!("{line}"));
    assert!(report.findings.is_empty(), "{:#?}", report.findings);
    report
}

#[test]
fn a_crash_leaves_what_was_written() {
    let report = check(crashes(1, SHARE));
    assert!(2_000 <= report.images, "{} images", report.images);
}

#[test]
#[ignore = "slow"]
fn an_operation_may_fail_at_any_place() {
    for seed in [1, 2] {
        let report = check(failures(seed, SHARE));
        assert!(15 <= report.failures, "{} failures", report.failures);
    }
}

#[test]
fn damage_is_harmless_or_noticed() {
    for seed in [1, 2] {
        let report = check(damages(seed, SHARE));
        assert!(10_000 <= report.damages, "{} damages", report.damages);
    }
}

#[test]
fn the_last_reads_outlast_a_failure() {
    let (cut, full) = ((Operation::LogWrite, Way::Power), (Operation::SegmentPrepare, Way::Full));
    let script = Script::new(1, FAILING_APPENDS);
    let places = places(script);
    for (kind, from_end) in [(cut, 1), (cut, 2), (cut, 3), (full, 1)] {
        assert_eq!(fail(script, kind, places[&kind] - from_end), [""; 0], "{kind:?}");
    }
}
