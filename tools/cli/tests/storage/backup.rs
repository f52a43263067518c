//! Copies of a running node's directory.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use std::{fs, thread};

use serde_json::{Value, json};

use crate::harness::cluster::Cluster;
use crate::harness::deletion::AT_ONCE;
use crate::harness::directory::Directory;
use crate::harness::disk::{SmallDisk, chunks};
use crate::harness::http::Request;
use crate::harness::operator::{ask, export, run};
use crate::harness::random::noise;
use crate::harness::server::{Server, starcite};
use crate::harness::session::Api;
use crate::harness::wait::until;

const WRITERS: usize = 4;

fn event(n: u64) -> Value {
    let payload = json!({"n": n, "filling": noise(n, 2_000)});
    json!({"type": "content", "payload": payload, "producer_id": "p", "producer_seq": n})
}

/// Appends to a session until it is stopped; counts acknowledged events.
fn write(api: &Api, session: &str, acknowledged: &AtomicU64, stop: &AtomicBool) {
    while !stop.load(Ordering::Relaxed) {
        let next = acknowledged.load(Ordering::Relaxed) + 1;
        let answer = api.append(session, &event(next));
        // There is little memory, so appends are refused until events are flushed.
        if answer.status != 429 {
            answer.expect(201);
            acknowledged.store(next, Ordering::Relaxed);
        }
    }
}

#[test]
fn a_new_node_starts_beside_the_folder_of_a_failed_backup() {
    let mut server = Server::unstarted();
    let backups = server.data().join("backups");
    let (status, text) = run(&server, &["backup", "--keep", "1", backups.to_str().unwrap()]);
    assert!(status == 1 && text.contains("no manifest"), "{text}");
    let copy = backups.join("copied-for-a-restore");
    fs::write(&copy, "kept").unwrap();

    server.run();
    server.api().session("new");
    assert_eq!(fs::read_to_string(copy).unwrap(), "kept");
}

#[test]
#[ignore = "slow"]
fn a_copy_made_under_load_is_complete() {
    // Little memory, so that checkpoints are written and files removed all the time.
    let mut server = Server::start_with(&[("STARCITE_EVENT_STORE_MAX_SIZE", "2MB")]);
    let names: Vec<String> = (0..WRITERS).map(|n| format!("w{n}")).collect();
    for name in &names {
        server.api().post("/v1/sessions", &json!({"id": name})).expect(201);
    }
    let (stop, counts) = (AtomicBool::new(false), [const { AtomicU64::new(0) }; WRITERS]);
    let place = |n: usize| server.directory().join(format!("copy-{n}"));
    let mut copies: Vec<(PathBuf, Vec<u64>)> = Vec::new();
    thread::scope(|scope| {
        for (name, count) in names.iter().zip(&counts) {
            let (api, stop) = (server.api(), &stop);
            scope.spawn(move || write(&api, name, count, stop));
        }
        until("the load runs", || counts.iter().all(|count| 500 <= count.load(Ordering::Relaxed)));
        for n in 0..4 {
            let before = counts.iter().map(|count| count.load(Ordering::Relaxed)).collect();
            let mut command = starcite();
            command.arg("backup").arg(place(n)).arg("--data-dir").arg(server.data());
            let output = command.output().expect("the binary can be started");
            let errors = String::from_utf8_lossy(&output.stderr);
            assert_eq!(output.status.code(), Some(0), "{errors}");
            copies.push((place(n), before));
        }
        let copied = counts[0].load(Ordering::Relaxed);
        until("the original grows", || copied + 50 < counts[0].load(Ordering::Relaxed));
        stop.store(true, Ordering::Relaxed);
    });
    server.kill();
    let all = export(server.data());
    for (copy, before) in copies {
        let held = export(&copy);
        let directory = Arc::new(Directory::new());
        let mut restored = Server::stopped(directory, copy);
        restored.run();
        for (name, before) in names.iter().zip(before) {
            let of = |lines: &[String]| {
                let is_it = |line: &&String| line.contains(&format!("\"id\":\"{name}\""));
                let found = lines.iter().find(is_it).expect("the session is there");
                found.lines().skip(1).map(str::to_owned).collect::<Vec<String>>()
            };
            let (held, all) = (of(&held), of(&all));
            let count = held.len() as u64;
            assert!(before <= count, "{before} were acknowledged before, {count} are there");
            assert_eq!(held, all[..held.len()], "it is as it was");
            let again = restored.api().append(name, &event(count)).expect(201);
            assert_eq!((&again["seq"], &again["deduped"]), (&json!(count), &json!(true)));
            let next = restored.api().append(name, &event(count + 1)).expect(201);
            assert_eq!(next["seq"], count + 1);
            assert!(!restored.data().join("backup").exists(), "it is the original now");
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_copy_made_while_text_is_erased_keeps_the_other_events() {
    const EVENTS: u64 = 300;
    let server = Server::start_with(&[AT_ONCE, ("STARCITE_SHARDS", "1")]);
    let (api, redacted) = (server.api(), AtomicU64::new(0));
    let id = api.session("redacted");
    for n in 1..=EVENTS {
        api.append(&id, &event(n)).expect(201);
        if n % 100 == 0 {
            api.flush();
        }
    }
    let (mut copies, originals) = (Vec::new(), api.events(&id));
    thread::scope(|scope| {
        let (id, redacted) = (&id, &redacted);
        let redactor = scope.spawn(move || {
            for seq in (25..EVENTS).step_by(100) {
                api.redact(id, seq, seq);
                redacted.store(seq, Ordering::Relaxed);
                api.await_redacted(id);
            }
        });
        while copies.is_empty() || !redactor.is_finished() {
            let place = server.directory().join(format!("copy-{}", copies.len()));
            let (before, mut command) = (redacted.load(Ordering::Relaxed), starcite());
            command.arg("backup").arg(&place).arg("--data-dir").arg(server.data());
            let output = command.output().expect("the binary can be started");
            assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            copies.push((export(&place).join("\n"), before));
            fs::remove_dir_all(&place).expect("the copy can be removed");
        }
    });
    for (held, before) in copies {
        let lines = held.lines().filter(|line| line.starts_with("{\"seq\":"));
        let events: Vec<Value> = lines.map(|line| serde_json::from_str(line).unwrap()).collect();
        assert!(originals.len() <= events.len(), "the copy has all events");
        for (n, (original, event)) in (1..).zip(originals.iter().zip(&events)) {
            let is_redacted = n % 100 == 25 && event["type"] == "redacted";
            assert!(is_redacted || (event == original && (n % 100 != 25 || before < n)), "{n}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn only_the_owner_reads_a_copy_and_the_chunk_that_erasure_separates_from_it() {
    let server = Server::start_with(&[AT_ONCE, ("STARCITE_SHARDS", "1")]);
    let (api, place) = (server.api(), server.directory().join("copy"));
    let id = api.session("linked");
    (1..=100).for_each(|n| drop(api.append(&id, &event(n)).expect(201)));
    api.flush();
    let (status, text) = run(&server, &["backup", &place.to_string_lossy()]);
    assert_eq!(status, 0, "{text}");
    api.redact(&id, 50, 50);
    api.await_redacted(&id);
    let mut pending = vec![place, server.data().to_owned()];
    while let Some(path) = pending.pop() {
        // The server removes files meanwhile.
        let Ok(found) = fs::metadata(&path) else { continue };
        if found.is_dir() {
            pending.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
        } else if found.is_file() {
            assert_eq!(found.mode() & 0o077, 0, "{}", path.display());
        }
    }
}

fn names_in(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).unwrap();
    let mut names: Vec<_> =
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort_unstable();
    names
}

/// Bytes of the chunks below a directory. A file with several names counts once.
fn chunk_bytes(directory: &Path) -> u64 {
    let mut find = Command::new("find");
    find.arg(directory).args(["-name", "chunk-*", "-printf", "%i %s\n"]);
    let found = String::from_utf8(find.output().expect("there is find").stdout).unwrap();
    let files: BTreeSet<&str> = found.lines().collect();
    files.iter().map(|file| file.split_once(' ').unwrap().1.parse::<u64>().unwrap()).sum()
}

#[test]
#[ignore = "slow"]
fn nightly_copies_take_at_most_the_size_of_the_data() {
    let unit = include_str!("../../../package/starcite-backup.service");
    let command = unit.lines().find_map(|line| line.strip_prefix("ExecStart=/usr/bin/starcite "));
    let server = Server::start_with(&[AT_ONCE, ("STARCITE_SHARDS", "1")]);
    // The place for a data directory that is a mount point.
    let series = server.data().join("backups");
    let mut words: Vec<&str> = command.unwrap().split(' ').collect();
    *words.last_mut().unwrap() = series.to_str().unwrap();

    let api = server.api();
    let id = api.session("kept");
    for n in 1..=100 {
        api.append(&id, &event(n)).expect(201);
    }
    let doomed = [(); 3].map(|()| api.session("doomed"));
    for id in &doomed {
        api.append(id, &event(1)).expect(201);
    }
    api.flush();
    let data_bytes = chunk_bytes(server.data());
    let shared_bytes = || {
        let overview = ask(&server, "/ops/overview");
        overview["nodes"][0]["report"]["backup_shared_bytes"].as_u64().unwrap()
    };
    assert_eq!(shared_bytes(), 0);

    for (night, id) in (1..).zip(&doomed) {
        let (status, text) = run(&server, &words);
        assert_eq!(status, 0, "{text}");
        if night == 1 {
            until("the node reports the shared bytes", || data_bytes / 2 < shared_bytes());
        }
        api.delete(id);
        api.await_erased(id);
        let bytes = chunk_bytes(server.data());
        assert!(bytes < data_bytes * 5 / 2, "night {night}: {bytes} bytes for {data_bytes}");
    }
}

#[test]
#[ignore = "needs root"]
fn a_copy_that_does_not_fit_leaves_the_disk_and_the_last_good_copy_as_they_were() {
    const MIB: u64 = 1024 * 1024;
    let server = Server::start_with(&[AT_ONCE, ("STARCITE_SHARDS", "1")]);
    let api = server.api();
    let id = api.session("large");
    for n in 1..=8 {
        let payload = json!({"text": noise(n, 500_000)});
        api.append(&id, &json!({"type": "content", "payload": payload})).expect(201);
    }
    let directory = Directory::new();
    let disk = SmallDisk::new(directory.path(), "mount", 32 * MIB);
    let series = disk.mount().join("series");
    let back_up = |keep: &str| run(&server, &["backup", "--keep", keep, series.to_str().unwrap()]);
    for _ in 0..3 {
        assert_eq!(back_up("3").0, 0);
    }
    let copies = names_in(&series);
    disk.fill(2 * MIB);

    // The events are first in the log, whose size shows only during the copy, and then in a chunk.
    for is_flushed in [false, true] {
        if is_flushed {
            api.flush();
            assert!(!chunks(&server).is_empty());
        }
        let free_bytes = disk.free_bytes();
        let (status, text) = back_up("3");
        assert!(status == 1 && text.contains("no room for a copy in "), "{text}");
        assert_eq!(names_in(&series), copies);
        assert!(free_bytes <= disk.free_bytes() + MIB / 16);
    }

    let (status, text) = back_up("1");
    assert_eq!(status, 0, "the surplus copies make room: {text}");
    let last = names_in(&series);
    assert!(last.len() == 2 && last[0] == ".lock" && !copies.contains(&last[1]), "{last:?}");

    disk.relieve();
    disk.fill(MIB);
    assert_eq!(back_up("1").0, 1);
    assert_eq!(names_in(&series), last);
}

#[test]
#[ignore = "slow"]
fn a_copy_replaces_nothing() {
    let server = Server::shared();
    let mut command = starcite();
    command.arg("backup").arg(server.directory()).arg("--data-dir").arg(server.data());
    let output = command.output().expect("the binary can be started");
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stderr).contains("is not empty"));
}

#[test]
#[ignore = "slow"]
fn a_copy_says_what_it_holds_and_fails_if_its_node_cannot_catch_up() {
    let mut cluster = Cluster::start();
    let backup = |node: &Server, name: &str, status: i32, expected: &[&str]| {
        let place = node.directory().join(name);
        let (found, text) = run(node, &["backup", &place.to_string_lossy()]);
        assert!(found == status && expected.iter().all(|it| text.contains(it)), "{text}");
        export(&place).join("\n").matches("{\"seq\":").count()
    };
    let sessions = cluster.sessions(4);
    cluster.append(&sessions, 1);
    let expected = ["4 sessions with 4 events, last changed at 2", "up to date as of 2"];
    assert_eq!(backup(&cluster.nodes[2], "current", 0, &expected), 4);

    cluster.kill(2);
    cluster.append(&sessions, 2);
    assert_eq!(backup(&cluster.nodes[2], "stopped", 0, &["the node is stopped"]), 4);
    cluster.kill(0);
    cluster.kill(1);
    cluster.spawn(2);
    let api = cluster.nodes[2].api();
    until("the node runs", || {
        api.try_call(&Request::get("/metrics")).is_ok_and(|it| it.status == 200)
    });
    let expected = ["4 sessions with 4 events", "did not catch up with its cluster within 10"];
    assert_eq!(backup(&cluster.nodes[2], "stale", 1, &expected), 4);

    cluster.restart(0);
    assert_eq!(backup(&cluster.nodes[2], "caught-up", 0, &["up to date"]), 8);
}

#[test]
#[ignore = "slow"]
fn neither_another_node_nor_a_stopped_one_displaces_the_last_good_copy() {
    let mut cluster = Cluster::start();
    let series = cluster.nodes[0].directory().join("series");
    let back_up = |node: &Server| {
        until("the copy succeeds", || {
            run(node, &["backup", "--keep", "1", series.to_str().unwrap()]).0 == 0
        });
        names_in(&series).split_off(1)
    };
    back_up(&cluster.nodes[0]);
    let good = back_up(&cluster.nodes[1]);
    assert_eq!(good.len(), 2);

    cluster.kill(1);
    for _ in 0..2 {
        let copies = back_up(&cluster.nodes[1]);
        assert!(copies.len() == 3 && copies.starts_with(&good), "{copies:?}");
    }
}

/// Copies a directory as `cp -r` does.
fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-r").args([from, to]).status();
    assert!(copied.expect("cp can be started").success());
}

/// While c is down, a and b acknowledge events. Then a returns with an old copy, b is down, and c
/// is back.
#[test]
#[ignore = "slow"]
fn an_old_copy_in_a_nodes_place_loses_nothing() {
    let mut cluster = Cluster::start();
    let sessions = cluster.sessions(4);
    let data = cluster.nodes[0].data().to_owned();
    let old = data.with_file_name("old");
    let mut n = 0;
    for is_marked in [true, false] {
        n += 1;
        cluster.append(&sessions, n);
        if is_marked {
            let mut command = starcite();
            let output = command.arg("backup").arg(&old).arg("--data-dir").arg(&data).output();
            assert!(output.expect("the binary can be started").status.success());
            cluster.kill(2);
        } else {
            // The other two continue without it.
            cluster.stop(0);
            copy(&data, &old);
            cluster.restart(0);
            cluster.kill(2);
        }
        n += 1;
        cluster.append(&sessions, n);
        cluster.kill(0);
        cluster.kill(1);
        fs::remove_dir_all(&data).expect("its data can be removed");
        fs::rename(&old, &data).expect("the copy can be moved");
        cluster.spawn(0);
        cluster.spawn(2);
        // Much longer than an election.
        let began = Instant::now();
        let copy = if is_marked { "a started on a backup" } else { "a started on a copy" };
        until("an operator sees why no node leads", || {
            run(&cluster.nodes[2], &["status"]).1.contains(copy)
        });
        while began.elapsed() < Duration::from_secs(2) {
            let api = Api::new(cluster.nodes[2].address());
            let ready = api.try_call(&Request::get("/health/ready"));
            assert!(
                !ready.is_ok_and(|answer| answer.status == 200),
                "one of three nodes has no quorum"
            );
            thread::sleep(Duration::from_millis(50));
        }
        cluster.restart(1);
        cluster.check(&sessions, n);
    }
    until("the log warns of the backup", || {
        let log = cluster.nodes[0].log();
        log.contains("joins its cluster as a new member") && log.contains("starcite restore")
    });
    until("the copy is taken for the original", || {
        cluster.nodes[0].log().contains("the copied data directory is up to date")
    });
}
