//! A body that waits or is refused harms no other stream of its connection.

use std::future::poll_fn;

use bytes::Bytes;
use h2::SendStream;
use h2::client::ResponseFuture;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::plain::open;
use super::{Client, run, whole};
use crate::harness::cluster::Cluster;
use crate::harness::issuer::Issuer;
use crate::harness::server::Server;
use crate::harness::tokens::{event, start};

const LINES: (&str, &str) = ("content-type", "application/x-ndjson");

type Upload = (ResponseFuture, SendStream<Bytes>);

async fn upload(client: &Client, target: &str, headers: &[(&str, &str)]) -> Upload {
    let target = format!("/v1/sessions/{target}");
    client.begin("POST", &target, headers, false).await.expect("the connection is open")
}

/// Queues a frame for each byte.
fn send_bytewise(out: &mut SendStream<Bytes>, text: &str) {
    for byte in text.bytes() {
        out.send_data(vec![byte].into(), false).expect("the stream is open");
    }
}

#[test]
fn small_frames_wait_for_a_quorum_without_ending_the_connection() {
    let cluster = Cluster::start();
    let signal_others = |signal| cluster.nodes[1..].iter().for_each(|node| node.signal(signal));
    let session = cluster.sessions(1).remove(0);
    let lines: String = (1..=60).map(|n| format!("{{\"n\":{n}}}\n")).collect();
    run(async {
        let client = open(cluster.nodes[0].address()).await;
        signal_others(Signal::STOP);
        let mut uploads = Vec::new();
        for n in 0..50 {
            let target = format!("{session}/append?type=token&producer_id=p{n}");
            let (response, mut out) = upload(&client, &target, &[LINES]).await;
            send_bytewise(&mut out, &lines);
            out.send_data(Bytes::new(), true).unwrap();
            uploads.push((target, response));
        }
        // Streams take turns, so this longer body arrives last. Its refusal needs no quorum.
        let (last, mut out) = upload(&client, "none/append", &[]).await;
        send_bytewise(&mut out, &lines.repeat(2));
        out.send_data(Bytes::new(), true).unwrap();
        let last = last.await;
        signal_others(Signal::CONT);
        assert_eq!(last.expect("the connection is open").status(), 400);
        for (target, response) in uploads {
            let mut response = response.await.expect("the connection is open");
            // On a slow machine, the node has stopped waiting for its quorum.
            while response.status().is_server_error() {
                let (retry, mut out) = upload(&client, &target, &[LINES]).await;
                out.send_data(lines.clone().into(), true).unwrap();
                response = retry.await.expect("the connection is open");
            }
            let body: Value = serde_json::from_slice(&whole(response.into_body()).await).unwrap();
            assert_eq!(body["events"], 60, "{body}");
        }
    });
    let events = cluster.nodes[0].api().events(&session);
    assert_eq!(events.len(), 50 * 60);
    assert!(events.iter().all(|event| event["payload"]["n"] == event["producer_seq"]));
}

#[test]
fn uploads_that_wait_for_their_users_rate_leave_room_for_other_bodies() {
    let issuer = Issuer::start();
    let server = start(&issuer, &[("STARCITE_USER_BYTES_PER_SECOND", "20")]);
    let bearer = |sub: &str| format!("Bearer {}", issuer.token("acme", &json!({"sub": sub})));
    run(async {
        let client = open(server.address()).await;
        let post = async |token: &str, target: &str, body: Value| {
            let headers = [("authorization", token)];
            let (response, mut out) = client.begin("POST", target, &headers, false).await.unwrap();
            out.send_data(body.to_string().into(), true).unwrap();
            assert_eq!(response.await.unwrap().status(), 201);
        };
        let mut waiting = Vec::new();
        for n in 0..24 {
            let user = bearer(&format!("user:{n}"));
            post(&user, "/v1/sessions", json!({"id": format!("s{n}")})).await;
            let target = format!("s{n}/append?type=token");
            let (response, mut out) =
                upload(&client, &target, &[LINES, ("authorization", &user)]).await;
            // A whole window of the stream. The handler reads about half of it, and then waits.
            let mut left = 128 * 1024;
            while 0 < left {
                out.reserve_capacity(left);
                let room = poll_fn(|cx| out.poll_capacity(cx)).await.unwrap().unwrap().min(left);
                out.send_data(vec![b' '; room].into(), false).unwrap();
                left -= room;
            }
            waiting.push((response, out));
        }
        post(&bearer("svc:api"), "/v1/sessions/s0/append", event(1)).await;
    });
}

#[test]
fn the_frames_of_refused_uploads_do_not_add_up() {
    let server = Server::shared();
    run(async {
        let client = open(server.address()).await;
        for _ in 0..12 {
            let (response, mut out) = upload(&client, "never-there/append?run=x", &[LINES]).await;
            send_bytewise(&mut out, &" ".repeat(5_000));
            assert_eq!(response.await.expect("the connection is open").status(), 400);
        }
    });
}
