use std::time::Duration;

use crate::nextest::{parse_panics, parse_report};
use crate::times::Timing;

#[test]
fn a_report_lists_the_slowest_test_first() {
    let junit = r#"<testsuite name="cli::it" tests="2" time="99.000">
        <testcase name="api::quick" classname="cli::it" timestamp="2026-01-01" time="0.500"/>
        <testcase name="api::slow" classname="cli::it" timestamp="2026-01-01" time="12.250">
        </testcase>
    </testsuite>"#;
    let timing = |name: &str, millis| Timing {
        name: name.to_owned(),
        elapsed: Duration::from_millis(millis),
    };
    let expected = vec![timing("cli::it api::slow", 12_250), timing("cli::it api::quick", 500)];
    assert_eq!(parse_report(junit), Some(expected));
    assert_eq!(parse_report(&junit.replace(r#" time="0.500""#, "")), None);
}

#[test]
fn a_report_gives_each_panic_without_its_backtrace() {
    let junit = r#"<testcase name="api::slow" classname="cli::it" time="12.250">
        <failure type="test failure">thread &apos;api::slow&apos; panicked at api.rs:7:5:
1 &lt; 2: not in time
stack backtrace:
   0: until</failure>
        <system-out>a server's log</system-out>
    </testcase>"#;
    let expected = "thread 'api::slow' panicked at api.rs:7:5:\n1 < 2: not in time";
    assert_eq!(parse_panics(junit), [expected]);
}
