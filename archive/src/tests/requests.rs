//! The number of requests for each write: stores charge for them.

use std::cell::RefCell;
use std::time::Duration;

use bytes::Bytes;
use model::api::SessionRow;
use model::command::Principal;
use model::config::ArchiveLayout;
use model::context::Kind;
use model::ending::NumberedLife;
use model::history::{ContextState, ImportedContext};
use model::ids::{Micros, Seq, SessionId};
use objects::Objects;
use objects::bucket::{Bucket, Listing, Object, Only, Put};
use objects::erasure::deletion_steps;
use objects::formats::{BucketLocation, Line, RecordDocument};
use objects::store::{ArchiveError, ArchiveResult, Store};
use services::TempDir;

use crate::directory::Directory;

/// Counts gets, puts and deletes. A directory takes the place of a bucket at this location.
struct Counting<'a>(Directory, &'a RefCell<[u32; 3]>, BucketLocation);

impl Bucket for Counting<'_> {
    async fn get(&self, key: &str) -> ArchiveResult<Option<Object>> {
        self.1.borrow_mut()[0] += 1;
        self.0.get(key).await
    }

    async fn put(&self, key: &str, body: Bytes, only: &Only) -> ArchiveResult<Put> {
        self.1.borrow_mut()[1] += 1;
        self.0.put(key, body, only).await
    }

    async fn delete(&self, key: &str) -> ArchiveResult<()> {
        self.1.borrow_mut()[2] += 1;
        self.0.delete(key).await
    }

    async fn list(&self, prefix: &str, after: Option<&str>) -> ArchiveResult<Listing> {
        self.0.list(prefix, after).await
    }

    fn place(&self) -> Option<&BucketLocation> {
        Some(&self.2)
    }

    async fn pause(&self, failed: u32) {
        self.0.pause(failed).await;
    }

    fn clock(&self) -> Duration {
        self.0.clock()
    }

    fn random(&self) -> u64 {
        self.0.random()
    }
}

/// A store in which every event write conflicts with another writer.
struct Conflicting(Directory);

impl Bucket for Conflicting {
    async fn get(&self, key: &str) -> ArchiveResult<Option<Object>> {
        self.0.get(key).await
    }

    async fn put(&self, key: &str, body: Bytes, only: &Only) -> ArchiveResult<Put> {
        if key.starts_with("sessions") {
            return self.0.put(key, body, only).await;
        }
        Ok(Put::Refused)
    }

    async fn delete(&self, key: &str) -> ArchiveResult<()> {
        self.0.delete(key).await
    }

    async fn list(&self, prefix: &str, after: Option<&str>) -> ArchiveResult<Listing> {
        self.0.list(prefix, after).await
    }

    async fn pause(&self, _: u32) {}

    fn clock(&self) -> Duration {
        self.0.clock()
    }

    fn random(&self) -> u64 {
        self.0.random()
    }
}

fn row(id: &str) -> SessionRow {
    let creator = Principal { tenant_id: "a".into(), id: "b".into(), kind: "c".into() };
    SessionRow::new(SessionId::new(id).unwrap(), creator, Micros(5))
}

fn incarnation(row: &SessionRow) -> NumberedLife {
    NumberedLife::of(row, 0)
}

fn lines(first: u64, last: u64) -> Vec<Line> {
    let line = |seq| {
        let json = format!(r#"{{"seq":{seq},"type":"t","payload":{{}},"inserted_at":"2026"}}"#);
        Line { seq: Seq(seq), json: json.into() }
    };
    (first..=last).map(line).collect()
}

#[test]
fn each_kind_of_write_has_its_cost() {
    let mut row = row("ses");
    let (directory, requests) = (TempDir::in_memory(), RefCell::new([0; 3]));
    let [endpoint, bucket, prefix] = ["http://s3", "events", "starcite"].map(str::to_owned);
    let place = BucketLocation { endpoint, bucket, prefix };
    let open = || {
        let files = Directory::new(directory.path());
        Objects::new(Counting(files, &requests, place.clone()), 4)
            .with_new_layout(ArchiveLayout::V1)
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let cost = || requests.replace([0; 3]);
        let archive = open();
        let identity = archive.identify(None).await.unwrap();
        assert_eq!(cost(), [5, 13, 2], "a new archive: its id is written and read again");
        archive.identify(Some(identity)).await.unwrap();
        assert_eq!(cost(), [1, 0, 0], "a look at the id");
        assert_eq!(
            archive.write(&incarnation(&row), &row, &lines(1, 10)).await.unwrap().inserted,
            10
        );
        assert_eq!(
            cost(),
            [2, 2, 0],
            "a session's first events, and looks for a tombstone and the id"
        );
        assert_eq!(
            archive.write(&incarnation(&row), &row, &lines(1, 20)).await.unwrap().inserted,
            10
        );
        assert_eq!(cost(), [0, 1, 0], "more events, from the object's start");
        assert_eq!(
            archive.write(&incarnation(&row), &row, &lines(21, 30)).await.unwrap().inserted,
            10
        );
        assert_eq!(cost(), [2, 1, 0], "more events alone");
        assert_eq!(
            archive.write(&incarnation(&row), &row, &lines(1, 260)).await.unwrap().inserted,
            230
        );
        assert_eq!(cost(), [1, 3, 0], "two objects, a checksum, and a look at the id");
        assert_eq!(
            archive.write(&incarnation(&row), &row, &lines(1, 260)).await.unwrap().inserted,
            0
        );
        cost();
        let quick = self::row("quick");
        archive.write_session(&incarnation(&quick), &quick, None).await.unwrap();
        archive.write(&incarnation(&quick), &quick, &lines(1, 10)).await.unwrap();
        assert_eq!(cost(), [2, 2, 0], "a new session whose first events follow");
        let other = open();
        other.identify(None).await.unwrap();
        assert_eq!(cost(), [2, 0, 0], "the start of a node");
        assert_eq!(
            other.write(&incarnation(&row), &row, &lines(257, 270)).await.unwrap().inserted,
            10
        );
        assert_eq!(cost(), [4, 3, 0], "a session that another node wrote before");
        (row.version, row.updated_at) = (2, Micros(6));
        other.write_session(&incarnation(&row), &row, None).await.unwrap();
        assert_eq!(cost(), [3, 2, 0], "the first change of a session");
        other.read(&incarnation(&row), None, Seq(1), Seq(256)).await.unwrap();
        assert_eq!(cost(), [2, 0, 0], "an object and its checksum");
        let mut talk = ContextState {
            kind: Kind::Conversation,
            context: ImportedContext {
                tombstoned: false,
                version: 0,
                config: None,
                compacted: None,
            },
            window: Vec::new(),
        };
        row.id = SessionId::new("talk").unwrap();
        (row.version, row.updated_at) = (1, row.created_at);
        other.write_session(&incarnation(&row), &row, Some(&talk)).await.unwrap();
        assert_eq!(cost(), [2, 2, 0], "a new conversation");
        other.write_session(&incarnation(&row), &row, Some(&talk)).await.unwrap();
        assert_eq!(cost(), [2, 0, 0], "the start of a node that leads it");
        (talk.context.tombstoned, row.updated_at) = (true, Micros(9));
        other.write_session(&incarnation(&row), &row, Some(&talk)).await.unwrap();
        assert_eq!(cost(), [4, 3, 0], "its first change");
    });
}

#[test]
fn a_flush_also_writes_the_record_and_checksums() {
    let (directory, requests) = (TempDir::in_memory(), RefCell::new([0; 3]));
    let [endpoint, bucket, prefix] = ["http://s3", "events", "starcite"].map(str::to_owned);
    let place = BucketLocation { endpoint, bucket, prefix };
    let archive = Objects::new(Counting(Directory::new(directory.path()), &requests, place), 4)
        .with_new_layout(ArchiveLayout::V1);
    let flush = async |last| {
        let row = SessionRow { last_seq: Seq(last), ..row("ses") };
        let record = RecordDocument::new(incarnation(&row), &row, last.to_le_bytes().into());
        archive.write(&incarnation(&row), &row, &lines(1, last)).await.unwrap();
        deletion_steps::end_turn(&archive, &incarnation(&row), Some(&record)).await.unwrap();
        requests.replace([0; 3])
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        archive.identify(None).await.unwrap();
        flush(10).await;
        assert_eq!(flush(20).await, [2, 2, 0], "events, the record, and a look for a tombstone");
        assert_eq!(flush(260).await, [3, 4, 0], "also a checksum, and the next object");
    });
}

#[test]
fn a_write_that_always_conflicts_fails_after_some_attempts() {
    let directory = TempDir::in_memory();
    let archive = Objects::new(Conflicting(Directory::new(directory.path())), 4);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let written =
        runtime.block_on(archive.write(&incarnation(&row("ses")), &row("ses"), &lines(1, 10)));
    let Err(ArchiveError::Transient(text)) = written else { panic!("{written:?}") };
    assert!(text.starts_with("4 writes of events/"), "{text}");
}
