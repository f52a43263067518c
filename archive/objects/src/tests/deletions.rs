//! Deletion tombstones, late writers and checksums in the layout `v1`.

use model::archived::EraseStep;
use model::ending::NumberedLife;
use model::ids::{ArchiveId, Micros, Seq};

use super::memory::{Memory, done, lines, session};
use crate::Objects;
use crate::archiver::comparing::first_to_keep;
use crate::erasure::deletion_steps::{end_turn, erase_step};
use crate::formats::{RecordDocument, keys};
use crate::store::{ArchiveError, Browse, Conflict, Store};

const DELETED_AT: Micros = Micros(20_000_000);
const DAY: u64 = 24 * 60 * 60 * 1_000_000;

fn delete(node: &Objects<Memory>, incarnation: &NumberedLife) {
    let what = EraseStep::Objects { archive: ArchiveId(7), deleted_at: DELETED_AT };
    done(erase_step(node, incarnation, what)).unwrap();
}

#[test]
fn a_late_writer_undoes_its_writes_and_leaves_the_next_incarnation_whole() {
    for is_swept in [false, true] {
        let bucket = Memory::default();
        let (hung, leader) = (bucket.node(), bucket.node());
        let ((old, old_row), (new, new_row)) = (session("a", 10), session("a", 30));
        done(hung.write(&old, &old_row, &lines(&old, 1, 256, "secret"))).unwrap();
        delete(&leader, &old);
        done(leader.write(&new, &new_row, &lines(&new, 1, 5, "living"))).unwrap();
        done(hung.write(&old, &old_row, &lines(&old, 257, 600, "secret"))).unwrap();
        assert_eq!(bucket.with_text("secret").len(), 2);
        if is_swept {
            assert_eq!(done(leader.sweep(DELETED_AT, None)), Ok(None));
        } else {
            let record = RecordDocument::new(old.clone(), &old_row, [1].into());
            assert_eq!(
                done(end_turn(&hung, &old, Some(&record))),
                Err(ArchiveError::Conflict(Conflict::Incarnation))
            );
        }
        assert_eq!(bucket.with_text("secret"), [""; 0]);
        assert_eq!(done(leader.record(new.session())), Ok(None));
        assert_eq!(done(leader.read(&new, None, Seq(1), Seq(5))), Ok(lines(&new, 1, 5, "living")));
    }
}

#[test]
fn an_import_of_a_deleted_session_is_another_incarnation() {
    let node = Memory::default().node();
    let (deleted, row) = session("a", 10);
    let (imported, events) = (deleted.clone().with_generation(9), lines(&deleted, 1, 5, "a"));
    delete(&node, &deleted);
    assert_eq!(
        done(node.write(&deleted, &row, &events)),
        Err(ArchiveError::Conflict(Conflict::Incarnation))
    );
    done(node.write(&imported, &row, &events)).unwrap();
    delete(&node, &deleted);
    done(node.sweep(DELETED_AT, None)).unwrap();
    assert_eq!(done(first_to_keep(&node, &imported, None, &events)), Ok(None));
    assert_eq!(done(first_to_keep(&node, &deleted, None, &events)), Ok(Some(Seq(1))));
}

#[test]
fn a_tombstone_keeps_events_that_forks_need_and_goes_after_thirty_days() {
    let bucket = Memory::default();
    let (node, (incarnation, row)) = (bucket.node(), session("a", 10));
    done(node.write(&incarnation, &row, &lines(&incarnation, 1, 5, "shared"))).unwrap();
    let what = EraseStep::Mark { archive: ArchiveId(7), deleted_at: DELETED_AT };
    done(erase_step(&node, &incarnation, what)).unwrap();
    let sweep = |days| done(node.sweep(Micros(DELETED_AT.0 + days * DAY), None)).unwrap();
    sweep(31);
    assert_eq!((bucket.with_text("shared").len(), bucket.keys(keys::DELETIONS).len()), (1, 1));
    delete(&node, &incarnation);
    sweep(29);
    assert_eq!((bucket.with_text("shared").len(), bucket.keys(keys::DELETIONS).len()), (0, 2));
    sweep(31);
    assert_eq!(bucket.keys(""), [keys::ARCHIVE]);
}

#[test]
fn no_changed_bit_of_an_object_is_returned() {
    let bucket = Memory::default();
    let (node, (incarnation, row)) = (bucket.node(), session("a", 10));
    let events = lines(&incarnation, 1, 258, "pay 100");
    done(node.write(&incarnation, &row, &events)).unwrap();
    done(node.write_record(&RecordDocument::new(incarnation.clone(), &row, [1].into()))).unwrap();
    for (start, step, expected) in [(1, 97, &events[..256]), (257, 1, &events[256..])] {
        let key = keys::events(incarnation.session(), Seq(start));
        let read = || done(node.read(&incarnation, None, Seq(start), Seq(start + 1)));
        let bytes = bucket.objects.borrow()[&key].len();
        for place in (0..bytes).step_by(step) {
            bucket.flip(&key, place);
            assert!(matches!(read(), Err(ArchiveError::BadData(_))), "byte {place} of {key}");
            bucket.flip(&key, place);
        }
        assert_eq!(read().unwrap(), expected);
    }
}

#[test]
fn a_sweep_spares_an_incarnation_that_has_lost_its_document() {
    let bucket = Memory::default();
    let (node, (old, _), (new, row)) = (bucket.node(), session("a", 10), session("a", 30));
    delete(&node, &old);
    done(node.write(&new, &row, &lines(&new, 1, 300, "living"))).unwrap();
    bucket.objects.borrow_mut().remove(&keys::session(new.session()));
    done(node.sweep(DELETED_AT, None)).unwrap();
    assert_eq!(bucket.with_text("living").len(), 2);
}
