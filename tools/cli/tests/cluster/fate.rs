//! Appends that cannot be recognized as retries, while the leader of their session dies.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::cluster::Cluster;
use crate::harness::http::Request;
use crate::harness::session::{Api, loose};
use crate::harness::wait::until;

const CLIENTS: usize = 48;

/// The leader of a session: only leaders count appends.
fn leader(cluster: &Cluster, session: &str) -> usize {
    const APPENDS: u64 = 8;
    let counts = || -> Vec<u64> {
        (0..3).map(|node| cluster.sum(node, "starcite_event_store_writes_total")).collect()
    };
    let mut leader = None;
    until("one node counts all events", || {
        let before = counts();
        for _ in 0..APPENDS {
            cluster.nodes[0].api().append(session, &loose("who leads?")).expect(201);
        }
        // The counters are updated twice a second. If the leader has changed meanwhile, no node has
        // counted all appends.
        let shown = Instant::now();
        while leader.is_none() && shown.elapsed() < Duration::from_secs(2) {
            let news = before.iter().zip(counts());
            leader = news.into_iter().position(|(before, now)| before + APPENDS <= now);
            thread::sleep(Duration::from_millis(100));
        }
        leader.is_some()
    });
    leader.expect("it was found")
}

#[test]
fn an_append_gets_a_response_though_its_leader_died() {
    let mut cluster = Cluster::start();
    let api = cluster.nodes[0].api();
    api.post("/v1/sessions", &json!({"id": "s"})).expect(201);
    let dying = leader(&cluster, "s");
    let others = (0..3).filter(|node| *node != dying);
    let others: Vec<SocketAddr> = others.map(|node| cluster.nodes[node].address()).collect();
    let (responses, has_died) = (&AtomicUsize::new(0), &AtomicBool::new(false));
    let answers: Vec<(String, u16, Duration)> = thread::scope(|scope| {
        let clients: Vec<_> = (0..CLIENTS)
            .map(|client| {
                let api = Api::new(others[client % others.len()]);
                scope.spawn(move || {
                    let mut answers = Vec::new();
                    for n in 0.. {
                        let is_last = has_died.load(Ordering::Relaxed);
                        let (text, sent) = (format!("{client}-{n}"), Instant::now());
                        let request = Request::post("/v1/sessions/s/append").json(&loose(&text));
                        let answer = api.try_call(&request).expect("these nodes live");
                        answers.push((text, answer.status, sent.elapsed()));
                        responses.fetch_add(1, Ordering::Relaxed);
                        if is_last {
                            break;
                        }
                    }
                    answers
                })
            })
            .collect();
        until("the load runs", || 10 * CLIENTS < responses.load(Ordering::Relaxed));
        cluster.kill(dying);
        has_died.store(true, Ordering::Relaxed);
        clients.into_iter().flat_map(|client| client.join().expect("it ends")).collect()
    });
    // The outcome is reported as unknown when the request's timeout ends, not when the connection
    // breaks.
    for (text, status, took) in answers.iter().filter(|(_, status, _)| *status != 201) {
        assert_eq!(*status, 503, "{text}");
        assert!(Duration::from_secs(9) < *took, "{text} was given up after {took:?}");
    }
    until("a leader is there again", || {
        let answer = Api::new(others[0]).try_call(&Request::get("/v1/sessions/s"));
        answer.is_ok_and(|answer| answer.status == 200)
    });
    let events = Api::new(others[0]).events("s");
    let text = |event: &Value| event["payload"]["text"].as_str().unwrap_or_default().to_owned();
    let texts: Vec<String> = events.iter().map(text).filter(|text| text != "who leads?").collect();
    let unique: BTreeSet<&String> = texts.iter().collect();
    assert_eq!(unique.len(), texts.len(), "no event is there twice");
    for (text, status, _) in &answers {
        assert!(*status != 201 || unique.contains(text), "{text} was acknowledged and is lost");
    }
}
