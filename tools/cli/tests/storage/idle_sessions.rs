//! Nodes that keep idle sessions on disk.

use std::fs;
use std::path::PathBuf;

use serde_json::json;

use crate::harness::archive::{borrowed, local};
use crate::harness::cluster::Cluster;
use crate::harness::deletion::{AT_ONCE, has_text};
use crate::harness::directory::Directory;
use crate::harness::disk::{chunks, flip};
use crate::harness::http::Request;
use crate::harness::operator::{await_healthy, metric, run};
use crate::harness::random::noise;
use crate::harness::server::{Server, starcite};
use crate::harness::session::{Api, loose, numbered};
use crate::harness::tokens::with;
use crate::harness::wait::until;

const SETTINGS: [(&str, &str); 3] =
    [("STARCITE_SHARDS", "1"), ("STARCITE_SESSION_STORE_MAX_SIZE", "1MB"), AT_ONCE];
/// Their titles alone take more than the budget.
const CHATS: usize = 120;

fn id(number: usize) -> String {
    format!("chat-{number:03}")
}

fn fill(api: &Api) {
    for number in 0..CHATS {
        let metadata = json!({"user": format!("user-{}", number % 4), "notes": noise(1, 10_000)});
        let body =
            json!({"id": id(number), "title": format!("<title {number}>"), "metadata": metadata});
        until("a flush has made room", || api.post("/v1/sessions", &body).status != 429);
        api.append(&id(number), &loose("hello")).expect(201);
    }
    api.flush();
}

fn newest_of_a_user(api: &Api) -> Vec<String> {
    let page = api.get("/v1/sessions?order=recent&limit=3&metadata.user=user-1").expect(200);
    let rows = page["sessions"].as_array().unwrap().iter();
    rows.map(|row| row["id"].as_str().unwrap().to_owned()).collect()
}

fn tables(server: &Server) -> Vec<PathBuf> {
    let entries = fs::read_dir(server.data().join("shard-0000")).unwrap().map(Result::unwrap);
    let tables = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("table-"));
    tables.map(|entry| entry.path()).collect()
}

pub(super) fn damage_title(server: &Server, title: &[u8]) {
    for path in tables(server) {
        let mut bytes = fs::read(&path).unwrap();
        while let Some(place) = bytes.windows(title.len()).position(|it| it == title) {
            bytes[place] ^= 1;
        }
        fs::write(&path, bytes).unwrap();
    }
}

#[test]
#[ignore = "slow"]
fn a_node_serves_erases_and_backs_up_more_sessions_than_its_memory_holds() {
    let mut server = Server::start_with(&SETTINGS);
    fill(&server.api());
    server.kill();
    server.run();
    let api = server.api();
    api.append(&id(1), &loose("again")).expect(201);
    assert_eq!(newest_of_a_user(&api), [id(1), id(117), id(113)]);
    assert!((2..CHATS).all(|number| api.events(&id(number)).len() == 1));
    until("tables are read", || 0.0 < metric(&api, "starcite_table_reads_total"));
    until("sessions leave memory", || metric(&api, "starcite_sessions_resident") < 60.0);
    api.delete(&id(5));
    api.await_erased(&id(5));
    assert!(!has_text(server.data(), "<title 5>") && has_text(server.data(), "<title 6>"));

    let copy = server.directory().join("copy");
    let run = |words: &[&str], directory| {
        let output = starcite().args(words).env("STARCITE_DATA_DIR", directory).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    run(&["backup", copy.to_str().unwrap()], server.data());
    assert!(run(&["inspect", "session", &id(6)], &copy).contains("<title 6>"));
    let exported = run(&["export", copy.to_str().unwrap()], &copy);
    assert_eq!(exported.matches("<title ").count(), CHATS - 1);
}

#[test]
#[ignore = "slow"]
fn deleting_an_owner_and_moving_a_tenant_read_no_other_chats() {
    let mut server = Server::start_with(&SETTINGS);
    for (tenant, user) in [("service", "7"), ("small", "8")] {
        let owner = json!({"tenant_id": tenant, "type": "user", "id": user});
        server.api().post("/v1/sessions", &json!({"id": user, "owner": owner})).expect(201);
    }
    fill(&server.api());
    server.kill();
    // Any list that reads all chats now fails.
    damage_title(&server, b"<title 7>");
    server.replace_environment(AT_ONCE.0, "1day");
    server.run();
    let (api, url) = (server.api(), format!("http://{}", server.address()));
    api.get("/v1/sessions").refused(503, "archive_read_unavailable");
    let moving = ["ops", "move-sessions", "--from", "small", "--to", "renamed"];
    for words in [moving, ["delete", "--owner", "user:7", "--yes", "--url", &url]] {
        let (status, text) = run(&server, &words);
        assert_eq!(status, 0, "{text}");
    }
    api.get("/v1/sessions/7").refused(404, "session_not_found");
    assert_eq!(api.row("8")["tenant_id"], "renamed");
}

fn filled_with_third_down() -> Cluster {
    let mut cluster = Cluster::stopped(3);
    cluster.nodes.iter_mut().for_each(|node| node.add_environment(&SETTINGS));
    let mut cluster = cluster.started();
    fill(&cluster.nodes[0].api());
    cluster.nodes[2].kill();
    cluster
}

#[test]
#[ignore = "slow"]
fn a_node_that_was_away_gets_the_sessions_on_disk() {
    let mut cluster = filled_with_third_down();
    let api = cluster.nodes[0].api();
    until("the others lead", || api.append(&id(1), &loose("again")).status == 201);
    cluster.nodes[2].run();
    let api = cluster.nodes[2].api();
    assert_eq!(newest_of_a_user(&api), [id(1), id(117), id(113)]);
    assert!((2..CHATS).all(|number| api.events(&id(number)).len() == 1));
}

#[test]
#[ignore = "slow"]
fn a_damaged_table_is_named_to_the_client_and_to_the_operator() {
    let mut server = Server::start_with(&SETTINGS);
    fill(&server.api());
    server.kill();
    damage_title(&server, b"<title 7>");
    server.run();
    let api = server.api();
    let refused = api.get(&format!("/v1/sessions/{}", id(7)));
    let refused = refused.refused(503, "archive_read_unavailable");
    assert!(refused["message"].as_str().unwrap().contains("table-"), "{refused}");
    assert_eq!(api.events(&id(8)).len(), 1);
    until("the status names the table", || {
        let status = starcite().arg("status").env("STARCITE_DATA_DIR", server.data()).output();
        let text = String::from_utf8(status.unwrap().stdout).unwrap();
        text.contains("degraded") && text.contains("sessions unreadable: the page")
    });
}

/// A new feed delivers all other chats, and `status` names the damaged one.
fn assert_feed_passes_damage(server: &Server, damaged: &str) {
    let (api, feed) = (server.api(), "/v1/stream/__ds/subscriptions/billing");
    api.call(&Request::new("PUT", feed).json(&json!({"type": "feed"}))).expect(201);
    let mut missing: Vec<String> = (0..CHATS).map(id).collect();
    until("the feed has delivered the other chats", || {
        let response = api.post(&format!("{feed}/claim"), &json!({"worker": "w", "wait_ms": 200}));
        if response.status != 204 {
            let batch = response.expect(200);
            let changes = batch["changes"].as_array().unwrap();
            missing.retain(|id| changes.iter().all(|change| change["session_id"] != *id));
            let done = json!({"wake_id": batch["wake_id"], "generation": batch["generation"], "done": true});
            let ack = Request::post(&format!("{feed}/ack")).json(&done);
            api.call(&with(batch["token"].as_str().unwrap(), ack)).expect(200);
        }
        missing == [damaged]
    });
    let notice = format!("{damaged:?} cannot be read");
    until("the status names the chat", || run(server, &["status"]).1.contains(&notice));
}

#[test]
#[ignore = "slow"]
fn damage_keeps_no_other_chat_from_an_export_a_backup_a_list_or_a_feed() {
    let mut server = Server::start_with(&SETTINGS);
    fill(&server.api());
    server.kill();
    damage_title(&server, b"<title 7>");
    let data = server.data().to_str().unwrap().to_owned();
    let (status, text) = run(&server, &["export", &data]);
    assert_eq!((status, text.matches("<title ").count()), (1, CHATS - 1));
    assert!(text.contains("session chat-007, byte") && text.contains(r#""damaged":1"#));
    assert_eq!(run(&server, &["export", &data, "--session", &id(8)]).0, 0);
    assert_eq!(run(&server, &["export", &data, "--session", &id(7)]).0, 1);

    server.run();
    let api = server.api();
    let page = api.get("/v1/sessions?damaged=skip&limit=10").expect(200);
    assert_eq!(page["sessions"].as_array().unwrap().len(), 9);
    assert_eq!((&page["damaged"], &page["next_cursor"]), (&json!([id(7)]), &json!(id(9))));
    api.get("/v1/sessions?limit=10").refused(503, "archive_read_unavailable");
    assert_feed_passes_damage(&server, &id(7));
    api.delete(&id(8));
    api.await_erased(&id(8));
    server.kill();

    let (place, chunk) = (chunks(&server).into_iter().rev())
        .find_map(|it| Some((memchr::memmem::find(&fs::read(&it).ok()?, b"chat-020")?, it)))
        .unwrap();
    flip(&chunk, place + 12);
    let copy = server.directory().join("copy").to_str().unwrap().to_owned();
    let (status, text) = run(&server, &["backup", &copy]);
    assert!(status == 1 && text.contains(&id(7)) && text.contains(&id(20)), "{text}");
    let (status, text) = run(&server, &["export", &copy]);
    assert_eq!((status, text.matches("<title ").count()), (1, CHATS - 3));

    let (target, file) = (Server::start(), server.directory().join("export.jsonl"));
    fs::write(&file, starcite().args(["export", &copy]).output().unwrap().stdout).unwrap();
    let (status, text) = run(&target, &["import", file.to_str().unwrap()]);
    assert!(status == 1 && text.contains("lacks damaged sessions"), "{text}");
    let imported = target.api().get("/v1/sessions?limit=1000").expect(200);
    assert_eq!(imported["sessions"].as_array().unwrap().len(), CHATS - 3);
}

#[test]
#[ignore = "slow"]
fn a_cluster_node_starts_and_heals_after_its_tables_were_overwritten() {
    let mut cluster = filled_with_third_down();
    let node = &mut cluster.nodes[2];
    let damaged = tables(node);
    for path in &damaged {
        fs::write(path, vec![0xa5; fs::read(path).unwrap().len()]).unwrap();
    }
    node.run();
    until("the node reports the damage", || node.log().contains("a page of a table is damaged"));
    until("the tables are replaced", || damaged.iter().all(|path| !path.exists()));
    await_healthy(node);
    node.kill();
    let (status, text) = run(node, &["export", node.data().to_str().unwrap()]);
    assert_eq!((status, text.matches("<title ").count()), (0, CHATS));
}

#[test]
#[ignore = "slow"]
fn a_single_node_deletes_a_damaged_chat() {
    let mut server = Server::start_with(&SETTINGS);
    fill(&server.api());
    server.kill();
    damage_title(&server, b"<title 7>");
    server.run();
    let api = server.api();
    api.delete(&id(7));
    api.await_erased(&id(7));
    assert!(!has_text(server.data(), "=title 7>"));
    api.post("/v1/sessions", &json!({"id": id(7)})).expect(201);
    server.kill();
    server.run();
    let page = server.api().get("/v1/sessions?limit=1000").expect(200);
    assert_eq!(page["sessions"].as_array().unwrap().len(), CHATS);
    assert_eq!(server.api().events(&id(7)).len(), 0);
}

#[test]
#[ignore = "slow"]
fn the_archive_replaces_a_damaged_chat_that_is_named_and_its_fork_stays() {
    let directory = Directory::new();
    let archive = local(&directory);
    let prompt = [("STARCITE_ARCHIVE_FLUSH_INTERVAL_MS", "100")];
    let mut server = Server::start_with(&[&SETTINGS[..], &borrowed(&archive), &prompt].concat());
    let api = server.api();
    fill(&api);
    let fork = json!({"id": "fork", "title": "its own", "fork": {"session": id(7)}});
    api.post("/v1/sessions", &fork).expect(201);
    api.append("fork", &loose("of the fork")).expect(201);
    let (events, forked) = (api.events(&id(7)), api.events("fork"));
    let restore = |server: &Server, what: &str| {
        let mut command = starcite();
        command.args(["archive", "restore", what]).envs(borrowed(&archive));
        let output = command.env("STARCITE_DATA_DIR", server.data()).output().unwrap();
        (output.status.success(), String::from_utf8(output.stderr).unwrap())
    };
    until("all is archived", || {
        let pending = ["starcite_archive_pending_rows", "starcite_archive_pending_sessions"];
        pending.iter().all(|name| metric(&api, name) == 0.0)
    });
    api.flush();
    server.kill();
    damage_title(&server, b"<title 7>");
    server.run();

    let api = server.api();
    restore(&server, "--all");
    api.get(&format!("/v1/sessions/{}", id(7))).refused(503, "archive_read_unavailable");
    let (is_restored, text) = restore(&server, &id(7));
    assert!(is_restored && text.contains("any later events and changes are lost"), "{text}");
    assert_eq!(api.row(&id(7))["title"], "<title 7>");
    server.kill();
    server.run();
    let api = server.api();
    assert_eq!((api.events(&id(7)), api.events("fork")), (events, forked));
    assert_eq!(api.append(&id(7), &loose("again")).expect(201)["seq"], 2);
}

#[test]
#[ignore = "slow"]
fn a_cluster_node_heals_a_damaged_table() {
    let mut cluster = filled_with_third_down();
    damage_title(&cluster.nodes[2], b"<title 7>");
    let api = cluster.nodes[0].api();
    until("the others lead", || api.append(&id(7), &numbered("p", 1)).status == 201);
    cluster.nodes[2].run();
    let node = &cluster.nodes[2];
    until("the node finds the damage", || node.log().contains("a page of a table is damaged"));
    until("the damage is gone", || {
        has_text(node.data(), "<title 7>") && !has_text(node.data(), "=title 7>")
    });
    assert_eq!(node.api().events(&id(7)).len(), 2);
    await_healthy(node);
}
