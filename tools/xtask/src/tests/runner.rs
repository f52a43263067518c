//! The runner, with real processes.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use services::TempDir;

use crate::runner::{Ended, Lane, Limits, Outcome, Runner, Test};
use crate::spare_cpu::Ticks;
use crate::suites::Suite;

/// What the harness prints after one passed test.
const PASSED: &str = "echo 'test result: ok. 1 passed; 0 failed'";

fn runner(directory: &TempDir) -> Runner {
    let limits = Limits { at_once: 1, extra: 0, time: Duration::from_secs(60) };
    Runner {
        directory: directory.path().join("tests"),
        scratch: vec![directory.path().to_owned()],
        variables: vec![("TEST_TIER", "ci".to_owned()), ("IT_SEED", "7".to_owned())],
        hides_programs: true,
        normal: limits,
        idle: limits,
    }
}

fn script(directory: &TempDir, text: &str) -> Test {
    let mut command = Command::new("sh");
    command.args(["-c", text]).current_dir(directory.path());
    Test { name: text.to_owned(), command, lane: Lane::Normal, has_harness: true, after: None }
}

fn outcomes(runner: &Runner, tests: Vec<Test>) -> Vec<Outcome> {
    let mut all = Vec::new();
    runner.run(tests, |ended: Ended| all.push(ended.outcome)).expect("it has a directory");
    all
}

fn failed(cause: &str) -> Outcome {
    Outcome::Failed(cause.to_owned())
}

#[test]
fn each_test_has_its_own_outcome() {
    let skipped = Outcome::Skipped(vec!["no disk".to_owned()]);
    let cases = [
        ("exit 101".to_owned(), failed("exit status: 101")),
        (format!("test $IT_SEED = 7 && {PASSED}"), Outcome::Passed),
        ("true".to_owned(), failed("the harness reports no passed test")),
        (format!("echo 'skipped: no disk' >&2; {PASSED}"), skipped),
        ("echo 'skipped: no disk'; exit 1".to_owned(), failed("exit status: 1")),
        ("env -i PATH=\"$PATH\" node -v".to_owned(), Outcome::Needs("node".to_owned())),
        (format!("go version; {PASSED}"), Outcome::Needs("go".to_owned())),
    ];
    let directory = TempDir::in_memory();
    let tests = cases.iter().map(|(text, _)| script(&directory, text)).collect();
    assert_eq!(outcomes(&runner(&directory), tests), cases.map(|(_, outcome)| outcome));
}

#[test]
fn a_test_that_would_pass_at_its_second_try_fails() {
    let directory = TempDir::in_memory();
    let text = format!("test -e tries && {PASSED} && exit; echo try >> tries; exit 1");
    let found = outcomes(&runner(&directory), vec![script(&directory, &text)]);
    assert_eq!(found, [failed("exit status: 1")]);
    assert_eq!(fs::read_to_string(directory.path().join("tries")).expect("it ran"), "try\n");
}

#[test]
fn a_test_that_hangs_is_killed_and_its_files_are_removed() {
    let directory = TempDir::in_memory();
    let mut runner = runner(&directory);
    let text = "mkdir starcite-$$-0; sleep 600 & echo $! > child; wait";
    runner.normal.time = Duration::from_secs(3);
    let found = outcomes(&runner, vec![script(&directory, text)]);
    assert_eq!(found, [failed("no end within 3 s")]);
    let child = fs::read_to_string(directory.path().join("child")).expect("it has started one");
    let command = format!("/proc/{}/cmdline", child.trim());
    let is_gone = |_| {
        std::thread::sleep(Duration::from_millis(50));
        fs::read(&command).unwrap_or_default().is_empty()
    };
    assert!((0..600).any(is_gone), "its child has ended too");
    assert_eq!(fs::read_dir(directory.path()).expect("it is there").count(), 2, "child, tests");
}

#[test]
fn a_test_that_waits_for_a_lock_lets_the_next_one_run() {
    let directory = TempDir::in_memory();
    let first = format!(
        "echo waits >> $TEST_NOTES; for _ in $(seq 600); do test -e second && break; sleep 0.1; \
         done; echo runs >> $TEST_NOTES; test -e second && {PASSED}"
    );
    let second = format!("touch second; {PASSED}");
    let tests = vec![script(&directory, &first), script(&directory, &second)];
    assert_eq!(outcomes(&runner(&directory), tests), [Outcome::Passed, Outcome::Passed]);
}

#[test]
fn extra_tests_start_one_by_one_while_the_cpus_have_spare_time() {
    let limits = Limits { at_once: 4, extra: 2, time: Duration::ZERO };
    assert_eq!([0, 3, 4, 5, 6].map(|busy| limits.free(busy, false)), [4, 1, 0, 0, 0]);
    assert_eq!([0, 3, 4, 5, 6].map(|busy| limits.free(busy, true)), [4, 1, 1, 1, 0]);
    let ticks = |columns| Ticks::parse(&format!("cpu  {columns} 0 0 0 0 0\ncpu0 1")).unwrap();
    let has_spare = |columns| ticks(columns).has_spare_since(ticks("100 100 100 100 100"));
    assert!(has_spare("170 100 110 120 100"));
    assert!(!has_spare("110 100 110 110 170"), "the disk is the limit");
    assert!(!has_spare("180 100 110 110 100"));
    assert!(!has_spare("100 200 100 100 100"), "the idle lane has work");
    assert!(Ticks::parse(&fs::read_to_string("/proc/stat").unwrap()).is_some());
}

#[test]
fn a_test_starts_after_its_build() {
    let directory = TempDir::in_memory();
    let test = script(&directory, &format!("test -e built && {PASSED}"));
    let build = script(&directory, &format!("touch built; {PASSED}"));
    let tests = vec![
        Test { after: Some("build"), ..test },
        Test { name: "build".to_owned(), after: Some("not needed"), ..build },
    ];
    assert_eq!(outcomes(&runner(&directory), tests), [Outcome::Passed, Outcome::Passed]);
}

#[test]
fn the_cpu_time_of_a_test_includes_its_children() {
    let directory = TempDir::in_memory();
    // The child runs until the kernel has counted ten ticks of user time for it.
    let child = "until read s < /proc/$$/stat; set -- $s; test 10 -le ${14}; do :; done";
    let tests = vec![script(&directory, &format!("sh -c '{child}'; {PASSED}"))];
    let mut cpu_time = Duration::ZERO;
    runner(&directory).run(tests, |ended| cpu_time = ended.cpu_time).expect("it has a directory");
    assert!((100..10_000).contains(&cpu_time.as_millis()), "{cpu_time:?}");
}

#[test]
fn real_tests_are_listed_and_name_their_tier() {
    let binary = env::current_exe().expect("this program has a path");
    let package = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    let suite = Suite { name: "xtask".to_owned(), binary, package };
    let names = [
        "tests::drill::sizes_are_parsed",
        "tests::dependencies::dependencies_have_allowed_licences_versions_and_sources",
    ];
    let listed = suite.names().expect("it lists its tests");
    assert!(names.iter().all(|name| listed.iter().any(|it| it == name)), "{listed:?}");
    let tests = [names[0], names[1], "no_such_test"].map(|name| suite.test(name, Lane::Idle));
    let expected = [
        Outcome::Passed,
        Outcome::Needs("cargo-deny".to_owned()),
        failed("the harness reports no passed test"),
    ];
    assert_eq!(outcomes(&runner(&TempDir::in_memory()), tests.into()), expected);
}

#[test]
fn only_test_binaries_are_suites() {
    let message = |name: &str, is_test: bool| {
        Suite::of_message(&format!(
            r#"{{"manifest_path":"/p/Cargo.toml","target":{{"kind":["bin"],"name":"{name}","test":true}},"profile":{{"opt_level":"0","test":{is_test}}},"executable":"/t/x"}}"#
        ))
    };
    for (target, name) in
        [("starcite", "cli"), ("starcite-sim", "sim"), ("starcite_net", "net"), ("it", "it")]
    {
        let suite = Suite { name: name.to_owned(), binary: "/t/x".into(), package: "/p".into() };
        assert_eq!(message(target, true), Some(suite));
        assert_eq!(message(target, false), None);
    }
}
