//! A read waits for one round of heartbeats at every node, however many steps it has.

use std::net::TcpStream;

use serde_json::{Value, json};

use crate::harness::answers::openai;
use crate::harness::cluster::Cluster;
use crate::harness::http::{Connection, Request};
use crate::harness::phoenix::Phoenix;
use crate::harness::sse::Stream;
use crate::harness::tokens::{backend_token, event, with};
use crate::harness::wait::until;
use crate::harness::ws::Tail;

/// A kind of read with a second round adds this many, which is more than the server's own reads.
const REPEATS: u64 = 20;
const KINDS: u64 = 7;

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
fn a_node_without_a_replica_reads_a_page_with_one_round() {
    let cluster = start(4);
    let replica = cluster.nodes[0].api();
    let router = cluster.nodes[3].api();
    let id = replica.session("chat");
    replica.append_numbered(&id, "p", 1, 9);
    let queries =
        ["last=3", "last=50", "cursor=2&limit=4", "cursor=9", "before=5", "last=4&types=*"];
    let pages = queries.map(|query| (query, replica.events_page(&id, query)));
    let other = replica.session("marks");
    let rounds = || (0..3).map(|node| rounds_of(&cluster, node, &other)).sum::<u64>();
    until("each page takes one round", || {
        let before = rounds();
        for (query, page) in (0..REPEATS).flat_map(|_| &pages) {
            assert_eq!(&router.events_page(&id, query), page, "{query}");
        }
        rounds() - before < (pages.len() as u64 + 1) * REPEATS
    });
}

#[test]
#[ignore = "slow"]
fn a_node_without_a_replica_opens_a_tail_with_one_round() {
    let cluster = start(4);
    let router = &cluster.nodes[3];
    let api = router.api();
    let id = api.session("chat");
    api.append_numbered(&id, "p", 1, 3);
    let run =
        api.post(&format!("/v1/sessions/{id}/runs"), &json!({"ttl_seconds": 600})).expect(201);
    api.append(&id, &json!({"type": "token", "payload": {}, "run": run["run"]})).expect(201);
    let named =
        format!("tail?cursor=1&created_at={}", api.row(&id)["created_at"].as_str().unwrap());
    let first_seqs = [
        (named.as_str(), 2),
        ("tail?last=2", 4),
        ("tail?types=token", 5),
        ("runs/current/stream", 5),
    ];
    let other = api.session("marks");
    let rounds = || (0..3).map(|node| rounds_of(&cluster, node, &other)).sum::<u64>();
    until("each tail takes one round", || {
        let before = rounds();
        for _ in 0..REPEATS {
            for (path, seq) in first_seqs {
                let mut tail = Stream::open(router, &format!("/v1/sessions/{id}/{path}"), &[]);
                assert_eq!(tail.event().0, seq, "{path}");
            }
            api.tail(&id, "cursor=2");
            Phoenix::connect(router.address()).join(
                "1",
                &format!("tail:{id}"),
                &json!({"last": 1}),
            );
            let mut stream = Connection::open(router.address()).unwrap();
            stream
                .send(&Request::get(&format!("/v1/stream/{id}?offset=-1&live=sse")).bytes())
                .unwrap();
            assert_eq!(stream.receive("HEAD").unwrap().status, 200);
        }
        (KINDS * REPEATS..(KINDS + 1) * REPEATS).contains(&(rounds() - before))
    });
}

#[test]
#[ignore = "slow"]
fn a_node_without_a_replica_searches_the_blocks_of_its_first_step() {
    let cluster = start(4);
    let api = cluster.nodes[0].api();
    let id = api.session("chat");
    let session = format!("/v1/sessions/{id}");
    let items = format!("/openai/v1/conversations/{id}/items");
    api.post(&items, &json!({"items": [{"role": "user", "content": "Hello"}]})).expect(200);
    let run = api.post(&format!("{session}/runs"), &json!({"ttl_seconds": 600})).expect(201);
    for n in 0..40 {
        api.append(&id, &json!({"type": "token", "payload": {"n": n}, "run": run["run"]}))
            .expect(201);
    }
    api.post(&format!("{session}/runs/{}/end", run["run"]), &json!({"status": "done"})).expect(200);
    let open =
        |node: usize, path| Stream::open(&cluster.nodes[node], &format!("{session}/{path}"), &[]);
    let tails = |node| {
        ["tail?last=30&types=token", "runs/current/stream?since=20"].map(|path| {
            let mut tail = open(node, path);
            [(); 30].map(|()| tail.event())
        })
    };
    let stream = format!("/v1/stream/{id}?offset=-1");
    let paths = [items, format!("{stream}&live=long-poll"), stream];
    let pages = |node: usize| {
        paths.each_ref().map(|path| {
            let response = cluster.nodes[node].api().get(path);
            assert_eq!(response.status, 200, "{path}");
            response.text()
        })
    };

    let expected = tails(0);
    let other = api.session("marks");
    let rounds = || (0..3).map(|node| rounds_of(&cluster, node, &other)).sum::<u64>();
    // The row and the blocks are requested together, but may miss each other's round.
    until("each tail takes at most two rounds", || {
        let before = rounds();
        (0..REPEATS).for_each(|_| assert_eq!(tails(3), expected));
        rounds() - before < 5 * REPEATS
    });
    assert_eq!(pages(3), pages(0));

    let mut tail = open(3, "tail?last=1&types=token");
    api.append(&id, &json!({"type": "token", "payload": {}})).expect(201);
    assert_eq!([tail.event().0, tail.event().0], [42, 44]);
    api.redact(&id, 3, 5);
    assert_eq!((pages(3), tails(3)), (pages(0), tails(0)));
}

#[test]
#[ignore = "slow"]
fn a_node_without_a_replica_replays_a_long_answer_from_its_first_step() {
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
    let other = api.session("marks");
    let relayed = |node| {
        rounds_of(&cluster, node, &other);
        cluster.sum(node, "starcite_tail_events_total")
    };
    let open =
        |query| Stream::open(&cluster.nodes[3], &format!("{runs}/current/stream?{query}"), &[]);
    let mut stream = open("since=100");
    chunks.iter().for_each(|chunk| assert_eq!(&stream.event().1, chunk));
    assert!(stream.rest().iter().all(|line| !line.starts_with("data:")));
    // Nodes also follow the few events of the cluster's own session.
    assert!((0..3).map(relayed).sum::<u64>() < 100);

    // The tail continues after those blocks, for more than its window.
    let run = begin();
    let mut stream = open("since=0");
    write(&run);
    chunks.iter().chain(&chunks).for_each(|chunk| assert_eq!(&stream.event().1, chunk));
}

#[test]
#[ignore = "slow"]
fn reads_of_many_steps_take_one_round_at_every_node() {
    let cluster = start(4);
    let api = cluster.nodes[0].api();
    let id = api.session("chat");
    api.append_numbered(&id, "p", 1, 9);
    api.redact(&id, 3, 5);
    let context = "/v1/contexts/c";
    api.call(&Request::new("PUT", context).json(&json!({"token_budget": 1_000}))).expect(200);
    let message = json!({"role": "user", "parts": [{"type": "text", "text": "Hello"}]});
    api.post(&format!("{context}/messages"), &json!({"message": message})).expect(201);
    let window = api.get(&format!("{context}/context")).expect(200);
    let page = api.events_page(&id, "last=8&types=*");
    let other = api.session("marks");
    let rounds = || (0..3).map(|node| rounds_of(&cluster, node, &other)).sum::<u64>();
    for server in &cluster.nodes {
        until("each read takes one round", || {
            let before = rounds();
            for _ in 0..REPEATS {
                assert_eq!(server.api().events_page(&id, "last=8&types=*"), page);
                assert_eq!(server.api().get(&format!("{context}/context")).expect(200), window);
                let connection = TcpStream::connect(server.address()).unwrap();
                let mut stream = Tail::at(connection, &format!("{context}/stream")).unwrap();
                while !stream.text().contains("Hello") {}
            }
            (3 * REPEATS..4 * REPEATS).contains(&(rounds() - before))
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_replica_renders_a_page_only_within_the_callers_rights_and_life() {
    let mut cluster = Cluster::stopped(4);
    let environment = [
        ("STARCITE_AUTH_MODE", "jwt"),
        ("SECRET_KEY_BASE", "7c1f0a9e5b3d48e2a6f4c8d0b2e19357"),
        ("STARCITE_AUTH_BACKEND_TOKENS", "true"),
        ("STARCITE_AUTH_PRINCIPAL_TOKEN_MAX_TTL_SECONDS", "600"),
    ];
    cluster.nodes.iter_mut().for_each(|node| node.add_environment(&environment));
    let cluster = cluster.started();
    cluster.await_protocol();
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
    post(&owner, "/v1/sessions", json!({"id": "s"})).expect(201);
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
}

/// A fourth node has no replica.
fn start(nodes: usize) -> Cluster {
    let mut cluster = Cluster::stopped(nodes);
    cluster.nodes.iter_mut().for_each(|node| node.add_environment(&[("STARCITE_SHARDS", "1")]));
    let cluster = cluster.started();
    cluster.await_protocol();
    cluster
}

/// A shard publishes its counters together, so an append to a session shows when they are current.
fn rounds_of(cluster: &Cluster, node: usize, session: &str) -> u64 {
    let writes = || cluster.sum(node, "starcite_log_batches_total");
    let before = writes();
    cluster.nodes[0].api().append(session, &json!({"type": "mark", "payload": {}})).expect(201);
    until("the counters are current", || before < writes());
    cluster.sum(node, "starcite_read_rounds_total")
}
