//! Ids that are used again: no operation takes one incarnation for another.

use archive::{ArchiveError, Conflict};
use bytes::Bytes;
use model::api::{Event, SessionRow};
use model::ending::NumberedLife;
use model::ids::{Micros, Seq};

use crate::place::{Client, TestArchive, check, event, events, read, row, write, write_as};

crate::everywhere! {
    an_earlier_incarnation_gets_no_events_of_a_later_one
    a_cache_that_missed_the_deletion_serves_no_erased_events
    a_deleted_session_is_archived_again_after_an_import
    a_changed_earlier_incarnation_writes_nothing
    sessions_with_long_ids_are_erased
}

const OTHER_INCARNATION: ArchiveError = ArchiveError::Conflict(Conflict::Incarnation);

/// The next incarnation of a session's id, and its events.
fn next_incarnation(earlier: &SessionRow) -> (SessionRow, Vec<Bytes>) {
    let at = Micros(earlier.created_at.0 + 1);
    let events = (1..=3).map(|seq| event(seq, r#"{"text":"later"}"#)).collect();
    (SessionRow { created_at: at, updated_at: at, ..earlier.clone() }, events)
}

fn erase(client: &Client, row: &SessionRow) {
    client.erase(NumberedLife::of(row, 0));
}

fn an_earlier_incarnation_gets_no_events_of_a_later_one(place: &TestArchive) {
    let (leader, restored, earlier) = (place.open(), place.open(), row("chat"));
    let (later, written) = next_incarnation(&earlier);
    let archive = leader.write(&later, 1, &written).0;
    assert_eq!(restored.perform_read(&read(&earlier, 1, 3)), Err(OTHER_INCARNATION));
    let events = vec![Event::new(Seq(1), written[0].clone())];
    let compared = restored.compare(archive, &earlier, events);
    assert_eq!(
        compared,
        Err(ArchiveError::Conflict(Conflict::Event(Seq(1)))),
        "they could not be read again"
    );
    assert_eq!(restored.status().conflicts, std::slice::from_ref(&earlier.id));
    erase(&restored, &earlier);
    assert_eq!(restored.status().conflicts, []);
    check(&restored.read(&later, 1, 3), 1, &written);
}

fn a_cache_that_missed_the_deletion_serves_no_erased_events(place: &TestArchive) {
    let (leader, former, earlier) = (place.open(), place.open(), row("chat"));
    leader.write(&earlier, 1, &events(1, 3));
    check(&former.read(&earlier, 1, 3), 1, &events(1, 3));
    erase(&leader, &earlier);
    let (later, written) = next_incarnation(&earlier);
    leader.write(&later, 1, &written);
    check(&former.read(&later, 1, 3), 1, &written);
}

fn a_deleted_session_is_archived_again_after_an_import(place: &TestArchive) {
    let (leader, former) = (place.open(), place.open());
    // The second writer misses the deletion, and remembers the object that it wrote.
    for (writer, row) in [(&leader, row("told")), (&former, row("untold"))] {
        let archive = writer.write(&row, 1, &events(1, 3)).0;
        erase(&leader, &row);
        let late = leader.perform(write(&row, 1, &events(1, 3)));
        assert!(matches!(late, Err(ArchiveError::SessionDeleted)), "{late:?}");
        let imported = NumberedLife::of(&row, 9).with_generation(7);
        let job = write_as(imported, &row, 1, &events(1, 3));
        assert_eq!(writer.perform(job), Ok((archive, Seq(3))));
        check(&place.browse().events(&row.id, Seq(1)).unwrap(), 1, &events(1, 3));
        assert_eq!(place.browse().attachment(&row.id).unwrap().unwrap().generation, 7);
        // A repeated erasure of the deleted incarnation leaves the import alone.
        erase(&leader, &row);
        assert_eq!(place.browse().session(&row.id), Ok(Some(row)));
    }
}

fn a_changed_earlier_incarnation_writes_nothing(place: &TestArchive) {
    let (client, earlier) = (place.open(), SessionRow { version: 2, ..row("chat") });
    let (later, written) = next_incarnation(&row("chat"));
    client.write(&later, 1, &written);
    assert_eq!(client.perform(write(&earlier, 257, &events(257, 260))), Err(OTHER_INCARNATION));
    assert_eq!(place.browse().bounds(&later.id), Ok(Some((Seq(1), Seq(3)))));
    assert_eq!(place.browse().session(&later.id), Ok(Some(later)));
}

fn sessions_with_long_ids_are_erased(place: &TestArchive) {
    let client = place.open();
    for row in [300, 5_000].map(|bytes| row(&"x".repeat(bytes))) {
        client.write(&row, 1, &events(1, 3));
        erase(&client, &row);
        assert_eq!(place.browse().bounds(&row.id), Ok(None));
    }
}
