//! A full disk, and a disk that corrupts data.

mod page_cache;

use std::fs::{self, File, OpenOptions};
use std::io::{ErrorKind, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use model::ids::ShardId;
use node::storage::layout::{ShardDir, parse_file};
use serde_json::{Value, json};
use shard::recovery::newest_checkpoint;

use crate::harness::TIMEOUT;
use crate::harness::cluster::Cluster;
use crate::harness::deletion::AT_ONCE;
use crate::harness::directory::Directory;
use crate::harness::disk::{SmallDisk, flip};
use crate::harness::http::{Request, Response};
use crate::harness::operator::give_leadership;
use crate::harness::random::noise;
use crate::harness::server::{Server, alone};
use crate::harness::session::Api;
use crate::harness::wait::until;

/// How long a node with a full disk is observed: it checks for space twice a second.
const FULL: Duration = Duration::from_secs(5);
/// Bytes of events that fill a disk, and of those that are appended beside that.
const LARGE: usize = 100_000;
const SMALL: usize = 1_000;
const BLOCK: usize = 4096;
/// The exit status of a start with a corrupt log.
const CORRUPTION: i32 = 70;

/// The `n`th event of the only producer, with so many bytes of unique data.
fn event(n: u64, bytes: usize) -> Value {
    json!({
        "type": "t",
        "payload": {"n": n, "fill": noise(n, bytes)},
        "producer_id": "p",
        "producer_seq": n,
    })
}

/// An append of two megabytes to a session that is never read. If its text packed well, a flush
/// would free the disk again.
fn filler(api: &Api) -> Request {
    let body = json!({"type": "t", "payload": {"fill": noise(0, 2_000_000)}});
    Request::post(&format!("/v1/sessions/{}/append", api.session("filler"))).json(&body)
}

/// Whether an append was accepted. Otherwise it must be refused for lack of space.
fn taken(response: &Response) -> bool {
    match response.status {
        201 => true,
        429 => {
            response.refused(429, "event_store_backpressure");
            false
        }
        503 => {
            response.expect(503);
            false
        }
        status => panic!("{status}: {}", response.text()),
    }
}

/// Checks that every acknowledged event is there, once: events of so many bytes.
fn check(api: &Api, ids: &[String], heads: &[u64], bytes: usize) {
    for (id, head) in ids.iter().zip(heads) {
        let events = api.events(id);
        assert_eq!(events.len() as u64, *head, "{id}");
        for (n, found) in (1..).zip(&events) {
            assert_eq!(found["payload"], event(n, bytes)["payload"]);
        }
    }
}

/// An only voter takes its whole log as committed, and serves reads before it can write a vote.
#[test]
#[ignore = "needs root"]
fn a_full_disk_refuses_appends_and_recovers() {
    let _alone = alone();
    let directory = Arc::new(Directory::new());
    let disk = SmallDisk::new(directory.path(), "mount", 1024 * 1024 * 1024);
    let mut server = Server::stopped(Arc::clone(&directory), disk.mount().join("data"));
    // Little memory: the sooner it is full, the less there is to read after each start.
    server.set_environment(&[("STARCITE_EVENT_STORE_MAX_SIZE", "8MB")]);
    server.run();
    let api = server.api();
    let ids: Vec<String> = (0..4).map(|_| api.session("full")).collect();
    let mut heads = vec![0_u64; ids.len()];
    disk.fill(4 * 1024 * 1024);
    let mut refused = vec![false; ids.len()];
    let start = Instant::now();
    while refused.contains(&false) {
        for (place, id) in ids.iter().enumerate() {
            refused[place] = !taken(&api.append(id, &event(heads[place] + 1, LARGE)));
            heads[place] += u64::from(!refused[place]);
        }
        assert!(start.elapsed() < 2 * TIMEOUT, "the disk is full and appends are still accepted");
    }
    println!("refused after {heads:?} events; {} bytes left", disk.free_bytes());
    // The server is alive, and its data can be read.
    api.get("/health/live").expect(200);
    check(&api, &ids, &heads, LARGE);
    let first = api.tail(&ids[0], "cursor=0").seqs(1);
    assert_eq!(first, [1]);
    // The same after each start, although the other program takes all that the server has freed.
    for _ in 0..3 {
        server.kill();
        disk.fill(0);
        server.run();
        check(&api, &ids, &heads, LARGE);
        assert_eq!(api.tail(&ids[0], "cursor=0").seqs(1), [1]);
        while taken(&api.append(&ids[0], &event(heads[0] + 1, LARGE))) {
            heads[0] += 1;
        }
    }
    disk.relieve();
    let start = Instant::now();
    for (place, id) in ids.iter().enumerate() {
        while !taken(&api.append(id, &event(heads[place] + 1, LARGE))) {
            assert!(
                start.elapsed() < TIMEOUT,
                "there is space again and appends are still refused"
            );
            thread::sleep(Duration::from_millis(20));
        }
        heads[place] += 1;
    }
    check(&api, &ids, &heads, LARGE);
    server.kill();
    server.run();
    check(&server.api(), &ids, &heads, LARGE);
    drop(server);
    drop(disk);
}

#[test]
#[ignore = "needs root"]
fn a_node_with_a_full_disk_transfers_its_leaderships() {
    let _alone = alone();
    let cluster = Cluster::stopped(3);
    let disk = SmallDisk::new(cluster.nodes[0].directory(), "data", 1024 * 1024 * 1024);
    let cluster = cluster.started();
    let api = cluster.nodes[1].api();
    let ids: Vec<String> = (0..16).map(|_| api.session("shared")).collect();
    let mut heads = vec![0_u64; ids.len()];
    give_leadership(&cluster, 0);
    disk.fill(4 * 1024 * 1024);
    let mut clients: Vec<Api> = ids.iter().map(|_| cluster.nodes[1].api()).collect();
    let mut append = |heads: &mut [u64]| {
        thread::scope(|scope| {
            for ((id, head), api) in ids.iter().zip(heads).zip(&mut clients) {
                scope.spawn(move || {
                    *head += u64::from(taken(&api.append(id, &event(*head + 1, SMALL))))
                });
            }
        });
    };
    let fillers: Vec<Request> = (0..12).map(|_| filler(&api)).collect();
    let start = Instant::now();
    // A node that is short of CPU hands its groups over too, but stays ready.
    let is_full = || {
        cluster.nodes[0].log().contains("no room on the disk")
            && cluster.nodes[0].api().get("/health/ready").status == 503
    };
    // The first flushes may still make room for the reserve.
    let mut rounds = 0;
    while rounds < 2 || !is_full() || cluster.sum(0, "starcite_groups_led") != 0 {
        rounds += 1;
        assert!(start.elapsed() < 4 * TIMEOUT, "it still leads: {heads:?}");
        append(&mut heads);
        for filler in &fillers {
            taken(&api.call(filler));
        }
    }
    // That stays so while it checks for space repeatedly, and while the others continue with every
    // session.
    let (began, before) = (Instant::now(), heads.clone());
    let mut looks = 0;
    while began.elapsed() < FULL || before.iter().zip(&heads).any(|(before, head)| head == before) {
        append(&mut heads);
        // It may win an election if a leader stalls.
        until("it leads nothing", || cluster.sum(0, "starcite_groups_led") == 0);
        cluster.nodes[0].api().get("/health/ready").expect(503);
        looks += 1;
        assert!(began.elapsed() < TIMEOUT, "the others do not go on: {before:?}, now {heads:?}");
        thread::sleep(Duration::from_millis(50));
    }
    println!("not ready in {looks} checks; {before:?} events before, {heads:?} now");
    disk.relieve();
    cluster.await_ready();
    for node in &cluster.nodes {
        check(&node.api(), &ids, &heads, SMALL);
    }
    drop(cluster);
    drop(disk);
}

/// The part of a file that these tests write; empty if a server has just removed it.
fn head(path: &Path) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    let file = match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return None,
        file => file.expect("a file can be opened"),
    };
    file.take(1024 * 1024).read_to_end(&mut bytes).expect("a file can be read");
    Some(bytes)
}

/// Files below a directory that contain some bytes, and where.
fn find(directory: &Path, wanted: &[u8]) -> Vec<(PathBuf, usize)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).expect("a directory can be read") {
        let path = entry.expect("an entry can be read").path();
        if path.is_dir() {
            found.extend(find(&path, wanted));
        } else {
            let bytes = head(&path).unwrap_or_default();
            found.extend(memchr::memmem::find(&bytes, wanted).map(|at| (path, at)));
        }
    }
    found
}

/// A unique text in the log.
fn marker(n: u64) -> String {
    format!("marker-{n:06}-of-an-event")
}

fn marked(api: &Api, id: &str, first: u64, last: u64) {
    for n in first..=last {
        let body = json!({"type": "t", "payload": {"marker": marker(n)},
                          "producer_id": "p", "producer_seq": n});
        api.append(id, &body).expect(201);
    }
}

fn check_marked(api: &Api, id: &str, last: u64) {
    let events = api.events(id);
    assert_eq!(events.len() as u64, last);
    for (n, event) in (1..).zip(&events) {
        assert_eq!(event["payload"]["marker"], marker(n));
    }
}

#[test]
#[ignore = "slow"]
fn a_log_that_has_rotted_below_its_end_is_not_served() {
    let mut server = Server::start();
    let id = server.api().session("rot");
    marked(&server.api(), &id, 1, 30);
    server.kill();
    for n in [1, 2, 15, 29] {
        let found = find(server.data(), marker(n).as_bytes());
        let [(path, offset)] = found.as_slice() else {
            panic!("event {n} is once in the log: {found:?}");
        };
        flip(path, offset + 7);
        let before = server.log().len();
        let status = server.run_to_end();
        let words = server.log()[before..].to_owned();
        println!("{words}");
        assert_eq!(status.code(), Some(CORRUPTION), "{words}");
        let name = path.file_name().expect("a file has a name").to_str().expect("ASCII");
        assert!(words.contains(name), "{name} is not named:\n{words}");
        assert!(words.contains("at byte "), "no offset is named:\n{words}");
        // The failed start changed nothing: a second one fails in the same way, and a repaired log
        // is intact.
        assert_eq!(server.run_to_end().code(), Some(CORRUPTION));
        flip(path, offset + 7);
    }
    server.run();
    check_marked(&server.api(), &id, 30);
}

#[test]
#[ignore = "slow"]
fn a_checkpoint_with_the_content_of_an_earlier_one_is_not_served() {
    let mut server = Server::start_with(&[("STARCITE_SHARDS", "1"), AT_ONCE]);
    let id = server.api().session("stale");
    let mut checkpoint_after = |n: u64| {
        marked(&server.api(), &id, n, n);
        server.api().flush();
        server.kill();
        let shard = ShardDir::new(server.data(), ShardId(0));
        let files = fs::read_dir(shard.path()).expect("a shard has a directory").flatten();
        let names: Vec<_> = files.filter_map(|it| parse_file(it.file_name().to_str()?)).collect();
        let path = shard.file(newest_checkpoint(&names).expect("there is a checkpoint"));
        let bytes = fs::read(&path).expect("it can be read");
        if n == 1 {
            server.run();
        }
        (path, bytes)
    };
    let ((_, earlier), (path, right)) = (checkpoint_after(1), checkpoint_after(2));
    fs::write(&path, earlier).expect("it can be written");
    assert_eq!(server.run_to_end().code(), Some(CORRUPTION));
    assert!(server.log().contains("it has the content of checkpoint"), "{}", server.log());
    fs::write(&path, right).expect("it can be written");
    server.run();
    check_marked(&server.api(), &id, 2);
}

#[test]
#[ignore = "slow"]
fn a_log_that_lacks_a_segment_is_not_served() {
    let mut server = Server::start();
    let id = server.api().session("lack");
    marked(&server.api(), &id, 1, 5);
    server.kill();
    // Another start creates a newer segment than the one that holds the events.
    server.run();
    marked(&server.api(), &id, 6, 8);
    server.kill();
    let found = find(server.data(), marker(1).as_bytes());
    let [(path, _)] = found.as_slice() else { panic!("it is once in the log: {found:?}") };
    let aside = server.directory().join("aside");
    fs::rename(path, &aside).expect("a file can be moved");
    let status = server.run_to_end();
    assert_eq!(status.code(), Some(CORRUPTION), "{}", server.log());
    fs::rename(&aside, path).expect("a file can be moved back");
    server.run();
    check_marked(&server.api(), &id, 8);
}

/// Moves the segments from the one with an event on out of the log; returns both paths of each.
fn remove_segments_from(server: &Server, event: u64) -> Vec<(PathBuf, PathBuf)> {
    let found = find(server.data(), marker(event).as_bytes());
    let [(first, _)] = found.as_slice() else { panic!("it is once in the log: {found:?}") };
    let entries = fs::read_dir(first.parent().expect("a log")).expect("a directory can be read");
    let paths = entries.map(|entry| entry.expect("an entry can be read").path());
    let remove = |path: PathBuf| {
        let aside = server.directory().join(path.file_name().expect("a file has a name"));
        fs::rename(&path, &aside).expect("a file can be moved");
        (path, aside)
    };
    paths.filter(|path| first <= path).collect::<Vec<_>>().into_iter().map(remove).collect()
}

#[test]
#[ignore = "slow"]
fn a_log_that_lacks_its_newest_segments_is_not_served() {
    let mut server = Server::start();
    let id = server.api().session("newest");
    for n in 1..=3 {
        if 1 < n {
            server.run();
        }
        marked(&server.api(), &id, n, n);
        server.kill();
    }
    for n in 1..=3 {
        let moved = remove_segments_from(&server, n);
        let before = server.log().len();
        assert_eq!(server.run_to_end().code(), Some(CORRUPTION), "{}", server.log());
        assert!(server.log()[before..].contains(&format!("{n:016x}.log")), "{}", server.log());
        for (path, aside) in moved {
            fs::rename(aside, path).expect("a file can be moved back");
        }
    }

    // An earlier version has left no end. The first start stores one.
    let entries = fs::read_dir(server.data()).expect("a directory can be read");
    let paths = entries.map(|entry| entry.expect("an entry can be read").path());
    for path in paths.filter(|path| path.to_string_lossy().contains("/log-end-")) {
        fs::remove_file(path).expect("a file can be removed");
    }
    server.run();
    check_marked(&server.api(), &id, 3);
    server.kill();
    remove_segments_from(&server, 3);
    assert_eq!(server.run_to_end().code(), Some(CORRUPTION), "{}", server.log());
}

/// The offset of the last block that is not all zeros, and whether it contains an event.
fn last_block(path: &Path) -> (usize, bool) {
    let bytes = head(path).expect("the newest segment stays where it is");
    let blocks = bytes.chunks(BLOCK).rposition(|block| block.iter().any(|byte| *byte != 0));
    let place = blocks.expect("a segment in use is not empty");
    let block = &bytes[place * BLOCK..(place + 1) * BLOCK];
    let holds = block.windows(7).any(|window| window == b"marker-");
    (place * BLOCK, holds)
}

/// Kills a server when its log ends with a batch without events, which it writes when it is idle;
/// returns the position of that batch.
fn kill_at_rest(server: &mut Server, last: u64) -> (PathBuf, usize) {
    let start = Instant::now();
    loop {
        let found = find(server.data(), marker(last).as_bytes());
        assert!(found.len() < 2, "it is once in the log: {found:?}");
        // None: the server created the segment after the directory was listed.
        if let [(path, _)] = found.as_slice() {
            let (offset, holds) = last_block(path);
            if !holds {
                server.kill();
                assert_eq!(last_block(path), (offset, holds), "nothing more was written");
                return (path.clone(), offset);
            }
        }
        assert!(start.elapsed() < TIMEOUT, "the log never ends with a mark");
        thread::sleep(Duration::from_millis(20));
    }
}

#[test]
#[ignore = "slow"]
fn a_torn_tail_is_cut_off_and_nothing_acknowledged_goes_with_it() {
    let mut server = Server::start();
    let id = server.api().session("torn");
    let mut last = 0;
    type Damage = fn(&mut [u8]);
    let damages: [(&str, Damage); 5] = [
        ("the batch never reached the disk", |block| block[..BLOCK].fill(0)),
        ("only its second half did", |block| block[..32].fill(0)),
        ("it was torn in its first bytes", |block| block[1] ^= 0xff),
        ("it was torn within", |block| block[40] ^= 0xff),
        ("garbage follows it", |block| block[BLOCK..].fill(0xa5)),
    ];
    for (what, damage) in damages {
        marked(&server.api(), &id, last + 1, last + 10);
        last += 10;
        let (path, offset) = kill_at_rest(&mut server, last);
        let file = OpenOptions::new().read(true).write(true).open(&path).expect("it opens");
        let mut blocks = vec![0; 2 * BLOCK];
        file.read_exact_at(&mut blocks, offset as u64).expect("two blocks can be read");
        damage(&mut blocks);
        file.write_all_at(&blocks, offset as u64).expect("two blocks can be written");
        println!("{what}: {} at {offset}", path.display());
        server.run();
        check_marked(&server.api(), &id, last);
    }
}
