//! Archives that hold other data, or were deleted.

use archive::{ArchiveError, Conflict};
use model::api::Event;
use model::ids::{Seq, SessionId};

use crate::place::{CLUSTER, Kind, Read, TestArchive, check, event, events, read, row, write};

crate::everywhere! {
    another_event_in_the_same_place
    an_emptied_archive_is_another_one
    an_archive_of_others
    a_comparison_checks_the_archive_id
    an_unsupported_value_affects_only_its_session
}

fn another_event_in_the_same_place(place: &TestArchive) {
    let (client, row, written) = (place.open(), row("ses_conflict"), events(1, 300));
    client.write(&row, 1, &written);
    let mut others = written.clone();
    others[258] = event(259, "{}");
    for client in [&client, &place.open()] {
        let conflict = Err(ArchiveError::Conflict(Conflict::Event(Seq(259))));
        assert_eq!(client.perform(write(&row, 257, &others[256..])), conflict);
        assert_eq!(client.perform(write(&row, 259, &others[258..])), conflict);
        assert_eq!(client.status().conflicts, [SessionId::new("ses_conflict").unwrap()]);
        assert_eq!(client.status().error, None, "the archive itself works");
        client.write(&crate::place::row("ses_other"), 1, &events(1, 3));
        check(&client.read(&row, 1, 300), 1, &written);
        client.write(&row, 257, &written[256..]);
        assert_eq!(client.status().conflicts, []);
    }
}

fn an_emptied_archive_is_another_one(place: &TestArchive) {
    let (client, row, written) = (place.open(), row("ses_gone"), events(1, 300));
    let before = client.write(&row, 1, &written[..299]).0;
    assert_eq!(client.status().id, Some(before));
    place.empty();
    let (after, last) = client.write(&row, 257, &written[256..]);
    assert_ne!(after, before);
    assert_eq!((last, client.status().id), (300, Some(after)));
    let Err(why) = client.perform_read(&read(&row, 1, 300)) else { panic!() };
    assert!(why.to_string().contains("lacks event 1 "), "{why}");
    assert_eq!(client.write(&row, 1, &written), (after, 300));
    check(&client.read(&row, 1, 300), 1, &written);
}

/// Another cluster has sessions of the same ids.
fn an_archive_of_others(place: &TestArchive) {
    let theirs = row("ses_demo");
    place.open().write(&theirs, 1, &events(1, 3));
    let mut ours = theirs.clone();
    ours.created_at.0 += 60_000_000;
    ours.updated_at = ours.created_at;
    let mine = [event(1, r#"{"text":"mine"}"#)];
    let client = place.open();
    let outcome = client.perform(write(&ours, 1, &mine));
    assert!(matches!(outcome, Err(ArchiveError::Conflict(_))), "{outcome:?}");
    check(&client.read(&theirs, 1, 3), 1, &events(1, 3));
}

/// An archive may have been replaced since its last check, with the same events.
fn a_comparison_checks_the_archive_id(place: &TestArchive) {
    let client = place.open();
    let (row, written) = (row("ses_compared"), events(1, 256));
    let before = client.write(&row, 1, &written).0;
    place.empty();
    // A client whose first check meets the half-emptied archive would wait for the lost identity.
    let other = place.start(CLUSTER);
    let after = other.write(&row, 1, &written).0;
    assert_ne!(after, before);
    let given = (1..).map(Seq).zip(written.iter().cloned());
    let given: Vec<Event> = given.map(|(seq, json)| Event::new(seq, json)).collect();
    let outcome = client.compare(before, &row, given.clone());
    assert!(
        matches!(outcome, Err(ArchiveError::WrongArchive(..) | ArchiveError::Replaced)),
        "{outcome:?}"
    );
    for client in [&client, &other] {
        assert_eq!(client.compare(after, &row, given.clone()), Ok(()));
    }
    let read =
        |archive| client.perform_read(&Read { archive: Some(archive), ..read(&row, 1, 256) });
    assert_eq!(read(before), Err(ArchiveError::WrongArchive(before, after)));
    assert!(read(after).is_ok());
}

fn an_unsupported_value_affects_only_its_session(place: &TestArchive) {
    let client = place.open();
    let strange = [r#"{"seq":1,"type":"t","payload":{},"inserted_at":"then"}"#.into()];
    let outcome = client.perform(write(&row("ses_strange"), 1, &strange));
    let is_rejected = matches!(outcome, Err(ArchiveError::BadData(_)));
    assert_eq!(is_rejected, place.kind == Kind::Postgres, "{outcome:?}");
    assert_eq!(client.status().error, None, "the archive itself works");
    client.write(&row("ses_other"), 1, &events(1, 3));
}
