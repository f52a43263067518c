//! Several writers alternate in one run. A reader that hides some of them and joins the rest can
//! resume at every seq, in both directions.

use histories::dice::Dice;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::{first_seq, seq};
use crate::harness::archive::{CRAMPED, borrowed, fill, local};
use crate::harness::cluster::Cluster;
use crate::harness::deletion::AT_ONCE;
use crate::harness::directory::Directory;
use crate::harness::http::Request;
use crate::harness::operator::metric;
use crate::harness::pages::{events_of, page};
use crate::harness::phoenix::Phoenix;
use crate::harness::random::announced;
use crate::harness::server::Server;
use crate::harness::session::Api;
use crate::harness::sse::Stream;
use crate::harness::wait::until;

/// After this time a replica gives up its search for the last events, and the tail begins at 0.
const SEARCH: Duration = Duration::from_secs(3);
/// The type and the actor of each writer. Two share a type.
const WRITERS: [(&str, &str); 6] = [
    ("task.0.token", "agent:a"),
    ("task.1.token", "agent:b"),
    ("task.0.token", "agent:a"),
    ("task.1.token", "agent:c"),
    ("tool.output", "agent:a"),
    ("message", "user:ann"),
];
const VIEWS: [View; 3] = [
    View { filter: "types=task.0.*", shows: |kind| kind == "task.0.token", joins_across: true },
    View {
        filter: "exclude_types=task.0.*,tool.output",
        shows: |kind| !["task.0.token", "tool.output"].contains(&kind),
        joins_across: true,
    },
    View {
        filter: "types=task.*&exclude_types=task.1.token",
        shows: |kind| kind == "task.0.token",
        joins_across: false,
    },
];

#[derive(Clone, Copy)]
struct View {
    filter: &'static str,
    shows: fn(&str) -> bool,
    joins_across: bool,
}

impl View {
    fn query(self) -> String {
        format!("{}&join=text&join_across={}", self.filter, self.joins_across)
    }

    /// The model: what a reader of exactly these events gets.
    fn shown(self, events: &[Value]) -> Vec<Value> {
        let mut shown: Vec<Value> = Vec::new();
        for event in events.iter().filter(|it| (self.shows)(it["type"].as_str().unwrap())) {
            let mut event = event.clone();
            if let Some(before) = shown.last()
                && (self.joins_across || seq(before) + 1 == seq(&event))
                && ["type", "actor"].iter().all(|name| before[name] == event[name])
                && let (Some(front), Some(back)) = (text(before), text(&event))
            {
                event["payload"]["text"] = [front, back].concat().into();
                event["first_seq"] = first_seq(before).into();
                shown.pop();
            }
            shown.push(event);
        }
        shown
    }
}

#[test]
fn resume_at_every_seq_in_memory_and_in_a_redacted_fork_on_disk() {
    let dice = &mut announced("writers");
    let server = Server::start_with(&[("STARCITE_SHARDS", "1"), AT_ONCE]);
    let api = server.api();
    let id = api.session("chat");
    write(&api, &id, 30, dice);
    check(&server, &id, dice);

    let fork = fork(&api, &id, dice.between(30, 50));
    write(&api, &fork, 10, dice);
    let from = dice.between(55, 65);
    api.redact(&fork, from, from + 3);
    api.flush();
    check(&server, &fork, dice);
}

#[test]
#[ignore = "slow"]
fn resume_at_every_seq_after_eviction() {
    let dice = &mut announced("writers");
    let directory = Directory::for_server();
    let archive = local(&directory);
    let settings = [&borrowed(&archive)[..], &CRAMPED, &[("STARCITE_SHARDS", "1")]].concat();
    let server = Server::start_with(&settings);
    let api = server.api();
    let id = api.session("chat");
    write(&api, &id, 30, dice);
    // A session's newest events stay on the disk. The fork has only evicted ones.
    let last_seq = api.events(&id).len() as u64;
    fill(&api, &id, 1, 800);
    server.await_durable_eviction(&id);
    check(&server, &fork(&api, &id, last_seq), dice);
    until("the archive was read", || 0.0 < metric(&api, "starcite_archive_reads_total"));
}

#[test]
#[ignore = "slow"]
fn resume_at_every_seq_at_a_node_without_a_replica() {
    check_router(Cluster::stopped(4));
}

/// The replicas decline these reads, so the router takes their steps.
#[test]
#[ignore = "needs the last release"]
fn resume_at_every_seq_beside_replicas_of_the_last_release() {
    let mut cluster = Cluster::stopped(4);
    cluster.nodes[..3].iter_mut().for_each(|node| node.binary = services::released_binary());
    check_router(cluster);
}

#[test]
fn every_kind_of_tail_hides_and_joins() {
    let server = Server::shared();
    let id = server.api().session("chat");
    let run = write(&server.api(), &id, 30, &mut announced("writers"));
    check_tails(&server, &id, &run);
}

fn check_router(mut cluster: Cluster) {
    let dice = &mut announced("writers");
    cluster.nodes.iter_mut().for_each(|node| node.add_environment(&[("STARCITE_SHARDS", "1")]));
    let cluster = cluster.started();
    let router = &cluster.nodes[3];
    let id = cluster.sessions(1).remove(0);
    let run = write(&router.api(), &id, 30, dice);
    check(router, &id, dice);
    check_tails(router, &id, &run);
}

/// Starts a run and returns it. Its writers take turns at random, once with a long stretch.
fn write(api: &Api, id: &str, turns: usize, dice: &mut Dice) -> Value {
    let start = json!({"ttl_seconds": 3_600, "takeover": true});
    let start = Request::post(&format!("/v1/sessions/{id}/runs")).json(&start);
    let run = api.call_retrying(&start).expect(201)["run"].take();
    // Every seed has a join across another writer.
    let mut writers = vec![WRITERS[0], WRITERS[1], WRITERS[0], WRITERS[1]];
    for turn in 0..turns {
        let count = if turn == turns / 2 { 35 } else { dice.pick(&[1, 1, 1, 2, 4]) };
        writers.extend(vec![dice.pick(&WRITERS); count]);
    }

    let events: Vec<Value> = (0..).zip(writers).map(|(n, writer)| token(writer, n)).collect();
    for batch in events.chunks(dice.pick(&[7, 50, 200])) {
        api.append(id, &json!({"run": run, "events": batch})).expect(201);
    }
    run
}

fn fork(api: &Api, id: &str, seq: u64) -> String {
    let origin = json!({"fork": {"session": id, "seq": seq}});
    api.post("/v1/sessions", &origin).expect(201)["id"].as_str().unwrap().to_owned()
}

fn token((kind, actor): (&str, &str), n: usize) -> Value {
    json!({"type": kind, "actor": actor, "payload": {"text": format!("{n} ")}})
}

fn text(event: &Value) -> Option<&str> {
    event["payload"]["text"].as_str()
}

/// At each seq, a page and the rest beyond its cursor make up all that the model shows from there.
fn check(server: &Server, id: &str, dice: &mut Dice) {
    let api = server.api();
    let events = api.events(id);
    let cursor_of = |page: &Value, name| page[name].as_u64().map(index);
    for edge in 0..=events.len() {
        for view in VIEWS {
            let limit = dice.pick(&[1, 2, 5, 1_000]);
            let query = format!("cursor={edge}&limit={limit}&{}", view.query());
            let (found, expected) = (page(&api, id, &query), view.shown(&events[edge..]));
            let rest =
                view.shown(&events[cursor_of(&found, "next_cursor").unwrap_or(events.len())..]);
            assert_eq!(events_of(&found).len(), expected.len().min(limit), "{query}");
            assert!([&events_of(&found)[..], &rest].concat() == expected, "{query}: {found}");

            let query = format!("before={}&limit={limit}&{}", edge + 1, view.query());
            let (found, expected) = (page(&api, id, &query), view.shown(&events[..edge]));
            let rest = view.shown(&events[..cursor_of(&found, "previous_cursor").unwrap_or(1) - 1]);
            assert_eq!(events_of(&found).len(), expected.len().min(limit), "{query}");
            assert!([&rest, &events_of(&found)[..]].concat() == expected, "{query}: {found}");
        }

        let view = dice.pick(&VIEWS);
        let target = format!("/v1/sessions/{id}/tail?last=1&{}", view.query());
        let mut stream = Stream::open(server, &target, &[("last-event-id", &edge.to_string())]);
        follow(view, &events, edge, || stream.event().1);
    }
}

/// Checks that a tail delivers all shown events after a cursor, and returns in how many pieces. It
/// may divide an answer anywhere.
fn follow(
    view: View,
    events: &[Value],
    mut cursor: usize,
    mut next: impl FnMut() -> Value,
) -> usize {
    let end = view.shown(events).last().map_or(0, |last| index(seq(last)));
    let mut pieces = 0;
    while cursor < end {
        let event = next();
        let reached = index(seq(&event));
        assert_eq!(view.shown(&events[cursor..reached]), [event], "{}", view.query());
        (cursor, pieces) = (reached, pieces + 1);
    }
    pieces
}

/// Reads with `last`, a channel and the run's stream, and then a live event.
fn check_tails(server: &Server, id: &str, run: &Value) {
    let api = server.api();
    let events = api.events(id);
    let view = VIEWS[1];
    let shown = view.shown(&events);
    let pieces_without_across = View { joins_across: false, ..view }.shown(&events).len();

    let target = format!("/v1/sessions/{id}/tail?last=3&{}", view.query());
    let began = Instant::now();
    let mut tail = Stream::open(server, &target, &[]);
    let first = tail.event().1;
    let has_given_up = first_seq(&first) == first_seq(&shown[0]) && began.elapsed() >= SEARCH;
    let cursor = if has_given_up { 0 } else { index(first_seq(&shown[shown.len() - 3])) - 1 };
    let mut first = Some(first);
    follow(view, &events, cursor, || first.take().unwrap_or_else(|| tail.event().1));

    let (mut socket, topic) = (Phoenix::connect(server.address()), format!("tail:{id}"));
    let excluded = view.filter.strip_prefix("exclude_types=").unwrap();
    let params = json!({"exclude_types": excluded, "join": "text", "join_across": true});
    assert_eq!(socket.join("1", &topic, &params)["status"], "ok");
    let mut pushed = || loop {
        // A pause lets the topic send its cursor.
        if let Some([event]) = socket.hear()[4]["events"].as_array().map(Vec::as_slice) {
            return as_stored(event, &events);
        }
    };
    assert!(follow(view, &events, 0, &mut pushed) < pieces_without_across);

    let target = format!("/v1/sessions/{id}/runs/current/stream?{}", view.query());
    let mut answer = Stream::open(server, &target, &[]);
    let (mut cursor, mut pieces) = (1, 1);
    while cursor < index(seq(&shown[shown.len() - 1])) {
        let (reached, payload) = answer.event();
        let [expected] = &view.shown(&events[cursor..index(reached)])[..] else {
            panic!("the run's stream has skipped events before {reached}");
        };
        assert_eq!(payload, expected["payload"]);
        (cursor, pieces) = (index(reached), pieces + 1);
    }
    assert!(pieces < pieces_without_across);

    let live = [token(WRITERS[0], 0), token(WRITERS[1], 1)];
    api.append(id, &json!({"run": run, "events": live})).expect(201);
    let last = events.len() as u64 + 2;
    assert_eq!([tail.event().0, answer.event().0], [last; 2]);
}

/// A channel's event in the form of a page.
fn as_stored(pushed: &Value, events: &[Value]) -> Value {
    let mut event = events[index(seq(pushed)) - 1].clone();
    event["payload"] = pushed["payload"].clone();
    if let Some(first) = pushed.get("first_seq") {
        event["first_seq"] = first.clone();
    }
    event
}

fn index(seq: u64) -> usize {
    usize::try_from(seq).unwrap()
}
