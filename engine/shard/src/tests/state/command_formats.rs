//! Commands that the first release does not know: what they do, and that a restart finds their
//! effect.

use histories::dice::noise;
use model::api::{Appended, Reply, TailEnd, TailMessage};
use model::command::legacy::{ArchivedMark, MarkArchived};
use model::command::{AppendBatch, BatchEvent, Command, Dedupe, MoveTenant, Principal, Producer};
use model::error::Code;
use model::fence::{Creators, Fence};
use model::history::{Import, ImportedDedupe, ImportedSession};
use model::ids::{GroupId, Seq};
use model::request::{Query, Request};
use raft::Index;
use rkyv::util::AlignedVec;

use crate::state::machine::Place;
use crate::tests::world::{World, append, id};

pub(super) fn event(producer: Option<(&str, u64)>, text: &str) -> BatchEvent {
    let single = append("s", producer, text);
    BatchEvent { fragment: single.fragment, dedupe: single.dedupe, fingerprint: single.fingerprint }
}

pub(super) fn batch(events: Vec<BatchEvent>, expected_seq: Option<u64>) -> Command {
    let mut fingerprint = [7_u8; 16];
    for (place, byte) in events.iter().flat_map(|event| event.fingerprint).enumerate() {
        fingerprint[place % 16] = fingerprint[place % 16].wrapping_mul(31) ^ byte;
    }
    let session = id("s");
    Command::AppendBatch(Box::new(AppendBatch {
        session,
        events,
        expected_seq,
        fingerprint,
        at: 0,
    }))
}

fn two(first: u64, texts: [&str; 2]) -> Vec<BatchEvent> {
    vec![event(Some(("p", first)), texts[0]), event(Some(("p", first + 1)), texts[1])]
}

/// Seq and whether it was there already, of each event; or the refusal's code.
fn receipts(reply: Reply) -> Result<Vec<(u64, bool)>, Code> {
    match reply {
        Reply::AppendedBatch(all) => {
            Ok(all.iter().map(|Appended { seq, deduped, .. }| (seq.0, *deduped)).collect())
        }
        Reply::Refused(refusal) => Err(refusal.code),
        other => panic!("no answer to a batch: {other:?}"),
    }
}

#[test]
fn a_batch_is_taken_whole_or_not_at_all() {
    let mut world = World::new(4, 1 << 30);
    world.create("s");
    let mut ask = |events, expected| receipts(world.answer(batch(events, expected)));
    assert_eq!(ask(two(1, ["a", "b"]), Some(0)), Ok(vec![(1, false), (2, false)]));
    assert_eq!(ask(two(1, ["a", "b"]), None), Ok(vec![(1, true), (2, true)]), "sent again");
    assert_eq!(ask(two(1, ["a", "x"]), None), Err(Code::ProducerSeqConflict), "another one");
    assert_eq!(ask(two(2, ["b", "c"]), None), Ok(vec![(2, true), (3, false)]), "overlapping");
    assert_eq!(ask(two(1, ["a", "b"]), None), Err(Code::ProducerSeqConflict), "no longer latest");
    assert_eq!(ask(two(5, ["e", "f"]), None), Err(Code::ProducerSeqConflict));
    assert_eq!(ask(two(4, ["d", "e"]), Some(2)), Err(Code::ExpectedSeqConflict));
    let skipping = vec![event(Some(("q", 1)), "q"), event(Some(("q", 3)), "r")];
    assert_eq!(ask(skipping, None), Err(Code::ProducerSeqConflict), "nothing of it is there");
    let mixed = vec![event(None, "m"), event(Some(("q", 9)), "n"), event(Some(("p", 4)), "o")];
    assert_eq!(ask(mixed, Some(3)), Ok(vec![(4, false), (5, false), (6, false)]));
}

#[test]
fn a_restart_recognizes_a_batch_by_log_and_by_checkpoint() {
    let mut world = World::new(4, 4_000);
    world.create("s");
    let first = world.answer(batch(two(1, ["a", "b"]), None));
    assert!(matches!(first, Reply::AppendedBatch(_)));
    let mut world = world.restart();
    let again = receipts(world.answer(batch(two(1, ["a", "b"]), None)));
    assert_eq!(again, Ok(vec![(1, true), (2, true)]), "from the log");
    for seq in 1..=64 {
        world.append(append("s", Some(("other", seq)), &noise(seq, 200))).unwrap();
    }
    assert!(0 < world.shard.facts().checkpoints);
    let mut world = world.restart();
    let again = receipts(world.answer(batch(two(1, ["a", "b"]), None)));
    assert_eq!(again, Ok(vec![(1, true), (2, true)]), "from the checkpoint");
}

fn part(first: u64, events: &[&str], is_last: bool) -> Command {
    let known = |name: &str, seq| ImportedDedupe {
        name: name.into(),
        counter: 9,
        seq,
        fingerprint: append("old", Some(("p", 9)), "b").fingerprint,
    };
    let json = |(seq, text): (u64, &&str)| format!(r#"{{"seq":{seq},"t":"{text}"}}"#).into();
    let made = ImportedSession {
        title: Some("Old".into()),
        metadata: r#"{"a":1}"#.into(),
        creator: Principal { tenant_id: "acme".into(), id: "u".into(), kind: "user".into() },
        created_at: 5,
        updated_at: 6,
        version: 3,
        hidden: true,
        context: None,
    };
    let part = Import {
        session: id("old"),
        kind: None,
        made: (first == 1).then(|| Box::new(made)),
        first,
        events: (first..).zip(events).map(json).collect(),
        last_at: 7,
        producers: if is_last { vec![known("p", 2)] } else { Vec::new() },
        keys: Vec::new(),
        batches: Vec::new(),
        window: None,
        is_last,
    };
    assert_eq!(part.check(), Ok(()));
    Command::Import(Box::new(part))
}

#[test]
fn a_history_from_elsewhere_is_whole_before_it_takes_appends() {
    let mut world = World::new(4, 1 << 30);
    let Reply::Session(row) = world.answer(part(1, &["a"], false)) else { panic!("not made") };
    assert_eq!((row.last_seq, row.version, row.hidden), (Seq(1), 3, true));
    assert_eq!((row.created_at.0, row.updated_at.0), (5, 6));
    assert_eq!(&*row.creator.tenant_id, "acme");
    let refused = world.append(append("old", None, "x"));
    assert_eq!(refused, Err(Code::SessionImporting));
    let hole = world.answer(part(3, &["c"], true));
    assert!(matches!(hole, Reply::Refused(refusal) if refusal.code == Code::SessionImporting));
    let mut world = world.restart();
    assert!(matches!(world.answer(part(2, &["b"], true)), Reply::Session(_)));
    let again = world.answer(part(1, &["a", "b"], true));
    assert!(matches!(again, Reply::Refused(refusal) if refusal.code == Code::SessionExists));
    let retry = world.append(append("old", Some(("p", 9)), "b")).unwrap();
    assert_eq!((retry.seq, retry.deduped), (Seq(2), true), "its producers are known");
    assert_eq!(world.append(append("old", Some(("p", 10)), "c")).unwrap().seq, Seq(3));
    let tail = world.tail("old", 0);
    let texts: Vec<_> = world.drain(tail).into_iter().map(|event| event.json).collect();
    assert_eq!(&texts[0][..], br#"{"seq":1,"t":"a"}"#);
    assert_eq!(texts.len(), 3);
}

#[test]
fn a_session_moves_to_another_tenant() {
    let mut world = World::new(4, 1 << 30);
    world.create("s");
    let to = MoveTenant { session: id("s"), tenant_id: "acme".into(), at: 0 };
    let Reply::Session(row) = world.answer(Command::MoveTenant(Box::new(to))) else { panic!() };
    assert_eq!((&*row.creator.tenant_id, &*row.creator.id), ("acme", "service"));
}

#[test]
fn a_fence_is_compared_with_what_holds_now() {
    let mut world = World::new(4, 1 << 30);
    world.create("s");
    world.append(append("s", None, "a")).unwrap();
    let fenced = |fence: &Fence, request: Request| request.within(fence.clone());
    let reaches = |world: &mut World, fence: &Fence| {
        let append = append("s", None, "b").into();
        let answers = [Query::Session(id("s")).into(), append].map(|request| {
            match world.answer(fenced(fence, request)) {
                Reply::Refused(refusal) => Some(refusal.code),
                _ => None,
            }
        });
        assert_eq!(answers[0], answers[1], "reads and writes are answered the same");
        answers[0]
    };
    let (service, acme) = (Fence::tenant("service"), Fence::tenant("acme"));
    let of = |kind: &str, id: &str, others: &[&str]| {
        let others = others.iter().map(|id| (*id).into()).collect();
        let creators = Some(Creators { kind: kind.into(), id: id.into(), others });
        Fence { creators, ..service.clone() }
    };
    assert_eq!(reaches(&mut world, &service), None);
    assert_eq!(reaches(&mut world, &acme), Some(Code::ForbiddenTenant));
    assert_eq!(reaches(&mut world, &of("service", "service", &[])), None);
    assert_eq!(reaches(&mut world, &of("user", "service", &[])), Some(Code::ForbiddenSession));
    assert_eq!(reaches(&mut world, &of("user", "u1", &["service"])), None);
    let missing = world.answer(fenced(&acme, Query::Session(id("t")).into()));
    assert!(matches!(missing, Reply::Refused(refusal) if refusal.code == Code::SessionNotFound));

    let tail = world.tail("s", 0);
    assert_eq!(world.drain(tail).len(), 4);
    let to = MoveTenant { session: id("s"), tenant_id: "acme".into(), at: 0 };
    let to = Request::from(to);
    let refused = world.answer(fenced(&acme, to.clone()));
    assert!(matches!(refused, Reply::Refused(refusal) if refusal.code == Code::ForbiddenTenant));
    assert!(matches!(world.answer(fenced(&service, to)), Reply::Session(_)));
    assert_eq!(reaches(&mut world, &service), Some(Code::ForbiddenTenant));
    assert_eq!(reaches(&mut world, &acme), None);
    let heard = world.clients.tails.remove(&tail);
    assert_eq!(
        heard,
        Some(vec![TailMessage::Closed(TailEnd::Lost)]),
        "a client that follows asks again"
    );
}

#[test]
fn a_mark_of_one_archive_never_goes_back() {
    let mut world = World::new(1, 1 << 30);
    world.create("s");
    for text in ["a", "b", "c"] {
        world.append(append("s", None, text)).unwrap();
    }
    let mut marked = |archive, seq| {
        let marks = vec![ArchivedMark { session: id("s"), seq }];
        let command = Command::MarkArchived(Box::new(MarkArchived { archive, marks }));
        let mut bytes = AlignedVec::new();
        command.encode(&mut bytes);
        let command = model::command::decode(&bytes).unwrap();
        let at =
            Place { group: GroupId(0), term: raft::Term(1), index: Index(0), numbers_lives: false };
        world.shard.machine.apply(at, &model::command::Decoded::Other(command));
        let slot = world.shard.machine.sessions.find("s").unwrap();
        world.shard.machine.sessions.get(slot).archived_seq
    };
    assert_eq!(marked(1, 2), Seq(2));
    assert_eq!(marked(1, 2), Seq(2));
    assert_eq!(marked(1, 1), Seq(2));
    assert_eq!(marked(1, 9), Seq(3), "no further than the head");
    assert_eq!(marked(2, 1), Seq(1), "another archive has less");
}

#[test]
fn what_the_first_release_wrote_is_read() {
    // A command of format 1 as the first release encodes it: only its format number tells the two
    // apart.
    let create = Command::SetHidden(model::command::SetHidden {
        session: id("s"),
        hidden: true,
        at: 0x0102_0304,
    });
    let mut bytes = AlignedVec::new();
    create.encode(&mut bytes);
    assert_eq!(&bytes[..2], &[1, 0]);
    let mut later: AlignedVec = AlignedVec::new();
    later.extend_from_slice(&bytes);
    later[0] = 2;
    assert!(model::command::decode(&later).is_err(), "a known command of a later format");
    let producer = Producer { id: "p".into(), seq: 1 };
    let dedupe = Dedupe::Producer(producer);
    let event = BatchEvent { fragment: "\"a\":1".into(), dedupe, fingerprint: [0; 16] };
    let Command::AppendBatch(batch) = batch(vec![event], None) else { unreachable!() };
    Command::AppendBatch(batch).encode(&mut bytes);
    assert_eq!(&bytes[..2], &[2, 0]);
    bytes[0] = 1;
    assert!(model::command::decode(&bytes).is_err(), "a later command of the first format");
}
