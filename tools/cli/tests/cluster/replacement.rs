//! A node that cannot open its files replaces them, but never while the cluster may need them.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use model::cluster::NodeName;
use model::error::Fatal;
use node::{DataDir, Wanted};
use rustix::fs::{CWD, RenameFlags, renameat_with};

use crate::harness::authority::Authority;
use crate::harness::cluster::Cluster;
use crate::harness::deletion::{AT_ONCE, has_text};
use crate::harness::disk::flip;
use crate::harness::operator::run;
use crate::harness::server::Server;
use crate::harness::session::loose;
use crate::harness::wait::until;

const DAMAGED: usize = 0;

/// A new cluster, which has recorded no protocol. Its sessions have one event in a chunk, and one
/// in the log.
fn with_sessions() -> (Cluster, Vec<String>) {
    fill(Cluster::stopped(3))
}

fn fill(mut cluster: Cluster) -> (Cluster, Vec<String>) {
    for node in &mut cluster.nodes {
        node.add_environment(&[AT_ONCE, ("STARCITE_SHARDS", "1")]);
    }
    let cluster = cluster.started();
    let sessions = cluster.sessions(12);
    cluster.append(&sessions, 1);
    cluster.nodes[1].api().flush();
    cluster.append(&sessions, 2);
    (cluster, sessions)
}

/// The files of the only shard, with their lengths.
fn files(node: &Server) -> BTreeMap<PathBuf, u64> {
    let dirs = ["shard-0000", "shard-0000/log"].map(|dir| node.data().join(dir));
    let entries = dirs.into_iter().flat_map(|dir| fs::read_dir(dir).expect("the shard exists"));
    let length = |path: &Path| fs::metadata(path).expect("the file exists").len();
    entries.flatten().map(|entry| (entry.path(), length(&entry.path()))).collect()
}

/// Kills a node, and returns its files of one kind.
fn kill_and_list(cluster: &mut Cluster, node: usize, kind: &str) -> Vec<PathBuf> {
    cluster.kill(node);
    let is_hit = |name: &str| name.contains(kind) && !name.contains(".tmp");
    let mut paths: Vec<PathBuf> = files(&cluster.nodes[node]).into_keys().collect();
    paths.retain(|path| path.file_name().is_some_and(|name| is_hit(&name.to_string_lossy())));
    paths
}

/// Kills a node, and flips a bit in the header of each of its files of one kind.
fn damage(cluster: &mut Cluster, node: usize, kind: &str) -> Vec<PathBuf> {
    let paths = kill_and_list(cluster, node, kind);
    paths.iter().for_each(|path| flip(path, 12));
    paths
}

/// Kills a node, and lets each read of its chunks fail. Returns the chunks' contents.
fn fail_reads(cluster: &mut Cluster, node: usize) -> Vec<(PathBuf, Vec<u8>)> {
    let replace = |chunk: PathBuf| {
        let bytes = fs::read(&chunk).expect("the chunk exists");
        fs::remove_file(&chunk).expect("the chunk exists");
        // No process maps its first page, so a read there gives EIO.
        std::os::unix::fs::symlink("/proc/self/mem", &chunk).expect("a link can be made");
        (chunk, bytes)
    };
    // Otherwise only a server of root may open that file.
    cluster.nodes[node].add_environment(&[("STARCITE_CORE_DUMPS", "true")]);
    kill_and_list(cluster, node, "chunk-").into_iter().map(replace).collect()
}

fn await_status(node: &Server, words: &[&str]) {
    until(&format!("the status has {words:?}"), || {
        let status = run(node, &["status", "--json"]).1;
        words.iter().all(|word| status.contains(word))
    });
}

#[test]
fn each_node_in_turn_replaces_damaged_files() {
    let (mut cluster, sessions) = with_sessions();
    for (node, (kind, n)) in [("chunk-", 3), ("checkpoint-", 4), (".log", 5)].iter().enumerate() {
        let api = cluster.nodes[(node + 1) % 3].api();
        let deleted = api.session("deleted");
        api.append(&deleted, &loose("<deleted meanwhile>")).expect(201);
        api.flush();
        damage(&mut cluster, node, kind);
        cluster.append(&sessions, *n);
        api.delete(&deleted);
        cluster.restart(node);
        await_status(&cluster.nodes[(node + 1) % 3], &["discarded its damaged data"]);
        let names_file = |line: &str| line.contains("a file is damaged") && line.contains(kind);
        assert!(cluster.nodes[node].log().lines().any(names_file));
        cluster.check(&sessions, *n);
        api.await_erased(&deleted);
        assert!(!has_text(cluster.nodes[node].data(), "<deleted meanwhile>"));
    }
}

#[test]
fn a_read_error_counts_as_damage() {
    let (mut cluster, sessions) = with_sessions();
    fail_reads(&mut cluster, DAMAGED);
    cluster.restart(DAMAGED);
    assert!(cluster.nodes[DAMAGED].log().contains("(os error 5)"));
    cluster.check(&sessions, 2);
}

#[test]
fn two_nodes_keep_their_data_if_their_read_errors_pass() {
    let (mut cluster, sessions) = with_sessions();
    let chunks = [DAMAGED, 1].map(|node| fail_reads(&mut cluster, node));
    cluster.spawn(DAMAGED);
    cluster.spawn(1);
    await_status(&cluster.nodes[DAMAGED], &["b is unavailable"]);
    await_status(&cluster.nodes[1], &["a is unavailable"]);
    for (chunk, bytes) in chunks.concat() {
        let intact = chunk.with_file_name("intact");
        fs::write(&intact, bytes).expect("the disk has room");
        fs::rename(intact, chunk).expect("the link can be replaced");
    }
    cluster.await_ready();
    cluster.check(&sessions, 2);
    assert!(cluster.nodes[..2].iter().all(|node| node.log().contains("the node keeps its data")));
}

#[test]
fn a_backup_that_arrives_during_the_wait_is_kept() {
    let (mut cluster, _) = with_sessions();
    let backup = cluster.nodes[DAMAGED].directory().join("copy");
    let words = ["backup", backup.to_str().expect("it is UTF-8")];
    let (status, output) = run(&cluster.nodes[DAMAGED], &words);
    assert_eq!(status, 0, "{output}");
    damage(&mut cluster, DAMAGED, ".log");
    cluster.kill(1);
    cluster.spawn(DAMAGED);
    let node = &cluster.nodes[DAMAGED];
    await_status(node, &["b is unavailable"]);
    fs::remove_dir_all(node.data()).expect("the directory exists");
    fs::rename(backup, node.data()).expect("the backup exists");
    let before = files(node);
    cluster.spawn(1);
    let node = &mut cluster.nodes[DAMAGED];
    assert_eq!(node.wait().code(), Some(Fatal::Failed.status().into()));
    assert!(node.log().contains("a copy has replaced"));
    assert_eq!(files(node), before);
}

#[test]
fn a_retry_does_not_open_an_unfinished_copy() {
    let (mut cluster, _) = with_sessions();
    let chunks = fail_reads(&mut cluster, DAMAGED);
    cluster.kill(1);
    let node = &cluster.nodes[DAMAGED];
    let (data, copy) = (node.data().to_owned(), node.directory().join("copy"));
    fs::create_dir_all(copy.join("shard-0000/log")).expect("the name is free");
    for (chunk, bytes) in &chunks {
        let name = chunk.strip_prefix(&data).expect("it is in the data directory");
        fs::write(copy.join(name), bytes).expect("the disk has room");
    }
    cluster.spawn(DAMAGED);
    await_status(&cluster.nodes[DAMAGED], &["b is unavailable"]);
    renameat_with(CWD, &copy, CWD, &data, RenameFlags::EXCHANGE).expect("both exist");
    cluster.spawn(1);
    let node = &mut cluster.nodes[DAMAGED];
    assert_eq!(node.wait().code(), Some(Fatal::Failed.status().into()));
    assert!(node.log().contains("a copy has replaced"));
    assert!(chunks.iter().all(|(chunk, bytes)| fs::read(chunk).is_ok_and(|it| it == *bytes)));
}

#[test]
fn a_damaged_node_exits_if_its_successor_runs() {
    let (mut cluster, sessions) = with_sessions();
    damage(&mut cluster, DAMAGED, "checkpoint-");
    let node = &mut cluster.nodes[DAMAGED];
    let (old, before) = (node.data().to_owned(), files(node));
    node.set_data(node.directory().join("new"));
    cluster.restart(DAMAGED);
    let mut former = cluster.namesake(DAMAGED);
    former.set_data(old);
    former.add_environment(&[("STARCITE_SHARDS", "1")]);
    assert_eq!(former.run_to_end().code(), Some(Fatal::Corruption.status().into()));
    assert!(former.log().contains("is not replaced: b hears another process"));
    assert_eq!(files(&former), before);
    cluster.check(&sessions, 2);
}

#[test]
fn a_replacement_works_over_tls_and_its_warning_outlasts_a_crash() {
    let (authority, mut cluster) = (Authority::new("ours"), Cluster::stopped(3));
    for (node, name) in cluster.nodes.iter_mut().zip(["a", "b", "c"]) {
        authority.equip(node, name);
    }
    let (mut cluster, sessions) = fill(cluster);
    damage(&mut cluster, DAMAGED, "checkpoint-");
    cluster.restart(DAMAGED);
    cluster.kill(DAMAGED);
    cluster.restart(DAMAGED);
    await_status(&cluster.nodes[DAMAGED], &["data_replaced"]);
    cluster.stop(DAMAGED);
    cluster.restart(DAMAGED);
    assert!(!run(&cluster.nodes[DAMAGED], &["status", "--json"]).1.contains("data_replaced"));
    cluster.check(&sessions, 2);
}

#[test]
fn two_damaged_nodes_of_three_keep_their_files() {
    let (mut cluster, sessions) = with_sessions();
    let [_, flipped] = [DAMAGED, 1].map(|node| damage(&mut cluster, node, "checkpoint-"));
    let before = [DAMAGED, 1].map(|node| files(&cluster.nodes[node]));
    cluster.spawn(DAMAGED);
    cluster.spawn(1);
    await_status(&cluster.nodes[DAMAGED], &["b is unavailable", "c is not ready"]);
    await_status(&cluster.nodes[1], &["a is unavailable"]);
    cluster.stop(1);
    assert_eq!([DAMAGED, 1].map(|node| files(&cluster.nodes[node])), before);
    flipped.iter().for_each(|path| flip(path, 12));
    cluster.restart(1);
    cluster.check(&sessions, 2);
}

#[test]
fn a_new_cluster_of_the_same_names_gives_no_consent() {
    let (mut cluster, _) = with_sessions();
    damage(&mut cluster, DAMAGED, "checkpoint-");
    cluster.kill(1);
    cluster.kill(2);
    let (old, before) = (cluster.nodes[DAMAGED].data().to_owned(), files(&cluster.nodes[DAMAGED]));
    for node in &mut cluster.nodes {
        node.set_data(node.directory().join("new"));
    }
    let mut cluster = cluster.started();
    cluster.kill(DAMAGED);
    cluster.nodes[DAMAGED].set_data(old);
    cluster.spawn(DAMAGED);
    await_status(&cluster.nodes[DAMAGED], &["belongs to another cluster"]);
    assert_eq!(files(&cluster.nodes[DAMAGED]), before);
}

#[test]
fn a_damaged_node_exits_if_replacement_is_off() {
    let (mut cluster, _) = with_sessions();
    damage(&mut cluster, DAMAGED, "checkpoint-");
    let node = &mut cluster.nodes[DAMAGED];
    let before = files(node);
    node.add_environment(&[("STARCITE_REPLACE_DAMAGED", "false")]);
    assert_eq!(node.run_to_end().code(), Some(Fatal::Corruption.status().into()));
    assert_eq!(files(node), before);
}

#[test]
fn the_files_of_another_node_are_never_discarded() {
    let (mut cluster, _) = with_sessions();
    cluster.kill(DAMAGED);
    let [own, other] = [DAMAGED, 1].map(|node| cluster.nodes[node].data().join("shard-0000"));
    fs::remove_dir_all(&own).expect("the shard exists");
    std::os::unix::fs::symlink(other, own).expect("a link can be made");
    let node = &mut cluster.nodes[DAMAGED];
    assert_eq!(node.run_to_end().code(), Some(Fatal::Corruption.status().into()));
    assert!(node.log().contains("belongs to another shard or node"));
}

#[test]
fn an_interrupted_replacement_continues() {
    let (mut cluster, sessions) = with_sessions();
    // The removal stops at a directory with the name of a file: before the new manifest, within
    // the log, and after the log.
    let number = "0000000000000000";
    for name in
        [format!("chunk-{number}"), format!("log/{number}.log"), format!("snapshot-{number}")]
    {
        cluster.nodes[1].api().flush();
        damage(&mut cluster, DAMAGED, "checkpoint-");
        let data = cluster.nodes[DAMAGED].data().to_owned();
        let obstacle = data.join("shard-0000").join(&name);
        fs::create_dir(&obstacle).expect("the name is free");
        let wanted = Wanted { groups: None, groups_default: 1, shards: None, shards_default: 1 };
        let open = || DataDir::open(&data, &NodeName::new("a").unwrap(), wanted).unwrap();
        let member = open().manifest().member();
        assert!(open().discard_shards().is_err());
        assert_eq!(open().manifest().member() == member, name.starts_with("chunk"));
        fs::remove_dir(obstacle).expect("it is empty");
        cluster.restart(DAMAGED);
        cluster.check(&sessions, 2);
    }
}
