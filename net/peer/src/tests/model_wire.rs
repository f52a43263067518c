//! Every query, and every field of a list and a row, in the layout of 0.5.0. Fields of one type
//! have different values here, so that a conversion cannot swap two of them unnoticed.

use expect_test::expect;
use model::api::{
    Activity, BlocksPage, EventsBefore, EventsPage, GroupsPage, List, ListOrder, Place,
    RecentPlace, Reply, SentAppend, SessionChange, SessionRow, TailMessage, UnarchivedPage,
    UnarchivedRow, Visibility,
};
use model::archived::{PackedProgress, Point};
use model::command::{Dedupe, Principal};
use model::context::Kind;
use model::fence::Creators;
use model::fork::ForkOrigin;
use model::ids::{ArchiveId, GroupId, Micros, Seq, SessionId};
use model::life::Life;
use model::redaction::Ranges;
use model::request::{Attempt, ContextQuery, LeaderTerm, Query};
use model::run::{RunId, RunRecord};
use model::stream::StreamSettings;
use node::ClientMessage;

use super::client_wire::{decoded, encoded};
use crate::wire::requests::{asked, delivered, replied};

fn id(name: &str) -> SessionId {
    SessionId::new(name).unwrap()
}

/// Checks that each message arrives unchanged, and returns a digest of their bytes.
#[track_caller]
fn digest(messages: Vec<ClientMessage>) -> String {
    let archive = encoded(&messages);
    assert_eq!(decoded(&archive), Ok(messages));
    blake3::hash(&archive).to_hex()[..16].to_owned()
}

fn list() -> List {
    List {
        cursor: Some("cursor".into()),
        limit: 7,
        visibility: Visibility::Hidden,
        metadata: vec![("team".into(), "blue".into())],
        tenant: Some("acme".into()),
        creators: Creators::owner("user:ada").map(Box::new),
        forked_from: Some(id("origin")),
        descendants_of: Some(id("ancestor")),
        order: ListOrder::Recent(Some(Box::new(RecentPlace {
            active_at: Micros(8),
            session: "last".into(),
        }))),
        passes_damage: false,
    }
}

/// The queries that a node may send to another.
fn queries() -> Vec<Query> {
    let sent =
        SentAppend { session: id("s"), dedupe: Dedupe::Key("key".into()), fingerprint: [1; 16] };
    let bound_to = LeaderTerm { group: GroupId(1), term: 2, committed: 3 };
    vec![
        Query::Session(id("s")),
        Query::Events(EventsPage { session: id("s"), cursor: Seq(1), limit: 2 }),
        Query::EventsBefore(EventsBefore { session: id("s"), before: Some(Seq(1)), limit: 2 }),
        Query::Context(ContextQuery::Window(id("s"))),
        Query::AppendOutcome(Box::new(sent.clone())),
        Query::RunAppendOutcome(RunId(1), Box::new(sent)),
        Query::List(list()),
        Query::Groups(GroupsPage { first: GroupId(1), count: 2 }),
        Query::Deletion(id("s"), Some(Micros(1))),
        Query::Sharers(Life { session: id("s"), created_at: Micros(1) }),
        Query::Blocks(BlocksPage { session: id("s"), place: Place::Newest, limit: 1 }),
        Query::Record(ArchiveId(1), id("s")),
        Query::Redactions(id("s")),
        Query::Term(id("s")),
        Query::Attempt(id("s"), Box::new(Attempt { bound_to, number: 4 })),
    ]
}

fn row() -> SessionRow {
    let run = RunRecord {
        run: RunId(8),
        worker: None,
        first: Seq(1),
        started_at: Micros(9),
        expires_at: Micros(10),
        stops: false,
    };
    let origin = ForkOrigin { session: id("origin"), created_at: Micros(11), seq: Seq(0) };
    SessionRow {
        id: id("s"),
        title: Some("a title".into()),
        metadata: r#"{"a":1}"#.into(),
        creator: Principal::service(),
        last_seq: Seq(1),
        created_at: Micros(2),
        updated_at: Micros(3),
        version: 4,
        hidden: false,
        last_event_at: Some(Micros(5)),
        closed: false,
        importing: false,
        expires_at: Some(Micros(6)),
        ttl_seconds: Some(7),
        run: Some(Box::new(run)),
        forked_from: Some(Box::new(origin)),
        stream: Some(Box::new(StreamSettings { content_type: "text/plain".into(), fork: None })),
        redacted: Ranges::default(),
        is_damaged: false,
    }
}

fn changes() -> Vec<SessionChange> {
    let activity = Activity {
        session: id("s"),
        creator: Principal::service(),
        last_seq: Seq(1),
        last_event_at: Micros(2),
    };
    vec![
        SessionChange::Created(SessionRow { importing: true, ..row() }),
        SessionChange::Updated(SessionRow { closed: true, ..row() }),
        SessionChange::Hidden(SessionRow { hidden: true, ..row() }),
        SessionChange::Active(activity.clone()),
        SessionChange::Closed(activity.clone()),
        SessionChange::Deleted(activity),
    ]
}

fn record() -> UnarchivedPage {
    let redacted = Ranges::of(Seq(1), Seq(1));
    let packed = Point { seq: Seq(5), digest: 6 };
    let row = UnarchivedRow {
        row: SessionRow { redacted: redacted.clone(), ..row() },
        life: 1,
        kind: Some(Kind::Context),
        archived_seq: Seq(2),
        elsewhere: Seq(3),
        row_changed: true,
        context: None,
        generation: 4,
        record: Some([1, 2, 3].into()),
        progress: Some(PackedProgress { packed, stored: Point::default() }),
        redacted,
    };
    UnarchivedPage { rows: vec![row], sessions: 7, events: 8 }
}

#[test]
fn queries_keep_their_layout() {
    let messages = queries().into_iter().map(|query| asked(1, query.into()));
    expect!["c1f872a30697784c"].assert_eq(&digest(messages.collect()));
}

#[test]
fn changes_keep_their_layout() {
    let message = |change| delivered(1, TailMessage::Change(Box::new(change)));
    expect!["dfdcaa19a9399ad3"].assert_eq(&digest(changes().into_iter().map(message).collect()));
}

#[test]
fn a_record_keeps_its_layout() {
    let message = replied(1, Reply::Unarchived(Box::new(record())));
    expect!["bbff5203e7bce446"].assert_eq(&digest(vec![message]));
}

#[test]
fn another_node_never_passes_over_damage() {
    let message = |list| asked(1, Query::List(list).into());
    let archive = encoded(&[message(List { passes_damage: true, ..list() })]);
    assert_eq!(decoded(&archive), Ok(vec![message(list())]));
}
