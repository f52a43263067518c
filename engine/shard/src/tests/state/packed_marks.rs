//! The two marks of the layout `packed`, and what the archiver is given in that layout.

use model::api::Reply;
use model::archived::PackedProgress;
use model::ending::{LifeMark, mark_archived};
use model::error::Code;
use model::expiry::Expiry;
use model::ids::{ArchiveId, Seq};
use model::request::Query;

use super::durable_streams::{messages, send};
use super::expiry::patch;
use super::records::{ARCHIVE, point};
use crate::record::SessionRecord;
use crate::tests::world::{World, append, id};

const SECOND: u64 = 1_000_000;

fn with_events(count: u64) -> World {
    let mut world = World::new(1, 1 << 20);
    world.create("s");
    for number in 1..=count {
        world.append(append("s", Some(("p", number)), "text")).unwrap();
    }
    world
}

fn progress(packed: u64, stored: u64) -> Option<PackedProgress> {
    Some(PackedProgress { packed: point(packed), stored: point(stored) })
}

fn mark_v1(world: &mut World, archive: ArchiveId, seq: u64) {
    let life = world.archiver_row("s").life;
    world.answer(mark_archived(archive, vec![LifeMark { session: id("s"), life, seq }]));
}

#[test]
fn points_only_advance_and_end_with_their_archive() {
    let mut world = with_events(9);
    assert_eq!(world.archiver_row("s").progress, None);
    for (seq, is_stored, expected) in [
        (0, false, progress(0, 0)),
        (5, false, progress(5, 0)),
        (3, true, progress(5, 3)),
        (2, true, progress(5, 3)),
        (4, false, progress(5, 3)),
        (7, true, progress(7, 7)),
        (10, true, progress(7, 7)),
    ] {
        world.mark_packed("s", seq, is_stored);
        world = world.restart_from_checkpoint();
        let row = world.archiver_row("s");
        assert_eq!((row.progress, row.archived_seq), (expected, expected.unwrap().packed.seq));
    }
    mark_v1(&mut world, ArchiveId(8), 1);
    mark_v1(&mut world, ARCHIVE, 2);
    let row = world.archiver_row("s");
    assert_eq!((row.progress, row.archived_seq), (None, Seq(2)));
}

#[test]
fn the_backlog_follows_the_packs_and_only_their_marks_confirm_a_row() {
    let mut world = with_events(9);
    assert!(world.backlog(ARCHIVE)[0].row_changed);
    world.mark_packed("s", 2, true);
    assert!(world.backlog(ARCHIVE)[0].row_changed);
    mark_v1(&mut world, ARCHIVE, 9);
    let row = world.backlog(ARCHIVE).remove(0);
    assert_eq!((row.archived_seq, row.progress), (Seq(9), progress(2, 2)));
    world.mark_packed("s", 9, false);
    assert_eq!(world.backlog(ARCHIVE), []);

    // The node that has the pack may be gone.
    let mut world = world.restart();
    assert!(world.backlog(ARCHIVE)[0].row_changed);
    world.mark_packed("s", 9, true);
    assert_eq!(world.restart().backlog(ARCHIVE), []);
}

/// Every change of a session's record puts the session into the archiver's backlog.
#[test]
fn the_renewal_of_an_expiry_is_archived_also_after_a_restart() {
    let mut world = with_events(1);
    world.answer(patch(Some(Expiry::After(86_400))));
    world.backlog(ARCHIVE);
    world.mark_packed("s", 1, true);
    world.mark_packed("s", 1, false);
    world.pass(3_600 * SECOND);
    world.create("later");
    send(&mut world, messages(None, 0), false);
    let is_owed = |world: &mut World| world.backlog(ARCHIVE).iter().any(|it| it.row.id == id("s"));
    assert!(is_owed(&mut world));
    assert!(is_owed(&mut world.restart()));
}

#[test]
fn an_expiry_reaches_the_archive_without_the_events_that_expired() {
    for restarts in [false, true] {
        let mut world = with_events(3);
        world.backlog(ARCHIVE);
        world.mark_packed("s", 1, false);
        world.answer(patch(Some(Expiry::After(1))));
        let expires_at = world.archiver_row("s").row.expires_at;
        for _ in 0..3 {
            world.pass(SECOND);
        }
        if restarts {
            world = world.restart();
        }
        let gone = Reply::Refused(Box::new(Code::SessionNotFound.into()));
        assert_eq!(world.answer(Query::Record(ARCHIVE, id("s"))), gone);
        let owed = world.backlog(ARCHIVE).remove(0);
        let recorded = SessionRecord::read(&owed.record.unwrap()).unwrap().row();
        assert_eq!((recorded.last_seq, recorded.expires_at), (Seq(1), expires_at));
        assert_eq!(owed.row, recorded);
    }
}
