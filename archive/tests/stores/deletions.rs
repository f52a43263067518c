//! Deletion tombstones: a deleted incarnation does not return, whichever node writes it late.

use archive::{ArchiveError, Conflict, RecordDocument};
use model::api::SessionRow;
use model::archived::EraseStep;
use model::ids::{Micros, Seq};

use crate::place::{
    Client, DELETED_AT, TestArchive, check, end_turn, event, events, incarnation, put, row, write,
};

crate::everywhere! {
    a_late_writer_undoes_its_turn
    a_late_writer_leaves_the_next_incarnation_alone
    a_sweep_erases_what_a_killed_writer_left
    events_that_forks_need_are_hidden_and_kept
    a_tombstone_goes_after_thirty_days
    an_erasure_without_a_tombstone_lets_the_incarnation_return
}

const OTHER_INCARNATION: ArchiveError = ArchiveError::Conflict(Conflict::Incarnation);
const DAY_MICROS: u64 = 24 * 60 * 60 * 1_000_000;

/// The writes of a session's turn, by a node that has missed its deletion.
fn write_late(client: &Client, row: &SessionRow) {
    let changed = SessionRow { version: 2, title: Some("late".into()), ..row.clone() };
    let _ = client.perform(write(&changed, 1, &events(1, 300)));
    let _ = client.perform(put(&changed));
    let record = RecordDocument::new(incarnation(row), &changed, [1].into());
    assert_eq!(client.perform(end_turn(incarnation(row), record)), Err(OTHER_INCARNATION));
}

/// Whether the archive has no object or row of an id. Only then can an earlier incarnation be
/// written.
#[track_caller]
fn check_vacant(place: &TestArchive, deleted: &SessionRow) {
    let at = Micros(deleted.created_at.0 - 1);
    let other = SessionRow { created_at: at, updated_at: at, ..deleted.clone() };
    // Without the tombstones, a node erases nothing that is in its way.
    place.write_past_tombstones(&other, &[event(1, "{}")]);
    assert_eq!(place.browse().bounds(&other.id), Ok(Some((Seq(1), Seq(1)))));
    assert_eq!(place.browse().session(&other.id), Ok(Some(other)));
}

fn sweep(client: &Client, now: Micros) {
    assert_eq!(client.sweep(now, None), Ok(None));
}

fn a_late_writer_undoes_its_turn(place: &TestArchive) {
    let (leader, hung) = (place.open(), place.open());
    for (writer, row) in [(&leader, row("unknown to it")), (&hung, row("known to it"))] {
        writer.write(&row, 1, &events(1, 3));
        leader.erase(incarnation(&row));
        write_late(&hung, &row);
        check_vacant(place, &row);
    }
}

fn a_late_writer_leaves_the_next_incarnation_alone(place: &TestArchive) {
    let (leader, hung, deleted) = (place.open(), place.open(), row("chat"));
    hung.write(&deleted, 1, &events(1, 256));
    leader.erase(incarnation(&deleted));
    let at = Micros(DELETED_AT.0 + 1);
    let later = SessionRow { created_at: at, updated_at: at, ..deleted.clone() };
    let written = [format!(r#"{{"seq":1,"type":"t","payload":{{}},"inserted_at":"{at}"}}"#).into()];
    leader.write(&later, 1, &written);
    let _ = hung.perform(write(&deleted, 257, &events(257, 260)));
    write_late(&hung, &deleted);
    check(&leader.read(&later, 1, 1), 1, &written);
    let browser = place.browse();
    assert_eq!(browser.bounds(&later.id), Ok(Some((Seq(1), Seq(1)))));
    assert_eq!(browser.record(&later.id), Ok(None));
    assert_eq!(browser.session(&later.id), Ok(Some(later)));
}

fn a_sweep_erases_what_a_killed_writer_left(place: &TestArchive) {
    let (leader, deleted, living) = (place.open(), row("deleted"), row("living"));
    leader.write(&living, 1, &events(1, 3));
    leader.erase(incarnation(&deleted));
    place.write_past_tombstones(&deleted, &events(1, 300));
    let browser = place.browse();
    assert_eq!(browser.session(&deleted.id), Ok(None), "no restore takes it meanwhile");
    assert_eq!(browser.sessions(None).unwrap().rows, std::slice::from_ref(&living));
    sweep(&leader, DELETED_AT);
    check_vacant(place, &deleted);
    check(&leader.read(&living, 1, 3), 1, &events(1, 3));
}

fn events_that_forks_need_are_hidden_and_kept(place: &TestArchive) {
    let (leader, row) = (place.open(), row("base"));
    let archive = leader.write(&row, 1, &events(1, 3)).0;
    let tombstone = || {
        let what = EraseStep::Mark { archive, deleted_at: DELETED_AT };
        assert_eq!(leader.forget(incarnation(&row), what), Ok(()));
    };
    tombstone();
    sweep(&leader, Micros(DELETED_AT.0 + 99 * DAY_MICROS));
    assert_eq!(place.browse().session(&row.id), Ok(None));
    check(&place.open().read(&row, 1, 3), 1, &events(1, 3));
    leader.erase(incarnation(&row));
    // A former leader repeats the first step.
    tombstone();
    assert!(
        place.browse().deletions(&row.id).unwrap().iter().any(|tombstone| tombstone.is_erasable)
    );
    check_vacant(place, &row);
}

fn a_tombstone_goes_after_thirty_days(place: &TestArchive) {
    let (leader, row) = (place.open(), row("chat"));
    leader.erase(incarnation(&row));
    for (days, tombstones) in [(29, 1), (31, 0)] {
        sweep(&leader, Micros(DELETED_AT.0 + days * DAY_MICROS));
        assert_eq!(place.browse().all_deletions().unwrap().len(), tombstones, "after {days} days");
    }
}

fn an_erasure_without_a_tombstone_lets_the_incarnation_return(place: &TestArchive) {
    let (leader, row) = (place.open(), row("chat"));
    let archive = leader.write(&row, 1, &events(1, 300)).0;
    let what = EraseStep::All { archive, deleted_at: None, waited_micros: 0 };
    assert_eq!(leader.forget(incarnation(&row), what), Ok(()));
    assert_eq!(place.browse().all_deletions(), Ok(Vec::new()));
    assert_eq!(place.browse().bounds(&row.id), Ok(None));
    place.open().write(&row, 1, &events(1, 3));
    assert_eq!(place.browse().bounds(&row.id), Ok(Some((Seq(1), Seq(3)))));
}
