//! Runs: one worker writes at a time, and a silent worker is replaced.

use model::api::Reply;
use model::command::{Append, AppendBatch, BatchEvent, Command};
use model::ending::Close;
use model::error::Code;
use model::ids::Seq;
use model::run::{
    AppendWith, Appends, ChangeRun, EndRun, Line, Lines, LinesReply, RunChange, RunId, RunReply,
    RunStatus, StartRun, StopRun,
};

use crate::tests::world::{World, append, id};

const SECOND: u64 = 1_000_000;

pub(crate) fn change(change: RunChange) -> Command {
    let change = ChangeRun { session: id("s"), change, by: None, at: 0 };
    Command::ChangeRun(Box::new(change))
}

pub(crate) fn begin(run: u64, key: Option<&str>) -> StartRun {
    StartRun {
        run: RunId(run),
        worker: Some("\"w\"".into()),
        ttl_seconds: 10,
        key: key.map(Into::into),
        takes_over: false,
        on_lost: Some("\"type\":\"error\",\"payload\":{\"text\":\"lost\"}".into()),
    }
}

fn end(run: u64, status: RunStatus) -> Command {
    change(RunChange::End(EndRun { run: RunId(run), status, reason: None }))
}

fn ask(world: &mut World, command: Command) -> RunReply {
    match world.answer(command) {
        Reply::Run(reply) => *reply,
        other => panic!("{other:?}"),
    }
}

pub(crate) fn write(run: u64, event: Append, closes: bool) -> Command {
    let (events, run) = (Appends::One(event), Some(RunId(run)));
    Command::AppendWith(Box::new(AppendWith { events, run, closes, epoch: 0 }))
}

fn code(reply: Reply) -> Code {
    match reply {
        Reply::Refused(refusal) => refusal.code,
        other => panic!("{other:?}"),
    }
}

/// The types of all events of the session, and the last one's text.
pub(crate) fn events(world: &mut World) -> (Vec<String>, String) {
    let tail = world.tail("s", 0);
    let events = world.drain(tail);
    let text = |json: &[u8]| String::from_utf8(json.to_vec()).unwrap();
    let kind = |json: &[u8]| {
        let event: serde_json::Value = serde_json::from_slice(json).expect("an event is JSON");
        event["type"].as_str().unwrap().to_owned()
    };
    let last = events.last().map(|event| text(&event.json)).unwrap_or_default();
    (events.iter().map(|event| kind(&event.json)).collect(), last)
}

fn world() -> World {
    let mut world = World::new(1, 1 << 20);
    world.create("s");
    world
}

#[test]
fn one_run_writes_at_a_time_and_a_repetition_is_recognized() {
    let mut world = world();
    let started = ask(&mut world, change(RunChange::Start(begin(1, Some("k")))));
    let RunReply::Started(run) = started else { panic!("{started:?}") };
    assert_eq!((run.run, run.first), (RunId(1), Seq(1)));
    let again = ask(&mut world, change(RunChange::Start(begin(2, Some("k")))));
    assert_eq!(again, RunReply::Known(run.clone()));
    assert_eq!(ask(&mut world, change(RunChange::Start(begin(3, None)))), RunReply::Busy(run));
    // A producer's counter in the run is not the one outside it.
    world.append(append("s", Some(("p", 1)), "outside")).unwrap();
    let inside = write(1, append("s", Some(("p", 1)), "inside"), false);
    assert!(matches!(world.answer(inside.clone()), Reply::Appended(it) if !it.deduped));
    assert_eq!(
        ask(&mut world, end(1, RunStatus::Done)),
        RunReply::Ended(RunId(1), RunStatus::Done)
    );
    let mut world = world.restart();
    assert!(matches!(world.answer(inside), Reply::Appended(it) if it.deduped), "a late retry");
    let late = write(1, append("s", Some(("p", 2)), "late"), false);
    assert_eq!(code(world.answer(late)), Code::RunEnded);
    assert_eq!(ask(&mut world, change(RunChange::Renew(RunId(1)))), RunReply::Over);
    let other = ask(&mut world, end(1, RunStatus::Failed));
    assert_eq!(other, RunReply::Ended(RunId(1), RunStatus::Done), "it keeps its first status");
    assert_eq!(events(&mut world).0, ["run.started", "t", "t", "run.ended"]);
}

#[test]
fn a_worker_learns_that_it_shall_stop() {
    let mut world = world();
    let stop = || change(RunChange::Stop(StopRun { run: None, reason: Some("\"enough\"".into()) }));
    assert_eq!(ask(&mut world, stop()), RunReply::Over);
    ask(&mut world, change(RunChange::Start(begin(1, None))));
    assert_eq!(ask(&mut world, stop()), RunReply::Stopping(RunId(1)));
    assert_eq!(ask(&mut world, stop()), RunReply::Stopping(RunId(1)));
    let next = write(1, append("s", Some(("p", 1)), "more"), false);
    assert!(matches!(world.answer(next), Reply::AppendedButStop(receipts) if receipts.len() == 1));
    let renewed = ask(&mut world, change(RunChange::Renew(RunId(1))));
    assert!(matches!(renewed, RunReply::Renewed(run) if run.stops));
    ask(&mut world, end(1, RunStatus::Stopped));
    assert_eq!(events(&mut world).0, ["run.started", "run.stop_requested", "t", "run.ended"]);
}

#[test]
fn a_silent_worker_loses_its_run_and_one_that_is_heard_keeps_it() {
    let mut world = world();
    ask(&mut world, change(RunChange::Start(begin(1, None))));
    for number in 1..=4 {
        world.pass(9 * SECOND);
        let next = write(1, append("s", Some(("p", number)), "token"), false);
        assert!(matches!(world.answer(next), Reply::Appended(_)), "it is heard in time");
    }
    world.pass(9 * SECOND);
    assert_eq!(events(&mut world).0.len(), 5);
    world.pass(2 * SECOND);
    let (types, last) = events(&mut world);
    assert_eq!(types[5..], ["error", "run.ended"]);
    assert!(last.contains("\"status\":\"lost\""), "{last}");
    let late = write(1, append("s", Some(("p", 5)), "token"), false);
    assert_eq!(code(world.answer(late)), Code::RunEnded);
    // After a restart the time counts anew.
    ask(&mut world, change(RunChange::Start(begin(2, None))));
    let mut world = world.restart();
    world.pass(9 * SECOND);
    assert_eq!(events(&mut world).0.len(), 8);
    world.pass(2 * SECOND);
    assert_eq!(events(&mut world).0.len(), 10);
}

#[test]
fn a_takeover_and_the_end_of_a_session_end_its_run() {
    let mut world = world();
    ask(&mut world, change(RunChange::Start(begin(1, None))));
    let takes_over = StartRun { takes_over: true, ..begin(2, None) };
    let taken = ask(&mut world, change(RunChange::Start(takes_over)));
    assert!(matches!(taken, RunReply::Started(run) if run.first == Seq(4)));
    let last = write(2, append("s", Some(("p", 1)), "last"), true);
    assert!(matches!(world.answer(last), Reply::Appended(_)));
    let (types, last) = events(&mut world);
    let expected = ["run.started", "error", "run.ended", "run.started", "t", "run.ended"];
    assert_eq!(types, expected);
    assert!(last.contains("\"run\":2") && last.contains("\"status\":\"done\""), "{last}");
    assert_eq!(code(world.answer(change(RunChange::Start(begin(3, None))))), Code::SessionClosed);

    let mut world = self::world();
    ask(&mut world, change(RunChange::Start(begin(1, None))));
    world.answer(Command::Close(Box::new(Close { session: id("s"), at: 0 })));
    let (_, last) = events(&mut world);
    assert!(last.contains("\"status\":\"stopped\",\"reason\":\"session_closed\""), "{last}");
}

/// The second event of the batch follows one that is there already.
#[test]
fn half_of_a_batch_is_not_appended_to_what_has_ended() {
    let batch = |run: Option<RunId>| {
        let event = |number| {
            let Append { fragment, dedupe, fingerprint, .. } =
                append("s", Some(("p", number)), "x");
            BatchEvent { fragment, dedupe, fingerprint }
        };
        let events = vec![event(1), event(2)];
        let (session, fingerprint) = (id("s"), [9; 16]);
        let batch = AppendBatch { session, events, expected_seq: None, fingerprint, at: 0 };
        let events = Appends::Batch(batch);
        Command::AppendWith(Box::new(AppendWith { events, run, closes: false, epoch: 0 }))
    };
    let mut world = world();
    ask(&mut world, change(RunChange::Start(begin(1, None))));
    world.answer(write(1, append("s", Some(("p", 1)), "x"), false));
    ask(&mut world, end(1, RunStatus::Done));
    assert_eq!(code(world.answer(batch(Some(RunId(1))))), Code::RunEnded);
    world.append(append("s", Some(("p", 1)), "x")).unwrap();
    world.answer(Command::Close(Box::new(Close { session: id("s"), at: 0 })));
    assert_eq!(code(world.answer(batch(None))), Code::SessionClosed);
}

#[test]
fn a_stream_goes_on_where_the_session_knows_nothing_of_it_and_its_end_may_be_repeated() {
    let lines = |first: u64, count: u64, closes| {
        let line = |number: u64| Line {
            fragment: "\"type\":\"t\",\"payload\":{}".into(),
            fingerprint: u128::from(number).to_le_bytes(),
        };
        let lines = (first..first + count).map(line).collect();
        let (session, producer) = (id("s"), Some("p".into()));
        let lines = Lines { session, producer, first, lines, number: [0; 16], at: 0 };
        let (events, run) = (Appends::Lines(lines), Some(RunId(1)));
        Command::AppendWith(Box::new(AppendWith { events, run, closes, epoch: 0 }))
    };
    let taken = |reply: Reply| match reply {
        Reply::Lines(LinesReply { count, .. }) => count,
        other => panic!("{other:?}"),
    };
    let mut world = world();
    ask(&mut world, change(RunChange::Start(begin(1, None))));
    assert_eq!(taken(world.answer(lines(101, 2, false))), 102);
    assert_eq!(taken(world.answer(lines(103, 1, false))), 103);
    assert_eq!(taken(world.answer(lines(104, 0, true))), 103);
    assert_eq!(taken(world.answer(lines(104, 0, true))), 103, "the answer was lost");
    assert_eq!(events(&mut world).0.len(), 5);
}
