//! A node finds another archive than the one that its cluster has used.

use std::fs;
use std::time::Duration;

use model::ids::Placement;
use serde_json::Value;

use super::{await_agreement, await_problem, backup, durably_evicted, in_all_stores, memory};
use crate::harness::archive::CRAMPED;
use crate::harness::cluster::{Cluster, GROUPS};
use crate::harness::deletion::AT_ONCE;
use crate::harness::operator::{ask, metric, pin_leader, says};
use crate::harness::server::Server;
use crate::harness::wait::{throughout, until};
use crate::storage::layouts::{Archive, append, await_evicted, create, read};

const UNCONFIRMED: &str = "evicts nothing to archive";

in_all_stores! {
    an_unmounted_archive_loses_no_chat
}

fn long_chat(server: &Server, id: &str) -> Vec<Value> {
    let api = server.api();
    create(&api, id);
    (0..2).for_each(|_| append(&api, id, 258, id));
    read(&api, id)
}

fn await_trust(server: &Server) {
    until("the node remembers its archive", || Some(0) < memory(server)["trusted"].as_u64());
}

fn restart_on(server: &mut Server, archive: &Archive, settings: &[(&str, &str)]) {
    server.kill();
    server.set_environment(&archive.with(&[&CRAMPED, settings].concat()));
    server.run();
}

fn an_unmounted_archive_loses_no_chat(archive: &Archive) {
    let (mut server, cold) = durably_evicted(archive);
    server.kill();
    let volume = archive.snapshot();
    archive.remove(|_| true);
    // A restart confirms nothing.
    for _ in 0..2 {
        server.kill();
        server.run();
        await_problem(&server, UNCONFIRMED);
    }
    let later = long_chat(&server, "later");
    archive.await_events("later", &later);
    server.api().flush();
    throughout(Duration::from_secs(4), "nothing leaves", || {
        metric(&server.api(), "starcite_archive_evicted_bytes_total") < 1.0
    });
    server.kill();
    archive.put_back(&volume);

    server.run();
    let chats = [("cold", cold), ("later", later)];
    await_evicted(&server.api(), "later");
    for (id, events) in &chats {
        assert!(read(&server.api(), id) == *events, "{id}");
        archive.await_events(id, events);
    }
    await_agreement(&server);
    server.kill();
    archive.says(&["verify"]);
    let restored = archive.restored();
    chats.iter().for_each(|(id, events)| assert!(read(&restored.api(), id) == *events, "{id}"));
}

#[test]
#[ignore = "slow"]
fn an_order_or_a_setting_confirms_a_change() {
    let [first, second, third] = ["packed"; 3].map(Archive::local);
    let mut server = first.start(&[]);
    await_trust(&server);
    // A backup knows its archive too.
    server.set_data(backup(&server));
    restart_on(&mut server, &second, &[]);
    await_problem(&server, UNCONFIRMED);
    says(&server, &["ops", "archive", "accept-loss"], "loss_accepted=true");
    restart_on(&mut server, &second, &[]);
    long_chat(&server, "one");
    await_evicted(&server.api(), "one");
    await_agreement(&server);

    let lost: Value = serde_json::from_str(&second.says(&["status"])).unwrap();
    restart_on(&mut server, &third, &[("STARCITE_LOST_ARCHIVES", lost["id"].as_str().unwrap())]);
    long_chat(&server, "two");
    await_evicted(&server.api(), "two");

    // A moved archive needs no confirmation.
    let moved = Archive::local("packed");
    server.kill();
    fs::rename(third.path(), moved.path()).unwrap();
    restart_on(&mut server, &moved, &[]);
    long_chat(&server, "three");
    await_evicted(&server.api(), "three");
}

#[test]
#[ignore = "slow"]
fn a_stale_setting_confirms_no_change() {
    let (archive, wrong) = (Archive::local("v1"), Archive::local("v1"));
    let mut server = archive.start(&[]);
    await_trust(&server);
    let status: Value = serde_json::from_str(&archive.says(&["status"])).unwrap();
    let stale = [("STARCITE_LOST_ARCHIVES", status["id"].as_str().unwrap())];
    restart_on(&mut server, &archive, &stale);
    until("the node has found the archive", || memory(&server)["is_found_again"] == true);
    restart_on(&mut server, &wrong, &stale);
    await_problem(&server, UNCONFIRMED);
}

#[test]
#[ignore = "slow"]
fn the_wrong_setting_of_an_emptied_node_does_not_spread() {
    let (archive, wrong) = (Archive::local("packed"), Archive::local("packed"));
    let mut cluster = Cluster::stopped(3);
    cluster.nodes.iter_mut().for_each(|node| node.add_environment(&archive.with(&[AT_ONCE])));
    let mut cluster = cluster.started();
    cluster.nodes.iter().for_each(await_trust);
    let restart = |cluster: &mut Cluster, archive: &Archive| {
        cluster.nodes[2]
            .replace_environment("STARCITE_ARCHIVE_DIR", archive.path().to_str().unwrap());
        cluster.restart(2);
    };
    cluster.kill(2);
    fs::remove_dir_all(cluster.nodes[2].data()).unwrap();
    restart(&mut cluster, &wrong);
    await_problem(&cluster.nodes[2], "c archives and evicts nothing to archive");
    let (ids, mut events) = (cluster.sessions(1), 0);
    pin_leader(&cluster, Placement::new(GROUPS, 1).founding_group(&ids[0]), 2);
    until("events wait at the node", || {
        // Another node may lead for a moment, and archive the earlier ones.
        events += 1;
        cluster.append(&ids, events);
        ask(&cluster.nodes[2], "/ops/status")["archive"]["pending_events"].as_u64() > Some(0)
    });
    throughout(Duration::from_secs(1), "it copies nothing", || wrong.says(&["ls"]).is_empty());

    cluster.kill(2);
    restart(&mut cluster, &archive);
    ids.iter().for_each(|id| archive.await_events(id, &read(&cluster.nodes[0].api(), id)));
    await_agreement(&cluster.nodes[2]);
}
