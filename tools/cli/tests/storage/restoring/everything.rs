//! `starcite restore`: one command for all sources, in any order.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use super::{Archive, Ended, append_many, backup, create, import_command, stop_archiving};
use crate::harness::cluster::Cluster;
use crate::harness::deletion::AT_ONCE;
use crate::harness::disk::chunks;
use crate::harness::http::Request;
use crate::harness::operator::ask;
use crate::harness::random::announced;
use crate::harness::server::{Server, starcite};
use crate::harness::session::loose;
use crate::harness::wait::until;
use crate::storage::test_archive::for_each_layout;

/// Such a server starts quickly.
const SMALL: [(&str, &str); 2] = [("STARCITE_SHARDS", "1"), ("STARCITE_NUM_GROUPS", "4")];
const SMALL_AT_ONCE: [(&str, &str); 3] = [SMALL[0], SMALL[1], AT_ONCE];
/// The text that is erased after the stale backup.
const SECRET: &str = "my password";
/// The sessions of [`Loss::begin`]. The last one is as near to a journal's id as a client gets.
const BEFORE: [&str; 9] = [
    "kept",
    "deleted",
    "redacted",
    "reused",
    "answered",
    "cut",
    "listed",
    "fork",
    "__ds-restore-erasures",
];

/// A lost server, and what is left of it.
struct Loss {
    old: Server,
    stale: PathBuf,
    run: Value,
    /// What a restore must bring back unchanged.
    wanted: BTreeMap<String, Vec<Value>>,
}

impl Loss {
    fn begin(old: Server) -> Loss {
        let api = old.api();
        for id in BEFORE.into_iter().filter(|id| *id != "fork") {
            create(&old, id);
            let has_secret = ["deleted", "redacted", "reused", "listed"].contains(&id);
            api.append(id, &loose(if has_secret { SECRET } else { "hello" })).expect(201);
        }
        api.post("/v1/sessions", &json!({"id": "fork", "fork": {"session": "listed"}})).expect(201);
        let start = json!({"ttl_seconds": 3_600, "on_lost": {"type": "error"}});
        api.post("/v1/sessions/cut/runs", &start).expect(201);
        let run = api.post("/v1/sessions/answered/runs", &start).expect(201)["run"].take();
        Loss { stale: backup(&old, "stale").0, old, run, wanted: BTreeMap::new() }
    }

    /// Changes every session. Returns a fresh backup, and the flags for the lists of later
    /// erasures.
    fn go_on(&mut self, further_sessions: usize) -> (PathBuf, Vec<String>) {
        let (old, api) = (&self.old, self.old.api());
        append_many(old, "kept", 2);
        api.delete("deleted");
        api.redact("redacted", 1, 1);
        api.delete("reused");
        create(old, "reused");
        append_many(old, "reused", 2);
        let end = format!("/v1/sessions/answered/runs/{}/end", self.run);
        api.post(&end, &json!({"status": "done"})).expect(200);
        let further: Vec<String> = (0..further_sessions).map(|n| format!("chat-{n}")).collect();
        for id in &further {
            create(old, id);
            append_many(old, id, 5);
        }
        let unchanged = ["kept", "redacted", "reused", "answered", BEFORE[8]].map(str::to_owned);
        let events = |id: String| (id.clone(), api.events(&id));
        self.wanted = unchanged.into_iter().chain(further).map(events).collect();
        let fresh = backup(old, "fresh").0;

        // The fork loses its text only through a session that is deleted afterwards.
        let range = json!({"from": 1, "to": 1});
        let receipt = api.post("/v1/sessions/listed/redact?forks=true", &range).expect(200);
        let lists = [("redactions", receipt), ("deletions", api.delete("listed"))];
        let flags = lists.map(|(name, line)| {
            let path = old.directory().join(name);
            fs::write(&path, line.to_string()).unwrap();
            format!("--{name}={}", path.display())
        });
        self.old.kill();
        (fresh, flags.to_vec())
    }

    #[track_caller]
    fn check(&self, new: &Server) {
        let api = new.api();
        let get = |target: String| api.call_retrying(&Request::get(&target));
        let events = |id: &str| {
            let mut page = get(format!("/v1/sessions/{id}/events?cursor=0")).expect(200);
            serde_json::from_value::<Vec<Value>>(page["events"].take()).unwrap()
        };
        for (id, wanted) in &self.wanted {
            assert_eq!(events(id), *wanted, "{id}");
        }
        for id in ["deleted", "listed"] {
            assert_eq!(get(format!("/v1/sessions/{id}")).status, 404, "{id}");
        }
        let kinds = |id| Vec::from_iter(events(id).iter().map(|event| event["type"].clone()));
        assert_eq!(kinds("cut"), ["content", "run.started", "error", "run.ended"]);
        assert_eq!(kinds("fork"), ["redacted", "events.redacted"]);
        assert_eq!(events("fork")[0]["payload"], json!({}));
        let listed = get("/v1/sessions?limit=1000".to_owned()).expect(200);
        assert_eq!(listed["sessions"].as_array().unwrap().len(), self.wanted.len() + 2);
        assert_eq!(batches(new, "account"), 0);
    }
}

/// The number of batches in a journal of a server's cluster.
fn batches(server: &Server, kind: &str) -> usize {
    let manifest = node::storage::data_dir::read_manifest(server.data()).unwrap().unwrap();
    let cluster = manifest.founding.unwrap().cluster;
    let target = format!("/ops/import/journal?name={cluster:016x}-{kind}&cursor=0");
    ask(server, &target).as_array().unwrap().len()
}

fn words(directory: &Path) -> Vec<String> {
    vec![directory.display().to_string()]
}

/// The command as it runs on a node, with that node's settings.
fn command(to: &Server, words: &[String]) -> Command {
    let mut command = to.command();
    command.arg("restore").arg("--data-dir").arg(to.data()).args(words);
    command
}

fn restore(to: &Server, words: &[String]) -> Ended {
    Ended::of(&mut command(to, words))
}

fn more(to: &Server, words: &[String]) -> Ended {
    Ended::of(command(to, words).arg("--more"))
}

#[test]
#[ignore = "slow"]
fn every_order_with_a_stale_source_gives_the_same_sessions() {
    let mut loss = Loss::begin(Server::start_with(&SMALL));
    let (fresh, lists) = loss.go_on(0);
    let sources = [words(&loss.stale), words(&fresh), lists];
    for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
        println!("order {order:?}");
        let new = Server::start_with(&SMALL);
        for index in &order[..2] {
            more(&new, &sources[*index]).says(0, "the restore is not finished");
        }
        assert_eq!(new.api().row("cut")["last_seq"], 2, "only the last run ends runs");
        assert_eq!(new.api().get("/v1/sessions/listed").status, 200, "or erases");
        let said = restore(&new, &sources[order[2]]).says(0, "runs_ended=1 not_restored=0").output;
        assert!(said.contains("/stale (node ") && said.contains("/fresh (node "), "{said}");
        loss.check(&new);
    }

    let new = Server::start_with(&SMALL);
    restore(&new, &sources.concat()).says(0, "deleted=2 runs_ended=1 not_restored=0");
    loss.check(&new);
    restore(&new, &sources.concat()).says(0, "deleted=0 runs_ended=0 not_restored=0");
    loss.check(&new);
    // The journal still has the deletions, also that of the id that was used again.
    restore(&new, &sources[0]).says(0, "not_restored=0");
    loss.check(&new);
}

#[test]
#[ignore = "slow"]
fn each_node_adds_its_sources_and_a_restart_forgets_nothing() {
    let mut loss = Loss::begin(Server::start_with(&SMALL));
    let (fresh, lists) = loss.go_on(0);
    let mut cluster = Cluster::start();
    more(&cluster.nodes[0], &[words(&fresh), lists].concat()).says(0, "imported=8");
    (0..3).for_each(|node| cluster.kill(node));
    (0..3).for_each(|node| cluster.spawn(node));
    more(&cluster.nodes[1], &words(&loss.stale)).says(0, "differing=0");
    restore(&cluster.nodes[2], &[]).says(0, "deleted=2 runs_ended=1 not_restored=0");
    loss.check(&cluster.nodes[0]);
}

/// A loss whose archive has only the sessions of the stale backup.
fn with_stale_archive(layout: &str) -> (Archive, Loss) {
    let archive = Archive::local(layout);
    let mut loss = Loss::begin(archive.start(&SMALL_AT_ONCE));
    archive.await_records(&loss.old, &BEFORE);
    stop_archiving(&mut loss.old);
    (archive, loss)
}

fn a_stale_archive_loses_what_other_sources_have_erased(layout: &str) {
    let (archive, mut loss) = with_stale_archive(layout);
    let (fresh, lists) = loss.go_on(0);
    let new = archive.start(&SMALL_AT_ONCE);
    more(&new, &[words(&fresh), lists].concat()).says(0, "differing=0");
    new.api().get("/v1/sessions/kept").refused(503, "cluster_not_open");
    assert!(archive.has_text(SECRET));

    restore(&new, &[]).says(0, "deleted=2 runs_ended=1 not_restored=0");
    loss.check(&new);
    until("the archive has lost the text", || !archive.has_text(SECRET));
    archive.await_records(&new, &["reused"]);
    archive.command(&["verify"]).says(0, "\"faults\":0");
}

fn three_kills_change_nothing(layout: &str) {
    let (archive, mut loss) = with_stale_archive(layout);
    let (fresh, lists) = loss.go_on(30);
    let sources = [words(&loss.stale), words(&fresh), lists].concat();
    let (new, mut dice) = (archive.start(&SMALL), announced("kills"));
    // Each kill follows the beginning of a step, so that a slow machine kills no earlier.
    for step in ["importing", "restoring the archive", "applying the erasures"] {
        let mut command = command(&new, &sources);
        let mut child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
        assert!(lines.any(|line| line.contains(step)), "{step}");
        thread::sleep(Duration::from_millis(dice.spread(1, 100)));
        child.kill().unwrap();
        println!("{step}: {}", child.wait().unwrap());
    }
    restore(&new, &sources).says(0, "not_restored=0");
    loss.check(&new);
}

for_each_layout! {
    #[ignore = "slow"]
    a_stale_archive_loses_what_other_sources_have_erased
    #[ignore = "slow"]
    three_kills_change_nothing
}

#[test]
#[ignore = "slow"]
fn a_damaged_session_is_named_unless_another_source_has_it() {
    let mut old = Server::start_with(&SMALL_AT_ONCE);
    for id in ["damaged", "intact"] {
        create(&old, id);
        append_many(&old, id, 3);
        if id == "damaged" {
            old.api().flush();
        }
    }
    let (copy, wanted) = (backup(&old, "copy").0, old.api().events("damaged"));
    old.kill();
    // The backup shares its chunks with the directory.
    chunks(&old).iter().for_each(|chunk| fs::remove_file(chunk).unwrap());

    let new = Server::start_with(&SMALL);
    let said = restore(&new, &words(old.data())).says(1, "is finished, but names").output;
    assert!(said.contains("not restored: session damaged: "), "{said}");
    assert_eq!(new.api().events("intact").len(), 3);

    more(&new, &words(old.data())).says(1, "session damaged was not exported");
    // A last run that cannot print ends after it has recorded what is missing.
    let full = fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
    assert!(!command(&new, &[]).stdout(full).status().unwrap().success());
    assert!(batches(&new, "account") > 0);
    let said = restore(&new, &words(&copy)).output;
    assert!(!said.contains("session damaged"), "{said}");
    assert_eq!(new.api().events("damaged"), wanted);
}

#[test]
#[ignore = "slow"]
fn a_damaged_archive_is_named_and_keeps_no_client_out() {
    let archive = Archive::local("v1");
    let mut old = archive.start(&SMALL);
    for id in ["a", "b"] {
        create(&old, id);
        append_many(&old, id, 3);
    }
    archive.await_records(&old, &["a", "b"]);
    old.kill();
    let mut find = Command::new("find");
    let found = Ended::of(find.arg(archive.path()).args(["-type", "f", "-path", "*/YQ/1.*"]));
    fs::write(found.output.trim_end(), "{").unwrap();
    let faults = archive.command(&["verify"]).says(1, "faults").output;
    assert!(faults.contains("\"session\":\"a\""), "{faults}");

    let new = archive.start(&SMALL);
    let said = restore(&new, &[]).says(1, "not_restored=1").output;
    assert!(said.contains("not restored: session a: "), "{said}");
    assert_eq!(new.api().events("b").len(), 3);
}

#[test]
#[ignore = "slow"]
fn an_archive_that_lacks_the_newest_events_is_named() {
    let archive = Archive::local("v1");
    let mut old = archive.start(&SMALL);
    create(&old, "a");
    append_many(&old, "a", 3);
    archive.await_records(&old, &["a"]);
    let copy = backup(&old, "copy").0;
    old.kill();
    fs::remove_file(archive.path().join("events/v1/YQ/1.ndjson")).unwrap();

    let (new, flag) = (Server::start_with(&SMALL), archive.path().display().to_string());
    let flags = vec!["--archive-dir".to_owned(), flag];
    let said = restore(&new, &flags).says(1, "not_restored=1").output;
    assert!(said.contains("session a: the archive has only 0 of its 3 events"), "{said}");
    restore(&new, &[flags, words(&copy)].concat()).says(0, "not_restored=0");
}

#[test]
#[ignore = "slow"]
fn an_expired_session_stays_away_and_its_forks_lose_redacted_text() {
    let old = Server::start_with(&SMALL);
    let api = old.api();
    create(&old, "source");
    api.append("source", &loose(SECRET)).expect(201);
    api.post("/v1/sessions", &json!({"id": "fork", "fork": {"session": "source"}})).expect(201);
    api.append("fork", &loose("its own")).expect(201);
    api.append("source", &loose(SECRET)).expect(201);
    let monday = words(&backup(&old, "monday").0);
    // The receipt of a later redaction, which a session that expires at once leaves no time for.
    let receipt = json!({
        "id": "source",
        "created_at": api.row("source")["created_at"],
        "ranges": [{"from": 1, "to": 2}],
        "in_forks": {"from": 1, "to": 2},
    });
    let list = old.directory().join("list");
    fs::write(&list, receipt.to_string()).unwrap();
    let list = vec![format!("--redactions={}", list.display())];
    api.patch("/v1/sessions/source", &json!({"ttl_seconds": 1})).expect(200);
    // A read could renew it.
    thread::sleep(Duration::from_secs(2));
    let tuesday = words(&backup(&old, "tuesday").0);

    for [first, last] in [[&tuesday, &tuesday], [&tuesday, &monday], [&monday, &tuesday]] {
        let new = Server::start_with(&SMALL);
        more(&new, first).says(0, "differing=0");
        restore(&new, &[last.clone(), list.clone()].concat()).says(0, "not_restored=0");
        let events = new.api().events("fork");
        assert_eq!((&events[0]["payload"], &events[1]), (&json!({}), &api.events("fork")[1]));
        assert_eq!(new.api().get("/v1/sessions/source").status, 404);
    }
}

#[test]
#[ignore = "slow"]
fn a_finished_restore_remembers_deletions_until_they_are_undone() {
    let old = Server::start_with(&SMALL);
    for id in ["deleted", "wanted"] {
        create(&old, id);
    }
    let stale = words(&backup(&old, "stale").0);
    old.api().delete("deleted");
    let export = super::exported(&old, "before");
    old.api().delete("wanted");

    let new = Server::start_with(&SMALL);
    restore(&new, &words(&backup(&old, "fresh").0)).says(0, "deleted=0");
    Ended::of(import_command(&new, &[&export]).arg("--deleted")).says(0, "imported=1");
    restore(&new, &stale).says(0, "deleted=1 ");
    let status = |id: &str| new.api().get(&format!("/v1/sessions/{id}")).status;
    assert_eq!((status("deleted"), status("wanted")), (404, 200));
}

#[test]
#[ignore = "slow"]
fn a_source_that_was_never_finished_is_named() {
    let mut loss = Loss::begin(Server::start_with(&SMALL));
    let (fresh, _) = loss.go_on(0);
    let new = Server::start_with(&SMALL);
    let mut command = command(&new, &words(&fresh));
    let mut child = command.arg("--more").stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.any(|line| line.contains("importing")));
    child.kill().unwrap();
    child.wait().unwrap();

    // On a busy machine the import may have ended before the kill.
    let said = restore(&new, &words(&loss.stale));
    let is_named = said.output.contains("its import was interrupted");
    assert_eq!(said.status, Some(i32::from(is_named)), "{said:?}");
    assert!(is_named || new.api().events("kept") == loss.wanted["kept"], "{said:?}");
    assert_eq!(new.api().get("/v1/sessions/deleted").status, 404);
    assert_eq!(new.api().events("redacted")[0]["payload"], json!({}));
}

#[test]
#[ignore = "slow"]
fn a_session_that_was_brought_back_stays() {
    let mut old = Server::start_with(&SMALL);
    create(&old, "chat");
    append_many(&old, "chat", 1);
    let export = super::exported(&old, "before");
    old.api().delete("chat");
    let deleted = backup(&old, "deleted").0;
    Ended::of(import_command(&old, &[&export]).arg("--deleted")).says(0, "imported=1");
    append_many(&old, "chat", 1);
    old.kill();

    let new = Server::start_with(&SMALL);
    more(&new, &words(&deleted)).says(0, "imported=0");
    restore(&new, &words(old.data())).says(0, "deleted=0");
    assert_eq!(new.api().events("chat").len(), 2);
}

#[test]
#[ignore = "slow"]
fn a_bad_argument_changes_nothing() {
    let (old, new) = (Server::start_with(&SMALL), Server::start_with(&SMALL));
    create(&old, "chat");
    let series = old.directory().join("series");
    let back_up = |server: &Server| {
        let mut command = starcite();
        command.args(["backup", "--keep=2", "--data-dir"]).arg(server.data()).arg(&series);
        Ended::of(&mut command).says(0, "");
    };
    back_up(&old);
    let list = old.directory().join("list");
    fs::write(&list, r#"{"id":"chat","created_at":"Monday"}"#).unwrap();
    for (word, status, text) in [
        ("/nowhere".to_owned(), 64, "cannot read /nowhere"),
        (new.data().display().to_string(), 75, ""),
        (format!("--deletions={}", list.display()), 64, "cannot read the time \"Monday\""),
        (format!("--archive-dir={}", old.directory().display()), 1, "there is no archive in"),
        ("--take-over".to_owned(), 64, "no archive is configured"),
    ] {
        restore(&new, &[words(&series), vec![word]].concat()).says(status, text);
    }
    restore(&new, &[]).says(64, "nothing to restore from");
    assert_eq!(new.api().get("/v1/sessions/chat").status, 404);
    assert_eq!(batches(&new, "erasures") + batches(&new, "account"), 0);

    append_many(&old, "chat", 1);
    back_up(&old);
    restore(&new, &words(&series)).says(0, "not_restored=0");
    assert_eq!(new.api().events("chat").len(), 1);
    back_up(&new);
    restore(&new, &words(&series)).says(64, "has copies of several clusters or nodes");
}

#[test]
#[ignore = "slow"]
fn an_import_goes_on_after_a_damaged_or_refused_session() {
    let (old, new) = (Server::start_with(&SMALL), Server::start_with(&SMALL));
    let ids: Vec<String> = (10..50).map(|n| format!("chat-{n}")).collect();
    for id in &ids {
        create(&old, id);
        old.api().append(id, &loose(&format!("text of {id}"))).expect(201);
    }
    old.api().post("/v1/sessions/chat-49/runs", &json!({"ttl_seconds": 3_600})).expect(201);
    // Only the server checks this number, and then refuses the whole request.
    let spoil = |line: &str| {
        if !line.starts_with("{\"session\":{\"id\":\"chat-30\"") {
            return line.replace("text of chat-20", "other text");
        }
        let mut line: Value = serde_json::from_str(line).unwrap();
        line["session"]["digests"] = json!([]);
        line["session"]["stream"] =
            json!({"content_type": "text/plain", "ancestors": ["a"], "seq": u64::MAX / 2});
        line.to_string()
    };
    let export = super::exported(&old, "copy");
    let spoiled = Vec::from_iter(export.lines().map(spoil)).join("\n");

    let ended = super::import(&new, &[&spoiled]).says(1, "imported=38 already_there=0");
    for text in ["session chat-20: ", "session chat-30 was not imported", "1 runs were cut off"] {
        assert!(ended.errors.contains(text), "{text}: {}", ended.errors);
    }
    super::import(&new, &[&export]).says(0, "imported=2 already_there=38");
}
