//! The archive of one test, and blocking clients.

use std::fs;
use std::io::{self, ErrorKind};
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, OnceLock, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use archive::{
    ArchiveError, ArchiveResult, Archiver, Browser, Holder, Line, NodeDirectory, RecordDocument,
    Status, Worker, Writer,
};
use bytes::Bytes;
use futures_util::future::join_all;
use model::api::{Event, SessionRow};
use model::archived::{EraseStep, Point};
use model::command::Principal;
use model::config::{ArchiveSettings, Environment};
use model::ending::NumberedLife;
use model::ids::{ArchiveId, Micros, Seq, SessionId};
use services::{Bucket, Postgres, Seaweed, TempDir, Transaction};

/// Only ends a hang. The archiver has a low priority, so other tests can take most of its time.
const TIMEOUT: Duration = Duration::from_mins(5);

const BUCKET_NAME: &str = "shared";
/// The cluster of all clients, unless a test names another.
pub(crate) const CLUSTER: u64 = 1;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Local,
    S3,
    Postgres,
}

/// The location of an archive that no other test uses.
#[derive(Debug)]
pub(crate) struct TestArchive {
    pub(crate) kind: Kind,
    pub(crate) environment: Environment,
    directory: TempDir,
    pub(crate) name: String,
    ready: Mutex<Vec<Client>>,
}

impl TestArchive {
    pub(crate) fn new(kind: Kind) -> TestArchive {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let name = format!("test-{}", COUNT.fetch_add(1, Ordering::Relaxed));
        let directory = TempDir::in_memory();
        let environment: Vec<(&str, String)> = match kind {
            Kind::Local => vec![
                ("STARCITE_ARCHIVE_ADAPTER", "local".to_owned()),
                ("STARCITE_ARCHIVE_DIR", directory.path().join("a").display().to_string()),
            ],
            Kind::S3 => {
                // The store takes a second to create a bucket, so tests share one and use different
                // prefixes.
                static BUCKET: OnceLock<Bucket> = OnceLock::new();
                let bucket = BUCKET.get_or_init(|| Seaweed::shared().bucket(BUCKET_NAME)).clone();
                vec![
                    ("STARCITE_S3_PREFIX", name.clone()),
                    ("STARCITE_ARCHIVE_ADAPTER", "s3".to_owned()),
                    ("STARCITE_S3_BUCKET", bucket.name),
                    ("STARCITE_S3_ENDPOINT", bucket.endpoint),
                    ("STARCITE_S3_ACCESS_KEY_ID", bucket.access_key_id),
                    ("STARCITE_S3_SECRET_ACCESS_KEY", bucket.secret_access_key),
                ]
            }
            Kind::Postgres => vec![
                ("STARCITE_ARCHIVE_ADAPTER", "postgres".to_owned()),
                ("DATABASE_URL", Postgres::shared().database(&name)),
                // Fewer than an object has.
                ("STARCITE_ARCHIVE_DB_READ_BATCH_SIZE", "100".to_owned()),
            ],
        };
        let layout = ("STARCITE_ARCHIVE_LAYOUT", "v1".to_owned());
        let environment = environment
            .into_iter()
            .chain([layout])
            .map(|(name, value)| (name.to_owned(), value))
            .collect();
        TestArchive { kind, environment, directory, name, ready: Mutex::default() }
    }

    pub(crate) fn settings(&self) -> ArchiveSettings {
        ArchiveSettings::read(&self.environment).expect("the settings are right")
    }

    /// A client with an empty cache.
    pub(crate) fn open(&self) -> Client {
        let mut ready = self.ready.lock().unwrap();
        if ready.is_empty() {
            // The first check of a store takes a second. Several concurrent ones take no longer,
            // and compete in a new archive.
            ready.extend((0..4).map(|_| self.start(CLUSTER)));
        }
        ready.pop().expect("some were started")
    }

    pub(crate) fn start(&self, cluster: u64) -> Client {
        Client::start(&self.settings(), cluster)
    }

    pub(crate) fn with(mut self, name: &str, value: &str) -> TestArchive {
        self.environment.insert(name.to_owned(), value.to_owned());
        self
    }

    pub(crate) fn browse(&self) -> Browser {
        Browser::new(&self.settings()).expect("the settings can be used")
    }

    /// Runs a query; returns a line for each row.
    pub(crate) fn query(&self, statement: &str) -> String {
        Postgres::shared().query(&self.name, statement)
    }

    /// Begins a transaction in the database, and leaves it open.
    pub(crate) fn hold(&self, statements: &str) -> Transaction {
        Postgres::shared().hold(&self.name, statements)
    }

    /// Deletes all events without using the archiver; the archive's identity stays.
    pub(crate) fn remove_events(&self) {
        match self.kind {
            Kind::Local => {
                let events = self.directory.path().join("a").join("events");
                fs::remove_dir_all(events).expect("it was there");
            }
            Kind::S3 => {
                Seaweed::shared().remove(BUCKET_NAME, &format!("{}/events", self.name));
            }
            Kind::Postgres => {
                Postgres::shared().query(&self.name, "delete from events");
            }
        }
    }

    /// Writes a session's first events as a node that sees no deletion tombstones.
    pub(crate) fn write_past_tombstones(&self, row: &SessionRow, events: &[Bytes]) {
        self.move_tombstones("deletions", "hidden");
        self.start(CLUSTER).write(row, 1, events);
        self.move_tombstones("hidden", "deletions");
    }

    fn move_tombstones(&self, from: &str, to: &str) {
        match self.kind {
            Kind::Local => {
                let root = self.directory.path().join("a");
                fs::rename(root.join(from), root.join(to)).expect("there are tombstones");
            }
            Kind::S3 => {
                let [from, to] = [from, to].map(|folder| format!("{}/{folder}", self.name));
                Seaweed::shared().rename(BUCKET_NAME, &from, &to);
            }
            Kind::Postgres => {
                self.query(&format!(
                    "create table if not exists starcite_hidden (like starcite_deletions);
                     insert into starcite_{to} table starcite_{from}; delete from starcite_{from}"
                ));
            }
        }
    }

    /// Deletes everything in the archive without using the archiver.
    pub(crate) fn empty(&self) {
        match self.kind {
            Kind::Local => {
                // Clients that have just started may still write there.
                let remove = || fs::remove_dir_all(self.directory.path().join("a"));
                let is_filled = |error: &io::Error| error.kind() == ErrorKind::DirectoryNotEmpty;
                let mut removed = remove();
                while removed.as_ref().is_err_and(is_filled) {
                    removed = remove();
                }
                removed.expect("it was there");
            }
            Kind::S3 => Seaweed::shared().remove(BUCKET_NAME, &self.name),
            Kind::Postgres => {
                let drop = "drop view messages; \
                    drop table events, sessions, starcite_archive, starcite_deletions";
                Postgres::shared().query(&self.name, drop);
            }
        }
    }
}

/// A call of the worker that has not begun.
pub(crate) trait Operation<T>:
    AsyncFnOnce(&Worker) -> ArchiveResult<T> + Send + 'static
{
}

impl<T, F: AsyncFnOnce(&Worker) -> ArchiveResult<T> + Send + 'static> Operation<T> for F {}

/// The arguments of a read.
#[derive(Clone)]
pub(crate) struct Read {
    pub(crate) archive: Option<ArchiveId>,
    pub(crate) incarnation: NumberedLife,
    pub(crate) stored: Option<Point>,
    pub(crate) seqs: RangeInclusive<Seq>,
}

/// A blocking client.
#[derive(Debug)]
pub(crate) struct Client(pub(crate) Archiver);

impl Client {
    /// All clients of a cluster share one seat.
    pub(crate) fn start(settings: &ArchiveSettings, cluster: u64) -> Client {
        services::watch_test();
        let directory = NodeDirectory::in_memory(Holder { node: 1, directory: 1 });
        Client(Archiver::start(settings, cluster, directory).expect("the settings can be used"))
    }

    pub(crate) fn perform<T: Send + 'static>(
        &self,
        work: impl AsyncFnOnce(&Worker) -> T + Send + 'static,
    ) -> T {
        let (sender, receiver) = mpsc::channel();
        self.0.spawn(async move |worker| sender.send(work(worker).await).is_ok());
        receiver.recv_timeout(TIMEOUT).expect("an operation has a result")
    }

    /// Begins all operations at once. Returns their results in order.
    pub(crate) fn perform_together<T: Send + 'static>(
        &self,
        operations: impl IntoIterator<Item = impl Operation<T>>,
    ) -> Vec<ArchiveResult<T>> {
        let operations = Vec::from_iter(operations);
        self.perform(async move |worker| {
            join_all(operations.into_iter().map(|it| it(worker))).await
        })
    }

    pub(crate) fn forget(&self, incarnation: NumberedLife, what: EraseStep) -> ArchiveResult<()> {
        self.perform(async move |worker| worker.erase_step(&incarnation, &what).await)
    }

    pub(crate) fn sweep(
        &self,
        now: Micros,
        after: Option<String>,
    ) -> ArchiveResult<Option<String>> {
        self.perform(async move |worker| worker.sweep(now, after.as_deref()).await)
    }

    pub(crate) fn compare(
        &self,
        archive: ArchiveId,
        row: &SessionRow,
        events: Vec<Event>,
    ) -> ArchiveResult<()> {
        let incarnation = incarnation(row);
        self.perform(async move |worker| worker.compare(archive, &incarnation, None, events).await)
    }

    pub(crate) fn read_once(&self, read: Read) -> ArchiveResult<Vec<Event>> {
        let Read { archive, incarnation, stored, seqs } = read;
        self.perform(async move |worker| {
            worker.read(archive, (&incarnation, stored), seqs, None).await
        })
    }

    /// Repeats a read that has timed out: the archiver allows it four seconds, which include a new
    /// client's first check of the store.
    pub(crate) fn perform_read(&self, read: &Read) -> ArchiveResult<Vec<Event>> {
        let start = Instant::now();
        loop {
            match self.read_once(read.clone()) {
                Err(ArchiveError::ReadTimeout) if start.elapsed() < TIMEOUT => {}
                outcome => return outcome,
            }
        }
    }

    /// Writes events and returns the archive and the last stored event.
    pub(crate) fn write(&self, row: &SessionRow, first: u64, events: &[Bytes]) -> (ArchiveId, u64) {
        match self.perform(write(row, first, events)) {
            Ok((archive, last)) => (archive, last.0),
            Err(other) => panic!("{} {first}: {other:?}", row.id),
        }
    }

    /// Reads events, with as many calls as needed.
    pub(crate) fn read(&self, row: &SessionRow, first: u64, last: u64) -> Vec<Event> {
        let mut events: Vec<Event> = Vec::new();
        let mut next = first;
        while next <= last {
            match self.perform_read(&read(row, next, last)) {
                Ok(some) => events.extend(some),
                Err(other) => panic!("{} {next}..{last}: {other:?}", row.id),
            }
            next = events.last().expect("an answer has events").seq.0 + 1;
        }
        events
    }

    /// Writes the tombstone of an incarnation, and erases the incarnation.
    pub(crate) fn erase(&self, incarnation: NumberedLife) {
        let what = EraseStep::Objects { archive: self.archive(), deleted_at: DELETED_AT };
        assert_eq!(self.forget(incarnation, what), Ok(()));
    }

    pub(crate) fn archive(&self) -> ArchiveId {
        until("the archive responds", || self.status().id.is_some());
        self.status().id.expect("it has responded")
    }

    pub(crate) fn status(&self) -> Status {
        self.0.status()
    }
}

pub(crate) fn write(
    row: &SessionRow,
    first: u64,
    events: &[Bytes],
) -> impl Operation<(ArchiveId, Seq)> + use<> {
    write_as(incarnation(row), row, first, events)
}

pub(crate) fn write_as(
    incarnation: NumberedLife,
    row: &SessionRow,
    first: u64,
    events: &[Bytes],
) -> impl Operation<(ArchiveId, Seq)> + use<> {
    let row = row.clone();
    let line = |(seq, json): (u64, &Bytes)| Line::of_event(Seq(seq), json.clone());
    let lines: Vec<Line> = (first..).zip(events).map(line).collect();
    async move |worker: &Worker| worker.write_events(&incarnation, &row, &lines).await
}

pub(crate) fn put(row: &SessionRow) -> impl Operation<()> + use<> {
    let row = row.clone();
    async move |worker: &Worker| worker.write_session(&incarnation(&row), &row, None).await
}

pub(crate) fn end_turn(incarnation: NumberedLife, record: RecordDocument) -> impl Operation<()> {
    async move |worker: &Worker| worker.end_turn(&incarnation, Some(&record)).await
}

pub(crate) fn incarnation(row: &SessionRow) -> NumberedLife {
    NumberedLife::of(row, 0)
}

#[track_caller]
pub(crate) fn until(what: &str, is_so: impl Fn() -> bool) {
    let start = Instant::now();
    while !is_so() {
        assert!(start.elapsed() < TIMEOUT, "never: {what}");
        thread::sleep(Duration::from_millis(20));
    }
}

pub(crate) fn read(row: &SessionRow, first: u64, last: u64) -> Read {
    Read {
        archive: None,
        incarnation: incarnation(row),
        stored: None,
        seqs: Seq(first)..=Seq(last),
    }
}

/// 2026-01-01T00:00:00Z.
const NEW_YEAR: u64 = 1_767_225_600_000_000;
/// An hour later, after all events.
pub(crate) const DELETED_AT: Micros = Micros(NEW_YEAR + 3_600_000_000);

pub(crate) fn row(id: &str) -> SessionRow {
    let creator = Principal { tenant_id: "acme".into(), id: "me".into(), kind: "user".into() };
    SessionRow {
        title: Some("Draft".into()),
        metadata: r#"{"workflow":"contract"}"#.into(),
        ..SessionRow::new(SessionId::new(id).expect("an id"), creator, Micros(NEW_YEAR + 123_456))
    }
}

/// An event as clients see it.
pub(crate) fn event(seq: u64, payload: &str) -> Bytes {
    let at = Micros(NEW_YEAR + seq * 1_000_001);
    Bytes::from(format!(
        r#"{{"seq":{seq},"type":"content","payload":{payload},"actor":"agent:a","producer_id":"w","producer_seq":{seq},"tenant_id":"acme","metadata":{{}},"refs":{{}},"idempotency_key":null,"inserted_at":"{at}"}}"#
    ))
}

/// Events `first..=last`, each with its number.
pub(crate) fn events(first: u64, last: u64) -> Vec<Bytes> {
    (first..=last).map(|seq| event(seq, &format!(r#"{{"text":"event {seq}"}}"#))).collect()
}

/// Compares events with those written from `first` on.
pub(crate) fn check(found: &[Event], first: u64, written: &[Bytes]) {
    assert_eq!(found.len(), written.len());
    for (seq, (found, written)) in (first..).zip(found.iter().zip(written)) {
        let spaced: Vec<u8> = written
            .iter()
            .map(|byte| if matches!(byte, b'\n' | b'\r') { b' ' } else { *byte })
            .collect();
        assert_eq!(found.seq, Seq(seq));
        assert!(*found.json == *spaced, "event {seq} came back as another one");
    }
}
