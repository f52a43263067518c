//! What the state machine refuses when several imports race, or an id is used again.

use model::api::Reply;
use model::command::{Command, Principal};
use model::error::Code;
use model::history::{Import, ImportedSession, Restore, RestoreStep, RestoredPart};
use model::ids::Micros;

use crate::tests::world::{World, append, id};

/// A part of the session `s` with these events.
pub(crate) fn part(created_at: u64, seqs: std::ops::Range<u64>, is_last: bool) -> Command {
    let creator = Principal::service();
    let tenant_id = creator.tenant_id.clone();
    let made = ImportedSession {
        title: None,
        metadata: "{}".into(),
        creator,
        created_at,
        updated_at: created_at,
        version: 1,
        hidden: false,
        context: None,
    };
    let part = Import {
        session: id("s"),
        kind: None,
        made: (seqs.start == 1).then(|| Box::new(made)),
        first: seqs.start,
        events: seqs.map(|seq| format!(r#"{{"seq":{seq},"t":0}}"#).into()).collect(),
        last_at: created_at,
        producers: Vec::new(),
        keys: Vec::new(),
        batches: Vec::new(),
        window: None,
        is_last,
    };
    let (at, extras) = (Micros(created_at), Default::default());
    let restored = RestoredPart { part, extras, tenant_id, updated_at: at, ttl_from: at };
    let restore = Restore { created_at: at, step: RestoreStep::Part(Box::new(restored)), at: 0 };
    assert_eq!(restore.check(), Ok(()));
    Command::Restore(Box::new(restore))
}

/// The session's last seq after a part, and whether its import is open.
fn apply(world: &mut World, part: Command) -> Result<(u64, bool), Code> {
    match world.answer(part) {
        Reply::Session(row) => Ok((row.last_seq.0, row.importing)),
        Reply::Refused(refusal) => Err(refusal.code),
        other => panic!("{other:?}"),
    }
}

#[test]
fn only_the_next_events_of_the_same_life_continue_a_session() {
    let mut world = World::new(4, 1 << 30);
    assert_eq!(apply(&mut world, part(5, 3..4, true)), Err(Code::SessionNotFound));
    assert_eq!(apply(&mut world, part(5, 1..3, true)), Ok((2, false)));
    for (refused, code) in [
        (part(6, 3..4, true), Code::SessionExists),
        (part(5, 2..4, true), Code::SessionImporting),
        (part(5, 4..5, true), Code::SessionImporting),
        // A late part of another import must not reopen the session.
        (part(5, 3..3, false), Code::SessionExists),
    ] {
        assert_eq!(apply(&mut world, refused), Err(code));
    }
    assert_eq!(apply(&mut world, part(5, 3..5, false)), Ok((4, true)));
    let mut world = world.restart();
    assert_eq!(world.append(append("s", None, "x")), Err(Code::SessionImporting));
    assert_eq!(apply(&mut world, part(5, 5..5, true)), Ok((4, false)));
    assert_eq!(world.append(append("s", None, "x")).unwrap().seq.0, 5);
}
