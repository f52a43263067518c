//! Appends by clients of the Durable Streams protocol, and producers with epochs.

use model::api::Reply;
use model::command::Command;
use model::command::legacy::CreateExpiring;
use model::error::Code;
use model::expiry::Expiry;
use model::ids::Seq;
use model::run::{AppendWith, Appends};
use model::stream::{StreamAppend, StreamOutcome, StreamReply, Turn};

use crate::tests::world::{World, append, blank, id};

fn world() -> World {
    let mut world = World::new(1, 1 << 20);
    world.create("s");
    world
}

pub(super) fn turn(epoch: u64, number: u64) -> Option<Turn> {
    Some(Turn { id: "p".into(), epoch, number })
}

pub(crate) fn messages(producer: Option<Turn>, count: usize) -> StreamAppend {
    StreamAppend {
        session: id("s"),
        content_type: (0 < count).then(|| "application/json; charset=utf-8".into()),
        messages: vec!["\"type\":\"t\",\"payload\":{}".into(); count],
        common: "\"refs\":{}".into(),
        producer,
        stream_seq: None,
        number: [0; 16],
        at: 0,
    }
}

pub(super) fn send(world: &mut World, append: StreamAppend, closes: bool) -> StreamReply {
    let events = Appends::Stream(append);
    let with = AppendWith { events, run: None, closes, epoch: 0 };
    match world.answer(Command::AppendWith(Box::new(with))) {
        Reply::Stream(reply) => reply,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_producers_turns_are_taken_once_and_in_order() {
    use StreamOutcome as O;
    let mut world = world();
    let outcome = |world: &mut World, epoch, number, count| {
        let reply = send(world, messages(turn(epoch, number), count), false);
        (reply.outcome, reply.last_seq.0, reply.epoch, reply.number)
    };
    assert_eq!(outcome(&mut world, 0, 1, 1), (O::Gap, 0, 0, None));
    assert_eq!(outcome(&mut world, 0, 0, 3), (O::Taken, 3, 0, Some(0)));
    assert_eq!(outcome(&mut world, 0, 0, 1), (O::Repeated, 3, 0, Some(0)));
    assert_eq!(outcome(&mut world, 0, 2, 1), (O::Gap, 3, 0, Some(0)));
    assert_eq!(outcome(&mut world, 0, 1, 1), (O::Taken, 4, 0, Some(1)));
    assert_eq!(outcome(&mut world, 2, 1, 1), (O::NotFirst, 4, 0, Some(1)));
    assert_eq!(outcome(&mut world, 2, 0, 1), (O::Taken, 5, 2, Some(0)));
    let mut world = world.restart();
    assert_eq!(outcome(&mut world, 1, 0, 1), (O::Fenced, 5, 2, Some(0)));
    assert_eq!(outcome(&mut world, 2, 0, 1), (O::Repeated, 5, 2, Some(0)));
    assert_eq!(outcome(&mut world, 2, 1, 1), (O::Taken, 6, 2, Some(1)));
}

#[test]
fn an_epoch_fences_off_ordinary_appends_of_the_same_producer() {
    let mut world = world();
    let with = |epoch, seq| {
        let events = Appends::One(append("s", Some(("p", seq)), "text"));
        Command::AppendWith(Box::new(AppendWith { events, run: None, closes: false, epoch }))
    };
    assert!(matches!(world.answer(with(3, 1)), Reply::Appended(it) if it.seq == Seq(1)));
    let refused = |reply| match reply {
        Reply::Refused(refusal) => refusal.code,
        other => panic!("{other:?}"),
    };
    assert_eq!(refused(world.answer(with(2, 2))), Code::ProducerFenced);
    assert_eq!(refused(world.answer(with(0, 2))), Code::ProducerFenced);
    assert!(matches!(world.answer(with(3, 1)), Reply::Appended(it) if it.deduped));
    assert!(matches!(world.answer(with(4, 1)), Reply::Appended(it) if it.seq == Seq(2)));
    assert_eq!(refused(world.answer(with(3, 2))), Code::ProducerFenced);
}

#[test]
fn a_stream_is_closed_once_and_by_whom_is_remembered() {
    use StreamOutcome as O;
    let mut world = world();
    assert_eq!(send(&mut world, messages(turn(0, 0), 1), false).outcome, O::Taken);
    let closed = send(&mut world, messages(turn(0, 1), 0), true);
    assert_eq!((closed.outcome, closed.closed, closed.number), (O::Taken, true, Some(1)));
    let mut world = world.restart();
    assert_eq!(send(&mut world, messages(turn(0, 1), 2), true).outcome, O::Repeated);
    assert_eq!(send(&mut world, messages(turn(0, 2), 1), false).outcome, O::Closed);
    assert_eq!(send(&mut world, messages(None, 0), true).outcome, O::Repeated);
    let late = send(&mut world, messages(None, 1), true);
    assert_eq!((late.outcome, late.last_seq), (O::Closed, Seq(1)));
}

#[test]
fn the_order_that_a_client_demands_and_the_content_type_are_compared() {
    use StreamOutcome as O;
    let mut world = world();
    let ordered =
        |order: &str| StreamAppend { stream_seq: Some(order.into()), ..messages(None, 1) };
    for (order, outcome) in
        [("09", O::Taken), ("10", O::Taken), ("2", O::Taken), ("10", O::OutOfOrder)]
    {
        assert_eq!(send(&mut world, ordered(order), false).outcome, outcome, "{order}");
    }
    let text = StreamAppend { content_type: Some("text/plain".into()), ..messages(None, 1) };
    assert_eq!(send(&mut world, text, false).outcome, O::OtherType);
}

#[test]
fn a_stream_whose_time_is_over_takes_no_append_before_the_next_tick() {
    let mut world = World::new(1, 1 << 20);
    let create = blank("s");
    world.answer(CreateExpiring { create, expiry: Expiry::After(1) });
    world.now.wall.0 += 1_000_000;
    let events = Appends::Stream(messages(None, 1));
    let with = AppendWith { events, run: None, closes: false, epoch: 0 };
    let reply = world.answer(Command::AppendWith(Box::new(with)));
    assert_eq!(reply, Reply::Refused(Box::new(Code::SessionNotFound.into())));
}
