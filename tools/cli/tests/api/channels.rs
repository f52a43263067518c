//! Phoenix channels: joins, replays, gaps, and many topics on one socket.

use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::harness::http::Request;
use crate::harness::issuer::Issuer;
use crate::harness::phoenix::Phoenix;
use crate::harness::server::Server;
use crate::harness::session::{loose, numbered};
use crate::harness::tokens::{event, start, with};
use crate::harness::wait::once_within;

fn ok() -> Value {
    json!({"status": "ok", "response": {}})
}

fn refused(reason: &str) -> Value {
    json!({"status": "error", "response": {"reason": reason}})
}

fn seqs(events: &[Value]) -> Vec<u64> {
    events.iter().map(|event| event["seq"].as_u64().expect("a seq")).collect()
}

#[test]
fn a_topic_is_joined_replayed_and_followed() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("topic");
    let topic = format!("tail:{id}");
    api.append_numbered(&id, "p", 1, 3);
    let mut socket = Phoenix::connect(api.address());
    assert_eq!(socket.join("2", &topic, &json!({"cursor": 0, "batch_size": 2})), ok());
    let first = socket.events("2", &topic);
    assert_eq!(seqs(&first), [1, 2]);
    assert_eq!(first[1]["cursor"], 2, "an event says where to go on");
    assert_eq!(seqs(&socket.events("2", &topic)), [3]);
    // Each live event is a separate push, whatever the batch size.
    for n in 4..=6 {
        api.append(&id, &numbered("p", n)).expect(201);
        assert_eq!(seqs(&socket.events("2", &topic)), [n]);
    }
    socket.say(&json!([null, "3", "phoenix", "heartbeat", {}]));
    assert_eq!(socket.hear(), json!([null, "3", "phoenix", "phx_reply", ok()]));
    socket.say(&json!(["2", "4", topic, "phx_leave", {}]));
    assert_eq!(socket.reply("2", "4", &topic), ok());
    assert_eq!(socket.hear(), json!(["2", "2", topic, "phx_close", {}]));
    api.append(&id, &numbered("p", 7)).expect(201);
    assert!(socket.is_quiet(), "no message follows after a topic is left");
    assert_eq!(socket.join("5", &topic, &json!({"cursor": 6})), ok());
    assert_eq!(seqs(&socket.events("5", &topic)), [7]);
}

#[test]
fn a_second_join_replaces_the_first() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("again");
    let topic = format!("tail:{id}");
    let mut socket = Phoenix::connect(api.address());
    assert_eq!(socket.join("1", &topic, &json!({})), ok());
    let close = |name: &str| json!([name, name, topic, "phx_close", {}]);
    socket.say(&json!(["2", "2", topic, "phx_join", {"cursor": 0}]));
    assert_eq!(socket.hear(), close("1"));
    assert_eq!(socket.reply("2", "2", &topic), ok());
    // A late leave of the earlier join must not end this one.
    socket.say(&json!(["1", "3", topic, "phx_leave", {}]));
    assert_eq!(socket.reply("1", "3", &topic), ok());
    api.append(&id, &numbered("p", 1)).expect(201);
    assert_eq!(seqs(&socket.events("2", &topic)), [1]);
    socket.say(&json!(["4", "4", topic, "phx_join", {"cursor": "1"}]));
    assert_eq!(socket.hear(), close("2"));
    assert_eq!(socket.reply("4", "4", &topic), refused("invalid_cursor"));
}

#[test]
fn a_join_is_refused_with_its_reason() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("refused");
    let topic = format!("tail:{id}");
    let mut socket = Phoenix::connect(api.address());
    let mut count = 0;
    let mut join = |topic: &str, params: Value, expected: Value| {
        count += 1;
        let name = count.to_string();
        assert_eq!(socket.join(&name, topic, &params), expected, "{topic} {params}");
    };
    for cursor in [json!(null), json!("0"), json!({"seq": 0}), json!(-1), json!(1.5)] {
        join(&topic, json!({"cursor": cursor, "batch_size": 0}), refused("invalid_cursor"));
        join("tail:none", json!({"cursor": cursor}), refused("invalid_cursor"));
    }
    for size in [json!("2"), json!(0), json!(1001), json!(null)] {
        join(&topic, json!({"batch_size": size}), refused("invalid_tail_batch_size"));
    }
    join("tail:none", json!({}), refused("session_not_found"));
    join("tail:", json!({}), refused("unauthorized"));
    join("nothing", json!({}), refused("unmatched topic"));
    join("nothing:else", json!({}), refused("unmatched topic"));
    socket.say(&json!(["90", "91", topic, "new_msg", {"a": 1}]));
    assert_eq!(socket.reply("90", "91", &topic), refused("unmatched topic"));
    socket.say(&json!(["90", "92", topic, "phx_leave", {}]));
    assert_eq!(socket.reply("90", "92", &topic), ok());
    // Additional members that the official client sends are ignored.
    assert_eq!(socket.join("93", &topic, &json!({"live_only": true})), ok());
    socket.say(&json!(["93", "94", topic, "new_msg", {"a": 1}]));
    assert!(socket.is_quiet(), "what a client says on a topic has no answer");
}

#[test]
fn a_gap_is_reported_and_the_topic_continues() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("gap");
    let topic = format!("tail:{id}");
    api.append_numbered(&id, "p", 1, 2);
    let mut socket = Phoenix::connect(api.address());
    assert_eq!(socket.join("1", &topic, &json!({"cursor": 9})), ok());
    let gap = json!({"type": "gap", "reason": "resume_invalidated", "from_cursor": 9,
        "next_cursor": 2, "committed_cursor": 0, "earliest_available_cursor": 1});
    assert_eq!(socket.hear(), json!(["1", null, topic, "gap", gap]));
    api.append(&id, &numbered("p", 3)).expect(201);
    assert_eq!(seqs(&socket.events("1", &topic)), [3]);
}

#[test]
fn many_topics_share_a_socket() {
    let server = Server::shared();
    let api = server.api();
    let mut socket = Phoenix::connect(api.address());
    let topics: Vec<(String, String)> = (0..50)
        .map(|n| {
            let id = api.session("many");
            api.append_numbered(&id, "p", 1, 2);
            let name = n.to_string();
            socket.say(&json!([name, name, format!("tail:{id}"), "phx_join", {}]));
            (name, id)
        })
        .collect();
    for (_, id) in &topics {
        api.append(id, &numbered("p", 3)).expect(201);
    }
    let mut seen = vec![Vec::new(); topics.len()];
    while seen.iter().any(|seqs: &Vec<u64>| seqs.len() < 4) {
        let message = socket.hear();
        let place: usize = message[0].as_str().expect("a name").parse().expect("a number");
        assert_eq!(message[2], format!("tail:{}", topics[place].1));
        match message[3].as_str().expect("an event") {
            "phx_reply" => seen[place].push(0),
            "events" => seen[place].extend(seqs(message[4]["events"].as_array().expect("a list"))),
            other => panic!("{other} on a topic without trouble"),
        }
    }
    assert!(seen.iter().all(|seqs| *seqs == [0, 1, 2, 3]), "{seen:?}");
}

#[test]
fn events_have_all_that_the_official_client_looks_for() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("shape");
    let topic = format!("tail:{id}");
    api.append(&id, &loose("{\"producer_id\":\"not one\"}")).expect(201);
    api.append(&id, &numbered("writer", 7)).expect(201);
    let mut socket = Phoenix::connect(api.address());
    assert_eq!(socket.join("1", &topic, &json!({"batch_size": 10})), ok());
    let events = socket.events("1", &topic);
    let producer = |event: &Value| (event["producer_id"].clone(), event["producer_seq"].clone());
    assert_eq!(producer(&events[0]), (json!("none"), json!(1)));
    assert_eq!(producer(&events[1]), (json!("writer"), json!(7)));
    for event in &events {
        let members = event.as_object().expect("an event is an object");
        assert!(members.iter().all(|(name, value)| name == "idempotency_key" || !value.is_null()));
        assert_eq!(event["cursor"], event["seq"]);
        assert!(event["payload"].is_object() && event["inserted_at"].is_string());
    }
    let raw = api.tail(&id, "cursor=0").events(1).remove(0);
    assert!(raw.get("cursor").is_none() && raw.get("producer_id").is_none(), "{raw}");
}

#[test]
fn clients_that_name_no_version_speak_in_objects() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("objects");
    let topic = format!("tail:{id}");
    api.append(&id, &numbered("p", 1)).expect(201);
    for query in ["", "vsn=1.0.0"] {
        let mut socket = Phoenix::with(api.address(), query);
        socket.say(&json!({"topic": topic, "event": "phx_join", "payload": {}, "ref": "1"}));
        let reply = json!({"topic": topic, "event": "phx_reply", "payload": ok(), "ref": "1"});
        assert_eq!(socket.hear(), reply);
        let push = socket.hear();
        assert_eq!((&push["event"], &push["ref"]), (&json!("events"), &json!(null)));
        assert_eq!(push["payload"]["events"][0]["seq"], 1);
    }
}

#[test]
fn a_client_may_say_its_text_in_binary_frames() {
    let server = Server::shared();
    let api = server.api();
    let topic = format!("tail:{}", api.session("binary"));
    let mut socket = Phoenix::connect(api.address());
    socket.say_in_binary(&json!(["1", "1", topic, "phx_join", {}]));
    assert_eq!(socket.reply("1", "1", &topic), ok());
}

#[test]
fn a_token_may_come_as_a_protocol_and_own_events_come_after_their_reply() {
    let issuer = Issuer::start();
    let server = start(&issuer, &[]);
    let (api, token) = (server.api(), issuer.token("acme", &json!({"sub": "user:u1"})));
    let open = |query: &str, token: &str| {
        let offer = format!("phoenix, base64url.bearer.phx.{}", STANDARD_NO_PAD.encode(token));
        let request = Request::get(&format!("/v1/socket/websocket?vsn=2.0.0{query}")).upgrade();
        api.call(&request.header("sec-websocket-protocol", &offer))
    };
    let same = format!("&token={token}");
    for query in ["", &same] {
        let answer = open(query, &token);
        assert_eq!(
            (answer.status, answer.header("sec-websocket-protocol")),
            (101, Some("phoenix"))
        );
    }
    assert_eq!([open("", "a.b.c").status, open("&token=a.b.c", &token).status], [403, 403]);

    api.call(&with(&token, Request::post("/v1/sessions")).json(&json!({"id": "s"}))).expect(201);
    let mut socket = Phoenix::with(api.address(), &format!("vsn=2.0.0{same}"));
    assert_eq!(socket.join("1", "tail:s", &json!({})), ok());
    let append = |body: &Value| {
        let began = Instant::now();
        api.call(&with(&token, Request::post("/v1/sessions/s/append")).json(body)).expect(201);
        began
    };
    for n in 1..=5 {
        let began = append(&event(n));
        assert_eq!(seqs(&socket.events("1", "tail:s")), [n]);
        assert!(Duration::from_millis(10) <= began.elapsed(), "{:?}", began.elapsed());
    }
    // A thousand delays in series would take ten seconds.
    let mut last = 5;
    once_within(Duration::from_secs(9), "the events of a batch wait at the same time", || {
        let batch = last + 1..=last + 1_000;
        last = *batch.end();
        append(&json!({"events": batch.clone().map(event).collect::<Vec<Value>>()}));
        for n in batch {
            assert_eq!(seqs(&socket.events("1", "tail:s")), [n]);
        }
    });
}

#[test]
fn a_socket_that_cannot_be_opened_is_refused() {
    let server = Server::shared();
    let api = server.api();
    let open = |query: &str| {
        let target = format!("/v1/socket/websocket?{query}");
        server.api().call(&Request::get(&target).upgrade())
    };
    assert_eq!(open("vsn=2.0.0&token=whatever").status, 101);
    for query in ["vsn=3.0.0", "vsn=x", "vsn=2.0.0&access_token=a"] {
        let response = open(query);
        assert_eq!((response.status, response.body.len()), (403, 0), "{query}");
    }
    api.get("/v1/socket/websocket?vsn=2.0.0").refused(400, "invalid_websocket_upgrade");
}

#[test]
fn an_invalid_message_closes_the_socket_and_a_stop_asks_to_reconnect() {
    let server = Server::start();
    let heartbeat = |name: String| json!([null, name, "phoenix", "heartbeat", {}]);
    let long = heartbeat("x".repeat(257));
    for text in
        [json!("hello"), json!([1, 2]), json!([[], "1", "t", "phx_join", {}]), json!({}), long]
    {
        let mut socket = Phoenix::connect(server.api().address());
        socket.say(&text);
        assert_eq!(socket.closed(), (1003, "unreadable_message".to_owned()), "{text}");
    }
    let mut socket = Phoenix::connect(server.api().address());
    socket.say(&heartbeat("x".repeat(256)));
    assert_eq!(socket.hear()[1], "x".repeat(256));
    let id = server.api().session("stop");
    assert_eq!(socket.join("1", &format!("tail:{id}"), &json!({})), ok());
    server.signal(Signal::TERM);
    assert_eq!(socket.closed(), (1012, "service_restart".to_owned()));
}

#[test]
fn topics_that_pause_between_slices_continue() {
    let server = Server::start();
    let api = server.api();
    let id = api.session("topic");
    let topic = format!("tail:{id}");
    let append = |kinds: &[&str], count| {
        let event = |kind| json!({"type": kind, "payload": {"text": "x"}});
        let events: Value = kinds.iter().cycle().take(count).map(event).collect();
        api.append(&id, &json!({"events": events})).expect(201);
    };
    // The backlog ends after 1,000 events, so the tail replays the others.
    (0..2).for_each(|_| append(&["a", "b"], 700));
    let mut socket = Phoenix::connect(api.address());
    let params = json!({"cursor": 0, "types": "a,b", "join": "text"});
    assert_eq!(socket.join("1", &topic, &params), ok());
    let replayed = std::iter::repeat_with(|| seqs(&socket.events("1", &topic))).flatten();
    assert!(replayed.take(1_400).eq(1..=1_400));
    append(&["hidden"], 500);
    append(&["a"], 1);
    let mut pushes = std::iter::repeat_with(|| socket.hear());
    let push = pushes.find(|push| push[3] != "cursor").unwrap();
    assert_eq!(push[4]["events"][0]["seq"], 1_901);
}

#[test]
fn the_slices_of_several_topics_make_whole_batches() {
    let server = Server::shared();
    let api = server.api();
    let mut socket = Phoenix::connect(api.address());
    let topics = [(); 3].map(|()| {
        let id = api.session("topic");
        let events = vec![json!({"type": "t", "payload": {}}); 600];
        api.append(&id, &json!({"events": events})).expect(201);
        format!("tail:{id}")
    });
    for topic in &topics {
        socket.say(&json!(["1", "1", topic, "phx_join", {"types": "t", "batch_size": 200}]));
    }
    let mut cursors = [0; 3];
    while cursors != [600; 3] {
        let push = socket.hear();
        let Some(events) = push[4]["events"].as_array() else { continue };
        let cursor = &mut cursors[topics.iter().position(|topic| push[2] == **topic).unwrap()];
        assert!(seqs(events).into_iter().eq(*cursor + 1..=*cursor + 200), "after {cursor}");
        *cursor += 200;
    }
}
