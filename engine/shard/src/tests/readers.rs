//! Tails and pages: replay, live, windows, and what is on disk.

use histories::dice::noise;
use model::api::{EventsBefore, EventsPage, Gap, GapReason, Reply, TailEnd, TailMessage};
use model::error::Code;
use model::ids::{ArchiveId, GroupId, Micros, Seq};
use model::limits::{READ_SLICE_BYTES, READ_SLICE_EVENTS, TAIL_STALL_SECONDS, TAIL_WINDOW_BYTES};
use model::request::Query;

use super::world::{World, append, id};
use crate::effect::{Effect, Input, ToShard};
use crate::state::session::{Extent, Session};

fn filled(count: u64, bytes: usize, hot_bytes_max: u64) -> World {
    let mut world = World::new(2, hot_bytes_max);
    world.create("s");
    for number in 1..=count {
        let text = noise(number, bytes);
        world.append(append("s", Some(("p", number)), &text)).unwrap();
    }
    world
}

fn seqs(world: &mut World, tail: crate::effect::TailId) -> Vec<u64> {
    world.drain(tail).iter().map(|event| event.seq.0).collect()
}

#[test]
fn replay_and_live_are_one_stream() {
    let mut world = filled(5, 1, 1 << 30);
    let tail = world.tail("s", 2);
    assert_eq!(seqs(&mut world, tail), [3, 4, 5]);
    world.append(append("s", None, "live")).unwrap();
    assert_eq!(seqs(&mut world, tail), [6]);
    let other = world.tail("s", 6);
    assert_eq!(seqs(&mut world, other), [] as [u64; 0]);
    world.append(append("s", None, "both")).unwrap();
    assert_eq!((seqs(&mut world, tail), seqs(&mut world, other)), (vec![7], vec![7]));
}

#[test]
fn json_is_built_only_while_a_reader_wants_it() {
    const FRAGMENT: &str = r#""type":"t","payload":{"n":1},"actor":"a:b","tenant_id":"c","metadata":{"starcite_principal":{"tenant_id":"c","actor":"a:b","principal_type":"a","principal_id":"b"}},"refs":{},"idempotency_key":null"#;
    let mut world = filled(0, 1, 1 << 30);
    let of_payloads = world.tail_with("s", 0, true);
    let next = |world: &mut World| {
        let mut new = append("s", None, "");
        new.fragment = FRAGMENT.into();
        world.append(new).unwrap();
        let event = world.drain(of_payloads).remove(0);
        assert_eq!(&event.json[event.known_payload().unwrap()], br#"{"n":1}"#);
        event
    };
    let short = next(&mut world);
    assert_ne!(short.json, short.to_json());
    let [one, other] = [0, 1].map(|cursor| world.tail("s", cursor));
    assert_eq!(world.drain(one)[0].json, short.to_json());
    world.shard.step(Input::Client(ToShard::Close { tail: one }), world.now);
    let shared = next(&mut world);
    assert_eq!(world.drain(other)[0].json.as_ptr(), shared.json.as_ptr());
    world.shard.step(Input::Client(ToShard::Close { tail: other }), world.now);
    let short = next(&mut world);
    assert_ne!(short.json, short.to_json());
}

#[test]
fn replay_is_distinguished_from_live() {
    let mut world = filled(3, 1, 1 << 30);
    let tail = world.tail("s", 0);
    world.append(append("s", None, "x")).unwrap();
    let kinds: Vec<_> = world.clients.tails[&tail]
        .iter()
        .map(|message| match message {
            TailMessage::Opened => "opened".to_owned(),
            TailMessage::Events { events, replay } => format!("{} {replay}", events.len()),
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(kinds, ["opened", "3 true", "1 false"]);
}

#[test]
fn a_cursor_ahead_gets_a_gap() {
    let mut world = filled(1, 1, 1 << 30);
    for cursor in [2, u64::MAX] {
        let tail = world.tail("s", cursor);
        let gap = Gap {
            reason: GapReason::ResumeInvalidated,
            from: Seq(cursor),
            next: Seq(1),
            archived_seq: Seq(0),
            earliest: Seq(1),
        };
        let expected = [TailMessage::Opened, TailMessage::Gap(Box::new(gap))];
        assert_eq!(world.clients.tails.remove(&tail).unwrap(), expected);
        world.shard.step(Input::Client(ToShard::Close { tail }), world.now);
    }
    let tail = world.tail("s", 3);
    world.append(append("s", None, "x")).unwrap();
    assert_eq!(seqs(&mut world, tail), [2], "it goes on behind the head");
}

#[test]
fn a_cursor_below_the_first_event_gets_a_gap() {
    let mut session = Session::new(GroupId(0), Micros(0));
    assert_eq!(session.gap(Seq(0)), None);
    session.last_seq = Seq(9);
    session.extents.push(Extent::in_archive(Seq(5), ArchiveId(1)));
    assert_eq!((session.gap(Seq(4)), session.gap(Seq(9))), (None, None));
    let gap = session.gap(Seq(3)).unwrap();
    assert_eq!((gap.reason, gap.next, gap.earliest), (GapReason::CursorExpired, Seq(4), Seq(5)));
}

#[test]
fn an_unknown_session_has_no_tail() {
    let mut world = World::new(2, 1 << 30);
    let tail = world.tail("none", 0);
    match &world.clients.tails[&tail][..] {
        [TailMessage::Refused(refusal)] => assert_eq!(refusal.code, Code::SessionNotFound),
        other => panic!("{other:?}"),
    }
    world.shard.step(Input::Client(ToShard::Close { tail }), world.now);
    assert_eq!(world.shard.gauges().tails, 0);
}

#[test]
fn a_full_window_waits_and_a_stalled_tail_is_closed() {
    let mut world = filled(20, 20_000, 1 << 30);
    let tail = world.tail("s", 0);
    let sent: u64 = world.clients.tails[&tail]
        .iter()
        .filter_map(|message| match message {
            TailMessage::Events { events, .. } => Some(events),
            _ => None,
        })
        .flatten()
        .map(|event| event.json.len() as u64)
        .sum();
    assert!((1..=READ_SLICE_BYTES as u64).contains(&sent), "a replay sends one slice: {sent}");
    world.pass((TAIL_STALL_SECONDS - 1) * 1_000_000);
    assert_eq!(seqs(&mut world, tail), (1..=20).collect::<Vec<_>>(), "credit moves it on");

    let slow = world.tail("s", 0);
    world.pass(TAIL_STALL_SECONDS * 1_000_000);
    let last = world.clients.tails[&slow].last();
    assert_eq!(last, Some(&TailMessage::Closed(TailEnd::TooSlow)));
    assert_eq!(world.shard.facts().tails_too_slow, 1);
    assert_eq!(world.shard.gauges().tails, 1);
}

#[test]
fn one_event_larger_than_the_window_goes_alone() {
    let mut world = World::new(2, 1 << 30);
    world.create("s");
    let huge = "x".repeat(usize::try_from(TAIL_WINDOW_BYTES).unwrap() / 16);
    for _ in 0..40 {
        world.append(append("s", None, &huge)).unwrap();
    }
    let tail = world.tail("s", 0);
    assert_eq!(seqs(&mut world, tail).len(), 40);
}

fn page(world: &mut World, cursor: u64, limit: u32) -> (Vec<u64>, u64) {
    let page = EventsPage { session: id("s"), cursor: Seq(cursor), limit };
    match world.answer(Query::Events(page)) {
        Reply::Events { events, last_seq } => {
            (events.iter().map(|event| event.seq.0).collect(), last_seq.0)
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn long_pages_and_replays_get_one_slice_in_a_turn() {
    let count = 3 * READ_SLICE_EVENTS as u64;
    let mut world = filled(count, 100, 1 << 30);
    let tail = world.tail("s", 0);
    let Some(TailMessage::Events { events, .. }) = world.clients.tails[&tail].last() else {
        panic!("the replay has begun")
    };
    assert!(events.iter().all(|event| event.seq.0 <= READ_SLICE_EVENTS as u64));
    assert_eq!(seqs(&mut world, tail), (1..=count).collect::<Vec<_>>());
    // This page fills the block cache, so the next one waits for no disk.
    let newest = EventsBefore { session: id("s"), before: None, limit: 1_000 };
    let reply = world.answer(Query::EventsBefore(newest));
    assert!(matches!(reply, Reply::Events { events, .. } if events.len() as u64 == count));
    world.ask(Query::Events(EventsPage { session: id("s"), cursor: Seq(0), limit: 1_000 }));
    let replies = [(); 2].map(|()| {
        let mut effects = Vec::new();
        world.shard.settle(world.now, &mut effects);
        effects.iter().any(|effect| matches!(effect, Effect::Client(_)))
    });
    assert_eq!(replies, [false, false]);
}

#[test]
fn small_blocks_that_arrive_together_are_checked_in_several_turns() {
    let mut world = World::new(2, 1 << 30);
    let names = Vec::from_iter((0..20).map(|n| format!("s{n}")));
    for name in &names {
        world.create(name);
        world.append(append(name, None, &"word ".repeat(100))).unwrap();
    }
    let mut world = world.restart_from_checkpoint();
    for name in &names {
        world.answer(Query::Session(id(name)));
    }
    for name in &names {
        world.ask(Query::EventsBefore(EventsBefore { session: id(name), before: None, limit: 1 }));
    }
    let checked = [(); 8].map(|()| {
        let before = world.shard.facts().chunk_reads;
        for done in world.disk.take_done() {
            world.shard.step(Input::Disk(done), world.now);
        }
        world.run_some(1);
        world.shard.facts().chunk_reads - before
    });
    assert_eq!(checked.iter().sum::<u64>(), 20);
    assert!(checked.iter().all(|count| *count <= 8), "{checked:?}");
}

#[test]
fn pages_and_tails_cross_from_disk_to_memory() {
    // Half of the bound is the mark at which events move to a chunk.
    let mut world = filled(60, 1_000, 60_000);
    assert!(0 < world.shard.facts().checkpoints, "events were moved");
    assert!(world.shard.gauges().hot_bytes < 30_000);
    assert_eq!(page(&mut world, 0, 1_000), ((1..=60).collect(), 60));
    assert_eq!(page(&mut world, 0, 7), ((1..=7).collect(), 60));
    assert_eq!(page(&mut world, 25, 10), ((26..=35).collect(), 60));
    assert_eq!(page(&mut world, 60, 10), (vec![], 60));
    assert_eq!(page(&mut world, 99, 10), (vec![], 60));
    for cursor in 0..=60 {
        let tail = world.tail("s", cursor);
        assert_eq!(seqs(&mut world, tail), (cursor + 1..=60).collect::<Vec<_>>());
    }
    assert!(0 < world.shard.facts().chunk_reads);
}

#[test]
fn what_cannot_be_read_is_said() {
    let mut world = filled(60, 1_000, 60_000);
    world.disk.unreadable = true;
    let request = EventsPage { session: id("s"), cursor: Seq(0), limit: 10 };
    match world.answer(Query::Events(request)) {
        Reply::Refused(refusal) => assert_eq!(refusal.code, Code::ArchiveReadUnavailable),
        other => panic!("{other:?}"),
    }
    let tail = world.tail("s", 0);
    let closed = TailMessage::Closed(TailEnd::Unreadable);
    assert_eq!(world.clients.tails[&tail], [TailMessage::Opened, closed]);
}

#[test]
fn a_rotten_block_is_noticed() {
    let mut world = filled(60, 1_000, 60_000);
    let chunks = world.disk.files.iter_mut();
    for (_, bytes) in chunks.filter(|(name, _)| matches!(name, crate::effect::FileName::Chunk(_))) {
        bytes[600] ^= 1;
    }
    let tail = world.tail("s", 0);
    let closed = TailMessage::Closed(TailEnd::Unreadable);
    assert_eq!(world.clients.tails[&tail].last(), Some(&closed));
}
