//! Random pages and tails of random chats equal those of a model that judges one event at a time,
//! wherever the events are. The last release agrees with the same model.

mod outputs;
mod writers;

use histories::dice::Dice;
use serde_json::{Value, json};

use crate::harness::answers::ai_sdk;
use crate::harness::archive::{CRAMPED, borrowed, fill, local};
use crate::harness::deletion::AT_ONCE;
use crate::harness::directory::Directory;
use crate::harness::operator::metric;
use crate::harness::pages::{backwards, events_of, page};
use crate::harness::phoenix::Phoenix;
use crate::harness::random::{announced, noise};
use crate::harness::server::Server;
use crate::harness::session::Api;
use crate::harness::sse::Stream;
use crate::harness::wait::until;

const TYPES: [&str; 6] =
    ["*", "message", "delta", "message,delta", "run.*,redacted", "mess*,other"];
const PAGES: usize = 12;

#[test]
#[ignore = "slow"]
fn equal_the_model_across_forks_redactions_and_eviction() {
    check_everywhere(Server::unstarted());
}

#[test]
#[ignore = "needs the last release"]
fn of_the_last_release_equal_the_model() {
    let mut server = Server::unstarted();
    server.binary = services::released_binary();
    check_everywhere(server);
}

#[test]
fn end_at_their_bound_in_bytes() {
    let server = Server::start();
    let api = server.api();
    let id = api.session("chat");
    for bytes in [1_000, 1_000, 9_000, 1_000, 1_000, 1_000] {
        api.append(&id, &message(&"x".repeat(bytes))).expect(201);
    }
    let cases = [
        ("last=6", json!([[5, 6], 5, null])),
        ("last=1", json!([[6], 6, null])),
        ("before=5", json!([[4], 4, 4])),
        ("before=4", json!([[3], 3, 3])),
        ("cursor=0", json!([[1, 2], null, 2])),
    ];
    for view in ["&max_bytes=3000", "&max_bytes=3000&types=message"] {
        for (place, expected) in &cases {
            let page = page(&api, &id, &format!("{place}{view}"));
            let seqs: Vec<u64> = events_of(&page).iter().map(seq).collect();
            let found = json!([seqs, page["previous_cursor"], page["next_cursor"]]);
            assert_eq!(&found, expected, "{place}{view}");
        }
        assert_eq!(backwards(&api, &id, 6, view), api.events(&id));
    }
    api.pipe_answer(&id, 0, &ai_sdk(0, 100));
    let joined = page(&api, &id, "last=9&join=delta&max_bytes=3000");
    assert!(events_of(&joined).iter().map(seq).eq([6, 106]), "tokens count by their text");
    api.get(&format!("/v1/sessions/{id}/events?max_bytes=0")).refused(400, "invalid_parameter");
}

#[test]
fn a_tail_continues_after_its_backlog_until_the_session_is_closed() {
    let server = Server::start();
    let api = server.api();
    let id = api.session("chat");
    // Three windows of a tail.
    for n in 0..20 {
        api.append(&id, &message(&noise(n, 40_000))).expect(201);
    }
    api.post(&format!("/v1/sessions/{id}/close"), &json!({})).expect(200);
    for cursor in [0_u64, 18] {
        let target = format!("/v1/sessions/{id}/tail?types=message&cursor={cursor}");
        let mut stream = Stream::open(&server, &target, &[]);
        let mut socket = Phoenix::connect(server.address());
        let topic = format!("tail:{id}");
        socket.join("1", &topic, &json!({"cursor": cursor, "types": "message"}));
        for expected in cursor + 1..=20 {
            assert_eq!(stream.event().0, expected);
            assert!(socket.events("1", &topic).iter().map(seq).eq([expected]));
        }
        let end = json!({"reason": "session_closed", "last_seq": 20});
        assert_eq!(stream.event().1, end);
        assert_eq!(socket.hear()[4], end);
    }
    until("each event is counted", || 44.0 <= metric(&api, "starcite_tail_events_total"));
    assert!(20.0 <= metric(&api, "starcite_log_records_total"));
}

fn check_everywhere(mut server: Server) {
    let dice = &mut announced("pages");
    server.add_environment(&[("STARCITE_SHARDS", "1"), AT_ONCE]);
    server.run();
    let api = server.api();
    let id = api.session("chat");
    write_turns(&api, &id, 0..8, dice);
    api.flush();
    write_turns(&api, &id, 8..12, dice);
    let length = api.events(&id).len() as u64;
    let origin = json!({"fork": {"session": id, "seq": dice.between(length / 2, length - 1)}});
    let fork = api.post("/v1/sessions", &origin).expect(201)["id"].as_str().unwrap().to_owned();
    write_turns(&api, &fork, 12..14, dice);
    let read = || [&id, &fork].map(|id| (id.clone(), api.events(id)));
    check(&server, &read(), dice);

    let from = dice.between(1, length / 2);
    api.redact(&id, from, from + dice.below(100));
    let chats = read();
    check(&server, &chats, dice);
    api.await_redacted(&id);
    api.flush();
    check(&server, &chats, dice);

    server.kill();
    let directory = Directory::for_server();
    server.add_environment(&[&borrowed(&local(&directory))[..], &CRAMPED].concat());
    server.run();
    let api = server.api();
    fill(&api, &api.session("other"), 1, 500);
    until("the chat's beginning is evicted", || {
        assert!(api.events(&id) == chats[0].1);
        0.0 < metric(&api, "starcite_archive_reads_total")
    });
    check(&server, &chats, dice);
}

fn message(text: &str) -> Value {
    json!({"type": "message", "payload": {"text": text}})
}

fn write_turns(api: &Api, id: &str, turns: std::ops::Range<usize>, dice: &mut Dice) {
    for turn in turns {
        let runs = format!("/v1/sessions/{id}/runs");
        let run = api.post(&runs, &json!({"ttl_seconds": 600})).expect(201)["run"].clone();
        api.append(id, &message(&noise(dice.bits(), 40))).expect(201);
        api.pipe_answer(id, turn, &ai_sdk(turn, dice.pick(&[1, 3, 40, 200])));
        // A payload and metadata that imitate the envelope.
        let inner = json!({"type": "message", "payload": {}, "actor": "a", "metadata": {}});
        api.append(id, &json!({"type": "other", "payload": inner, "metadata": inner})).expect(201);
        api.append(id, &message(&noise(dice.bits(), dice.pick(&[5_000, 30_000])))).expect(201);
        api.post(&format!("{runs}/{run}/end"), &json!({"status": "done"})).expect(200);
    }
}

/// Compares random pages and a tail of each chat with the model.
fn check(server: &Server, chats: &[(String, Vec<Value>)], dice: &mut Dice) {
    let api = server.api();
    for (id, events) in chats {
        for _ in 0..PAGES {
            let (query, expected) = random_page(events, dice);
            assert!(page(&api, id, &query) == expected, "{id}: {query}");
        }
        let cursor = dice.index(events.len());
        let types = dice.pick(&TYPES);
        let target = format!("/v1/sessions/{id}/tail?cursor={cursor}&types={types}");
        let mut stream = Stream::open(server, &target, &[]);
        for expected in shown(&events[cursor..], types, false) {
            let event: Value = serde_json::from_str(&stream.data()).expect("data is JSON");
            assert!(event == expected, "{target}");
        }
    }
}

/// A query, and its page.
fn random_page(events: &[Value], dice: &mut Dice) -> (String, Value) {
    let types = dice.pick(&TYPES);
    let joins = dice.permille(500);
    let limit: usize = dice.pick(&[1, 2, 7, 40, 1_000]);
    let edge = 1 + dice.index(events.len() - 1);
    let (mut query, range) = match dice.below(3) {
        0 => (format!("cursor={edge}&limit={limit}"), edge..events.len()),
        1 => (format!("before={}&limit={limit}", edge + 1), 0..edge),
        _ => (format!("last={limit}"), 0..events.len()),
    };
    let mut first = range.start as u64 + 1;
    let mut last = range.end as u64;
    let mut page = shown(&events[range], types, joins);
    if limit < page.len() && query.starts_with("cursor") {
        last = first_seq(&page[limit]) - 1;
        page.truncate(limit);
    } else if limit < page.len() {
        page.drain(..page.len() - limit);
        first = first_seq(&page[0]);
    }
    query.extend(["&types=", types, if joins { "&join=delta" } else { "" }]);
    if dice.permille(300) {
        query.push_str("&view=payload");
        page = page.iter().map(|event| event["payload"].clone()).collect();
    }
    let last_seq = events.len() as u64;
    let next = (last < last_seq).then_some(last);
    let previous = (1 < first).then_some(first);
    let page = json!({
        "events": page, "next_cursor": next, "previous_cursor": previous, "last_seq": last_seq,
    });
    (query, page)
}

/// The model of `types` and of `join=delta`. The tokens of one producer differ only in their text.
fn shown(events: &[Value], types: &str, joins: bool) -> Vec<Value> {
    let text = |event: &Value| event["payload"]["delta"].as_str().map(str::to_owned);
    let mut shown: Vec<Value> = Vec::new();
    for event in events {
        let kind = event["type"].as_str().unwrap();
        let fits =
            |name: &str| name.strip_suffix('*').map_or(name == kind, |it| kind.starts_with(it));
        if !types.split(',').any(fits) {
            continue;
        }
        let mut event = event.clone();
        if let Some(before) = shown.last().filter(|it| joins && seq(it) + 1 == seq(&event))
            && before["producer_id"] == event["producer_id"]
            && let (Some(front), Some(back)) = (text(before), text(&event))
        {
            event["first_seq"] = first_seq(before).into();
            event["payload"]["delta"] = [front, back].concat().into();
            shown.pop();
        }
        shown.push(event);
    }
    shown
}

fn seq(event: &Value) -> u64 {
    event["seq"].as_u64().unwrap()
}

fn first_seq(event: &Value) -> u64 {
    event["first_seq"].as_u64().unwrap_or_else(|| seq(event))
}
