//! The records of sessions, and the command that restores a session from one.

use expect_test::expect;
use model::api::{Event, Reply, SessionRow, Unarchived, UnarchivedRow};
use model::archived::{Attach, PackedMark, PackedProgress, Point, mark_packed};
use model::command::{Command, SetHidden};
use model::context::{Change, Kind, Policy};
use model::ending::Close;
use model::error::Code;
use model::expiry::Expiry;
use model::history::{Restore, RestoreStep};
use model::ids::{ArchiveId, Seq};
use model::limits::SESSION_RECORD_BYTES_MAX;
use model::request::{ContextQuery, Query, Request};
use model::run::RunChange;
use model::stream::{StreamAppend, StreamOutcome};

use super::durable_streams::{messages, send, turn};
use super::{contexts, expiry, runs};
use crate::base::codec::{FRAME_HEAD_BYTES, put_frame};
use crate::record::SessionRecord;
use crate::state::encoding::put_session;
use crate::tests::cluster::{Net, founders};
use crate::tests::world::{FakeArchive, World, append, create, id};

pub(crate) const ARCHIVE: ArchiveId = ArchiveId(7);
const SECOND: u64 = 1_000_000;

pub(crate) fn point(seq: u64) -> Point {
    Point { seq: Seq(seq), digest: seq * 31 }
}

impl World {
    pub(crate) fn archiver_row(&mut self, name: &str) -> UnarchivedRow {
        match self.answer(Query::Record(ARCHIVE, id(name))) {
            Reply::Unarchived(mut page) => page.rows.remove(0),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn backlog(&mut self, archive: ArchiveId) -> Vec<UnarchivedRow> {
        match self.answer(Query::Unarchived(Unarchived { archive, limit: 1_000 })) {
            Reply::Unarchived(page) => page.rows,
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn mark_packed(&mut self, name: &str, seq: u64, is_stored: bool) -> Reply {
        let life = self.archiver_row(name).life;
        let mark = PackedMark { session: id(name), life, point: point(seq), is_stored };
        self.answer(mark_packed(ARCHIVE, vec![mark]))
    }

    fn events_of(&mut self, name: &str) -> Vec<Event> {
        let tail = self.tail(name, 0);
        self.drain(tail)
    }

    fn attach(&mut self, row: &SessionRow, attach: Attach) -> Result<SessionRow, Code> {
        match self.answer(restore(row, attach)) {
            Reply::Session(row) => Ok(*row),
            Reply::Refused(refusal) => Err(refusal.code),
            other => panic!("{other:?}"),
        }
    }
}

pub(crate) fn restore(row: &SessionRow, attach: Attach) -> Command {
    let step = RestoreStep::Attach(Box::new(attach));
    let restore = Restore { created_at: row.created_at, step, at: 0 };
    assert_eq!(restore.check(), Ok(()));
    Command::Restore(Box::new(restore))
}

/// The command for a session whose first `stored` events stay in the archive.
pub(crate) fn attachment(row: &UnarchivedRow, stored: Option<u64>, events: &[Event]) -> Attach {
    Attach {
        session: row.row.id.clone(),
        record: row.record.clone().unwrap(),
        generation: row.generation,
        stored: stored.map(|seq| (ARCHIVE, point(seq))),
        first: events.first().map_or(1, |event| event.seq.0),
        events: events.iter().map(|it| std::str::from_utf8(&it.json).unwrap().into()).collect(),
        run_wait_seconds: 5,
    }
}

fn world() -> World {
    World::new(2, 1 << 20)
}

fn with_seq(append: StreamAppend, seq: &str) -> StreamAppend {
    StreamAppend { stream_seq: Some(seq.into()), ..append }
}

/// The row and the six events of a session with a producer, an epoch and a `Stream-Seq`.
fn lost_session() -> (UnarchivedRow, Vec<Event>) {
    let mut lost = world();
    lost.create("s");
    for number in 1..=4 {
        lost.append(append("s", Some(("writer", number)), &number.to_string())).unwrap();
    }
    send(&mut lost, with_seq(messages(turn(3, 0), 2), "m"), false);
    lost.pass(SECOND);
    lost.answer(expiry::patch(Some(Expiry::After(3_600))));
    (lost.archiver_row("s"), lost.events_of("s"))
}

fn with_archive(events: &[Event]) -> World {
    let mut world = world();
    let events = events.iter().map(|event| (event.seq, event.clone())).collect();
    world.disk.archive = Some(FakeArchive { id: ARCHIVE.0, events: [(id("s"), events)].into() });
    world
}

#[test]
fn an_attached_session_answers_as_before_and_is_not_archived_again() {
    let (lost, events) = lost_session();
    let mut world = with_archive(&events);
    assert_eq!(world.backlog(ARCHIVE), []);
    assert_eq!(world.attach(&lost.row, attachment(&lost, Some(6), &[])), Ok(lost.row.clone()));
    assert_eq!(world.attach(&lost.row, attachment(&lost, Some(6), &[])), Err(Code::SessionExists));
    assert_eq!(world.backlog(ARCHIVE), []);
    let mut world = world.restart();
    assert_eq!(world.backlog(ARCHIVE), []);
    let mut world = world.restart_from_checkpoint();
    assert_eq!(world.backlog(ARCHIVE), []);
    let row = world.archiver_row("s");
    assert_eq!(row.record, lost.record);
    assert_eq!(row.progress, Some(PackedProgress { packed: point(6), stored: point(6) }));

    let retry = world.append(append("s", Some(("writer", 4)), "4")).unwrap();
    assert_eq!((retry.seq, retry.deduped, retry.archived_seq), (Seq(4), true, Seq(6)));
    for (append, outcome) in [
        (messages(turn(2, 0), 1), StreamOutcome::Fenced),
        (messages(turn(3, 0), 2), StreamOutcome::Repeated),
        (with_seq(messages(None, 1), "a"), StreamOutcome::OutOfOrder),
        (with_seq(messages(turn(3, 1), 1), "z"), StreamOutcome::Taken),
    ] {
        assert_eq!(send(&mut world, append, false).outcome, outcome);
    }
    assert_eq!(world.shard.facts().archive_reads, 0);
    assert_eq!(world.events_of("s")[..6], events);

    // A later change is owed to the archive again, also after a restart.
    world.mark_packed("s", 7, true);
    world.answer(SetHidden { session: id("s"), hidden: true, at: 0 });
    assert_eq!(world.restart_from_checkpoint().backlog(ARCHIVE).len(), 1);
}

#[test]
fn events_beyond_the_stored_ones_follow_in_any_number_of_commands() {
    let (lost, events) = lost_session();
    for stored in [None, Some(0), Some(2)] {
        let mut world = with_archive(&events);
        let rest = &events[usize::try_from(stored.unwrap_or(0)).unwrap()..];
        let mut send = |events| {
            let row = world.attach(&lost.row, attachment(&lost, stored, events));
            row.map(|row| (row.last_seq.0, row.importing))
        };
        assert_eq!(send(&events[4..]), Err(Code::SessionImporting), "a gap");
        assert_eq!(send(&rest[..rest.len() - 2]), Ok((4, true)));
        assert_eq!(send(&rest[..1]), Ok((4, true)), "a repetition");
        assert_eq!(world.append(append("s", None, "x")), Err(Code::SessionImporting));
        assert_eq!(world.archiver_row("s").record, None);
        let mut world = world.restart_from_checkpoint();
        let last = attachment(&lost, stored, &events[3..]);
        assert_eq!(world.attach(&lost.row, last), Ok(lost.row.clone()));
        assert_eq!(world.events_of("s"), events);
        let owed = world.backlog(ARCHIVE).remove(0);
        assert_eq!((owed.archived_seq.0, &owed.record), (stored.unwrap_or(0), &lost.record));
    }
}

#[test]
fn a_complete_session_takes_only_a_later_record_of_its_history() {
    let mut lost = world();
    lost.create("s");
    lost.append(append("s", None, "one")).unwrap();
    let (earlier, events) = (lost.archiver_row("s"), lost.events_of("s"));
    lost.pass(SECOND);
    lost.answer(SetHidden { session: id("s"), hidden: true, at: 0 });
    let later = lost.archiver_row("s");
    lost.append(append("s", None, "two")).unwrap();
    let longer = lost.archiver_row("s");

    let mut world = world();
    for (record, hidden) in [
        (&earlier, Ok(false)),
        (&longer, Err(Code::SessionExists)),
        (&later, Ok(true)),
        (&earlier, Err(Code::SessionExists)),
    ] {
        let row = world.attach(&record.row, attachment(record, None, &events));
        assert_eq!(row.map(|row| row.hidden), hidden);
    }
}

#[test]
fn an_active_run_keeps_its_producers_and_ends_as_lost() {
    let mut lost = world();
    lost.create("s");
    lost.answer(runs::change(RunChange::Start(runs::begin(9, None))));
    let write = |number| runs::write(9, append("s", Some(("w", number)), "token"), false);
    lost.answer(write(1));
    let (row, events) = (lost.archiver_row("s"), lost.events_of("s"));
    lost.pass(SECOND);
    lost.answer(runs::change(RunChange::Renew(model::run::RunId(9))));
    assert_eq!(lost.archiver_row("s").record, row.record, "a renewal changes no record");

    let mut world = with_archive(&events);
    world.attach(&row.row, attachment(&row, Some(2), &[])).unwrap();
    assert!(matches!(world.answer(write(1)), Reply::Appended(it) if it.deduped));
    assert_eq!(world.answer(write(2)), Reply::Refused(Box::new(Code::RunEnded.into())));
    for _ in 0..7 {
        world.pass(SECOND);
    }
    let (kinds, last) = runs::events(&mut world);
    assert_eq!(kinds, ["run.started", "t", "error", "run.ended"]);
    assert!(last.contains(r#""status":"lost""#), "{last}");
}

#[test]
fn a_context_gets_its_window_and_a_fork_becomes_independent() {
    let mut lost = world();
    let config = contexts::config(100, 70, Policy::LastN(2));
    let message = || contexts::message(30, &["text"], None);
    let change = |action| Change { kind: Kind::Context, session: id("c"), at: 0, action };
    for action in [contexts::put(Some(config)), message(), contexts::compact(&[5], None), message()]
    {
        assert!(matches!(lost.answer(change(action)), Reply::Context(_)));
    }
    lost.create("base");
    lost.append(append("base", None, "shared")).unwrap();
    lost.fork("base", "s", 1);
    let (context, fork) = (lost.archiver_row("c"), lost.archiver_row("s"));
    assert!(context.context.is_some());

    let mut world = with_archive(&lost.events_of("s"));
    world.attach(&context.row, attachment(&context, Some(2), &[])).unwrap();
    assert_eq!(world.attach(&fork.row, attachment(&fork, Some(1), &[])), Ok(fork.row));
    let mut world = world.restart_from_checkpoint();
    assert_eq!(world.backlog(ARCHIVE), []);
    let window = || ContextQuery::Window(id("c"));
    assert_eq!(world.answer(window()), lost.answer(window()));
    assert_eq!(world.answer(change(message())), lost.answer(change(message())));
    assert_eq!(world.events_of("s"), lost.events_of("s"));
}

#[test]
fn a_command_that_disagrees_with_its_record_is_refused() {
    let (lost, _) = lost_session();
    let mut world = world();
    let valid = || attachment(&lost, Some(6), &[]);
    let beyond = vec![r#"{"seq":7,"a":1}"#.into()];
    for attach in [
        Attach { session: id("other"), ..valid() },
        Attach { generation: 1, ..valid() },
        Attach { first: 7, events: beyond, ..valid() },
        Attach { record: [2].into(), ..valid() },
        attachment(&lost, Some(7), &[]),
    ] {
        assert_eq!(world.attach(&lost.row, attach), Err(Code::InvalidParameter));
    }
    assert_eq!(world.shard.gauges().sessions, 0);
}

/// Archives keep records for longer than any release runs.
#[test]
fn the_layout_of_a_record_does_not_change() {
    let record = lost_session().0.record.unwrap();
    let shown = format!("{} bytes, {:08x}", record.len(), crc32fast::hash(&record));
    expect!["269 bytes, 8a33196e"].assert_eq(&shown);
}

#[test]
fn a_record_with_the_fields_of_a_cluster_is_refused() {
    let mut world = world();
    world.create("s");
    world.mark_packed("s", 0, true);
    let sessions = &world.shard.machine.sessions;
    let mut bytes = vec![1];
    put_session(&mut bytes, "s", sessions.get(sessions.find("s").unwrap()), &[]);
    assert!(SessionRecord::read(&bytes).unwrap_err().contains("fields that no record has"));
}

#[test]
fn no_changed_record_harms_a_replica() {
    let mut lost = world();
    lost.create("s");
    lost.answer(expiry::patch(Some(Expiry::After(60))));
    send(&mut lost, with_seq(messages(turn(3, 0), 1), "m"), false);
    lost.answer(runs::change(RunChange::Start(runs::begin(9, None))));
    lost.answer(runs::write(9, append("s", Some(("w", 1)), "token"), false));
    let row = lost.archiver_row("s");
    let record = row.record.as_deref().unwrap();
    let mut accepted = 0;
    for (place, value) in (0..record.len()).flat_map(|at| [(at, 0), (at, 0x3f), (at, 0xff)]) {
        let mut changed = record.to_vec();
        changed[place] = value;
        assert!(changed == record || SessionRecord::read(&changed).is_err(), "byte {place}");
        // Another program may have written a valid checksum.
        let mut forged = vec![1];
        put_frame(&mut forged, |out| out.extend(&changed[1 + FRAME_HEAD_BYTES..]));
        let Ok(read) = SessionRecord::read(&forged) else { continue };
        let (shown, mut world) = (read.row(), world());
        let attach = Attach {
            session: shown.id.clone(),
            record: forged.into(),
            stored: Some((ARCHIVE, Point { seq: shown.last_seq, digest: 0 })),
            run_wait_seconds: 0,
            ..attachment(&row, None, &[])
        };
        world.attach(&shown, attach).unwrap();
        world.append(append(shown.id.as_str(), Some(("p", 2)), "next")).ok();
        world.pass(SECOND);
        accepted += 1;
    }
    assert!(100 < accepted, "{accepted}");
}

#[test]
fn a_session_with_too_much_state_has_a_partial_record_that_no_command_takes() {
    let mut world = world();
    world.create("s");
    let slot = world.shard.machine.sessions.find("s").unwrap();
    let title = "x".repeat(SESSION_RECORD_BYTES_MAX);
    world.shard.machine.sessions.get_mut(slot).title = Some(title.into());
    let record = world.archiver_row("s").record.unwrap();
    assert_eq!(SessionRecord::read_archived(&record).unwrap().row().title, None);
    assert!(SessionRecord::is_partial(&record) && SessionRecord::read(&record).is_err());
}

#[test]
fn every_replica_returns_the_same_record() {
    let mut net = Net::new(1, 64 * 1024);
    net.pass(1_500);
    net.call(&create("s"));
    net.append("s", "one");
    let query = || Query::Record(ARCHIVE, id("s"));
    let records = founders().into_iter().map(|own| match net.ask(own, query()) {
        Some(Reply::Unarchived(mut page)) => page.rows.remove(0).record.unwrap(),
        other => panic!("{other:?}"),
    });
    let records: Vec<Box<[u8]>> = records.collect();
    assert!(records.iter().all(|record| *record == records[0]));
    assert_eq!(SessionRecord::read(&records[0]).unwrap().row().last_seq, Seq(1));
}

#[test]
fn a_later_state_has_a_later_time_after_the_clock_was_set_back() {
    let mut world = world();
    world.pass(600 * SECOND);
    world.create("s");
    world.now.wall.0 -= 600 * SECOND;
    let mut before = world.archiver_row("s").row.updated_at;
    let hide = SetHidden { session: id("s"), hidden: true, at: 0 };
    for change in [Request::from(hide), Close { session: id("s"), at: 0 }.into()] {
        world.answer(change);
        let after = world.archiver_row("s").row.updated_at;
        assert!(before < after);
        before = after;
    }
}
