//! The archive's store, and whole runs in which most events leave the disks.

use bytes::Bytes;
use objects::bucket::{Only, Put, Tag};

use crate::base::count::{Counters, Fault, Reached};
use crate::base::dice::{Concern, Dice};
use crate::machines::archive_store::{ArchiveStore, Asked, Given};
use crate::tests::finds;

fn store(keeps_conditions: bool) -> (ArchiveStore, Counters) {
    (ArchiveStore::new(keeps_conditions, Dice::new(1, Concern::Archive)), Counters::new())
}

fn put(key: &str, only: Only) -> Asked {
    Asked::Put(key.to_owned(), Bytes::from_static(b"{}"), only)
}

fn written(store: &mut ArchiveStore, counters: &mut Counters, only: Only) -> Put {
    match store.take(put("a", only), counters) {
        Ok(Given::Put(put)) => put,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_store_writes_on_a_condition_or_does_not_know_any() {
    for keeps in [true, false] {
        let (mut store, mut counters) = store(keeps);
        let Put::Done(first) = written(&mut store, &mut counters, Only::IfAbsent) else {
            panic!("nothing is there")
        };
        let again = written(&mut store, &mut counters, Only::IfAbsent);
        assert_eq!(again == Put::Refused, keeps);
        let other = Only::IfUnchanged(Tag("other".into()));
        assert_eq!(written(&mut store, &mut counters, other) == Put::Refused, keeps);
        let same = written(&mut store, &mut counters, Only::IfUnchanged(first.clone()));
        assert!(matches!(same, Put::Done(tag) if tag != first));
    }
}

#[test]
fn an_answer_is_lost_before_or_after_the_deed() {
    let (mut store, mut counters) = store(true);
    store.losses = 1_000;
    for number in 0..100 {
        assert!(store.take(put(&number.to_string(), Only::Always), &mut counters).is_err());
    }
    let done = (0..100).filter(|number| store.first(&number.to_string()).is_some()).count();
    assert!((20..80).contains(&done), "{done}");
    let (silent, lost) = (Fault::ArchiveSilent, Fault::ArchiveAnswerLost);
    assert_eq!(counters.faults(silent) + counters.faults(lost), 100);
}

#[test]
fn an_exchanged_store_comes_back_with_all_it_had() {
    let (mut store, mut counters) = store(true);
    written(&mut store, &mut counters, Only::IfAbsent);
    store.exchange();
    assert!(!store.is_first());
    assert!(matches!(written(&mut store, &mut counters, Only::IfAbsent), Put::Done(_)));
    store.restore();
    assert_eq!(written(&mut store, &mut counters, Only::IfAbsent), Put::Refused);
}

#[test]
fn events_leave_the_disks_and_no_reader_misses_one() {
    let options = "extras=none nodes=3 archive=on faults=kill,archive-losses calm=2000 seconds=6";
    assert!(finds(options, |run| {
        100_000 < run.reached(Reached::EvictedBytes) && 20 < run.reached(Reached::ArchiveRead)
    }));
}

#[test]
fn no_event_leaves_for_a_wrong_archive() {
    for nodes in [1, 3] {
        let options = "extras=none archive=on faults=archive-exchange,kill calm=2000 seconds=6";
        assert!(finds(&format!("{options} nodes={nodes}"), |run| {
            3 < run.reached(Reached::WrongArchiveAtBound) && 0 < run.reached(Reached::EvictedBytes)
        }));
    }
}

#[test]
fn an_archive_or_a_single_node_goes_back_in_time() {
    let options = "extras=none archive=on deletions=on rollback=on faults=none seconds=6";
    let (cluster, single) = (format!("{options} nodes=3 packed=on"), format!("{options} nodes=1"));
    assert!(finds(&cluster, |run| run.faults(Fault::ArchiveRolledBack) == 1));
    assert!(finds(&single, |run| 0 < run.reached(Reached::HeldBehindArchive)));
}

/// With so little memory, the receipts have moved to tables when the archive goes back.
#[test]
fn deletions_in_tables_are_repeated_after_a_rollback() {
    let options = "extras=none nodes=3 archive=on deletions=on cache=3000 rollback=on faults=none";
    assert!(finds(&format!("{options} reuse=on forks=on seconds=6"), |run| {
        run.faults(Fault::ArchiveRolledBack) == 1 && 0 < run.reached(Reached::TableRead)
    }));
}

/// The run fails without the lock in the worker's `in_turn`.
#[test]
fn a_deletion_waits_for_a_write_of_its_session() {
    let options = "extras=none nodes=1 archive=on deletions=on faults=none think=200 seconds=10";
    assert!(finds(options, |run| 0 < run.reached(Reached::DeletedDuringWrite)));
}
