//! A read waits for one round of heartbeats at every replica, however many steps it has.

use serde_json::json;

use crate::harness::cluster::Cluster;
use crate::harness::http::{Connection, Request};
use crate::harness::phoenix::Phoenix;
use crate::harness::sse::Stream;
use crate::harness::wait::until;

/// A kind of read with a second round adds this many, which is more than the server's own reads.
const REPEATS: u64 = 20;
const KINDS: u64 = 7;

#[test]
#[ignore = "slow"]
fn pages_and_tails_confirm_their_leader_once() {
    let mut cluster = Cluster::stopped(3);
    cluster.nodes.iter_mut().for_each(|node| node.add_environment(&[("STARCITE_SHARDS", "1")]));
    let cluster = cluster.started();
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
fn a_node_without_a_replica_reads_a_page_in_one_step() {
    let mut cluster = Cluster::stopped(4);
    cluster.nodes.iter_mut().for_each(|node| node.add_environment(&[("STARCITE_SHARDS", "1")]));
    let cluster = cluster.started();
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
fn a_node_without_a_replica_opens_a_tail_in_one_step() {
    let mut cluster = Cluster::stopped(4);
    cluster.nodes.iter_mut().for_each(|node| node.add_environment(&[("STARCITE_SHARDS", "1")]));
    let cluster = cluster.started();
    cluster.await_protocol();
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
    // Each forwarded step takes one round, so the rounds count the steps.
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
    let mut cluster = Cluster::stopped(4);
    cluster.nodes.iter_mut().for_each(|node| node.add_environment(&[("STARCITE_SHARDS", "1")]));
    let cluster = cluster.started();
    cluster.await_protocol();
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

/// A shard publishes its counters together, so an append to a session shows when they are current.
fn rounds_of(cluster: &Cluster, node: usize, session: &str) -> u64 {
    let writes = || cluster.sum(node, "starcite_log_batches_total");
    let before = writes();
    cluster.nodes[0].api().append(session, &json!({"type": "mark", "payload": {}})).expect(201);
    until("the counters are current", || before < writes());
    cluster.sum(node, "starcite_read_rounds_total")
}
