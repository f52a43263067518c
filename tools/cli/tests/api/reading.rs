//! What readers may ask for: the newest events, those before a place, some types alone, joined
//! texts, payloads.

use serde_json::{Value, json};

use crate::harness::archive::fill;
use crate::harness::http::Request;
use crate::harness::issuer::Issuer;
use crate::harness::operator::metric;
use crate::harness::pages::{backwards, events_of, page};
use crate::harness::phoenix::Phoenix;
use crate::harness::server::Server;
use crate::harness::session::{Api, loose};
use crate::harness::sse::Stream;
use crate::harness::tokens::{start, with};

/// Appends events without a producer, in batches that a busy machine stores in time.
fn append_all(api: &Api, id: &str, events: &[Value]) {
    for batch in events.chunks(250) {
        api.append(id, &json!({ "events": batch })).expect(201);
    }
}

/// The `n`th part of an answer as a model writes it.
fn token(n: u64) -> Value {
    json!({"type": "token", "payload": {"text": format!("{n} "), "model": "m"}})
}

/// A session as agents leave it: a message, a tool's call and result, then an answer in 17 tokens,
/// again and again.
fn talk(api: &Api, events: u64) -> String {
    let id = api.session("talk");
    let event = |n: u64| match n % 20 {
        0 => json!({"type": "message", "payload": {"text": "?", "n": n}}),
        1 => json!({"type": "tool.call", "payload": {"n": n}}),
        2 => json!({"type": "tool.result", "payload": {"n": n}}),
        _ => token(n),
    };
    append_all(api, &id, &(0..events).map(event).collect::<Vec<Value>>());
    id
}

fn seqs(events: &[Value]) -> Vec<u64> {
    events.iter().map(|event| event["seq"].as_u64().expect("a seq")).collect()
}

/// Reads a session from its beginning to its end.
fn forwards(api: &Api, id: &str, limit: u64, more: &str) -> Vec<Value> {
    let mut events = Vec::new();
    let mut cursor = Some(0);
    while let Some(at) = cursor {
        let page = page(api, id, &format!("cursor={at}&limit={limit}{more}"));
        events.extend(events_of(&page).iter().cloned());
        cursor = page["next_cursor"].as_u64();
        assert!(cursor.is_none_or(|next| at < next), "the next page is another one: {page}");
    }
    events
}

#[test]
fn last_begins_so_many_events_before_the_end() {
    let server = Server::shared();
    let api = server.api();
    let id = talk(&api, 3_000);
    let newest = page(&api, &id, "last=20");
    assert_eq!(seqs(events_of(&newest)), (2_981..=3_000).collect::<Vec<u64>>());
    let cursors = |page: &Value| {
        ["next_cursor", "previous_cursor", "last_seq"].map(|name| page[name].as_u64())
    };
    assert_eq!(cursors(&newest), [None, Some(2_981), Some(3_000)]);
    let first_of_them = page(&api, &id, "last=20&limit=5");
    assert_eq!(seqs(events_of(&first_of_them)), (2_981..=2_985).collect::<Vec<u64>>());
    assert_eq!(cursors(&first_of_them), [Some(2_985), Some(2_981), Some(3_000)]);
    // They are counted as they are shown.
    let messages = page(&api, &id, "last=20&types=message");
    let expected: Vec<u64> = (130..150).map(|n| 20 * n + 1).collect();
    assert_eq!(seqs(events_of(&messages)), expected);
    assert_eq!(cursors(&messages), [None, Some(expected[0]), Some(3_000)]);
    let joined = page(&api, &id, "last=8&join=text");
    assert_eq!(
        seqs(events_of(&joined)),
        [2_961, 2_962, 2_963, 2_980, 2_981, 2_982, 2_983, 3_000],
        "an answer is one event"
    );
    let short = talk(&api, 3);
    let all = page(&api, &short, "last=1000");
    assert_eq!((seqs(events_of(&all)), cursors(&all)), (vec![1, 2, 3], [None, None, Some(3)]));
}

#[test]
fn before_leads_back_to_the_beginning_past_each_event_once() {
    let server = Server::shared();
    let api = server.api();
    let id = talk(&api, 2_000);
    let all = api.events(&id);
    let of = |wanted: &dyn Fn(&str) -> bool| -> Vec<Value> {
        let is_wanted = |event: &&Value| wanted(event["type"].as_str().expect("a type"));
        all.iter().filter(is_wanted).cloned().collect()
    };
    for limit in [7, 100, 1_000] {
        assert!(backwards(&api, &id, limit, "") == all, "by {limit}");
        for (types, expected) in [
            ("message", of(&|kind| kind == "message")),
            ("message,tool.*", of(&|kind| kind != "token")),
            ("*", of(&|_| true)),
            ("tool", Vec::new()),
        ] {
            let types = format!("&types={types}");
            assert!(backwards(&api, &id, limit, &types) == expected, "{types} by {limit}");
            assert!(forwards(&api, &id, limit, &types) == expected, "{types} by {limit}");
        }
        for more in ["&join=text", "&join=text&types=token", "&join=text&types=message,token"] {
            let shown = backwards(&api, &id, limit, more);
            assert!(shown == forwards(&api, &id, limit, more), "{more} by {limit}");
            let tokens = shown.iter().filter(|event| event["type"] == "token");
            let text: String = tokens.map(text_of).collect();
            let expected: String = of(&|kind| kind == "token").iter().map(text_of).collect();
            assert_eq!(text, expected, "{more} by {limit}");
        }
    }
}

fn text_of(event: &Value) -> String {
    event["payload"]["text"].as_str().expect("a text").to_owned()
}

#[test]
fn a_page_passes_many_hidden_tokens() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("rare");
    api.append(&id, &loose("wanted")).expect(201);
    append_all(&api, &id, &(0..12_000).map(token).collect::<Vec<Value>>());
    for view in ["types=content", "exclude_types=token"] {
        assert_eq!(seqs(events_of(&page(&api, &id, &format!("last=20&{view}")))), [1], "{view}");
    }
}

#[test]
fn a_filtered_tail_may_begin_more_than_a_page_before_the_end() {
    let server = Server::shared();
    let api = server.api();
    let id = talk(&api, 2_000);
    let target = format!("/v1/sessions/{id}/tail?last=1360&types=token");
    assert_eq!(Stream::open(&server, &target, &[]).event().0, 404);
}

#[test]
fn a_page_from_the_end_leaves_out_the_oldest_of_large_events() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("large");
    let events = vec![loose(&"x".repeat(100_000)); 100];
    events.chunks(5).for_each(|batch| append_all(&api, &id, batch));
    for query in ["last=100", "last=100&types=content", "before=101&limit=100"] {
        let newest = page(&api, &id, query);
        let found = seqs(events_of(&newest));
        // As many as 8 MiB hold, or three quarters of them.
        assert!((62..=83).contains(&found.len()), "{query}: {}", found.len());
        assert!(found.iter().copied().eq(found[0]..=100), "{query}: {found:?}");
        assert_eq!(newest["previous_cursor"], found[0], "{query}");
    }
    assert!(backwards(&api, &id, 1_000, "") == api.events(&id));
    // A larger one leaves room for fewer of those before it.
    api.append(&id, &loose(&"y".repeat(2_000_000))).expect(201);
    let newest = page(&api, &id, "last=100");
    assert_eq!(seqs(events_of(&newest)).last(), Some(&101));
}

#[test]
fn there_are_pages_beyond_the_end_and_of_nothing() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("none");
    let nothing =
        json!({"events": [], "next_cursor": null, "previous_cursor": null, "last_seq": 0});
    for query in ["last=20", "before=1", "before=9", "types=a", "last=1&join=text", "cursor=9"] {
        assert_eq!(page(&api, &id, query), nothing, "{query}");
    }
    api.append_numbered(&id, "p", 1, 5);
    for (query, expected, next, previous) in [
        ("before=9223372036854775807&limit=2", vec![4, 5], Value::Null, json!(4)),
        ("before=6", vec![1, 2, 3, 4, 5], Value::Null, Value::Null),
        ("before=5&limit=2", vec![3, 4], json!(4), json!(3)),
        ("before=1", Vec::new(), json!(0), Value::Null),
        ("cursor=9", Vec::new(), Value::Null, json!(6)),
        ("cursor=9&types=content", Vec::new(), Value::Null, json!(6)),
    ] {
        let page = page(&api, &id, query);
        assert_eq!(seqs(events_of(&page)), expected, "{query}");
        assert_eq!((&page["next_cursor"], &page["previous_cursor"]), (&next, &previous), "{query}");
    }
    api.get("/v1/sessions/none/events?last=20").refused(404, "session_not_found");
}

#[test]
fn events_that_have_left_memory_are_read_from_the_end_too() {
    let server = Server::start_with(&[("STARCITE_EVENT_STORE_MAX_SIZE", "2MB")]);
    let api = server.api();
    let id = api.session("on-disk");
    fill(&api, &id, 1, 1_200);
    let events = api.events(&id);
    let in_memory = metric(&api, "starcite_memory_layout_event_store_bytes");
    assert!(in_memory < 3_000_000.0, "of 4.7 MB {in_memory} are still in memory");
    assert!(backwards(&api, &id, 100, "") == events);
    assert!(backwards(&api, &id, 1_000, "&types=con*") == events);
}

#[test]
fn joined_events_have_the_whole_text_and_every_seq_between_is_a_cursor() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("joined");
    let texts = ["Hel", "lo,", "", " \"wor", "ld\"\n", "\u{1f600}", "!"];
    let part = |n: u64, text: &str| {
        json!({
            "type": "delta", "actor": "agent:a", "producer_id": "p", "producer_seq": n,
            "payload": {"choices": [{"index": 0, "delta": {"content": text}}], "id": "c1"},
        })
    };
    for (n, text) in (1..).zip(texts) {
        api.append(&id, &part(n, text)).expect(201);
    }
    let join = "join=choices.0.delta.content";
    for cursor in 0..texts.len() {
        let shown = page(&api, &id, &format!("cursor={cursor}&{join}"));
        let [event] = &events_of(&shown)[..] else { panic!("one event was due: {shown}") };
        let text = texts[cursor..].concat();
        assert_eq!(event["payload"], part(0, &text)["payload"], "after {cursor}");
        assert_eq!((&event["seq"], &event["producer_seq"]), (&json!(7), &json!(7)));
        let first = (cursor < 6).then(|| json!(cursor + 1));
        assert_eq!(event.get("first_seq"), first.as_ref(), "one event alone is as it was");
        let mut stream =
            Stream::open(&server, &format!("/v1/sessions/{id}/tail?cursor={cursor}&{join}"), &[]);
        assert_eq!(stream.event(), (7, event.clone()), "a reader that is behind");
    }
    // Others begin an event of their own.
    let mut other = part(8, "a");
    other["payload"]["id"] = json!("c2");
    api.append(&id, &other).expect(201);
    other["producer_seq"] = json!(9);
    other["actor"] = json!("agent:b");
    api.append(&id, &other).expect(201);
    other["producer_id"] = json!("q");
    api.append(&id, &other).expect(201);
    other["producer_seq"] = json!(10);
    other["type"] = json!("other");
    api.append(&id, &other).expect(201);
    let shown = page(&api, &id, join);
    assert_eq!(seqs(events_of(&shown)), [7, 8, 9, 10, 11]);
    let apart = page(&api, &id, "join=text");
    assert_eq!(events_of(&apart).len(), 11, "none has a text there");
}

#[test]
fn a_joined_event_has_64_kib_at_most() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("long");
    append_all(&api, &id, &vec![loose(&"x".repeat(1_000)); 200]);
    let shown = page(&api, &id, "join=text");
    let lengths: Vec<usize> =
        events_of(&shown).iter().map(|event| event.to_string().len()).collect();
    assert!((4..=8).contains(&lengths.len()), "{lengths:?}");
    assert!(lengths.iter().all(|length| *length <= 64 * 1024), "{lengths:?}");
    let text: String = events_of(&shown).iter().map(text_of).collect();
    assert_eq!(text.len(), 200_000);
    // Of the others only their texts count, so that a whole answer is one event.
    let id = api.session("answer");
    append_all(&api, &id, &(0..1_000).map(token).collect::<Vec<Value>>());
    assert_eq!(events_of(&page(&api, &id, "last=5&join=text")).len(), 1);
}

#[test]
fn a_reader_may_have_payloads_alone() {
    let server = Server::shared();
    let api = server.api();
    let id = talk(&api, 20);
    let payloads: Vec<Value> =
        api.events(&id).iter().map(|event| event["payload"].clone()).collect();
    let shown = page(&api, &id, "view=payload&limit=10");
    assert_eq!((&events_of(&shown)[..], &shown["next_cursor"]), (&payloads[..10], &json!(10)));
    let target = format!("/v1/sessions/{id}/tail?view=payload&types=tool.*,message");
    let mut stream = Stream::open(&server, &target, &[]);
    for seq in 1..=3 {
        assert_eq!(stream.event(), (seq, payloads[usize::try_from(seq).unwrap() - 1].clone()));
    }
    api.append(&id, &json!({"type": "message", "payload": {"n": 21}})).expect(201);
    assert_eq!(stream.event(), (21, json!({"n": 21})), "live too");
}

/// The next line of a stream that is neither empty nor the length of a chunk.
fn said(stream: &mut Stream) -> String {
    let is_said = |line: &String| line.contains(':');
    std::iter::from_fn(|| stream.line()).find(is_said).expect("the stream goes on")
}

#[test]
fn a_stream_names_the_events_that_it_does_not_show() {
    let server = Server::shared();
    let api = server.api();
    let id = talk(&api, 100);
    let target = format!("/v1/sessions/{id}/tail?last=2&types=message");
    let mut stream = Stream::open(&server, &target, &[]);
    assert_eq!(said(&mut stream), "retry: 1000");
    assert_eq!(said(&mut stream), "id: 60", "a client may come back before the first event");
    let mut asking = Stream::open(&server, &format!("{target}&cursor_events=true"), &[]);
    assert_eq!([said(&mut asking), said(&mut asking)], ["retry: 1000", "event: cursor"]);
    assert_eq!(asking.event(), (60, json!({"cursor": 60})));
    assert_eq!([asking.event().0, asking.event().0], [61, 81]);
    assert_eq!([stream.event().0, stream.event().0], [61, 81]);
    append_all(&api, &id, &[token(1), token(2)]);
    // This comes after ten seconds without an event that is shown.
    assert!((0..10).any(|_| said(&mut stream) == ": head 102"), "the head advances");
    assert_eq!(said(&mut stream), "id: 102", "the id of what is not shown");
    assert!((0..10).any(|_| said(&mut asking) == ": head 102"), "the head advances");
    assert_eq!(said(&mut asking), "event: cursor");
    assert_eq!(asking.event(), (102, json!({"cursor": 102})));
    append_all(&api, &id, &[token(3), loose("no message"), token(4)]);
    api.append(&id, &json!({"type": "message", "payload": {}})).expect(201);
    assert_eq!(stream.event().0, 106);
    // A client that comes back has seen what it names, whatever the address says.
    let mut again = Stream::open(&server, &target, &[("last-event-id", "102")]);
    assert_eq!(again.event().0, 106);
    // Without `types` nothing else is said than before.
    let mut all = Stream::open(&server, &format!("/v1/sessions/{id}/tail?cursor=105"), &[]);
    assert_eq!((&said(&mut all)[..], all.event().0), ("retry: 1000", 106));
}

#[test]
fn a_stream_that_begins_at_the_end_can_be_resumed_before_an_event_has_come() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("end");
    for last in 0..2 {
        let target = format!("/v1/sessions/{id}/tail?last={last}");
        let mut stream = Stream::open(&server, &target, &[]);
        assert_eq!(said(&mut stream), "retry: 1000");
        let cursor = said(&mut stream).strip_prefix("id: ").expect("a cursor").to_owned();
        drop(stream);
        let next = cursor.parse::<u64>().expect("a seq") + 1;
        append_all(&api, &id, &[loose("while"), loose("away")]);
        let mut again = Stream::open(&server, &target, &[("last-event-id", &cursor)]);
        assert_eq!([again.event().0, again.event().0], [next, next + 1], "last={last}");
    }
}

#[test]
fn a_channel_shows_some_types_and_sends_its_cursor() {
    let server = Server::shared();
    let api = server.api();
    let id = talk(&api, 100);
    let topic = format!("tail:{id}");
    let mut socket = Phoenix::connect(api.address());
    let ok = json!({"status": "ok", "response": {}});
    let params = json!({"last": 2, "types": "message", "batch_size": 10});
    assert_eq!(socket.join("1", &topic, &params), ok);
    let cursor = |seq: u64| json!(["1", null, topic, "cursor", {"cursor": seq}]);
    assert_eq!(socket.hear(), cursor(60), "where the topic begins");
    let mut found = Vec::new();
    while found.len() < 2 {
        found.extend(seqs(&socket.events("1", &topic)));
    }
    assert_eq!(found, [61, 81]);
    append_all(&api, &id, &[token(1), token(2)]);
    // This comes ten seconds after the last event that was shown.
    assert!((0..10).any(|_| socket.hear() == cursor(102)), "the cursor after the hidden events");
    api.append(&id, &json!({"type": "message", "payload": {}})).expect(201);
    assert_eq!(seqs(&socket.events("1", &topic)), [103]);
    assert_eq!(socket.join("2", "tail:none", &params)["response"]["reason"], "session_not_found");
    // A client that joins again names what it has.
    let mut socket = Phoenix::connect(api.address());
    let params = json!({"last": 2, "cursor": 82, "join": "text", "batch_size": 1000});
    assert_eq!(socket.join("1", &topic, &params), ok);
    let mut events = Vec::new();
    while events.last().is_none_or(|event: &Value| event["seq"] != 103) {
        events.extend(socket.events("1", &topic));
    }
    let tokens = events.iter().filter(|event| event["type"] == "token");
    let text: String = tokens.map(text_of).collect();
    let expected: String = (83..100).chain(1..3).map(|n| format!("{n} ")).collect();
    assert_eq!((text, events[0]["seq"].as_u64()), (expected, Some(83)));
}

#[test]
fn a_raw_tail_may_begin_before_the_end() {
    let server = Server::shared();
    let api = server.api();
    let id = talk(&api, 10);
    assert_eq!(api.tail(&id, "last=3").seqs(3), [8, 9, 10]);
    assert_eq!(api.tail(&id, "last=11&batch_size=100").seqs(10), (1..=10).collect::<Vec<u64>>());
    let mut new = api.tail(&id, "last=0");
    api.append_numbered(&id, "p", 1, 1);
    assert_eq!(new.seqs(1), [11]);
}

#[test]
fn what_cannot_be_read_is_refused_by_its_name() {
    let server = Server::shared();
    let api = server.api();
    let id = talk(&api, 3);
    let views = [
        ("types=", "types"),
        ("types=a,", "types"),
        ("types[]=a", "types"),
        ("exclude_types=", "exclude_types"),
        ("join=text&join_across=1", "join_across"),
        ("join_across=true", "join_across"),
        ("join=", "join"),
        ("join=a..b", "join"),
        ("view=", "view"),
        ("view=all", "view"),
        ("last=-1", "last"),
        ("last=x", "last"),
        ("last=", "last"),
        ("last=1&cursor=1", "last"),
    ];
    let places = [
        ("last=0", "last"),
        ("last=1001", "last"),
        ("before=0", "before"),
        ("before=-1", "before"),
        ("before=1.0", "before"),
        ("before=1&cursor=1", "before"),
        ("before=1&last=1", "before"),
    ];
    let refused = |request: Request, name: &str| {
        let refusal = api.call(&request).refused(400, "invalid_parameter");
        let message = refusal["message"].as_str().expect("a message");
        assert!(message.contains(&format!("`{name}`")), "{request:?}: {message}");
    };
    for (query, name) in views.into_iter().chain(places) {
        refused(Request::get(&format!("/v1/sessions/{id}/events?{query}")), name);
    }
    let tail = |query: &str| Request::get(&format!("/v1/sessions/{id}/tail?{query}"));
    for (query, name) in views {
        refused(tail(query).header("accept", "text/event-stream"), name);
        if name == "last" {
            refused(tail(query).upgrade(), name);
        }
    }
    let mut socket = Phoenix::connect(api.address());
    for (n, params) in [
        json!({"types": ""}),
        json!({"types": ["a"]}),
        json!({"types": true}),
        json!({"exclude_types": ["a"]}),
        json!({"join": "text", "join_across": 1}),
        json!({"join": 1}),
        json!({"last": "2"}),
        json!({"last": -1}),
    ]
    .iter()
    .enumerate()
    {
        let answer = socket.join(&n.to_string(), &format!("tail:{id}"), params);
        assert_eq!(answer["response"]["reason"], "invalid_parameter", "{params}");
    }
}

#[test]
fn readers_with_tokens_see_what_these_reach() {
    let issuer = Issuer::start();
    let server = start(&issuer, &[]);
    let api = server.api();
    let [own, other] = ["acme", "other"].map(|tenant| issuer.token(tenant, &json!({})));
    api.call(&with(&own, Request::post("/v1/sessions")).json(&json!({"id": "s"}))).expect(201);
    let event = json!({"type": "t", "payload": {}, "producer_id": "p", "producer_seq": 1});
    api.call(&with(&own, Request::post("/v1/sessions/s/append")).json(&event)).expect(201);
    for query in ["last=1", "before=2", "types=t", "last=1&types=t", "join=text&view=payload"] {
        let ask = |token: &str| {
            api.call(&with(token, Request::get(&format!("/v1/sessions/s/events?{query}"))))
        };
        assert_eq!(events_of(&ask(&own).expect(200)).len(), 1, "{query}");
        ask(&other).refused(403, "forbidden_tenant");
    }
    for query in ["last=0", "last=1", "last=1&types=t"] {
        let tail = || with(&other, Request::get(&format!("/v1/sessions/s/tail?{query}")));
        if !query.contains("types") {
            api.call(&tail().upgrade()).refused(403, "forbidden_tenant");
        }
        let stream = tail().header("accept", "text/event-stream");
        api.call(&stream).refused(403, "forbidden_tenant");
    }
    let join = |token: &str, params: &Value| {
        let mut socket = Phoenix::with(api.address(), &format!("vsn=2.0.0&token={token}"));
        socket.join("1", "tail:s", params)["response"].clone()
    };
    for params in [json!({"last": 1}), json!({"last": 1, "types": "t"})] {
        assert_eq!(join(&own, &params), json!({}));
        assert_eq!(join(&other, &params), json!({"reason": "forbidden_tenant"}));
    }
}
