//! Small versions of the enumerations. `cargo sim --enumerate` runs them completely.

use crate::enumerate::failing::{Operation, Way, fail};
use crate::enumerate::script::Script;
use crate::enumerate::{FAILING_APPENDS, Report, Share, crashes, damages, failures};

/// The steps are primes, so that they do not coincide with a rhythm of the script.
const SHARE: Share = Share { moments: 7, places: 101, damage: 97, threads: 2 };

fn check(report: Report) -> Report {
    report.lines.iter().for_each(|line| println!("{line}"));
    assert!(report.findings.is_empty(), "{:#?}", report.findings);
    report
}

#[test]
fn a_crash_leaves_what_was_written() {
    let report = check(crashes(1, SHARE));
    assert!(4_000 <= report.images, "{} images", report.images);
}

#[test]
fn a_deed_may_fail_at_any_place() {
    let report = check(failures(1, SHARE));
    assert!(30 <= report.failures, "{} failures", report.failures);
}

/// With seed 2, a node has a torn batch when the upgrade begins.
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
    for (kind, place) in [(cut, 449), (cut, 450), (cut, 451), (full, 132)] {
        assert_eq!(fail(Script::new(2, FAILING_APPENDS), kind, place), [""; 0], "{kind:?}");
    }
}
