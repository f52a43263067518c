//! A read waits for one round of heartbeats at every node, however many steps it has. A node
//! without a replica sends one request for it.

use std::net::TcpStream;

use model::limits::RECORD_BYTES_MAX;
use serde_json::{Value, json};
use services::{MemoryStore, Rules};

use crate::harness::answers::openai;
use crate::harness::archive::{CRAMPED, fill, s3};
use crate::harness::cluster::Cluster;
use crate::harness::http::{Connection, Request};
use crate::harness::phoenix::Phoenix;
use crate::harness::server::Server;
use crate::harness::sse::Stream;
use crate::harness::tokens::{backend_token, event, with};
use crate::harness::wait::until;
use crate::harness::ws::Tail;

/// A kind of read with a second round adds this many, which is more than the server's own reads.
const REPEATS: u64 = 20;
const KINDS: u64 = 7;
const CONTEXT: &str = "/v1/contexts/c";

#[test]
#[ignore = "slow"]
fn pages_and_tails_confirm_their_leader_once() {
    let cluster = start(3);
    let api = cluster.nodes[0].api();
    let id = api.session("chat");
    api.append_numbered(&id, "p", 1, 3);
    let life = format!("created_at={}", api.row(&id)["created_at"].as_str().unwrap());
    let rounds = |node: usize| rounds_of(&cluster, node, &id);
    for (node, server) in cluster.nodes.iter().enumerate() {
        let api = server.api();
        let tail = |query: &str| {
            Stream::open(server, &format!("/v1/sessions/{id}/tail?{query}"), &[]).event()
        };
        // Leaders move for a while after the start, and reads then repeat their rounds.
        until("each read takes one round", || {
            let before = rounds(node);
            for _ in 0..REPEATS {
                api.events_page(&id, "last=50");
                api.events_page(&id, "cursor=3&types=mark");
                assert_eq!(api.get(&format!("/v1/stream/{id}?offset=-1")).status, 200);
                tail(&format!("cursor=0&{life}"));
                tail("last=2");
                tail("last=2&types=mark");
                let topic = format!("tail:{id}");
                Phoenix::connect(server.address()).join("1", &topic, &json!({"last": 1}));
            }
            let count = rounds(node) - before;
            println!("node {node}: {count} rounds for {} reads", KINDS * REPEATS);
            (KINDS * REPEATS..(KINDS + 1) * REPEATS).contains(&count)
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_node_without_a_replica_sends_one_request_for_each_read() {
    let cluster = start(4);
    let (replica, router) = (&cluster.nodes[0], &cluster.nodes[3]);
    let api = replica.api();
    let id = api.session("chat");
    let (session, stream) = (format!("/v1/sessions/{id}"), format!("/v1/stream/{id}"));
    let items = format!("/openai/v1/conversations/{id}/items");
    let item = api.post(&items, &json!({"items": [{"role": "user", "content": "Hello"}]}));
    let item = item.expect(200)["first_id"].take();
    let run = api.post(&format!("{session}/runs"), &json!({"ttl_seconds": 600})).expect(201);
    let events: Value = (0..40).map(|n| json!({"type": "token", "payload": {"n": n}})).collect();
    api.append(&id, &json!({"run": run["run"], "events": events})).expect(201);
    api.post(&format!("{session}/runs/{}/end", run["run"]), &json!({"status": "done"})).expect(200);
    api.redact(&id, 3, 5);
    let end = api.row(&id)["last_seq"].as_u64().unwrap();
    create_context(&cluster, "Hello", 1);

    for path in [
        format!("{session}/events?last=4&types=*"),
        format!("{session}/events?cursor=2&limit=4"),
        format!("{stream}?offset=-1"),
        format!("{stream}?offset=-1&live=long-poll"),
        format!("{items}/{}", item.as_str().unwrap()),
        items,
        format!("{CONTEXT}/context"),
        format!("{CONTEXT}/tail"),
        format!("{CONTEXT}/messages?from_seq=1"),
    ] {
        let expected = (200, api.get(&path).text());
        check_one_request(router, &path, || {
            let response = router.api().get(&path);
            assert_eq!((response.status, response.text()), expected, "{path}");
        });
    }
    let open = |server, path: &str| {
        let mut tail = Stream::open(server, &format!("{session}/{path}"), &[]);
        ([(); 30].map(|()| tail.event()), tail)
    };
    for path in ["tail?last=30&types=token", "tail?types=token&view=payload"] {
        let expected = open(replica, path).0;
        check_one_request(router, path, || {
            let (events, tail) = open(router, path);
            assert_eq!(events, expected, "{path}");
            tail
        });
    }
    check_one_request(router, "a WebSocket", || router.api().tail(&id, &format!("cursor={end}")));
    check_one_request(router, "a topic", || {
        let mut socket = Phoenix::connect(router.address());
        socket.join("1", &format!("tail:{id}"), &json!({"last": 3, "types": "token"}));
        socket
    });
    check_one_request(router, "a stream", || {
        let mut connection = Connection::open(router.address()).unwrap();
        connection.send(&Request::get(&format!("{stream}?offset=now&live=sse")).bytes()).unwrap();
        assert_eq!(connection.receive("HEAD").unwrap().status, 200);
        connection
    });
    check_one_request(router, "a context's stream", || open_context(router));
    let list = "/v1/sessions?include=last_event";
    assert_eq!(router.api().get(list).expect(200), api.get(list).expect(200));

    // With an active run, the stream stays open.
    let run = api.post(&format!("{session}/runs"), &json!({"ttl_seconds": 600})).expect(201);
    let path = "runs/current/stream?since=20";
    assert_eq!(open(router, path).0, open(replica, path).0);
    check_one_request(router, path, || open(router, path));

    let (mut tail, mut context) =
        (open(router, "tail?last=30&types=token").1, open_context(router));
    api.append(&id, &json!({"type": "token", "payload": {}, "run": run["run"]})).expect(201);
    assert_eq!(tail.event().0, end + 2);
    create_context(&cluster, "Again", 1);
    while !context.text().contains("Again") {}
}

#[test]
#[ignore = "slow"]
fn a_node_takes_the_steps_of_a_read_that_its_replica_declines() {
    let cluster = start(4);
    create_context(&cluster, &"word ".repeat(100_000), 36);
    let [here, there] =
        [0, 3].map(|node| cluster.nodes[node].api().get(&format!("{CONTEXT}/tail")).text());
    assert!(RECORD_BYTES_MAX < here.len() && here == there, "{} bytes", there.len());
}

#[test]
#[ignore = "slow"]
fn a_node_without_a_replica_replays_a_long_answer() {
    let cluster = start(4);
    let api = cluster.nodes[0].api();
    let id = api.session("chat");
    let chunks = openai(0, 1_500);
    let runs = format!("/v1/sessions/{id}/runs");
    let begin = || api.post(&runs, &json!({"ttl_seconds": 600})).expect(201)["run"].take();
    let write = |run: &Value| {
        for part in chunks.chunks(500) {
            let events: Value = part.iter().map(|it| json!({"type": "t", "payload": it})).collect();
            api.append(&id, &json!({"run": run, "events": events})).expect(201);
        }
    };
    let run = begin();
    write(&run);
    api.post(&format!("{runs}/{run}/end"), &json!({"status": "done"})).expect(200);
    let open =
        |query| Stream::open(&cluster.nodes[3], &format!("{runs}/current/stream?{query}"), &[]);
    let mut stream = open("since=100");
    chunks.iter().for_each(|chunk| assert_eq!(&stream.event().1, chunk));
    assert!(stream.rest().iter().all(|line| !line.starts_with("data:")));

    // The tail continues after the backlog, for more than its window.
    let run = begin();
    let mut stream = open("since=0");
    write(&run);
    chunks.iter().chain(&chunks).for_each(|chunk| assert_eq!(&stream.event().1, chunk));
}

#[test]
#[ignore = "slow"]
fn a_replica_opens_another_nodes_tail_while_the_archive_hangs() {
    let store = MemoryStore::start(Rules::PLAIN);
    let bucket = store.bucket("chats");
    let environment = [&s3(&bucket)[..], &CRAMPED, &[("STARCITE_SHARDS", "1")]].concat();
    let mut cluster = Cluster::stopped(4);
    cluster.nodes.iter_mut().for_each(|node| node.add_environment(&environment));
    let cluster = cluster.started();
    let api = cluster.nodes[0].api();
    let id = api.session("chat");
    fill(&api, &id, 1, 900);
    let of_replicas = |name| [0, 1, 2].map(|node| cluster.sum(node, name));
    until("all replicas evict", || {
        !of_replicas("starcite_archive_evicted_bytes_total").contains(&0)
    });

    store.hold_targets("/events/");
    let declined = of_replicas("starcite_queue_refusals_total");
    let path = format!("/v1/sessions/{id}/tail?types=content");
    let mut tail = Stream::open(&cluster.nodes[3], &path, &[]);
    assert_eq!(of_replicas("starcite_queue_refusals_total"), declined);
    until("a replica reads the archive", || 0 < store.held());
    store.release();
    (1..=900).for_each(|seq| assert_eq!(tail.event().0, seq));
}

#[test]
#[ignore = "slow"]
fn reads_of_many_steps_take_one_round_at_every_node() {
    let cluster = start(4);
    let api = cluster.nodes[0].api();
    let id = api.session("chat");
    api.append_numbered(&id, "p", 1, 9);
    api.redact(&id, 3, 5);
    create_context(&cluster, "Hello", 1);
    let window = api.get(&format!("{CONTEXT}/context")).expect(200);
    let page = api.events_page(&id, "last=8&types=*");
    let other = api.session("marks");
    let rounds = || (0..3).map(|node| rounds_of(&cluster, node, &other)).sum::<u64>();
    for server in &cluster.nodes {
        until("each read takes one round", || {
            let before = rounds();
            for _ in 0..REPEATS {
                assert_eq!(server.api().events_page(&id, "last=8&types=*"), page);
                assert_eq!(server.api().get(&format!("{CONTEXT}/context")).expect(200), window);
                open_context(server);
            }
            (3 * REPEATS..4 * REPEATS).contains(&(rounds() - before))
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_replica_reads_for_another_node_only_within_the_callers_rights_and_life() {
    let mut cluster = Cluster::stopped(4);
    let environment = [
        ("STARCITE_AUTH_MODE", "jwt"),
        ("SECRET_KEY_BASE", "7c1f0a9e5b3d48e2a6f4c8d0b2e19357"),
        ("STARCITE_AUTH_BACKEND_TOKENS", "true"),
        ("STARCITE_AUTH_PRINCIPAL_TOKEN_MAX_TTL_SECONDS", "600"),
    ];
    cluster.nodes.iter_mut().for_each(|node| node.add_environment(&environment));
    let cluster = cluster.started();
    let [replica, router] = [0, 3].map(|node| cluster.nodes[node].api());
    let post =
        |token, path, body: Value| replica.call(&with(token, Request::post(path).json(&body)));
    let backend = backend_token(&cluster.nodes[0], "web");
    let [owner, other] = ["owner", "other"].map(|id| {
        let principal = json!({"tenant_id": "acme", "id": id, "type": "user"});
        let scopes = ["session:create", "session:read", "session:append"];
        let grant = json!({"principal": principal, "scopes": scopes, "ttl_seconds": 600});
        post(&backend, "/v1/auth/issue", grant).expect(200)["token"].as_str().unwrap().to_owned()
    });
    let row = post(&owner, "/v1/sessions", json!({"id": "s"})).expect(201);
    post(&owner, "/v1/sessions/s/append", event(1)).expect(201);
    let life = "s/events?created_at=2020-01-01T00:00:00.000000Z";
    for (token, path, status) in [
        (&owner, "s/events?last=5&types=*&view=payload", 200),
        (&backend, "s/events", 200),
        (&other, "s/events", 403),
        (&owner, "none/events", 404),
        (&owner, "s/events?last=x", 400),
        (&owner, life, 409),
    ] {
        let request = with(token, Request::get(&format!("/v1/sessions/{path}")));
        let [there, here] = [&router, &replica].map(|api| api.call(&request));
        assert_eq!(there.expect(status), here.expect(status), "{path}");
        assert_eq!(there.header("starcite-created-at"), here.header("starcite-created-at"));
    }
    for path in [
        "/v1/sessions/s/tail?last=1&types=*",
        &format!("/v1/sessions/s/tail?created_at={}", row["created_at"].as_str().unwrap()),
        "/v1/sessions/s/runs/current/stream?since=0",
        "/v1/stream/s?offset=-1",
        "/v1/stream/s?offset=-1&live=sse",
        "/openai/v1/conversations/s/items",
        "/v1/contexts/s/tail",
    ] {
        let request = with(&other, Request::get(path).header("accept", "text/event-stream, */*"));
        let [there, here] = [&router, &replica].map(|api| api.call(&request).status);
        assert!(there == here && (401..=404).contains(&there), "{path}: {there}, {here}");
    }
}

fn create_context(cluster: &Cluster, text: &str, messages: usize) {
    let api = cluster.nodes[0].api();
    api.call(&Request::new("PUT", CONTEXT).json(&json!({"token_budget": 1_000}))).expect(200);
    let parts = json!([{"type": "text", "text": text}]);
    let body = json!({"message": {"role": "user", "parts": parts, "token_count": 1}});
    (0..messages).for_each(|_| drop(api.post(&format!("{CONTEXT}/messages"), &body).expect(201)));
}

fn open_context(server: &Server) -> Tail {
    let connection = TcpStream::connect(server.address()).unwrap();
    let mut stream = Tail::at(connection, &format!("{CONTEXT}/stream")).unwrap();
    while !stream.text().contains("Hello") {}
    stream
}

/// Counts the frames that a node sends for a read. The readers stay open, since closing takes one.
fn check_one_request<T>(router: &Server, name: &str, read: impl Fn() -> T) {
    let frames = || -> u64 {
        let metrics = router.api().get("/metrics").text();
        let parts = ["starcite_peer_frames_total{", r#"lane="client""#, r#"direction="out""#];
        let series = metrics.lines().filter(|line| parts.iter().all(|part| line.contains(part)));
        series.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
    };
    let mut readers = Vec::new();
    until(&format!("{name} takes one request"), || {
        let before = frames();
        readers.extend((0..REPEATS).map(|_| read()));
        (REPEATS..2 * REPEATS).contains(&(frames() - before))
    });
}

/// A fourth node has no replica.
fn start(nodes: usize) -> Cluster {
    let mut cluster = Cluster::stopped(nodes);
    cluster.nodes.iter_mut().for_each(|node| node.add_environment(&[("STARCITE_SHARDS", "1")]));
    cluster.started()
}

/// A shard publishes its counters together, so an append to a session shows when they are current.
fn rounds_of(cluster: &Cluster, node: usize, session: &str) -> u64 {
    let writes = || cluster.sum(node, "starcite_log_batches_total");
    let before = writes();
    cluster.nodes[0].api().append(session, &json!({"type": "mark", "payload": {}})).expect(201);
    until("the counters are current", || before < writes());
    cluster.sum(node, "starcite_read_rounds_total")
}
