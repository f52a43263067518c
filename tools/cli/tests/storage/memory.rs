//! How much memory a server uses, and which requests it refuses to limit that.

use std::fs;

use model::limits::SEGMENT_BYTES;
use serde_json::{Value, json};

use crate::harness::operator::metric;
use crate::harness::random::noise;
use crate::harness::server::{Server, alone};
use crate::harness::session::loose;
use crate::harness::wait::until;

/// A session whose metadata has three million characters.
fn large(n: usize) -> Value {
    json!({"id": format!("large-{n}"), "metadata": {"text": "x".repeat(3_000_000)}})
}

#[test]
#[ignore = "slow"]
fn sessions_in_use_have_a_budget_of_their_own() {
    let mut server = Server::start_with(&[("STARCITE_SESSION_STORE_MAX_SIZE", "32MB")]);
    let api = server.api();
    let run = json!({"worker": "agent", "ttl_seconds": 3600});
    let is_made = |n: &usize| {
        api.post("/v1/sessions", &large(*n)).status == 201
            && api.post(&format!("/v1/sessions/large-{n}/runs"), &run).status == 201
    };
    let made = (0..20).take_while(is_made).count();
    assert!((5..=10).contains(&made), "{made} sessions of 3 MB fit 32 MB on two shards");
    let refused = api.post("/v1/sessions", &large(made));
    let body = refused.refused(429, "session_store_backpressure");
    let message = body["message"].as_str().expect("a refusal says why");
    assert!(message.contains("STARCITE_SESSION_STORE_MAX_SIZE"), "{message}");
    api.append("large-0", &loose("appends go on")).expect(201);

    server.terminate();
    server.set_environment(&[("STARCITE_SESSION_STORE_MAX_SIZE", "2MB")]);
    server.run();
    let api = server.api();
    api.append("large-0", &loose("and after a start with less")).expect(201);
    api.post("/v1/sessions", &json!({"id": "small"})).refused(429, "session_store_backpressure");
    until("the log warns", || server.log().contains("STARCITE_SESSION_STORE_MAX_SIZE allows"));
}

#[test]
#[ignore = "slow"]
fn a_store_takes_many_times_its_budget_and_keeps_within_it() {
    const EVENTS: u64 = 1_000;
    let server = Server::start_with(&[("STARCITE_EVENT_STORE_MAX_SIZE", "2MB")]);
    let api = server.api();
    let id = api.session("long");
    let limit = metric(&api, "starcite_memory_layout_event_store_limit_bytes");
    for n in 1..=EVENTS {
        let event = json!({"type": "t", "payload": {"n": n, "fill": noise(n, 10_000)}});
        assert_eq!(api.append(&id, &event).expect(201)["seq"], n);
        if n.is_multiple_of(50) {
            let held = metric(&api, "starcite_memory_layout_event_store_bytes");
            assert!(held <= limit, "{held} bytes after {n} events, {limit} at most");
        }
    }
    let events = api.events(&id);
    assert!(events.iter().map(|event| event["payload"]["n"].as_u64()).eq((1..=EVENTS).map(Some)));
}

/// The peak memory of the server's process, as reported by the kernel.
fn peak_bytes(server: &Server) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", server.pid())).expect("it runs");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kilobytes = line.and_then(|line| line.trim().strip_suffix(" kB")?.parse::<u64>().ok());
    kilobytes.expect("a number of kilobytes") * 1024
}

#[test]
#[ignore = "slow"]
fn a_restart_needs_no_segment_in_memory() {
    let mut server = Server::start();
    let id = server.api().session("restarted");
    server.api().append(&id, &loose("hello")).expect(201);
    let first = peak_bytes(&server);
    server.kill();
    server.run();
    let second = peak_bytes(&server);
    assert!(second < first + SEGMENT_BYTES / 2, "{first} bytes at first, and then {second}");
}

#[test]
#[ignore = "slow"]
fn a_start_after_a_kill_stays_within_a_lower_budget() {
    const EVENTS: u64 = 240;
    const MIB: u64 = 1024 * 1024;
    let _alone = alone();
    let mut server = Server::start_with(&[("STARCITE_EVENT_STORE_MAX_SIZE", "2GB")]);
    let fresh = peak_bytes(&server);
    let api = server.api();
    let ids = [api.session("a"), api.session("b"), api.session("c"), api.session("d")];
    let event = |n: u64| {
        let fill = format!("{n:08}").repeat(125_000);
        json!({"type": "t", "payload": {"fill": fill}, "producer_id": "p", "producer_seq": n / 4 + 1})
    };
    for (n, id) in (0..EVENTS).zip(ids.iter().cycle()) {
        api.append(id, &event(n)).expect(201);
    }
    let full = server.resident_bytes();
    assert!(fresh + 200 * MIB < full, "240 MB of events are in memory, not {full} bytes");

    server.kill();
    server.set_environment(&[("STARCITE_EVENT_STORE_MAX_SIZE", "32MB")]);
    server.run();
    let peak = peak_bytes(&server);
    println!("{} MiB before, {} MiB at most after", full / MIB, peak / MIB);
    // The budget, data being flushed, and freed memory that the allocator keeps for a second.
    assert!(peak < fresh + 256 * MIB, "{peak} bytes at once, {fresh} for an empty server");
    let api = server.api();
    for (place, id) in (0..).zip(&ids) {
        let events = api.events(id);
        assert_eq!(events.len() as u64, EVENTS / 4, "{id}");
        for (n, found) in (0..).zip(&events) {
            assert_eq!(found["payload"], event(4 * n + place)["payload"], "event {n} of {id}");
        }
    }
}
