//! Exports and backups of directories with a damaged chunk, log or checkpoint.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::harness::archive::{borrowed, local};
use crate::harness::deletion::AT_ONCE;
use crate::harness::directory::Directory;
use crate::harness::disk::{chunks, flip};
use crate::harness::operator::run;
use crate::harness::server::{Server, starcite};
use crate::harness::session::{Api, loose, numbered};
use crate::harness::wait::until;

const ONE_SHARD: (&str, &str) = ("STARCITE_SHARDS", "1");

#[derive(Debug)]
struct Exported {
    status: i32,
    text: String,
    notes: String,
    /// Each session's last seq, and whether it is marked as possibly incomplete.
    sessions: BTreeMap<String, (u64, bool)>,
}

fn export(directory: &Path, flags: &[&str]) -> Exported {
    let output = starcite().arg("export").arg(directory).args(flags).output().unwrap();
    let [text, notes] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
    let session = |line: &str| {
        let it = serde_json::from_str::<Value>(line).unwrap()["session"].take();
        let state = (it["last_seq"].as_u64()?, it["possibly_incomplete"] == true);
        Some((it["id"].as_str()?.to_owned(), state))
    };
    let sessions = text.lines().filter_map(session).collect();
    Exported { status: output.status.code().unwrap(), text, notes, sessions }
}

fn import(server: &Server, exported: &Exported) -> (i32, String) {
    let file = server.directory().join("export.jsonl");
    fs::write(&file, &exported.text).unwrap();
    run(server, &["import", file.to_str().unwrap()])
}

fn chat(api: &Api, id: &str, texts: &[&str]) {
    api.post("/v1/sessions", &json!({"id": id})).expect(201);
    texts.iter().for_each(|text| drop(api.append(id, &loose(text)).expect(201)));
}

fn find(path: &Path, text: &str) -> Option<usize> {
    let mut bytes = Vec::new();
    File::open(path).ok()?.take(1 << 20).read_to_end(&mut bytes).ok()?;
    memchr::memmem::find(&bytes, text.as_bytes())
}

fn in_log(server: &Server, text: &str) -> (PathBuf, usize) {
    let segments = fs::read_dir(server.data().join("shard-0000/log")).unwrap();
    let mut paths = segments.map(|entry| entry.unwrap().path());
    paths.find_map(|path| find(&path, text).map(|place| (path, place))).unwrap()
}

#[test]
fn one_bit_keeps_no_intact_chat_from_an_export() {
    let mut server = Server::start_with(&[AT_ONCE, ONE_SHARD]);
    let api = server.api();
    (0..20).for_each(|n| chat(&api, &format!("chat-{n}"), &["<text>"]));
    api.flush();
    chat(&api, "newest", &["first", "<in the log>", "third"]);
    server.kill();
    let (intact, chunk) = (export(server.data(), &[]), chunks(&server).remove(0));
    assert_eq!((intact.status, intact.sessions.len()), (0, 21));
    for place in [20, fs::read(&chunk).unwrap().len() - 20] {
        flip(&chunk, place);
        let Exported { status, text, notes, .. } = export(server.data(), &[]);
        assert!(status == 1 && notes.contains(chunk.to_str().unwrap()), "{notes}");
        assert_eq!(text, intact.text);
        flip(&chunk, place);
    }

    let (segment, place) = in_log(&server, "<in the log>");
    flip(&segment, place);
    let damaged = export(server.data(), &[]);
    assert_eq!((damaged.status, damaged.text.matches("<text>").count()), (1, 20));
    assert_eq!(damaged.sessions["newest"], (1, true));
    for note in
        [segment.to_str().unwrap(), "newest is possibly incomplete", "others may be missing"]
    {
        assert!(damaged.notes.contains(note), "{}", damaged.notes);
    }
    let (whole, _) = damaged.sessions.iter().find(|(_, (_, is_marked))| !is_marked).unwrap();
    assert_eq!(export(server.data(), &["--session", whole]).status, 0);
    assert_eq!(export(server.data(), &["--session", "newest"]).status, 1);

    let target = Server::start();
    let (status, text) = import(&target, &damaged);
    assert!(status == 1 && text.contains("imported=21"), "{text}");
    assert_eq!(import(&target, &intact).0, 0, "a better copy completes the chat");
    assert_eq!(target.api().events("newest").len(), 3);
}

#[test]
fn a_backup_of_a_damaged_log_fails_and_keeps_later_deletions_and_redactions() {
    let server = Server::start_with(&[ONE_SHARD, ("STARCITE_NUM_GROUPS", "1")]);
    let api = server.api();
    // The first erasure begins at once, and the next one much later.
    api.flush();
    chat(&api, "deleted", &["<secret>"]);
    chat(&api, "redacted", &["kept", "<secret>", "<lost>", "<secret>"]);
    api.delete("deleted");
    api.redact("redacted", 2, 4);
    chat(&api, "later", &["first", "second"]);
    let (segment, place) = in_log(&server, "<lost>");
    flip(&segment, place);

    let copy = server.directory().join("copy");
    let (status, text) = run(&server, &["backup", copy.to_str().unwrap()]);
    assert!(status == 1 && text.contains("is kept, but is damaged"), "{text}");
    let Exported { status, text, sessions, .. } = export(&copy, &[]);
    assert!(status == 1 && text.contains("kept") && !text.contains("<secret>"), "{text}");
    assert_eq!(sessions, ["later", "redacted"].map(|id| (id.to_owned(), (2, true))).into());
    for (command, expected) in [("deletions", r#""id":"deleted""#), ("redactions", r#""to":4"#)] {
        let (status, text) = run(&server, &[command, copy.to_str().unwrap()]);
        assert!(status == 1 && text.contains(expected), "{text}");
    }
}

#[test]
fn a_damaged_block_ends_its_chat_unless_the_archive_continues_it() {
    let directory = Directory::for_server();
    let archive = local(&directory);
    let flags = ["--archive-adapter", "local", "--archive-dir", &archive[1].1];
    let quick = ("STARCITE_ARCHIVE_FLUSH_INTERVAL_MS", "100");
    let mut server =
        Server::start_with(&[&borrowed(&archive)[..], &[AT_ONCE, ONE_SHARD, quick]].concat());
    let api = server.api();
    chat(&api, "chat", &[]);
    for first in [1, 3] {
        api.append_numbered("chat", "p", first, first + 1);
        api.flush();
    }
    let fork = api.post("/v1/sessions", &json!({"fork": {"session": "chat"}})).expect(201);
    until("the chat is archived", || {
        run(&server, &[&["archive", "cat", "chat"][..], &flags].concat()).1.contains(r#""n":4"#)
    });
    server.kill();
    let (intact, chunk) = (export(server.data(), &[]), chunks(&server).pop().unwrap());
    flip(&chunk, find(&chunk, "chat").unwrap());

    let damaged = export(server.data(), &[]);
    assert_eq!((damaged.status, damaged.sessions["chat"]), (1, (2, true)));
    assert_eq!(damaged.sessions[fork["id"].as_str().unwrap()], (2, true));
    assert_eq!(export(server.data(), &flags).sessions["chat"], (4, false));
    let target = Server::start();
    let (status, text) = import(&target, &damaged);
    assert!(status == 1 && text.contains("imported=2"), "{text}");
    let files = [("damaged", &damaged), ("intact", &intact)].map(|(name, exported)| {
        let file = target.directory().join(name);
        fs::write(&file, &exported.text).unwrap();
        file.to_str().unwrap().to_owned()
    });
    assert_eq!(run(&target, &["import", &files[0], &files[1]]).0, 1);
    assert_eq!(target.api().append("chat", &numbered("p", 5)).expect(201)["seq"], 5);
}

#[test]
fn a_damaged_checkpoint_costs_only_its_shard() {
    let mut server = Server::start_with(&[]);
    (0..12).for_each(|n| chat(&server.api(), &format!("chat-{n}"), &["text"]));
    server.kill();
    fs::write(server.data().join("shard-0000/checkpoint-0000000000000099"), "damaged").unwrap();
    let Exported { status, notes, sessions, .. } = export(server.data(), &[]);
    assert!(status == 1 && notes.contains("of this shard are skipped"), "{notes}");
    assert!((1..12).contains(&sessions.len()));
}
