//! The scrub finds damaged blocks that no client reads.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use serde_json::json;

use crate::harness::archive::{borrowed, local};
use crate::harness::cluster::Cluster;
use crate::harness::deletion::AT_ONCE;
use crate::harness::directory::Directory;
use crate::harness::disk::{chunks, flip};
use crate::harness::operator::{metric, run};
use crate::harness::random::noise;
use crate::harness::server::Server;
use crate::harness::session::{Api, loose};
use crate::harness::wait::until;

const SETTINGS: [(&str, &str); 3] =
    [("STARCITE_SHARDS", "1"), ("STARCITE_SCRUB_INTERVAL", "1s"), AT_ONCE];

fn idle_chat(api: &Api) -> String {
    let chat = api.session("chat");
    let events: Vec<_> = (0..20).map(|seed| loose(&noise(seed, 200))).collect();
    api.append(&chat, &json!({"events": events})).expect(201);
    chat
}

/// Damages a session's block once a flush has written it. Returns the block's chunk.
fn damage(server: &Server, session: &str) -> PathBuf {
    let find = |chunk: PathBuf| {
        Some((memchr::memmem::find(&fs::read(&chunk).ok()?, session.as_bytes())?, chunk))
    };
    let mut found = None;
    until("the session is in a chunk", || {
        server.api().flush();
        found = chunks(server).into_iter().rev().find_map(find);
        found.is_some()
    });
    let (place, chunk) = found.unwrap();
    flip(&chunk, place + 200);
    chunk
}

#[test]
fn a_single_node_reports_the_file_and_the_session_of_a_damaged_block() {
    let server = Server::start_with(&SETTINGS);
    let api = server.api();
    let chat = idle_chat(&api);
    api.flush();
    until("the scrub runs", || 0.0 < metric(&api, "starcite_chunk_blocks_scrubbed_total"));
    assert!(metric(&api, "starcite_chunk_read_failures_total") < 1.0);
    let chunk = damage(&server, &chat);
    until("the log names the block", || {
        let names = |line: &str| line.contains(chunk.to_str().unwrap()) && line.contains(&chat);
        server.log().lines().any(|line| line.contains("is damaged") && names(line))
    });
    until("the alert fires", || 0.0 < metric(&api, "starcite_chunk_read_failures_total"));
    flip(&chunk, 12);
    let words = ["degraded", &chat, "delete the session", "may not start again"];
    until("the status names the way out", || {
        let status = run(&server, &["status"]).1;
        words.iter().all(|word| status.contains(word))
    });
    api.delete(&chat);
    until("the chunk is removed", || !chunk.exists());
    until("the status names no damage", || !run(&server, &["status"]).1.contains("damaged"));
}

#[test]
fn a_single_node_repairs_a_block_from_its_archive() {
    let directory = Directory::new();
    let archive = local(&directory);
    let prompt = [("STARCITE_ARCHIVE_FLUSH_INTERVAL_MS", "100")];
    let mut server = Server::start_with(&[&SETTINGS[..], &borrowed(&archive), &prompt].concat());
    let api = server.api();
    let chat = idle_chat(&api);
    api.redact(&chat, 3, 4);
    api.await_redacted(&chat);
    let events = api.events(&chat);
    damage(&server, &chat);
    until("the block is repaired", || 0.0 < metric(&api, "starcite_chunk_blocks_repaired_total"));
    api.flush();
    server.kill();
    fs::remove_dir_all(directory.path().join("archive")).unwrap();
    server.run();
    assert_eq!(server.api().events(&chat), events);
}

#[test]
fn a_cluster_repairs_the_copies_of_an_idle_session_one_after_the_other() {
    let mut cluster = Cluster::stopped(3);
    cluster.nodes.iter_mut().for_each(|node| node.add_environment(&SETTINGS));
    let cluster = cluster.started();
    let api = cluster.nodes[0].api();
    let chat = idle_chat(&api);
    let events = api.events(&chat);
    for (number, node) in cluster.nodes.iter().enumerate() {
        damage(node, &chat);
        until("the node repairs the block", || {
            0 < cluster.sum(number, "starcite_chunk_blocks_repaired_total")
        });
    }
    assert!(cluster.nodes.iter().all(|node| node.api().events(&chat) == events));
}

#[test]
fn a_cluster_starts_again_after_it_has_repaired_the_first_sectors_of_chunks() {
    let mut cluster = Cluster::stopped(3);
    cluster.nodes.iter_mut().for_each(|node| node.add_environment(&SETTINGS));
    let mut cluster = cluster.started();
    let api = cluster.nodes[0].api();
    // The second chat keeps the chunk in use after the repair of the first.
    let chats = [idle_chat(&api), idle_chat(&api)];
    let events = chats.each_ref().map(|chat| api.events(chat));
    api.flush();
    for node in &cluster.nodes[..2] {
        let size = |chunk: &PathBuf| fs::metadata(chunk).map_or(0, |it| it.len());
        let chunk = chunks(node).into_iter().max_by_key(size).unwrap();
        let file = fs::OpenOptions::new().write(true).open(&chunk).unwrap();
        file.write_all_at(&[0; 512], 0).and_then(|()| file.sync_all()).unwrap();
        until("the chunk is replaced", || !chunk.exists());
    }
    (0..3).for_each(|node| cluster.kill(node));
    for node in &cluster.started().nodes {
        assert_eq!(chats.each_ref().map(|chat| node.api().events(chat)), events);
        assert!(!node.log().contains("a file is damaged"));
    }
}
