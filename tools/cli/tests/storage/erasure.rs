//! Erasure and its receipts.

mod actors;
mod contexts;
mod in_archive;
mod owners;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;

use histories::stored_text;
use serde_json::{Value, json};
use services::FakeClock;

use crate::harness::cluster::Cluster;
use crate::harness::deletion::{AT_ONCE, has_text};
use crate::harness::disk::{chunks, flip};
use crate::harness::http::Request;
use crate::harness::operator::run;
use crate::harness::random::{self, noise};
use crate::harness::server::Server;
use crate::harness::session::{Api, loose};
use crate::harness::wait::until;

const SECRET: &str = "the words of a user";

/// The offset of a chunk's directory, as its trailer has it.
fn directory_of(chunk: &Path) -> usize {
    let (file, mut offset) = (File::open(chunk).unwrap(), [0; 8]);
    file.read_exact_at(&mut offset, file.metadata().unwrap().len() - 32).unwrap();
    usize::try_from(u64::from_le_bytes(offset)).unwrap()
}

#[test]
fn erasure_passes_a_damaged_directory_and_status_names_what_it_cannot_pass() {
    let small = [("STARCITE_EVENT_STORE_MAX_SIZE", "1MB"), ("STARCITE_SHARDS", "1"), AT_ONCE];
    let server = Server::start_with(&small);
    let api = server.api();
    let (first, second) = (api.session("first"), api.session("second"));
    let third = api.session("third");
    // A chunk to which no session refers is removed as a whole.
    let stays = api.session("stays");
    let texts =
        [(&first, SECRET), (&second, "what another user said"), (&third, "x"), (&stays, "x")];
    let mut seeds = 0..;
    until("the sessions are in a chunk", || {
        for (id, text) in texts {
            let event = |seed| loose(&format!("{text} {}", noise(seed, 1_000)));
            let events: Vec<Value> = seeds.by_ref().take(50).map(event).collect();
            assert!([201, 429].contains(&api.append(id, &json!({"events": events})).status));
        }
        2 <= chunks(&server).len()
    });
    let chunk = chunks(&server).remove(0);
    flip(&chunk, directory_of(&chunk) + 12);
    assert!([SECRET, "another user"].iter().all(|text| has_text(server.data(), text)));
    api.delete(&first);
    api.await_erased(&first);
    assert!(!has_text(server.data(), SECRET));

    // Now no checksum says whose block this is.
    let place = memchr::memmem::find(&fs::read(&chunk).unwrap(), second.as_bytes()).unwrap() + 100;
    flip(&chunk, place);
    api.delete(&third);
    let name = chunk.file_name().unwrap().to_str().unwrap();
    until("status names the chunk", || {
        let (status, text) = run(&server, &["status"]);
        status == 1 && text.contains(name)
    });
    assert!(api.get(&format!("/v1/deletions/{third}")).expect(200).get("erased_at").is_none());
    // The block has no copy, so its chunk stays as long as its session.
    let events = api.events(&stays);
    api.delete(&second);
    api.await_erased(&second);
    assert!(!chunk.exists() && api.events(&stays) == events);
    assert!(!has_text(server.data(), "another user"));
    until("status names no chunk", || !run(&server, &["status"]).1.contains(name));
}

#[test]
fn text_in_compressed_blocks_is_erased() {
    let server = Server::start_with(&[("STARCITE_SHARDS", "1"), AT_ONCE]);
    let api = server.api();
    let (gone, stays) = (api.session("gone"), api.session("stays"));
    let texts = [(&gone, SECRET), (&stays, "what another user said")];
    for (id, text) in texts {
        let event = |n| loose(&format!("{text} {n}: {}", random::text(&mut random::seeded(n), 40)));
        api.append(id, &json!({"events": (1..=200).map(event).collect::<Vec<_>>()})).expect(201);
    }
    let events = api.events(&stays);
    api.flush();
    let [chunk] = &chunks(&server)[..] else { panic!("one flush writes one chunk") };
    let [secret, other] = texts.map(|(_, text)| format!("{text} 150: "));
    let bytes = fs::read(chunk).unwrap();
    assert!(memchr::memmem::find(&bytes, secret.as_bytes()).is_none(), "it is compressed");
    assert!(stored_text::find(&bytes, &secret).is_some(), "the search unpacks it");
    api.delete(&gone);
    api.await_erased(&gone);
    assert!(!has_text(server.data(), SECRET));
    assert!(stored_text::find(&fs::read(chunk).unwrap(), &other).is_some(), "the chunk stays");
    assert!(api.events(&stays) == events);
}

/// Creates a fork that shares events, or one that copies them. Returns its id.
fn fork(api: &Api, session: &str, mut body: Value) -> String {
    body["fork"] = json!({"session": session});
    let id = api.post("/v1/sessions", &body).expect(201)["id"].as_str().unwrap().to_owned();
    api.append(&id, &loose("its own")).expect(201);
    id
}

fn kept_by(api: &Api, session: &str) -> BTreeSet<String> {
    let receipt = api.await_erased(session);
    let names = receipt["kept_by"].as_array().into_iter().flatten();
    names.map(|name| name.as_str().unwrap().to_owned()).collect()
}

fn delete_with_forks(api: &Api, target: &str) {
    api.call(&Request::new("DELETE", &format!("/v1/sessions/{target}forks=all"))).expect(200);
}

#[test]
#[ignore = "slow"]
fn a_receipt_names_all_forks_that_keep_the_text_and_one_request_deletes_them() {
    let mut cluster = Cluster::stopped(3);
    cluster.nodes.iter_mut().for_each(|node| node.add_environment(&[AT_ONCE]));
    let cluster = cluster.started();
    let api = cluster.nodes[0].api();
    let chat = api.session("chat");
    api.append(&chat, &loose(SECRET)).expect(201);
    until("all nodes have it", || cluster.nodes.iter().all(|node| has_text(node.data(), SECRET)));
    let between = fork(&api, &chat, json!({}));
    let copy = fork(&api, &chat, json!({"id": "copy"}));
    let below = [fork(&api, &between, json!({})), fork(&api, &between, json!({"id": "beside"}))];
    let expired = [fork(&api, &chat, json!({})), fork(&api, &copy, json!({"id": "brief"}))];
    let mut all = BTreeSet::from([fork(&api, &expired[1], json!({})), copy]);
    all.extend(below.iter().chain(&expired).cloned());
    for id in &expired {
        api.patch(&format!("/v1/sessions/{id}"), &json!({"ttl_seconds": 1})).expect(200);
        until("it expires", || api.get(&format!("/v1/sessions/{id}")).status == 404);
    }
    api.delete(&between);
    assert_eq!(kept_by(&api, &between), BTreeSet::from(below));
    let created_at = api.row(&chat)["created_at"].as_str().unwrap().to_owned();
    api.delete(&chat);
    for node in &cluster.nodes {
        assert_eq!(kept_by(&node.api(), &chat), all);
    }

    // The next session with the id has a fork of its own.
    api.post("/v1/sessions", &json!({"id": chat})).expect(201);
    api.append(&chat, &loose("another chat")).expect(201);
    let other = fork(&api, &chat, json!({}));
    delete_with_forks(&api, &format!("{chat}?created_at={created_at}&"));
    assert_eq!(kept_by(&api, &chat), BTreeSet::new());
    all.iter().for_each(|id| drop(api.await_erased(id)));
    assert!(cluster.nodes.iter().all(|node| !has_text(node.data(), SECRET)));
    assert_eq!((api.events(&chat).len(), api.events(&other).len()), (1, 2));
}

#[test]
fn forks_of_streams_are_named_and_deleted_too() {
    let server = Server::start_with(&[AT_ONCE]);
    let api = server.api();
    let put = |path: &str| {
        Request::new("PUT", &format!("/v1/stream/{path}")).header("content-type", "text/plain")
    };
    assert_eq!(api.call(&put("first").body(SECRET)).status, 201);
    for (path, source) in [("second", "first"), ("third", "second"), ("fourth", "third")] {
        let fork = put(path).header("stream-forked-from", &format!("/v1/stream/{source}"));
        assert_eq!(api.call(&fork).status, 201);
    }
    assert!(has_text(server.data(), SECRET));
    api.delete("second");
    api.delete("first");
    assert_eq!(kept_by(&api, "first"), BTreeSet::from(["third", "fourth"].map(String::from)));

    // The forks belong to the first session with this id.
    api.post("/v1/sessions", &json!({"id": "first"})).expect(201);
    let created_at = api.await_erased("first")["created_at"].as_str().unwrap().to_owned();
    delete_with_forks(&api, "first?");
    assert_eq!((kept_by(&api, "first"), api.events("fourth").len()), (BTreeSet::new(), 1));
    delete_with_forks(&api, &format!("first?created_at={created_at}&"));
    ["third", "fourth"].into_iter().for_each(|id| drop(api.await_erased(id)));
    assert!(!has_text(server.data(), SECRET));
}

#[test]
fn a_copy_is_found_after_all_forks_between_were_deleted() {
    let server = Server::start_with(&[AT_ONCE]);
    let api = server.api();
    api.post("/v1/sessions", &json!({"id": "first"})).expect(201);
    api.append("first", &json!({"type": "message", "payload": {"text": SECRET}})).expect(201);
    assert!(has_text(server.data(), SECRET));
    let mut chain = vec!["first".to_owned()];
    for id in [Some("copied"), None, Some("last")] {
        let body = json!({"id": id, "fork": {"session": chain.last()}});
        let fork = api.post("/v1/sessions", &body).expect(201);
        chain.push(fork["id"].as_str().unwrap().to_owned());
    }
    chain[..3].iter().for_each(|id| drop(api.delete(id)));
    for id in &chain[..3] {
        assert_eq!(kept_by(&api, id), BTreeSet::from(["last".to_owned()]), "{id}");
    }
    let listed = api.get("/v1/sessions?archived=all").expect(200);
    assert_eq!(listed["sessions"].as_array().unwrap().len(), 1, "{listed}");
    delete_with_forks(&api, "first?");
    api.await_erased("last");
    assert!(!has_text(server.data(), SECRET));
    // A page of one row has a cursor if there is a second one, also one that no client sees.
    api.post("/v1/sessions", &json!({"id": "other"})).expect(201);
    let listed = api.get("/v1/sessions?archived=all&limit=1").expect(200);
    assert!(listed["next_cursor"].is_null(), "no bridge stays: {listed}");
}

#[test]
fn a_deletion_with_forks_reaches_the_fork_of_a_deleted_fork() {
    let server = Server::start_with(&[AT_ONCE]);
    let api = server.api();
    let chat = api.session("chat");
    api.append(&chat, &loose(SECRET)).expect(201);
    let (between, direct) =
        (fork(&api, &chat, json!({})), fork(&api, &chat, json!({"id": "copy"})));
    let (orphan, below) = (fork(&api, &between, json!({})), fork(&api, &direct, json!({})));
    api.delete(&between);
    api.call(&Request::new("DELETE", &format!("/v1/sessions/{chat}?forks=true"))).expect(200);
    [between, direct, below, orphan].iter().for_each(|id| drop(api.await_erased(id)));
    assert_eq!(kept_by(&api, &chat), BTreeSet::new());
    assert!(!has_text(server.data(), SECRET));
}

#[test]
#[ignore = "needs libfaketime"]
fn a_copy_is_found_after_the_fork_between_has_expired() {
    let clock = FakeClock::find();
    let variables = clock.variables();
    let mut server = Server::start_with(&variables.each_ref().map(|(name, it)| (*name, &**it)));
    let api = server.api();
    let chat = api.session("chat");
    api.append(&chat, &loose(SECRET)).expect(201);
    // One fork gets its expiry before its copy, and one after.
    let between = [fork(&api, &chat, json!({"ttl_seconds": 600})), fork(&api, &chat, json!({}))];
    let copies = [0, 1].map(|it| fork(&api, &between[it], json!({"id": format!("copy-{it}")})));
    api.patch(&format!("/v1/sessions/{}", between[1]), &json!({"ttl_seconds": 600})).expect(200);

    FakeClock::remove_shared_memory(server.pid());
    server.kill();
    clock.set_offset(2 * 60 * 60);
    server.run();
    FakeClock::remove_shared_memory(server.pid());
    let api = server.api();
    for id in between {
        until("it is deleted", || api.get(&format!("/v1/deletions/{id}")).status == 200);
    }
    api.call(&Request::new("DELETE", &format!("/v1/sessions/{chat}?forks=true"))).expect(200);
    for id in copies {
        api.get(&format!("/v1/sessions/{id}")).refused(404, "session_not_found");
    }
}
