//! A full disk recovers without an operator, and restarts take no space.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use model::limits::SEGMENT_BYTES;
use rustix::fs::{FallocateFlags, fallocate};
use serde_json::{Value, json};

use crate::harness::archive::{borrowed, local};
use crate::harness::cluster::Cluster;
use crate::harness::deletion::{AT_ONCE, has_text};
use crate::harness::directory::Directory;
use crate::harness::disk::SmallDisk;
use crate::harness::http::Request;
use crate::harness::operator::{ask, open};
use crate::harness::random::noise;
use crate::harness::server::{Server, alone};
use crate::harness::session::Api;
use crate::harness::wait::{holds_within, throughout, until};

const MIB: u64 = 1024 * 1024;
const ONE_SHARD: (&str, &str) = ("STARCITE_SHARDS", "1");
/// Events of this size stay uncompressed, so no flush frees their space.
const EVENT_BYTES: usize = 500_000;
const CHATS: usize = 6;

/// Chats, and the number of acknowledged events of each.
struct Chats {
    ids: Vec<String>,
    heads: Vec<u64>,
}

fn event(n: u64) -> Value {
    let payload = json!({"fill": noise(n, EVENT_BYTES)});
    json!({"type": "t", "payload": payload, "producer_id": "p", "producer_seq": n})
}

fn delete(api: &Api, id: &str) {
    let request = Request::new("DELETE", &format!("/v1/sessions/{id}"));
    until("the chat is deleted", || [200, 404].contains(&api.call(&request).status));
}

impl Chats {
    fn create(api: &Api) -> Chats {
        Chats { ids: (0..CHATS).map(|_| api.session("chat")).collect(), heads: vec![0; CHATS] }
    }

    /// Returns whether the event was acknowledged, or else refused for lack of room.
    fn append(&mut self, api: &Api, chat: usize) -> bool {
        let (body, mut status) = (event(self.heads[chat] + 1), 0);
        until("the append has a known outcome", || {
            status = api.append(&self.ids[chat], &body).status;
            status != 503
        });
        assert!([200, 201, 429].contains(&status), "status {status}");
        self.heads[chat] += u64::from(status != 429);
        status != 429
    }

    fn append_to_each(&mut self, api: &Api, rounds: usize) {
        for chat in (0..CHATS).cycle().take(rounds * CHATS) {
            until("the append is taken", || self.append(api, chat));
        }
    }

    fn append_until_refused(&mut self, api: &Api) {
        let mut chats = (1..CHATS).cycle().take(200);
        assert!(chats.any(|chat| !self.append(api, chat)), "a full disk takes every append");
    }

    /// The newest events of a chat stay on the disk, so all but the first get small ones.
    fn make_evictable(&self, api: &Api) {
        let small = json!({"events": vec![json!({"type": "t", "payload": {}}); 400]});
        for id in &self.ids[1..] {
            until("the batch is taken", || api.append(id, &small).status == 201);
        }
    }

    fn delete_all_but_the_first(&self, api: &Api) {
        self.ids[1..].iter().for_each(|id| delete(api, id));
    }

    fn check_first(&self, api: &Api) {
        let payloads = api.events(&self.ids[0]).into_iter().map(|mut it| it["payload"].take());
        assert!(payloads.eq((1..=self.heads[0]).map(|n| event(n)["payload"].take())));
    }
}

/// A stopped server on a disk of its own. The disk comes second, so that it is dropped last.
fn server_on_small_disk(bytes: u64) -> (Server, SmallDisk) {
    let directory = Arc::new(Directory::new());
    let disk = SmallDisk::new(directory.path(), "mount", bytes);
    let mut server = Server::stopped(directory, disk.mount().join("data"));
    server.set_environment(&[ONE_SHARD, AT_ONCE]);
    (server, disk)
}

fn segments(server: &Server) -> Vec<PathBuf> {
    let entries = fs::read_dir(server.data().join("shard-0000/log")).unwrap();
    let mut paths: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.retain(|path| path.extension().is_some_and(|it| it == "log"));
    paths.sort_unstable();
    paths
}

fn await_spare_segment(server: &Server) {
    until("the log has a spare segment", || 2 <= segments(server).len());
}

#[test]
fn restarts_take_no_disk_space() {
    let mut server = Server::start_with(&[ONE_SHARD]);
    let id = server.api().session("restarted");
    for n in 1..=4 {
        server.api().append_numbered(&id, "p", n, n);
        server.kill();
        server.run();
    }
    assert_eq!(server.api().events(&id).len(), 4);
    server.kill();
    let blocks = segments(&server).into_iter().map(|path| fs::metadata(path).unwrap().blocks());
    let bytes = blocks.sum::<u64>() * 512;
    assert!(bytes < 3 * SEGMENT_BYTES, "the log takes {} MiB", bytes / MIB);
}

#[test]
#[ignore = "needs root"]
fn deletions_alone_free_a_volume_that_chats_have_filled() {
    let (mut server, _disk) = server_on_small_disk(180 * MIB);
    server.run();
    let api = server.api();
    let mut chats = Chats::create(&api);
    chats.append_until_refused(&api);
    chats.delete_all_but_the_first(&api);
    api.await_erased(&chats.ids[CHATS - 1]);
    (0..10).for_each(|_| until("appends are taken again", || chats.append(&api, 0)));
    chats.check_first(&api);
    drop(server);
}

#[test]
#[ignore = "needs root"]
fn deletions_free_a_small_volume_also_after_restarts() {
    let (mut server, disk) = server_on_small_disk(180 * MIB);
    server.run();
    let mut chats = Chats::create(&server.api());
    chats.append_to_each(&server.api(), 1);
    chats.append_until_refused(&server.api());
    for _ in 0..2 {
        server.kill();
        disk.fill_completely();
        server.run();
        assert_eq!(ask(&server, "/ops/status")["local_ready"], true);
        chats.check_first(&server.api());
    }
    let api = server.api();
    chats.delete_all_but_the_first(&api);
    disk.relieve();
    until("appends are taken again", || chats.append(&api, 0));
    api.await_erased(&chats.ids[1]);
    server.kill();
    server.run();
    chats.check_first(&server.api());
    drop(server);
}

/// The start frees enough for two new segments only if it gives up the reserve.
#[test]
#[ignore = "needs root"]
fn a_node_that_restarts_on_a_full_disk_flushes_its_log_and_recovers() {
    const ROUNDS: usize = 28;
    let (mut server, disk) = server_on_small_disk(400 * MIB);
    server.add_environment(&[("STARCITE_EVENT_STORE_MAX_SIZE", "2GB")]);
    server.run();
    let mut chats = Chats::create(&server.api());
    chats.append_to_each(&server.api(), ROUNDS);
    let reserve = server.data().join("shard-0000/reserve.tmp");
    until("the log has a spare segment, and the reserve covers the events", || {
        segments(&server).len() == 3
            && (ROUNDS * CHATS * EVENT_BYTES) as u64 + 4 * MIB
                <= fs::metadata(&reserve).unwrap().len()
    });
    server.kill();
    let oldest = segments(&server).remove(0);
    disk.fill(0);

    server.run();
    // An append alone proves nothing: it may arrive before the node finds its disk full.
    until("a flush releases the old log", || !oldest.exists());
    chats.append_to_each(&server.api(), 1);
    chats.check_first(&server.api());
    drop(server);
}

/// A stopped server on the disk that `space/write` has filled. Its checkpoint has no tables.
fn full_server_of_an_earlier_release() -> (Server, SmallDisk) {
    let (server, disk) = server_on_small_disk(180 * MIB);
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/storage/space/0.7.0-full.tar.gz");
    let status = Command::new("tar").args(["-xzf", archive, "-C"]).arg(disk.mount()).status();
    assert!(status.unwrap().success(), "{archive} can be unpacked");
    (server, disk)
}

#[test]
#[ignore = "needs the last release"]
fn deletions_alone_free_a_full_node_without_tables_and_the_last_release_reopens_it() {
    let (mut server, _disk) = full_server_of_an_earlier_release();
    let deleted = ["chat-1", "chat-2", "chat-3", "chat-4", "chat-5"];
    let texts = ["<of chat-1>", "<of chat-5>", "<of_idle-7>"];
    assert!(texts.iter().all(|text| has_text(server.data(), text)));
    server.run();
    let api = server.api();
    let kept = api.events("chat-0");
    assert_eq!(kept.len(), 1);
    let mut numbers = 1..200;
    assert!(numbers.any(|n| api.append(deleted[0], &event(n)).status == 429), "the node is full");

    deleted.iter().chain(&["idle-7"]).for_each(|id| delete(&api, id));
    deleted.iter().chain(&["idle-7"]).for_each(|id| drop(api.await_erased(id)));
    assert!(!texts.iter().any(|text| has_text(server.data(), text)));
    for n in 1..=5 {
        until("appends are taken again", || api.append("chat-0", &event(n)).status == 201);
    }
    let events = api.events("chat-0");
    assert!(events.len() == 6 && events.starts_with(&kept));

    server.kill();
    server.binary = services::released_binary();
    server.run();
    let api = server.api();
    assert!(api.events("chat-0") == events);
    assert_eq!(api.row("idle-2999")["title"], "<of_idle-2999>");
    assert_eq!(api.get("/v1/sessions/chat-1").status, 404);
    until("the last release takes appends", || api.append("chat-0", &event(6)).status == 201);
    drop(server);
}

#[test]
#[ignore = "needs root"]
fn an_archive_frees_a_disk_that_another_program_has_filled() {
    let (mut server, disk) = server_on_small_disk(400 * MIB);
    server.run();
    await_spare_segment(&server);
    let mut chats = Chats::create(&server.api());
    chats.append_to_each(&server.api(), 6);
    chats.make_evictable(&server.api());
    disk.fill(0);
    while chats.append(&server.api(), 0) {}
    server.kill();
    let archive = Directory::new();
    server.add_environment(&borrowed(&local(&archive)));
    server.run();
    let evicted = || server.api().get("/metrics").text().lines().any(is_eviction);
    until("events leave the disk", evicted);
    until("appends are taken again", || chats.append(&server.api(), 0));
    chats.check_first(&server.api());
    drop(server);
}

#[test]
#[ignore = "needs root"]
fn an_archive_frees_a_disk_whose_records_exceed_the_reserve() {
    check_recovery_with_large_records("v1");
}

#[test]
#[ignore = "needs root"]
fn a_packed_archive_frees_a_disk_whose_records_exceed_the_reserve() {
    check_recovery_with_large_records("packed");
}

fn check_recovery_with_large_records(layout: &str) {
    let (mut server, disk) = server_on_small_disk(400 * MIB);
    server.run();
    await_spare_segment(&server);
    let api = server.api();
    let text = |chat: u64, n: u64| json!({"text": noise(1_000 * chat + n, 2_000)});
    for chat in 0..100 {
        let metadata = json!({"prompt": [noise(chat, 150_000)]});
        let id = format!("large-{chat}");
        api.post("/v1/sessions", &json!({"id": id, "metadata": metadata})).expect(201);
        let events: Vec<_> =
            (0..300).map(|n| json!({"type": "t", "payload": text(chat, n)})).collect();
        api.append(&id, &json!({"events": events})).expect(201);
    }
    // Its few events never leave the disk.
    let mut fillers = Chats::create(&api);
    disk.fill(0);
    let reserve = server.data().join("shard-0000/reserve.tmp");
    // Each flush frees a part of the reserve that it had.
    while holds_within(Duration::from_secs(2), || fillers.append(&api, 0)) {
        while fillers.append(&api, 0) {}
        until("the events are flushed", || {
            let is_chunk = |name: String| name.starts_with("chunk-") && name.ends_with(".tmp");
            let mut files = fs::read_dir(reserve.parent().unwrap()).unwrap();
            fs::metadata(&reserve).unwrap().len() < 16 * MIB
                && !files.any(|file| is_chunk(file.unwrap().file_name().into_string().unwrap()))
        });
    }

    server.kill();
    let archive = Directory::new();
    server.add_environment(&borrowed(&local(&archive)));
    server.replace_environment("STARCITE_ARCHIVE_LAYOUT", layout);
    server.run();
    let api = server.api();
    // These take more than the reserve could give.
    for _ in 0..25 {
        until("appends are taken again", || fillers.append(&api, 1));
    }
    for chat in (0..100).step_by(9) {
        let payloads =
            api.events(&format!("large-{chat}")).into_iter().map(|mut it| it["payload"].take());
        assert!(payloads.eq((0..300).map(|n| text(chat, n))), "chat {chat}");
    }
    drop(server);
}

fn is_eviction(line: &str) -> bool {
    line.starts_with("starcite_archive_evicted_bytes_total") && !line.ends_with(" 0")
}

/// A file system that copies on write needs room to overwrite a segment. So does a hole.
#[test]
#[ignore = "needs root"]
fn a_log_write_without_room_is_repeated() {
    let (mut server, disk) = server_on_small_disk(200 * MIB);
    server.run();
    await_spare_segment(&server);
    let api = server.api();
    let mut chats = Chats::create(&api);
    let segment = File::options().write(true).open(&segments(&server)[0]).unwrap();
    let hole = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    fallocate(&segment, hole, MIB, SEGMENT_BYTES - MIB).unwrap();
    segment.sync_all().unwrap();
    drop(segment);
    disk.fill(0);
    while chats.append(&api, 0) {}
    assert!(chats.heads[0] < 8, "the log met no full disk in {} events", chats.heads[0]);
    chats.check_first(&api);
    chats.delete_all_but_the_first(&api);
    disk.relieve();
    until("appends are taken again", || chats.append(&api, 0));
    server.kill();
    server.run();
    chats.check_first(&server.api());
    drop(server);
}

#[test]
#[ignore = "needs root"]
fn three_full_nodes_stay_in_service_and_recover_after_deletions() {
    let mut cluster = Cluster::stopped(3);
    let disks =
        cluster.nodes.iter().map(|node| SmallDisk::new(node.directory(), "data", 220 * MIB));
    let disks: Vec<SmallDisk> = disks.collect();
    cluster.nodes.iter_mut().for_each(|node| node.add_environment(&[ONE_SHARD, AT_ONCE]));
    let cluster = cluster.started();
    cluster.nodes.iter().for_each(await_spare_segment);
    let api = cluster.nodes[0].api();
    let mut chats = Chats::create(&api);
    chats.append_to_each(&api, 2);
    disks.iter().for_each(|disk| disk.fill(0));
    let all_say = |target: &str, status| {
        cluster.nodes.iter().all(|node| node.api().get(target).status == status)
    };
    let mut others = (1..CHATS).cycle();
    until("all nodes are full, and get clients all the same", || {
        chats.append(&api, others.next().unwrap());
        all_say("/health/ready", 503) && all_say("/health/ready?full=ok", 200)
    });
    chats.check_first(&api);
    chats.delete_all_but_the_first(&api);
    until("appends are taken again", || chats.append(&api, 0));
    until("all nodes are ready", || all_say("/health/ready", 200));
    cluster.nodes.iter().for_each(|node| chats.check_first(&node.api()));
    drop(cluster);
}

#[test]
#[ignore = "needs root"]
fn a_full_node_that_is_far_behind_recovers_after_deletions() {
    check_recovery_of_node_far_behind(Deletions::WhileDown);
}

#[test]
#[ignore = "needs root"]
fn a_full_node_that_is_far_behind_recovers_after_deletions_of_chats_and_then_their_forks() {
    check_recovery_of_node_far_behind(Deletions::WithForks);
}

#[test]
#[ignore = "needs root"]
fn a_full_node_that_is_far_behind_recovers_after_deletions_that_follow_its_restart() {
    check_recovery_of_node_far_behind(Deletions::AfterRestart);
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Deletions {
    WhileDown,
    /// The same, and each chat has a fork that is deleted after it.
    WithForks,
    AfterRestart,
}

fn check_recovery_of_node_far_behind(deletions: Deletions) {
    let has_forks = deletions == Deletions::WithForks;
    let _alone = alone();
    let mut cluster = Cluster::stopped(3);
    let disk = SmallDisk::new(cluster.nodes[0].directory(), "data", 180 * MIB);
    cluster.nodes.iter_mut().for_each(|node| node.add_environment(&[ONE_SHARD, AT_ONCE]));
    let mut cluster = cluster.started();
    let api = cluster.nodes[1].api();
    let mut chats = Chats::create(&api);
    chats.append_to_each(&api, 1);
    let fork = |id: &String| {
        let row = api.post("/v1/sessions", &json!({"fork": {"session": id}})).expect(201);
        row["id"].as_str().unwrap().to_owned()
    };
    let forks: Vec<String> = chats.ids[1..].iter().filter(|_| has_forks).map(fork).collect();
    let rounds = 3 * SEGMENT_BYTES / (EVENT_BYTES * (CHATS - 1)) as u64;
    for chat in (0..rounds).flat_map(|_| 1..CHATS) {
        until("the other nodes take the append", || chats.append(&api, chat));
    }
    // Without the entries in its memory, it has no way to the deletions but a snapshot.
    cluster.nodes[0].kill();
    if deletions == Deletions::AfterRestart {
        cluster.nodes[0].spawn();
        let is_sparse = |it: fs::Metadata| it.blocks() * 512 < SEGMENT_BYTES / 2;
        until("its log continues in a sparse segment", || {
            let newest = segments(&cluster.nodes[0]).pop();
            newest.is_some_and(|path| fs::metadata(path).is_ok_and(is_sparse))
        });
        // The leaders meanwhile send the entries that it has missed.
        let ready = || cluster.nodes[0].api().try_call(&Request::get("/health/ready"));
        throughout(Duration::from_secs(4), "the node is not ready", || {
            !ready().is_ok_and(|response| response.status == 200)
        });
    }
    chats.delete_all_but_the_first(&api);
    for (id, fork) in chats.ids[1..].iter().zip(&forks) {
        // The id is free once the chat's deletion is complete, which must precede the fork's.
        let create = || api.post("/v1/sessions", &json!({"id": id})).status;
        until("the id is free", || [201, 409].contains(&create()));
        delete(&api, fork);
    }
    if deletions != Deletions::AfterRestart {
        cluster.nodes[0].spawn();
    }
    cluster.await_ready();
    api.await_erased(&chats.ids[1]);
    until("appends are taken", || chats.append(&api, 0));
    chats.check_first(&cluster.nodes[0].api());
    drop(cluster);
    drop(disk);
}

#[test]
#[ignore = "needs root"]
fn a_full_node_that_is_far_behind_recovers_once_the_archive_returns() {
    let _alone = alone();
    let (mut cluster, archive) = (Cluster::stopped(3), Directory::new());
    let disk = SmallDisk::new(cluster.nodes[0].directory(), "data", 400 * MIB);
    // A file in the place of its directory makes the archive unavailable.
    let obstacle = archive.path().join("archive");
    fs::write(&obstacle, "").unwrap();
    for node in &mut cluster.nodes {
        node.add_environment(&borrowed(&local(&archive)));
        node.add_environment(&[ONE_SHARD, ("STARCITE_DISK_MAX_SIZE", "1MB")]);
    }
    let mut cluster = cluster.started();
    open(&cluster.nodes[1]);
    await_spare_segment(&cluster.nodes[0]);
    let api = cluster.nodes[1].api();
    let mut chats = Chats::create(&api);
    chats.append_to_each(&api, 1);
    let mut append = |rounds| {
        for chat in (0..rounds).flat_map(|_| 1..CHATS) {
            until("the append is taken", || chats.append(&api, chat));
        }
        chats.make_evictable(&api);
    };
    append(16);
    cluster.await_ready();
    disk.fill(0);
    append(12);
    until("the node is full", || ask(&cluster.nodes[0], "/ops/status")["local_ready"] == false);
    // Its log would have had room for these events, but no flush of them.
    cluster.nodes[0].kill();
    cluster.nodes[0].spawn();
    fs::remove_file(obstacle).unwrap();
    until("the node evicts", || 0 < cluster.sum(0, "starcite_archive_evicted_bytes_total"));
    cluster.await_ready();
    until("appends are taken", || chats.append(&api, 0));
    chats.check_first(&cluster.nodes[0].api());
    assert!(cluster.nodes[0].api().events(&chats.ids[1]) == api.events(&chats.ids[1]));
    drop(cluster);
    drop(disk);
}
