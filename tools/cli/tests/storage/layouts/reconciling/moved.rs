//! A single node starts on a copy of its stopped directory.

use std::path::PathBuf;
use std::process::Command;

use services::{MemoryStore, Rules};

use super::{in_all_stores, memory, monday, raise_counter};
use crate::harness::deletion::AT_ONCE;
use crate::harness::server::Server;
use crate::harness::wait::until;
use crate::storage::layouts::{Archive, append, create, read};

const UNCHANGED: &str = "the archive is unchanged since this node's clean stop";

in_all_stores! {
    only_the_newest_copy_skips_the_comparison
}

/// A stop during a write of the counter leaves the count open.
fn stop(server: &mut Server) {
    until("the node stops with a known count", || {
        raise_counter(server, "busy");
        assert!(server.terminate().success());
        let is_known = memory(server)["confirmed"] == memory(server)["attempted"];
        if !is_known {
            server.run();
        }
        is_known
    });
}

fn copy(server: &Server, name: &str) -> PathBuf {
    let path = server.directory().join(name);
    assert!(Command::new("cp").arg("-a").arg(server.data()).arg(&path).status().unwrap().success());
    path
}

/// A copy from a clean stop needs no comparison while its counter and seat are unchanged.
fn only_the_newest_copy_skips_the_comparison(archive: &Archive) {
    let mut server = monday(archive);
    stop(&mut server);
    let older = copy(&server, "older");
    server.run();
    server.api().delete("deleted");
    until("the archive has the deletion", || archive.events("deleted").is_empty());
    server.kill();
    server.set_data(older);
    server.run();
    server.api().get("/v1/sessions/deleted").refused(404, "session_not_found");
    assert!(!server.log().contains(UNCHANGED));

    until("the copy has caught up", || memory(&server)["is_copy"] == false);
    stop(&mut server);
    server.set_data(copy(&server, "newest"));
    server.run();
    assert_eq!(read(&server.api(), "idle").len(), 2);
    until("it has not compared", || server.log().contains(UNCHANGED));
}

#[test]
#[ignore = "slow"]
fn a_copy_compares_after_another_cluster_has_used_the_archive() {
    let archive = Archive::local("packed");
    let mut server = monday(&archive);
    stop(&mut server);
    let mut other = archive.start(&[AT_ONCE]);
    archive.says(&["restore", "--all", "--data-dir", other.data().to_str().unwrap()]);
    other.api().delete("deleted");
    until("the archive has the deletion", || archive.events("deleted").is_empty());
    other.kill();
    server.set_data(copy(&server, "moved"));
    server.run();
    server.api().get("/v1/sessions/deleted").refused(404, "session_not_found");
}

#[test]
#[ignore = "slow"]
fn a_moved_node_reads_no_chat_and_writes_none_before_its_counter() {
    let store = MemoryStore::start(Rules::PLAIN);
    let archive = Archive::bucket(&store, "v1");
    let mut server = monday(&archive);
    stop(&mut server);
    server.set_data(copy(&server, "moved"));
    store.take_all_requests();
    server.run();
    create(&server.api(), "new");
    append(&server.api(), "new", 1, "moved");
    raise_counter(&server, "new");
    let requests = store.take_all_requests();
    let raised = requests.iter().position(|it| it.starts_with("PUT") && it.contains("counters"));
    let before = &requests[..raised.unwrap()];
    assert!(!before.iter().any(|it| it.contains("session")), "{before:?}");
}
