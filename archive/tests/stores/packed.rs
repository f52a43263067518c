//! The layout `packed`, in a directory and in a bucket.

use archive::packed::part::{Part, SessionState};
use archive::{ArchiveError, ArchiveResult, Capabilities, Layout, Writer};
use bytes::Bytes;
use model::api::{Event, SessionRow};
use model::archived::{EraseStep, Point};
use model::ids::{Micros, Seq};
use objects::formats::{Line, SessionDocument};

use crate::place::{
    CLUSTER, Client, DELETED_AT, Read, TestArchive, check, event, events, incarnation, row, until,
};

macro_rules! in_objects {
    ($($case:ident)*) => {
        crate::everywhere!(@ local Local [test] $($case)*);
        crate::everywhere!(@ s3 S3 [test, ignore = "needs an S3 server"] $($case)*);
    };
}

in_objects! {
    events_and_ids_of_every_kind_come_back
    a_restore_joins_objects_and_packs
    an_erasure_waits_for_the_packs
    erased_sessions_make_no_pack
    a_reader_gets_its_own_history
    sessions_of_v1_are_read_and_repacked
}

/// A node that has switched the archive to the layout.
fn open(place: &TestArchive) -> Client {
    let mut settings = place.settings();
    settings.layout = Some(model::config::ArchiveLayout::Packed);
    let client = Client::start(&settings, CLUSTER);
    until("it has switched", || client.status().can(Capabilities::takes_parts));
    client
}

/// The events after `base`. The record holds the number of the last one.
fn part(row: &SessionRow, base: Point, events: &[Bytes]) -> Part {
    let seqs = (base.seq.0 + 1..).map(Seq);
    let lines = seqs.zip(events).map(|(seq, json)| Line::of_event(seq, json.clone())).collect();
    let record = Some((base.seq.0 + events.len() as u64).to_le_bytes().into());
    let (document, updated_at) = (SessionDocument::of(row, 0), row.updated_at);
    let state = SessionState { document, context: None, record, updated_at };
    Part {
        incarnation: incarnation(row),
        state,
        captured_at: updated_at,
        base,
        lines,
        tombstones: None,
    }
}

fn store(client: &Client, row: &SessionRow, base: Point, events: &[Bytes]) -> Point {
    let archive = client.archive();
    let part = part(row, base, events);
    client.perform(async move |worker| worker.put_object(archive, part).await).unwrap().unwrap()
}

fn pack(client: &Client, parts: &[Part]) -> Option<String> {
    let archive = client.archive();
    let frames = Vec::from_iter(parts.iter().map(Part::encode));
    client.perform(async move |worker| worker.put_pack(archive, &frames, DELETED_AT).await).unwrap()
}

fn read(client: &Client, row: &SessionRow, stored: Point, first: u64) -> ArchiveResult<Vec<Event>> {
    let seqs = Seq(first)..=stored.seq;
    client.perform_read(&Read {
        archive: None,
        incarnation: incarnation(row),
        stored: Some(stored),
        seqs,
    })
}

/// Reads a history from `first` to its end.
#[track_caller]
fn check_history(client: &Client, row: &SessionRow, stored: Point, first: u64, written: &[Bytes]) {
    let mut found = Vec::new();
    while found.len() < written.len() {
        let outcome = read(client, row, stored, first + found.len() as u64);
        let Ok(some) = outcome else { panic!("{outcome:?}") };
        found.extend(some);
    }
    check(&found, first, written);
}

fn events_and_ids_of_every_kind_come_back(place: &TestArchive) {
    let client = open(place);
    let mut written = events(1, 600);
    written[1] = event(2, "{\r\n\"a\":\"\\u0000\\ud83d\",\t\"a\":1e400}");
    let (long, longest) = ("x".repeat(150), "\u{1f600}".repeat(1_250));
    for id in ["chat", "..", "a/b?c=d&e \"f\"\n", &long, &longest] {
        let row = row(id);
        let store = |base, events| store(&client, &row, base, events);
        let stored = written.chunks(250).fold(Point::default(), store);
        check_history(&client, &row, stored, 1, &written);
        check_history(&client, &row, stored, 500, &written[499..]);
        assert_eq!(place.browse().verify(&row.id), Ok(Vec::new()));
        client.erase(incarnation(&row));
        assert!(read(&client, &row, stored, 1).is_err(), "{id}");
    }
}

fn a_restore_joins_objects_and_packs(place: &TestArchive) {
    let (client, long, short) = (open(place), row("long"), row("short"));
    let stored = store(&client, &long, Point::default(), &events(1, 300));
    let next = part(&long, stored, &events(301, 310));
    pack(&client, &[next.clone(), part(&short, Point::default(), &events(1, 2))]);
    pack(&client, &[part(&long, next.encode().name.end, &events(311, 312))]);
    let restored = |id| place.browse().attachment(id).unwrap().unwrap().packed.unwrap();
    let from_packs = restored(&long.id);
    assert_eq!((from_packs.stored, &*from_packs.record), (stored, &312_u64.to_le_bytes()[..]));
    check(&from_packs.tail, 301, &events(301, 312));
    check(&restored(&short.id).tail, 1, &events(1, 2));

    // The writer is gone, so another node covers its packs.
    let other = open(place);
    let archive = other.archive();
    other.perform(async move |it| it.adopt(archive, Micros(DELETED_AT.0 + 2), 1).await).unwrap();
    for (row, last) in [(&long, 312), (&short, 2)] {
        let adopted = restored(&row.id);
        assert!(adopted.tail.is_empty());
        check_history(&other, row, adopted.stored, 1, &events(1, last));
    }
}

fn an_erasure_waits_for_the_packs(place: &TestArchive) {
    let (client, deleted, living) = (open(place), row("deleted"), row("living"));
    let parts = [&deleted, &living].map(|row| part(row, Point::default(), &events(1, 3)));
    let key = pack(&client, &parts).unwrap();
    client.erase(incarnation(&deleted));
    assert_eq!(place.browse().sessions(None).unwrap().rows, std::slice::from_ref(&living));
    let finish = || {
        let (archive, deleted_at) = (client.archive(), Some(DELETED_AT));
        let what = EraseStep::All { archive, deleted_at, waited_micros: 0 };
        client.forget(incarnation(&deleted), what)
    };
    assert!(matches!(finish(), Err(ArchiveError::PacksRemain(_))));
    store(&client, &living, Point::default(), &events(1, 3));
    let archive = client.archive();
    client.perform(async move |worker| worker.remove_pack(archive, &key).await).unwrap();
    until("the erasure is complete", || finish() == Ok(()));
    check(&place.browse().events(&living.id, Seq(1)).unwrap(), 1, &events(1, 3));
}

fn erased_sessions_make_no_pack(place: &TestArchive) {
    let (client, deleted) = (open(place), row("deleted"));
    client.erase(incarnation(&deleted));
    assert_eq!(pack(&client, &[part(&deleted, Point::default(), &events(1, 3))]), None);
}

/// After the restore of a backup, one incarnation goes on with other events.
fn a_reader_gets_its_own_history(place: &TestArchive) {
    let (client, row) = (open(place), row("chat"));
    let backup = store(&client, &row, Point::default(), &events(1, 3));
    let histories = [events(4, 6), (4..=5).map(|seq| event(seq, "{}")).collect()];
    let ends = histories.each_ref().map(|events| store(&client, &row, backup, events));
    for (end, events) in ends.into_iter().zip(&histories) {
        check_history(&open(place), &row, end, 4, events);
    }
    let refused = place.browse().attachment(&row.id).unwrap_err().to_string();
    assert!(refused.contains("two different histories"), "{refused}");
}

fn sessions_of_v1_are_read_and_repacked(place: &TestArchive) {
    let (idle, active) = (row("idle"), row("active"));
    let old = place.start(CLUSTER);
    let archive = old.write(&idle, 1, &events(1, 600)).0;
    old.write(&active, 1, &events(1, 3));
    assert!(place.browse().repack(None).is_err(), "servers still write v1");
    let client = open(place);
    assert_eq!((client.archive(), place.browse().layout()), (archive, Ok(Layout::Mixed)));
    let stored = store(&client, &active, Point::default(), &events(1, 5));
    for is_repacked in [false, true] {
        let (reader, browser) = (open(place), place.browse());
        check(&reader.read(&idle, 1, 600), 1, &events(1, 600));
        check_history(&reader, &active, stored, 1, &events(1, 5));
        assert_eq!(browser.bounds(&active.id), Ok(Some((Seq(1), Seq(5)))));
        assert_eq!(browser.finish_repacking(), Ok(is_repacked));
        assert_eq!(browser.repack(None).unwrap().faults, [""; 0]);
    }
    assert_eq!(place.browse().layout(), Ok(Layout::Packed));
}
