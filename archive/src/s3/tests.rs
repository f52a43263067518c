//! Stores whose rules differ from Amazon's. Archiving must work with all of them.

use std::thread;

use bytes::Bytes;
use futures_util::future::join_all;
use model::api::SessionRow;
use model::archived::EraseStep;
use model::command::Principal;
use model::config::{Adapter, ArchiveSettings, Environment};
use model::ending::NumberedLife;
use model::ids::{Micros, Seq, SessionId};
use objects::bucket::{Bucket, Only, Put};
use objects::formats::{BucketLocation, keys};
use objects::store::{Layout, Store};
use serde::{Deserialize, Serialize};
use serde_json::json;
use services::{Conditions, Fault, FaultyGateway, Lists, MemoryStore, Rate, Rules};

use super::S3Bucket;
use crate::retry::User;
use crate::{
    ArchiveError, ArchiveResult, Archiver, Browser, Conflict, Holder, Line, NodeDirectory, Worker,
    Writer,
};

/// An archiver that has just started.
fn open(store: &MemoryStore, bucket: &str) -> Archiver {
    let directory = NodeDirectory::in_memory(Holder { node: 1, directory: 1 });
    Archiver::start(&settings(store, bucket), 1, directory).unwrap()
}

fn settings(store: &MemoryStore, bucket: &str) -> ArchiveSettings {
    let environment: Environment = [
        ("STARCITE_ARCHIVE_ADAPTER", "s3"),
        ("STARCITE_ARCHIVE_LAYOUT", "v1"),
        ("STARCITE_S3_BUCKET", bucket),
        ("STARCITE_S3_ENDPOINT", &store.url()),
        ("STARCITE_S3_ACCESS_KEY_ID", "key"),
        ("STARCITE_S3_SECRET_ACCESS_KEY", "secret"),
    ]
    .map(|(name, value)| (name.to_owned(), value.to_owned()))
    .into_iter()
    .collect();
    ArchiveSettings::read(&environment).unwrap()
}

fn perform<T: Send + 'static>(
    archiver: &Archiver,
    work: impl AsyncFnOnce(&Worker) -> T + Send + 'static,
) -> T {
    services::watch_test();
    archiver.spawn(work).blocking_recv().unwrap()
}

fn row(session: &str) -> SessionRow {
    let creator = Principal { tenant_id: "a".into(), id: "b".into(), kind: "c".into() };
    SessionRow::new(SessionId::new(session).unwrap(), creator, Micros(5))
}

/// Writes the events up to `last`, and returns the last one that is stored.
fn write(archiver: &Archiver, session: &str, last: u64) -> Result<u64, String> {
    let row = SessionRow { last_seq: Seq(last), ..row(session) };
    let event = |seq| {
        let json = format!(r#"{{"seq":{seq},"type":"t","payload":{{}},"inserted_at":"2026"}}"#);
        Line::of_event(Seq(seq), Bytes::from(json))
    };
    let lines: Vec<Line> = (1..=last).map(event).collect();
    let incarnation = NumberedLife::of(&row, 0);
    let written =
        perform(archiver, async move |it| it.write_events(&incarnation, &row, &lines).await);
    written.map(|(_, last)| last.0).map_err(|error| error.to_string())
}

#[tokio::test]
async fn a_full_queue_refuses_calls_until_one_ends() {
    let store = MemoryStore::start(Rules::PLAIN);
    let archiver = open(&store, "events");
    let (release, released) = tokio::sync::oneshot::channel::<()>();
    let id = SessionId::new("a").unwrap();
    let large = archiver.call(&id, usize::MAX, async move |_| Ok(released.await.is_ok()));
    assert_eq!(archiver.call(&id, 0, async |_| Ok(())).await, Err(ArchiveError::QueueFull));
    release.send(()).unwrap();
    assert_eq!(large.await, Ok(true));
    assert_eq!(archiver.call(&id, 0, async |_| Ok(())).await, Ok(()));
}

#[test]
fn stores_with_rules_of_their_own_get_all_events() {
    let plain = Rules::PLAIN;
    let stores = [
        ("Cloudflare R2", Rules::R2, true),
        ("Google Cloud Storage", Rules::GOOGLE, false),
        ("DigitalOcean Spaces", Rules::SPACES, true),
        ("Backblaze B2", Rules::BACKBLAZE, false),
        ("Ceph", Rules::CEPH, true),
        ("no tag matches", Rules { conditions: Conditions::NoTagMatches, ..plain }, false),
        ("no condition holds", Rules { conditions: Conditions::NoneHolds, ..plain }, false),
        ("Object Lock", Rules { wants_checksum: true, ..plain }, true),
        ("Amazon S3 on a busy day", Rules { busy: Some(4), ..plain }, true),
    ];
    let tries = stores.map(|(name, rules, conditional)| {
        thread::spawn(move || {
            let archiver = open(&MemoryStore::start(rules), "events");
            assert_eq!(
                write(&archiver, "ses", 600),
                Ok(if conditional { 600 } else { 512 }),
                "{name}"
            );
            let status = archiver.status();
            let found = status.capabilities.map(|it| it.has_conditional_writes);
            assert_eq!((found, status.error), (Some(conditional), None), "{name}");
        })
    });
    tries.into_iter().for_each(|tried| tried.join().unwrap());
}

#[test]
fn the_connections_of_a_restore_are_reused() {
    let store = MemoryStore::start(Rules::PLAIN);
    let Adapter::S3(settings) = settings(&store, "events").adapter else { panic!("it is S3") };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let bucket = S3Bucket::new(&settings, User::Command).unwrap();
    for _ in 0..3 {
        let found = runtime.block_on(join_all((0..128).map(|_| bucket.get("absent"))));
        assert!(found.iter().all(|object| matches!(object, Ok(None))));
    }
    assert!(store.connections() <= 128, "{}", store.connections());
}

/// A bucket with the object `a`, behind a gateway.
fn behind_gateway(user: User) -> (FaultyGateway, S3Bucket) {
    let store = MemoryStore::start(Rules::PLAIN);
    store.insert("/events/starcite/a", "text");
    let gateway = FaultyGateway::start(&store.url());
    let Adapter::S3(mut settings) = settings(&store, "events").adapter else { panic!("it is S3") };
    settings.endpoint = Some(gateway.url().into());
    (gateway, S3Bucket::new(&settings, user).unwrap())
}

#[tokio::test]
async fn each_kind_of_request_is_retried_after_each_fault() {
    let check = async |fault| {
        let (gateway, bucket) = behind_gateway(User::Command);
        assert!(bucket.get("absent").await.unwrap().is_none());
        gateway.fail("GET", &[fault; 3]);
        assert_eq!(bucket.get("a").await.unwrap().unwrap().body, "text", "{fault:?}");
        gateway.fail("PUT", &[fault]);
        let put = bucket.put("b", "more".into(), &Only::IfAbsent).await;
        assert!(matches!(put, Ok(Put::Done(_))), "{fault:?}: {put:?}");
        gateway.fail("list-type", &[fault]);
        assert_eq!(bucket.list("", None).await.unwrap().keys, ["a", "b"], "{fault:?}");
        // Some stores confirm a deletion with an empty response of status 200.
        gateway.fail("DELETE", &[if fault == Fault::Empty { Fault::Closed } else { fault }]);
        bucket.delete("a").await.unwrap();
        assert!(bucket.get("a").await.unwrap().is_none(), "{fault:?}");
        assert_eq!(gateway.faults_left(), 0);
    };
    join_all(Fault::ALL.map(check)).await;
}

#[tokio::test]
async fn a_lasting_fault_never_means_that_an_object_is_missing() {
    let check = async |fault| {
        let (gateway, bucket) = behind_gateway(User::Server);
        gateway.fail("", &[fault; 100]);
        assert!(bucket.get("a").await.is_err(), "{fault:?}");
        assert!(bucket.list("", None).await.is_err(), "{fault:?}");
    };
    join_all(Fault::ALL.map(check)).await;
}

#[test]
fn conditions_are_tried_once_for_each_place() {
    let store = MemoryStore::start(Rules::PLAIN);
    let races = |bucket: &str| {
        let archiver = open(&store, bucket);
        write(&archiver, "ses", 10).unwrap();
        (store.take_requests("/races/"), archiver.status().id)
    };
    let (first, id) = races("events");
    assert_eq!((first, races("events")), (14, (0, id)));
    store.copy("/events/", "/copy/");
    assert_eq!(races("copy"), (14, id), "what is noted there is of another place");
    assert_eq!(races("copy"), (0, id));
}

/// The result of a probe as releases up to 0.5.0 read and write it.
#[derive(Debug, Serialize, Deserialize)]
struct EarlierNote {
    #[serde(flatten)]
    place: BucketLocation,
    conditional: bool,
}

/// Stores that such a release has found conditional writes, and returns the object's path.
fn insert_earlier_note(store: &MemoryStore, endpoint: String) -> String {
    let place = BucketLocation { endpoint, bucket: "events".into(), prefix: "starcite".into() };
    let path = format!("/events/starcite/{}", keys::conditions(&place));
    store.insert(&path, &json!(EarlierNote { place, conditional: true }).to_string());
    path
}

#[test]
fn the_result_of_an_earlier_release_is_probed_again_and_stays_readable() {
    for (rules, takes_quotes) in [(Rules::PLAIN, true), (Rules::CEPH, false)] {
        let store = MemoryStore::start(rules);
        let path = insert_earlier_note(&store, store.url());
        assert_eq!(write(&open(&store, "events"), "ses", 1), Ok(1));
        assert_ne!(store.take_requests("/races/"), 0);
        assert_eq!(write(&open(&store, "events"), "ses", 2), Ok(2));
        assert_eq!(store.take_requests("/races/"), 0);
        assert_eq!(store.keys("/races/"), [""; 0]);

        let note: EarlierNote = serde_json::from_slice(&store.body(&path).unwrap()).unwrap();
        assert_eq!((note.place.endpoint, note.conditional), (store.url(), takes_quotes));
    }
}

#[test]
fn a_result_without_the_member_conditional_is_not_probed_again() {
    let store = MemoryStore::start(Rules::PLAIN);
    let path = insert_earlier_note(&store, store.url());
    assert_eq!(write(&open(&store, "events"), "ses", 1), Ok(1));
    assert_ne!(store.take_requests("/races/"), 0);

    let note = String::from_utf8(store.body(&path).unwrap().to_vec()).unwrap();
    assert!(note.contains(r#""conditional":true,"#), "{note}");
    store.insert(&path, &note.replace(r#""conditional":true,"#, ""));
    assert_eq!(write(&open(&store, "events"), "ses", 2), Ok(2));
    assert_eq!(store.take_requests("/races/"), 0);
}

#[test]
fn a_store_that_refuses_the_new_probe_keeps_its_earlier_result() {
    let store = MemoryStore::start(Rules::PLAIN);
    store.insert("/events/starcite/archive.json", r#"{"format":1,"id":"00000000000000ff"}"#);
    insert_earlier_note(&store, store.url());
    store.deny_method(Some("PUT"));
    let archiver = open(&store, "events");
    let identity = perform(&archiver, async |it| it.store().identify(None).await).unwrap();
    assert_eq!((identity.id.0, identity.capabilities.has_conditional_writes), (0xff, true));
}

#[test]
fn a_store_that_is_too_full_for_the_new_probe_serves_reads() {
    let store = MemoryStore::start(Rules::PLAIN);
    assert_eq!(write(&open(&store, "events"), "ses", 3), Ok(3));
    let gateway = FaultyGateway::start(&store.url());
    insert_earlier_note(&store, gateway.url());
    gateway.fail("PUT", &[Fault::Page(507); 1_000]);

    let mut settings = settings(&store, "events");
    let Adapter::S3(bucket) = &mut settings.adapter else { panic!("it is S3") };
    bucket.endpoint = Some(gateway.url().into());
    let directory = NodeDirectory::in_memory(Holder { node: 1, directory: 1 });
    let archiver = Archiver::start(&settings, 1, directory).unwrap();
    let incarnation = NumberedLife::of(&row("ses"), 0);
    let read =
        async move |it: &Worker| it.read(None, (&incarnation, None), Seq(1)..=Seq(3), None).await;

    assert_eq!(perform(&archiver, read).map(|events| events.len()), Ok(3));
    assert!(gateway.faults_left() < 1_000, "the probe has met the full store");
    assert!(!archiver.status().refuses_reads);
}

#[test]
fn commands_send_conditions_in_the_form_of_the_store() {
    for conditions in [Conditions::BareTags, Conditions::NoTagMatches] {
        let store = MemoryStore::start(Rules { conditions, ..Rules::PLAIN });
        store.insert("/events/starcite/archive.json", r#"{"format":1,"id":"00000000000000ff"}"#);
        let browser = || Browser::new(&settings(&store, "events")).unwrap();
        for cluster in [1, 2] {
            assert_eq!(
                browser().give_to(cluster, Holder { node: 1, directory: 1 }),
                Ok(()),
                "{conditions:?}"
            );
        }

        let mixed = r#"{"format":2,"archive_id":"00000000000000ff","layout":"mixed"}"#;
        store.insert("/events/starcite/archive.json", mixed);
        assert_eq!(browser().finish_repacking(), Ok(true));
        assert_eq!(browser().layout(), Ok(Layout::Packed), "{conditions:?}");
    }
}

#[test]
fn a_throttled_object_delays_no_other() {
    for answer in ["429 TooManyRequests", "503 SlowDown"] {
        let rate = Some(Rate { writes: 5, seconds: 300, answer });
        let store = MemoryStore::start(Rules { rate, ..Rules::PLAIN });
        let archiver = open(&store, "events");
        for last in 1..=5 {
            assert_eq!(write(&archiver, "busy", last), Ok(last));
        }
        let refused = write(&archiver, "busy", 6).unwrap_err();
        assert!(refused.contains(answer), "{refused}");
        store.take_requests("");
        let waits = write(&archiver, "busy", 7).unwrap_err();
        assert!(waits.contains("may be written again in"), "{waits}");
        assert_eq!(store.take_requests("PUT"), 0);
        assert_eq!(write(&archiver, "other", 3), Ok(3));
        assert_eq!(archiver.status().error, None, "the archive itself works");
    }
}

fn put_session(archiver: &Archiver, row: SessionRow) -> ArchiveResult<()> {
    let incarnation = NumberedLife::of(&row, 0);
    perform(archiver, async move |it| it.write_session(&incarnation, &row, None).await)
}

fn erase(archiver: &Archiver, row: &SessionRow) {
    let (incarnation, archive) = (NumberedLife::of(row, 0), archiver.status().id.unwrap());
    let what = EraseStep::All { archive, deleted_at: None, waited_micros: 0 };
    assert_eq!(perform(archiver, async move |it| it.erase_step(&incarnation, &what).await), Ok(()));
}

#[test]
fn every_list_continues_after_an_empty_page() {
    let store = MemoryStore::start(Rules { lists: Lists::Sparse, ..Rules::PLAIN });
    let archiver = open(&store, "events");
    let renamed = |id| SessionRow { title: Some("new".into()), version: 2, ..row(id) };
    for id in ["a", "b", "c"] {
        assert_eq!(write(&archiver, id, 600), Ok(600));
        assert_eq!(put_session(&archiver, renamed(id)), Ok(()));
    }
    let browser = Browser::new(&settings(&store, "events")).unwrap();
    let first = browser.sessions(None).unwrap();
    let second = browser.sessions(first.next.as_deref()).unwrap();
    assert_eq!([first.rows, second.rows].concat(), ["a", "b", "c"].map(renamed));
    assert_eq!(second.next, None);
    assert_eq!(browser.bounds(&row("a").id), Ok(Some((Seq(1), Seq(600)))));
    erase(&archiver, &row("a"));
    assert_eq!(store.keys("/YQ"), [""; 0]);
}

#[test]
fn a_list_that_cannot_continue_fails() {
    let store = MemoryStore::start(Rules { lists: Lists::Stuck, ..Rules::PLAIN });
    let error =
        Browser::new(&settings(&store, "events")).unwrap().sessions(None).unwrap_err().to_string();
    assert!(error.contains("no new continuation token"), "{error}");
}

#[test]
fn another_incarnation_is_not_overwritten_where_conditions_are_ignored() {
    let store = MemoryStore::start(Rules { conditions: Conditions::Ignored, ..Rules::PLAIN });
    let archiver = open(&store, "events");
    assert_eq!(put_session(&archiver, row("a")), Ok(()));
    let other = SessionRow { created_at: Micros(6), updated_at: Micros(6), ..row("a") };
    assert_eq!(put_session(&archiver, other), Err(ArchiveError::Conflict(Conflict::Incarnation)));
    let browser = Browser::new(&settings(&store, "events")).unwrap();
    assert_eq!(browser.session(&row("a").id), Ok(Some(row("a"))));
}

#[test]
fn a_deletion_takes_only_its_own_objects_of_the_tenant_layout() {
    let store = MemoryStore::start(Rules::PLAIN);
    // The session `old` of the tenant `acme`.
    let session =
        r#"{"schema_version":3,"session":{"id":"old","created_at":"2026-03-04T00:00:00Z"}}"#;
    let objects = [
        ("events/v1/YWNtZQ/b2xk/1.ndjson", r#"{"seq":1,"type":"t"}"#),
        ("sessions/v1/YWNtZQ/b2xk.json", session),
        ("session-tenants/v1/b2xk.json", r#"{"tenant_id":"acme"}"#),
    ];
    for (key, text) in objects {
        store.insert(&format!("/events/starcite/{key}"), text);
    }
    let (archiver, before) = (open(&store, "events"), store.keys("/v1/"));
    for id in ["acme", "old"] {
        assert_eq!(write(&archiver, id, 600), Ok(600));
        erase(&archiver, &row(id));
        assert_eq!(store.keys("/v1/"), before, "{id}");
    }
    let browser = Browser::new(&settings(&store, "events")).unwrap();
    let restored = browser.session(&row("old").id).unwrap().unwrap();
    erase(&archiver, &restored);
    assert_eq!(store.keys("/v1/"), [""; 0]);
}

#[test]
fn a_later_session_has_no_events_of_the_tenant_layout() {
    let store = MemoryStore::start(Rules::PLAIN);
    let insert = |key: &str, text: &str| store.insert(&format!("/events/starcite/{key}"), text);
    let session = |day: u32| {
        let session = format!(r#"{{"id":"old","created_at":"2026-03-0{day}T00:00:00Z"}}"#);
        format!(r#"{{"schema_version":3,"session":{session}}}"#)
    };
    insert("events/v1/YWNtZQ/b2xk/1.ndjson", r#"{"seq":1,"type":"t"}"#);
    insert("sessions/v1/YWNtZQ/b2xk.json", &session(4));
    insert("session-tenants/v1/b2xk.json", r#"{"tenant_id":"acme"}"#);
    let has_events = || {
        let browser = Browser::new(&settings(&store, "events")).unwrap();
        browser.bounds(&row("old").id).unwrap().is_some()
    };
    assert!(has_events());
    insert("sessions/v1/b2xk.json", &session(4));
    assert!(has_events(), "the session was restored");
    insert("sessions/v1/b2xk.json", &session(5));
    assert!(!has_events());
}
