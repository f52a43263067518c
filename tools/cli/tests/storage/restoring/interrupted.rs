//! Long commands that are killed, and then continued.

use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;
use services::{MemoryStore, Rules};

use super::attaching::await_ownership;
use super::{Archive, append_many, create, seen};
use crate::harness::deletion::AT_ONCE;
use crate::harness::server::{Server, starcite};
use crate::harness::wait::until;

/// In the order of a listing. A page of the store has two names, so the archive has several pages.
const IDS: [&str; 5] = ["a", "b", "c", "d", "e"];
/// The last id in Base64.
const LAST: &str = "ZQ";
/// The time between two lines of progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// A command that is killed with SIGKILL when it is dropped.
struct Running(Child);

impl Running {
    fn start(archive: &Archive, words: &[&str]) -> Running {
        let mut command = starcite();
        command.arg("archive").args(words).envs(archive.settings());
        Running(command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The archive of a server that was killed, and what clients saw of each session.
fn filled(
    store: &MemoryStore,
    layout: &str,
    last_events: usize,
) -> (Archive, [(Value, Vec<Value>); 5]) {
    let archive = Archive::bucket(store, layout);
    let server = archive.start(&[AT_ONCE]);
    for (id, count) in IDS.into_iter().zip([3, 3, 3, 3, last_events]) {
        create(&server, id);
        append_many(&server, id, count);
    }
    archive.await_records(&server, &IDS);
    until("the packs are gone", || store.keys("packs/").is_empty());
    (archive, IDS.map(|id| seen(&server, id)))
}

fn check_verify(layout: &str) {
    let store = MemoryStore::start(Rules::PLAIN);
    let (archive, _) = filled(&store, layout, 3);
    store.hold_targets(LAST);
    let mut verify = Running::start(&archive, &["verify"]);
    until("the last session is requested", || 0 < store.held());
    let held = Instant::now();
    until("a line of progress is due", || PROGRESS_INTERVAL < held.elapsed());
    store.release();
    let mut lines = BufReader::new(verify.0.stderr.take().unwrap()).lines().map(Result::unwrap);
    let line = lines.find(|line| line.contains("`--after ")).expect("a line has the cursor");
    drop(verify);
    let checked: usize = line.split(' ').nth(2).unwrap().parse().unwrap();
    let cursor = line.trim_end_matches('`').rsplit(' ').next().unwrap();

    let totals = archive.command(&["verify", "--after", cursor]).says(0, "\"faults\":0").output;
    let totals: Value = serde_json::from_str(&totals).unwrap();
    let rest = usize::try_from(totals["sessions"].as_u64().unwrap()).unwrap();
    // The page that was in progress is checked again, and earlier pages are not.
    assert!(IDS.len() <= checked + rest && rest < IDS.len(), "{line}; then {totals}");
    store.keys(&format!("/{LAST}/")).iter().for_each(|key| store.insert(key, "{"));
    let found = archive.command(&["verify", "--after", cursor]).says(1, "faults").output;
    assert!(found.contains(LAST), "{found}");
}

#[test]
#[ignore = "slow"]
fn verify_continues_after_its_cursor_in_layout_v1() {
    check_verify("v1");
}

#[test]
#[ignore = "slow"]
fn verify_continues_after_its_cursor_in_a_packed_archive() {
    check_verify("packed");
}

/// Kills a restore that waits for the requests with `held` in their target, once the server is in
/// the middle of it.
fn check_restore(layout: &str, held: &str, is_midway: impl Fn(&Server) -> bool) {
    let store = MemoryStore::start(Rules::PLAIN);
    let (archive, wanted) = filled(&store, layout, 2_500);
    let new = archive.start_opened(&[]);
    await_ownership(&new, "owner");
    store.hold_targets(held);
    let words = ["restore", "--all", "--data-dir", new.data().to_str().unwrap()];
    let restore = Running::start(&archive, &words);
    until("the restore is midway", || 0 < store.held() && is_midway(&new));
    drop(restore);
    store.release();
    assert!(last_seq(&new, "e") < Some(2_500));

    let said = archive.restore(&new, &[]).says(0, "differing=0").output;
    assert!(!said.contains("imported=0"), "{said}");
    assert!(IDS.map(|id| seen(&new, id)) == wanted);
    append_many(&new, "e", 1);
    archive.await_records(&new, &IDS);
    archive.command(&["verify"]).says(0, "\"events\":2513,\"faults\":0");
}

/// `None` if the server does not show the session.
fn last_seq(server: &Server, id: &str) -> Option<u64> {
    let response = server.api().get(&format!("/v1/sessions/{id}"));
    (response.status == 200).then(|| response.expect(200)["last_seq"].as_u64().unwrap())
}

#[test]
#[ignore = "slow"]
fn a_restore_that_is_killed_within_a_copied_session_is_completed() {
    check_restore("v1", &format!("events/v1/{LAST}/1793."), |server| {
        Some(0) < last_seq(server, "e")
    });
}

#[test]
#[ignore = "slow"]
fn a_restore_that_is_killed_between_attached_sessions_is_completed() {
    check_restore("packed", LAST, |server| last_seq(server, "a").is_some());
}
