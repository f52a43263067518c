//! Redactions in the layout `v1`.

use model::archived::EraseStep;
use model::ending::NumberedLife;
use model::ids::{ArchiveId, Micros, Seq};
use model::redaction::Redaction;

use super::memory::{Memory, done, lines, session};
use crate::Objects;
use crate::archiver::comparing::first_to_keep;
use crate::erasure::deletion_steps::erase_step;
use crate::erasure::redaction_steps;
use crate::formats::{Line, RecordDocument, Redactions, keys};
use crate::store::{ArchiveError, Browse, Store};

const AT: Micros = Micros(20_000_000);
const DAY: u64 = 24 * 60 * 60 * 1_000_000;

fn redact(
    node: &Objects<Memory>,
    incarnation: &NumberedLife,
    events: &mut [Line],
    from: u64,
    to: u64,
) {
    let redaction = Redaction { from: Seq(from), to: Seq(to), at: AT };
    done(redaction_steps::redact(node, incarnation, &[redaction])).unwrap();
    Redactions(vec![redaction]).mask(events);
}

#[test]
fn objects_checksums_and_the_record_are_replaced() {
    let bucket = Memory::default();
    let (node, (incarnation, mut row)) = (bucket.node(), session("a", 10));
    let mut events =
        [lines(&incarnation, 1, 254, "before"), lines(&incarnation, 255, 258, "secret")].concat();
    done(node.write(&incarnation, &row, &events)).unwrap();
    row.last_seq = Seq(258);
    let record = RecordDocument::new(incarnation.clone(), &row, [1].into());
    done(node.write_record(&record)).unwrap();
    let checksum = keys::checksum(incarnation.session(), Seq(1));
    let old_checksum = bucket.objects.borrow()[&checksum].clone();
    let original = events.clone();
    redact(&bucket.node(), &incarnation, &mut events, 255, 258);

    // A late writer stores neither the text nor the record again.
    done(node.write(&incarnation, &row, &original)).unwrap();
    done(node.write_record(&record)).unwrap();
    assert_eq!(
        (bucket.with_text("secret").len(), done(node.record(incarnation.session()))),
        (0, Ok(None))
    );
    let read = |first| done(node.read(&incarnation, None, Seq(first), Seq(first)));
    for start in [1, 257] {
        let key = keys::events(incarnation.session(), Seq(start));
        let last_digit = bucket.objects.borrow()[&key].len() - 4;
        bucket.flip(&key, last_digit);
        assert!(matches!(read(start), Err(ArchiveError::BadData(_))), "{key} has a checksum");
        bucket.flip(&key, last_digit);
    }

    // A crash between an object and its checksum stops no reader, and a repetition ends it.
    bucket.objects.borrow_mut().insert(checksum.clone(), old_checksum.clone());
    assert_eq!(read(1).unwrap(), events[..256]);
    done(redaction_steps::sweep(&node, AT, None)).unwrap();
    assert_ne!(bucket.objects.borrow()[&checksum], old_checksum);
    assert_eq!(done(first_to_keep(&node, &incarnation, None, &events)), Ok(None));
}

#[test]
fn a_redaction_does_not_hide_damage() {
    let bucket = Memory::default();
    let (node, (incarnation, row)) = (bucket.node(), session("a", 10));
    let mut events =
        [lines(&incarnation, 1, 255, "pay 100"), lines(&incarnation, 256, 256, "secret")].concat();
    done(node.write(&incarnation, &row, &events)).unwrap();
    bucket.flip(&keys::events(incarnation.session(), Seq(1)), 35);
    for _ in 0..2 {
        redact(&node, &incarnation, &mut events, 256, 256);
        assert!(matches!(
            done(node.read(&incarnation, None, Seq(1), Seq(1))),
            Err(ArchiveError::BadData(_))
        ));
    }
    assert_eq!(bucket.with_text("secret"), [""; 0]);
}

#[test]
fn an_object_that_was_split_for_its_size_stays_split() {
    let bucket = Memory::default();
    let (node, (incarnation, row)) = (bucket.node(), session("a", 10));
    let mut events = lines(&incarnation, 1, 5, &"x".repeat(7_000_000));
    done(node.write(&incarnation, &row, &events)).unwrap();
    redact(&node, &incarnation, &mut events, 1, 4);
    events.extend(lines(&incarnation, 6, 7, "later"));
    assert_eq!(done(bucket.node().write(&incarnation, &row, &events)).unwrap().last, Seq(7));
    assert!(done(node.read(&incarnation, None, Seq(1), Seq(7))) == Ok(events));
    assert_eq!(done(node.bounds(incarnation.session())), Ok(Some((Seq(1), Seq(7)))));
}

#[test]
fn a_tombstone_spares_younger_events_and_outlasts_the_deletion_by_thirty_days() {
    let bucket = Memory::default();
    let (node, (incarnation, row)) = (bucket.node(), session(&"long id ".repeat(30), 10));
    redact(&node, &incarnation, &mut [], 1, 4);
    // A cluster from an older backup has given the seqs 3 and 4 to other events.
    let events =
        [lines(&incarnation, 1, 2, "secret"), lines(&session("a", 30).0, 3, 4, "new")].concat();
    done(node.write(&incarnation, &row, &events)).unwrap();
    done(redaction_steps::sweep(&node, AT, None)).unwrap();
    assert_eq!((bucket.with_text("secret").len(), bucket.with_text("new").len()), (0, 1));

    done(erase_step(
        &node,
        &incarnation,
        EraseStep::Objects { archive: ArchiveId(7), deleted_at: AT },
    ))
    .unwrap();
    for (days, tombstones) in [(29, 1), (31, 0)] {
        done(redaction_steps::sweep(&node, Micros(AT.0 + days * DAY), None)).unwrap();
        assert_eq!(bucket.keys(keys::REDACTIONS).len(), tombstones);
    }
}
