//! Several nodes of a cluster have damaged tables at once.

use std::fs;

use model::cluster::{DataNode, name_tag, replicas};
use model::ids::Placement;
use serde_json::json;

use super::idle_sessions::damage_title;
use crate::harness::cluster::{Cluster, GROUPS};
use crate::harness::deletion::{AT_ONCE, has_text};
use crate::harness::disk::flip;
use crate::harness::operator::{await_healthy, run};
use crate::harness::server::{Server, starcite};
use crate::harness::session::loose;
use crate::harness::wait::until;

fn title(chat: &str) -> String {
    format!("<title of {chat}>")
}

/// A stopped cluster. Its first node has the first chat damaged, and so on.
fn with_damaged(chats: &[String]) -> Cluster {
    let mut cluster = Cluster::stopped(3);
    for node in &mut cluster.nodes {
        node.add_environment(&[AT_ONCE, ("STARCITE_SHARDS", "1")]);
    }
    let mut cluster = cluster.started();
    let api = cluster.nodes[0].api();
    for chat in chats {
        api.post("/v1/sessions", &json!({"id": chat, "title": title(chat)})).expect(201);
        api.append(chat, &loose("hello")).expect(201);
    }
    api.flush();
    (0..3).for_each(|node| cluster.kill(node));
    for (node, chat) in cluster.nodes.iter().zip(chats) {
        damage_title(node, title(chat).as_bytes());
    }
    cluster
}

fn await_status(node: &Server, text: &str) {
    until(&format!("the status has {text:?}"), || run(node, &["status"]).1.contains(text));
}

#[test]
fn three_leaders_with_damage_in_their_own_groups_heal_each_other() {
    let nodes = ["a", "b", "c"].map(|name| DataNode::from(name_tag(name)));
    let leader =
        |chat: &str| replicas(Placement::new(GROUPS, 1).founding_group(chat), &nodes, 3)[0];
    let chats = nodes.each_ref().map(|node| {
        (0..1_000).map(|it| format!("chat-{it}")).find(|it| leader(it) == node.name).unwrap()
    });
    let cluster = with_damaged(&chats).started();
    let pairs = || cluster.nodes.iter().zip(&chats);
    until("all nodes have found their damage", || {
        pairs().for_each(|(node, chat)| _ = node.api().get(&format!("/v1/sessions/{chat}/events")));
        cluster.nodes.iter().all(|node| node.log().contains("a page of a table is damaged"))
    });
    for (node, chat) in pairs() {
        until("the damage is gone", || !has_text(node.data(), "=title of"));
        await_healthy(node);
        assert_eq!(node.api().events(chat).len(), 1);
    }
}

#[test]
fn a_node_keeps_the_last_intact_tables_of_a_group() {
    let beside = |prefix| Placement::new(GROUPS, 1).id_beside("chat", prefix).as_str().to_owned();
    let chats = ["one", "other"].map(beside);
    let mut cluster = with_damaged(&chats);
    for file in fs::read_dir(cluster.nodes[2].data().join("shard-0000")).unwrap().flatten() {
        let name = file.file_name().into_string().unwrap();
        if name.starts_with("checkpoint-") && !name.ends_with(".tmp") {
            flip(&file.path(), 12);
        }
    }
    (0..3).for_each(|node| cluster.spawn(node));
    await_status(&cluster.nodes[2], "losses, b has damaged files or archive losses; if that");
    await_status(&cluster.nodes[0], "restore from them");
    assert!(chats.iter().all(|chat| has_text(cluster.nodes[2].data(), &title(chat))));

    (0..3).for_each(|node| cluster.kill(node));
    let target = Server::start();
    let file = target.directory().join("export.jsonl");
    for node in &cluster.nodes[..2] {
        let export = starcite().arg("export").arg(node.data()).output().unwrap();
        fs::write(&file, export.stdout).unwrap();
        run(&target, &["import", file.to_str().unwrap()]);
    }
    assert!(chats.iter().all(|chat| target.api().events(chat).len() == 1));
}
