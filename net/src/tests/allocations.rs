//! Bounds the server's allocations on its hot paths, from the socket to the log and back.
//!
//! The client waits for each result, so a count includes the shard's turns and a write of the log,
//! which concurrent clients would share. The client allocates nothing meanwhile.

use std::alloc::System;
use std::process::Command;
use std::{env, thread};

use serde_json::{Value, json};
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};

use super::server::{Client, Server, Special};
use crate::Exposition;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const APPEND_ALLOCATIONS_MAX: usize = 12;
const TOKEN_ALLOCATIONS_MAX: usize = 21;
const OPENING_ALLOCATIONS_MAX: usize = 220;
const SIDEBAR_ALLOCATIONS_MAX: usize = 210;
const STEPS: usize = 400;
const READ_STEPS: usize = 40;
/// Consecutive steps that count together, because a step's work may continue after its result.
const WINDOW: usize = 4;
/// Marks the process in which a test runs alone.
const ALONE: &str = "TEST_IS_ALONE";

#[test]
fn of_an_append() {
    check("an append", APPEND_ALLOCATIONS_MAX, |_, client| {
        let request = |seq: usize| {
            let body = format!(
                r#"{{"type":"message","payload":{{"text":"hello"}},"producer_id":"p","producer_seq":{seq}}}"#
            );
            format!(
                "POST /v1/sessions/s/append HTTP/1.1\r\nhost: test\r\n\
                 content-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            )
        };
        let requests: Vec<String> = (1..=STEPS).map(request).collect();
        allocations_per_step(STEPS, |step| {
            client.send(&requests[step]);
            client.until(r#""deduped":false"#);
        })
    });
}

#[test]
fn of_a_piped_token_to_its_reader() {
    check("a piped token", TOKEN_ALLOCATIONS_MAX, |server, writer| {
        let run = writer.ask("POST", "/v1/sessions/s/runs", r#"{"ttl_seconds":3600}"#).json();
        let mut reader = server.connect();
        reader.send(
            "GET /v1/sessions/s/runs/current/stream HTTP/1.1\r\nhost: test\r\n\
             accept: text/event-stream\r\n\r\n",
        );
        writer.send(format!(
            "POST /v1/sessions/s/append?type=token&producer_id=p&run={} HTTP/1.1\r\nhost: test\r\n\
             content-type: application/x-ndjson\r\ntransfer-encoding: chunked\r\n\r\n",
            run["run"]
        ));
        let token = r#"{"type":"text-delta","id":"t0","delta":" word"}"#;
        let chunk = format!("{:x}\r\n{token}\n\r\n", token.len() + 1);
        allocations_per_step(STEPS, |_| {
            writer.send(&chunk);
            reader.until(token);
        })
    });
}

#[test]
fn of_opening_a_chat() {
    check("an opening", OPENING_ALLOCATIONS_MAX, |_, client| {
        for turn in 0..12 {
            let message = |position: usize, parts: Value| {
                let message = json!({"id": format!("m{position}"), "parts": parts});
                json!({"type": "ai.message", "payload": {"position": position, "message": message}})
            };
            let words: Vec<String> = (turn..turn + 500).map(|n| format!(" w{n}")).collect();
            let chunk = |word: &String| json!({"type": "ai.chunk", "payload": {"delta": word}});
            let question = message(2 * turn, json!([{"text": "Why?"}]));
            let mut events = vec![question, message(2 * turn + 1, json!([]))];
            events.extend(words.iter().map(chunk));
            events.push(message(2 * turn + 1, json!([{"text": words.concat(), "state": "done"}])));
            let body = json!({"events": events}).to_string();
            assert_eq!(client.ask("POST", "/v1/sessions/s/append", &body).status, 201);
        }
        let path = "/v1/sessions/s/events?last=34&types=ai.message,ai.metadata&max_bytes=131072";
        assert_eq!(client.ask("GET", path, "").json()["events"].as_array().unwrap().len(), 34);
        allocations_per_read(client, path)
    });
}

#[test]
fn of_a_sidebar() {
    check("a sidebar", SIDEBAR_ALLOCATIONS_MAX, |_, client| {
        for _ in 0..30 {
            assert_eq!(client.ask("POST", "/v1/sessions", r#"{"title":"A chat"}"#).status, 201);
        }
        allocations_per_read(client, "/v1/sessions?order=recent&limit=20")
    });
}

fn allocations_per_read(client: &mut Client, path: &str) -> usize {
    let request = format!("GET {path} HTTP/1.1\r\nhost: test\r\n\r\n");
    allocations_per_step(READ_STEPS, |_| {
        client.send(&request);
        client.until(r#""next_cursor""#);
    })
}

/// Applies a load to the session `s` of a server with metrics, and checks the count that it
/// returns. The allocator counts all threads, so the test repeats itself in a process of its own.
fn check(what: &str, most: usize, load: impl FnOnce(&Server, &mut Client) -> usize) {
    if env::var_os(ALONE).is_none() {
        let mut alone = Command::new(env::current_exe().unwrap());
        alone.args(["--exact", thread::current().name().unwrap(), "--nocapture"]).env(ALONE, "1");
        let output = alone.output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.success(), "{text}");
        return println!("{}", text.lines().find(|line| line.contains(what)).expect("it has run"));
    }
    let exposition = Exposition::install().unwrap();
    let server = Server::special(Special { exposition, ..Special::default() });
    let mut client = server.connect();
    assert_eq!(client.ask("POST", "/v1/sessions", r#"{"id":"s"}"#).status, 201);
    let count = load(&server, &mut client);
    println!("{what} takes {count} allocations, and may take {most}");
    assert!(count <= most);
}

/// The allocations and reallocations of a step, in the cheapest window. Timers and growing buffers
/// only add to a count, so the load of the machine does not raise this minimum.
fn allocations_per_step(steps: usize, mut step: impl FnMut(usize)) -> usize {
    let mut totals = vec![0; steps];
    for (number, total) in totals.iter_mut().enumerate() {
        step(number);
        let stats = ALLOCATOR.stats();
        *total = stats.allocations + stats.reallocations;
    }
    let windows = totals.windows(WINDOW + 1).map(|window| window[WINDOW] - window[0]);
    windows.min().unwrap().div_ceil(WINDOW)
}
