//! Bounds the server's allocations on its two hot paths, from the socket to the log and back.
//!
//! The client waits for each result, so a count includes the shard's turns and a write of the log,
//! which concurrent clients would share. The client allocates nothing meanwhile.

use std::alloc::System;
use std::process::Command;
use std::{env, thread};

use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};

use super::server::{Client, Server, Special};
use crate::Exposition;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const APPEND_ALLOCATIONS_MAX: usize = 19;
const TOKEN_ALLOCATIONS_MAX: usize = 21;
const STEPS: usize = 400;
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
        allocations_per_step(|step| {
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
        allocations_per_step(|_| {
            writer.send(&chunk);
            reader.until(token);
        })
    });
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
fn allocations_per_step(mut step: impl FnMut(usize)) -> usize {
    let mut totals = [0; STEPS];
    for (number, total) in totals.iter_mut().enumerate() {
        step(number);
        let stats = ALLOCATOR.stats();
        *total = stats.allocations + stats.reallocations;
    }
    let windows = totals.windows(WINDOW + 1).map(|window| window[WINDOW] - window[0]);
    windows.min().unwrap().div_ceil(WINDOW)
}
