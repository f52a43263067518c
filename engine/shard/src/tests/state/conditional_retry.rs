//! The retry of a stored append with `expected_seq` gets its receipts, and changes no state.

use model::api::Reply;
use model::command::{Append, BatchEvent, Command, Dedupe};
use model::error::Code;
use model::ids::Seq;
use model::redaction::Redact;
use model::run::{AppendWith, Appends, RunChange, StopRun};

use super::command_formats::{batch, event};
use super::runs::{begin, change, write};
use crate::state::encoding::put_session;
use crate::tests::world::{World, append, id};

fn numbered(producer_seq: u64, text: &str) -> BatchEvent {
    event(Some(("p", producer_seq)), text)
}

fn keyed(key: &str) -> BatchEvent {
    BatchEvent { dedupe: Dedupe::Key(key.into()), ..event(None, key) }
}

fn single(event: BatchEvent, expected_seq: u64) -> Append {
    let BatchEvent { fragment, dedupe, fingerprint } = event;
    let expected_seq = Some(expected_seq);
    Append { session: id("s"), fragment, dedupe, expected_seq, fingerprint, at: 0 }
}

fn one(event: BatchEvent, expected_seq: u64) -> Command {
    Command::Append(single(event, expected_seq))
}

fn with(append: Append, closes: bool, epoch: u64) -> Command {
    let events = Appends::One(append);
    Command::AppendWith(Box::new(AppendWith { events, run: None, closes, epoch }))
}

/// A session with one event, after these commands.
fn after(commands: impl IntoIterator<Item = Command>) -> World {
    let mut world = World::new(1, 1 << 20);
    world.create("s");
    world.append(append("s", None, "first")).unwrap();
    for command in commands {
        let reply = world.answer(command);
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
    }
    world
}

fn stored_state(world: &World) -> Vec<u8> {
    let (machine, mut frame) = (&world.shard.machine, Vec::new());
    let session = machine.sessions.get(machine.find("s", None).unwrap());
    put_session(&mut frame, "s", session, &[]);
    frame
}

/// The seqs that a retry is told; `None` for a conflict. The state must stay as it is, because a
/// replica of 0.7.0 refuses the entry.
#[track_caller]
fn retry(world: &mut World, command: Command) -> Option<Vec<u64>> {
    let before = stored_state(world);
    let reply = world.answer(command);
    assert!(stored_state(world) == before, "{reply:?} has changed the session");
    let receipts = match reply {
        Reply::Appended(receipt) => vec![receipt],
        Reply::AppendedBatch(receipts) | Reply::AppendedButStop(receipts) => receipts,
        Reply::Refused(refusal) if refusal.code == Code::ExpectedSeqConflict => return None,
        other => panic!("{other:?}"),
    };
    assert!(receipts.iter().all(|receipt| receipt.deduped), "{receipts:?}");
    Some(receipts.iter().map(|receipt| receipt.seq.0).collect())
}

/// Appends that expect a seq, each with the seqs that it gets after seq 1.
fn recognizable(expected: u64) -> [(Command, Vec<u64>); 7] {
    let pair = |first, second| (batch(vec![first, second], Some(expected)), vec![2, 3]);
    [
        (one(numbered(1, "a"), expected), vec![2]),
        (one(keyed("k"), expected), vec![2]),
        (with(single(numbered(1, "a"), expected), false, 7), vec![2]),
        pair(numbered(1, "a"), numbered(2, "b")),
        pair(keyed("k"), keyed("l")),
        pair(event(None, "a"), numbered(1, "b")),
        pair(numbered(1, "a"), keyed("k")),
    ]
}

#[test]
fn a_retry_is_recognized_only_with_the_seq_that_it_was_stored_after() {
    for (index, (command, seqs)) in recognizable(1).into_iter().enumerate() {
        let mut world = after([command.clone()]);
        assert_eq!(retry(&mut world, command.clone()), Some(seqs.clone()), "{command:?}");

        for text in ["later", "even later"] {
            world.append(append("s", None, text)).unwrap();
        }
        let mut world = world.restart();
        assert_eq!(retry(&mut world, command.clone()), Some(seqs), "{command:?}");
        for expected in [0, 2, 9, u64::MAX] {
            let other = recognizable(expected)[index].0.clone();
            assert_eq!(retry(&mut world, other), None, "{expected} in {command:?}");
        }
    }
}

#[test]
fn anything_else_still_conflicts() {
    let pair = |first, second| batch(vec![first, second], Some(1));
    let again = |command: Command| (command.clone(), command);
    let changed_key = BatchEvent { fingerprint: [1; 16], ..keyed("k") };
    for (stored, other) in [
        again(one(event(None, "a"), 1)),
        again(pair(keyed("k"), event(None, "b"))),
        (one(numbered(1, "a"), 1), one(numbered(1, "changed"), 1)),
        (one(numbered(1, "a"), 1), one(event(Some(("q", 1)), "a"), 1)),
        (one(numbered(1, "a"), 1), pair(numbered(1, "a"), numbered(2, "new"))),
        (one(numbered(1, "a"), 1), with(single(numbered(1, "a"), 1), false, 7)),
        (pair(numbered(1, "a"), numbered(2, "b")), one(numbered(1, "a"), 1)),
        (pair(numbered(1, "a"), numbered(2, "b")), pair(numbered(1, "x"), numbered(2, "b"))),
        (one(keyed("k"), 1), one(changed_key, 1)),
        (one(keyed("k"), 1), pair(keyed("k"), keyed("new"))),
    ] {
        assert_eq!(retry(&mut after([stored]), other.clone()), None, "{other:?}");
    }
}

#[test]
fn the_retry_of_a_redacted_event_conflicts() {
    for (command, seqs) in recognizable(1) {
        for seq in [1, 2, 3].into_iter().filter(|seq| *seq == 1 || seqs.contains(seq)) {
            let mut world = after([command.clone()]);
            let (from, to) = (Seq(seq), Seq(seq));
            world.answer(Redact { session: id("s"), from, to, notice: None, at: 0 });
            let expected = (seq == 1).then(|| seqs.clone());
            assert_eq!(retry(&mut world, command.clone()), expected, "{seq} of {command:?}");
        }
    }
}

#[test]
fn a_retry_closes_no_session() {
    let closing = with(single(keyed("k"), 1), true, 0);
    assert_eq!(retry(&mut after([one(keyed("k"), 1)]), closing.clone()), None);
    assert_eq!(retry(&mut after([closing.clone()]), closing), Some(vec![2]));
}

#[test]
fn a_retry_renews_no_run_and_learns_of_a_stop() {
    let token = write(1, single(numbered(1, "a"), 2), false);
    let mut world = after([change(RunChange::Start(begin(1, None))), token.clone()]);
    assert_eq!(retry(&mut world, token.clone()), Some(vec![3]));
    assert_eq!(retry(&mut world, one(numbered(1, "a"), 2)), None, "outside the run");

    world.answer(change(RunChange::Stop(StopRun { run: None, reason: None })));
    assert!(matches!(world.answer(token), Reply::AppendedButStop(_)));
}
