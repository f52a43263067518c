use bytes::Bytes;
use expect_test::expect;
use model::api::{
    Appended, BlocksPage, DelegatedRead, Event, EventsPage, Follow, Gap, GapReason, GroupRow,
    GroupsPage, List, Place, ReadResult, Reply, SessionChange, SessionRow, TailEnd, TailMessage,
    TailOpen, UnarchivedPage, UnarchivedRow, Visibility, Watch,
};
use model::archived::{PackedMark, PackedProgress, Point, mark_packed};
use model::cluster::MemberId;
use model::command::legacy::Fork;
use model::command::{
    Append, Command, Create, Dedupe, Patch, Principal, Producer, SetHidden, TitleChange,
};
use model::context::{Kind, Notice, Progress};
use model::creation::{CreateSession, Start};
use model::doubling::RangeSet;
use model::error::{Code, Refusal};
use model::expiry::Expiry;
use model::fence::{Creators, Fence};
use model::fork::ForkOrigin;
use model::history::OptionalFields;
use model::ids::{ArchiveId, GroupId, Micros, Seq, SessionId};
use model::limits::{
    BLOCKS_PER_REPLY, GROUP_MEMBERS_MAX, GROUPS_MAX, GROUPS_PAGE_MAX, LIST_LIMIT_MAX,
    PAGE_BYTES_MAX, PAGE_LIMIT_MAX, PEER_FRAME_BYTES_MAX, RECORD_BYTES_MAX,
};
use model::redaction::{Ranges, Receipt, Redact};
use model::request::{Attempt, AttemptState, LeaderTerm, Query, Request};
use model::stream::{StreamOutcome, StreamReply};
use node::ClientMessage;
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;

use super::wire::{packed_block, plain_block};
use crate::keys::SEAL_BYTES;
use crate::wire::requests::{asked, closed, credited, decode, delivered, encode, opened, replied};

fn session(name: &str) -> SessionId {
    SessionId::new(name).unwrap()
}

fn row(id: &str) -> SessionRow {
    SessionRow {
        id: session(id),
        title: Some("a title".into()),
        metadata: "{}".into(),
        creator: Principal::service(),
        last_seq: Seq(7),
        created_at: Micros(1),
        updated_at: Micros(2),
        version: 3,
        hidden: false,
        last_event_at: None,
        closed: false,
        importing: false,
        expires_at: None,
        run: None,
        forked_from: None,
        ttl_seconds: None,
        stream: None,
        redacted: Ranges::default(),
        is_damaged: false,
    }
}

/// The state of a group with this many members.
fn group_row(group: u32, members: usize) -> GroupRow {
    let ids = |first: u64| (first..).take(members).map(MemberId).collect::<Vec<MemberId>>();
    GroupRow {
        group: GroupId(group),
        leader: MemberId(1),
        term: 7,
        last: 99,
        voters: ids(1),
        outgoing: ids(2),
        learners: ids(1_000),
        matched: ids(1).into_iter().map(|id| (id, 98)).collect(),
    }
}

/// Events from this seq on.
fn events(first: u64, json: &[&'static str]) -> Vec<Event> {
    let each = json.iter().zip(0..);
    let seq = |nth: u64| Seq(first.checked_add(nth).expect("the test's seqs exist"));
    each.map(|(json, nth)| Event::new(seq(nth), Bytes::from(*json))).collect()
}

fn append(dedupe: Dedupe) -> Append {
    Append {
        session: session("ses_1"),
        fragment: "\"type\":\"content\"".into(),
        dedupe,
        expected_seq: Some(6),
        fingerprint: *b"0123456789abcdef",
        at: 0,
    }
}

fn create() -> Create {
    Create {
        session: session("ses_1"),
        title: Some("".into()),
        metadata: "{\"a\":1}".into(),
        creator: Principal::service(),
        at: 5,
    }
}

fn requests() -> Vec<Request> {
    let producer = Producer { id: "writer".into(), seq: 1 };
    vec![
        create().into(),
        Command::Append(append(Dedupe::Producer(producer))).into(),
        Command::Append(append(Dedupe::Key("key".into()))).into(),
        Command::Append(append(Dedupe::Nothing)).into(),
        Command::Patch(Patch {
            session: session("ses_1"),
            title: TitleChange::Set("new".into()),
            metadata: Some("{}".into()),
            expected_version: Some(2),
            at: 0,
        })
        .into(),
        Command::SetHidden(SetHidden { session: session("ses_1"), hidden: true, at: 0 }).into(),
        Query::Session(session("ses_1")).into(),
        Query::List(List {
            cursor: Some("ses_0".into()),
            limit: 100,
            visibility: Visibility::All,
            metadata: vec![("team".into(), "blue".into())],
            ..List::default()
        })
        .into(),
        Query::Events(EventsPage { session: session("ses_1"), cursor: Seq(u64::MAX), limit: 1 })
            .into(),
        Query::Groups(GroupsPage { first: GroupId(3), count: 2 }).into(),
    ]
}

fn replies() -> Vec<Reply> {
    let appended = Appended { seq: Seq(6), last_seq: Seq(7), deduped: true, archived_seq: Seq(0) };
    vec![
        Reply::Session(Box::new(row("ses_1"))),
        Reply::Appended(appended),
        Reply::Sessions {
            rows: vec![row("ses_1"), row("ses_2")],
            more: true,
            groups: RangeSet::from_iter([GroupId(0).into(), GroupId(3).into()]),
        },
        Reply::Sessions { rows: Vec::new(), more: false, groups: RangeSet::default() },
        Reply::Events { events: events(6, &["{\"seq\":6}", "{\"seq\":7}"]), last_seq: Seq(7) },
        Reply::Events { events: Vec::new(), last_seq: Seq(0) },
        Reply::Events { events: events(u64::MAX - 1, &["{}"]), last_seq: Seq(u64::MAX) },
        Refusal::expected_version(1, 2).into(),
        Refusal::from(Code::RaftUnavailable).into(),
        Reply::NotLeader { leader: Some(MemberId(0x0102_0304_0506_0708)) },
        Reply::NotLeader { leader: None },
        Reply::Groups(vec![group_row(3, 3), group_row(4, 0)]),
        Reply::Groups(Vec::new()),
    ]
}

fn tail_messages() -> Vec<TailMessage> {
    vec![
        TailMessage::Opened,
        TailMessage::Refused(Box::new(Code::SessionNotFound.into())),
        TailMessage::Elsewhere { leader: Some(MemberId(9)) },
        TailMessage::Elsewhere { leader: None },
        TailMessage::Events { events: events(1, &["{}", "{\"b\":2}"]), replay: true },
        TailMessage::Closed(TailEnd::TooSlow),
        TailMessage::Closed(TailEnd::Unreadable),
        TailMessage::Closed(TailEnd::Lost),
    ]
}

/// One message of each type.
fn samples() -> Vec<ClientMessage> {
    let (ticket, tail) = (1 << 48 | 5, 2 << 48 | 6);
    let open = TailOpen { session: session("ses_1"), cursor: Seq(4), wants_payloads: false };
    let mut samples: Vec<ClientMessage> =
        requests().into_iter().map(|request| asked(ticket, request)).collect();
    samples.extend(replies().into_iter().map(|reply| replied(ticket, reply)));
    samples.push(opened(tail, open.into()));
    let messages = tail_messages().into_iter();
    samples.extend(messages.map(|message| delivered(tail, message)));
    samples.push(credited(tail, 4096));
    samples.push(closed(tail));
    samples
}

fn fork(metadata: &str) -> Request {
    let (title, metadata, creator) = (None, metadata.into(), Principal::service());
    let create = Create { session: session("ses_2"), title, metadata, creator, at: 0 };
    let origin = ForkOrigin { session: session("ses_1"), created_at: Micros(5), seq: Seq(0) };
    Fork { create, origin, expiry: Some(Expiry::After(60)) }.into()
}

/// The samples that fuzz tests damage.
pub(super) fn fuzz_samples() -> Vec<ClientMessage> {
    samples()
        .into_iter()
        .chain([asked(1, fork("{}"))])
        .chain(block_samples())
        .chain(archive_samples())
        .chain(redaction_samples())
        .collect()
}

fn blocks_at(place: Place, limit: u32) -> ClientMessage {
    asked(2, Query::Blocks(BlocksPage { session: session("ses_1"), place, limit }).into())
}

/// Requests for stored blocks and their replies.
fn block_samples() -> Vec<ClientMessage> {
    let reply = |blocks| replied(2, Reply::Blocks { blocks, last_seq: Seq(9) });
    vec![
        blocks_at(Place::After(Seq(7)), 1),
        blocks_at(Place::Before(Seq(7)), 2),
        blocks_at(Place::Newest, BLOCKS_PER_REPLY),
        reply(vec![plain_block(), packed_block()]),
        reply(Vec::new()),
    ]
}

/// The requests for redactions, and the replies with ranges.
fn redaction_samples() -> Vec<ClientMessage> {
    let (id, ranges) = (session("ses_1"), Ranges::of(Seq(2), Seq(3)));
    let redacted = SessionRow { redacted: ranges.clone(), ..row("ses_1") };
    let receipt = Receipt {
        session: id.clone(),
        creator: Principal::service(),
        created_at: Micros(1),
        ranges: ranges.clone(),
        pending: ranges,
        redacted_at: Some(Micros(2)),
        erased_at: None,
        waiting_for: Vec::new(),
    };
    let redact = Redact { session: id.clone(), from: Seq(2), to: Seq(3), notice: None, at: 0 };
    let rows = vec![row("ses_0"), redacted.clone()];
    vec![
        asked(1, redact.into()),
        asked(2, Query::Redactions(id).into()),
        replied(2, Reply::Redactions(Box::new(receipt))),
        replied(3, Reply::Session(Box::new(redacted))),
        replied(4, Reply::Sessions { rows, more: false, groups: RangeSet::default() }),
    ]
}

/// The requests of an archiver and the reply with a record.
fn archive_samples() -> Vec<ClientMessage> {
    let (archive, point) = (ArchiveId(7), Point { seq: Seq(2), digest: 9 });
    let mark = PackedMark { session: session("ses_1"), life: 3, point, is_stored: true };
    let row = UnarchivedRow {
        row: row("ses_1"),
        life: 3,
        kind: None,
        archived_seq: Seq(2),
        elsewhere: Seq(0),
        row_changed: false,
        context: None,
        generation: 4,
        record: Some([1, 2, 3].into()),
        progress: Some(PackedProgress { packed: point, stored: Point::default() }),
        redacted: Ranges::default(),
    };
    let page = UnarchivedPage { rows: vec![row], sessions: 1, events: 0 };
    vec![
        asked(1, mark_packed(archive, vec![mark]).into()),
        asked(2, Query::Record(archive, session("ses_1")).into()),
        replied(2, Reply::Unarchived(Box::new(page))),
    ]
}

/// Messages of watches, and gaps.
fn later_samples() -> Vec<ClientMessage> {
    let said = |message| delivered(6, message);
    let change = |change: fn(SessionRow) -> SessionChange| {
        said(TailMessage::Change(Box::new(change(row("ses_1")))))
    };
    let gap = Gap {
        reason: GapReason::CursorExpired,
        from: Seq(1),
        next: Seq(4),
        archived_seq: Seq(7),
        earliest: Seq(5),
    };
    let progress = Progress {
        last_seq: Seq(3),
        version: 4,
        tokens: 5,
        needs_compaction: true,
        tombstoned: false,
    };
    let notice = |notice| said(TailMessage::Notice(Box::new(notice)));
    let watch = Watch::Context(Kind::Conversation, session("talk"));
    vec![
        opened(6, Watch::Group(GroupId(3).into()).into()),
        change(SessionChange::Created),
        change(SessionChange::Updated),
        change(SessionChange::Hidden),
        said(TailMessage::Gap(Box::new(gap))),
        opened(6, watch.into()),
        notice(Notice::Began(progress)),
        notice(Notice::Added(Seq(3), "{}".into())),
        notice(Notice::Compacted(progress)),
        notice(Notice::Tombstoned(progress)),
    ]
}

pub(super) fn decoded(archive: &[u8]) -> Result<Vec<ClientMessage>, &'static str> {
    let mut messages = Vec::new();
    decode(archive, |message| messages.push(message))?;
    Ok(messages)
}

pub(super) fn encoded(messages: &[ClientMessage]) -> Vec<u8> {
    let mut out = Vec::new();
    encode(messages, &mut out);
    out
}

#[test]
fn messages_come_back_as_they_were() {
    for message in samples() {
        let one = [message];
        assert_eq!(decoded(&encoded(&one)).as_deref(), Ok(&one[..]));
    }
    for samples in [samples(), later_samples()] {
        assert_eq!(decoded(&encoded(&samples)), Ok(samples));
    }
}

#[test]
fn an_archive_is_read_wherever_it_lies() {
    for place in 0..16 {
        let mut out = vec![0xee; place];
        encode(&samples(), &mut out);
        assert_eq!(out[..place], vec![0xee; place]);
        assert_eq!(decoded(&out[place..]), Ok(samples()), "at {place}");
    }
}

#[test]
fn every_code_goes_by_its_name() {
    for code in Code::ALL {
        let refusal = |message: &str| Refusal {
            code: *code,
            message: message.to_owned().into(),
            current_version: (*code == Code::ExpectedVersionConflict).then_some(u64::MAX),
        };
        for message in [code.message(), "", "another text"] {
            let reply = replied(1, refusal(message).into());
            let archive = encoded(std::slice::from_ref(&reply));
            let name = code.name().as_bytes();
            assert!(archive.windows(name.len()).any(|window| window == name));
            assert_eq!(decoded(&archive), Ok(vec![reply]));
        }
    }
}

/// The archive of one request or reply, with some bytes replaced.
fn bent(message: ClientMessage, from: &[u8], to: &[u8]) -> Vec<u8> {
    let mut archive = encoded(&[message]);
    let at = archive.windows(from.len()).position(|window| window == from).expect("it is in there");
    archive[at..at + to.len()].copy_from_slice(to);
    archive
}

#[test]
fn what_makes_no_sense_is_refused() {
    let get = || asked(1, Query::Session(session("ses_1")).into());
    assert!(decoded(&bent(get(), b"ses_1", b"\xff")).is_err(), "not UTF-8");
    let refused = || replied(1, Refusal { message: "".into(), ..Code::RaftTimeout.into() }.into());
    assert!(decoded(&bent(refused(), b"raft_timeout", b"raft_timeouT")).is_err(), "no such code");
    assert!(decoded(&bent(refused(), b"raft_timeout", b"raft_timeout")).is_ok());
    let bad = |message: ClientMessage| {
        let outcome = decoded(&encoded(std::slice::from_ref(&message)));
        assert!(outcome.is_err(), "{message:?}");
    };
    let request = |request: Request| bad(asked(1, request));
    let producer = |id: &str, seq| Dedupe::Producer(Producer { id: id.into(), seq });
    request(fork("[]"));
    request(Command::Create(create()).into());
    request(Command::Append(append(producer("", 1))).into());
    request(Command::Append(append(producer("writer", 0))).into());
    request(Command::Append(Append { fragment: "".into(), ..append(Dedupe::Nothing) }).into());
    for limit in [0, LIST_LIMIT_MAX + 1, u32::MAX] {
        let metadata = Vec::new();
        let list = List {
            cursor: None,
            limit,
            visibility: Visibility::Active,
            metadata,
            ..List::default()
        };
        request(Query::List(list).into());
    }
    for limit in [0, PAGE_LIMIT_MAX + 1, u32::MAX] {
        request(Query::Events(EventsPage { session: session("s"), cursor: Seq(0), limit }).into());
    }
    for (first, count) in [(GROUPS_MAX, 1), (0, 0), (0, GROUPS_PAGE_MAX + 1)] {
        request(Query::Groups(GroupsPage { first: GroupId(first), count }).into());
    }
    let reply = |reply: Reply| bad(replied(1, reply));
    reply(Reply::Groups(vec![group_row(1, 1), group_row(0, 1)]));
    reply(Reply::Groups(vec![group_row(GROUPS_MAX, 1)]));
    reply(Reply::Groups(vec![group_row(0, GROUP_MEMBERS_MAX + 1)]));
    reply(Reply::Groups((0..=GROUPS_PAGE_MAX).map(|group| group_row(group, 1)).collect()));
    for (seq, last_seq) in [(0, 0), (0, 1), (2, 1)] {
        let (seq, last_seq) = (Seq(seq), Seq(last_seq));
        reply(Reply::Appended(Appended { seq, last_seq, deduped: false, archived_seq: Seq(0) }));
    }
    let rows = |rows: Vec<SessionRow>, groups: Vec<GroupId>| {
        reply(Reply::Sessions {
            rows,
            more: false,
            groups: groups.into_iter().map(Into::into).collect(),
        });
    };
    rows(vec![row("a"), row("a")], Vec::new());
    rows(vec![SessionRow { metadata: "".into(), ..row("a") }], Vec::new());
    rows(Vec::new(), vec![GroupId(GROUPS_MAX)]);
    rows((0..=LIST_LIMIT_MAX).map(|n| row(&format!("{n:05}"))).collect(), Vec::new());
    let page = |events: Vec<Event>, last_seq| {
        reply(Reply::Events { events, last_seq: Seq(last_seq) });
    };
    page(events(1, &["{}", "{}"]), 1);
    page(events(0, &["{}"]), 1);
    page(events(1, &[""]), 1);
    page(events(u64::MAX, &["{}"]), u64::MAX);
    page(events(1, &["{}"; PAGE_LIMIT_MAX as usize + 1]), 5_000);
    let version = Refusal { current_version: Some(1), ..Code::SessionExists.into() };
    reply(version.into());
    bad(delivered(1, TailMessage::Events { events: Vec::new(), replay: false }));
    bad(credited(1, 0));
    bad(credited(1, u64::MAX));
}

#[test]
fn requests_and_replies_name_a_life() {
    let get = || Request::from(Query::Session(session("ses_1")));
    let reply = |created_at| Reply::Stream(StreamReply { created_at, ..stream_reply() });
    let with = [asked(1, get().of_life(Micros(7))), replied(2, reply(Some(Micros(7))))];
    let archive = encoded(&with);
    assert_eq!(decoded(&archive).as_deref(), Ok(&with[..]));
    expect!["81ad1b29cb645b06"].assert_eq(&blake3::hash(&archive).to_hex()[..16]);
    let list = Request::from(Query::List(List::default())).of_life(Micros(7));
    assert!(decoded(&encoded(&[asked(1, list)])).is_err(), "a list has no life");
}

#[test]
fn a_session_has_a_name() {
    // A session id of one byte is at the front. Its length is changed to 0.
    let mut refused = 0;
    let open = TailOpen { session: session("s"), cursor: Seq(0), wants_payloads: false };
    for message in [asked(0, Query::Session(session("s")).into()), opened(0, open.into())] {
        let whole = encoded(&[message]);
        assert_eq!(whole[0], b's');
        // The pointer to it is relative to its own position, and leads to the first byte.
        for at in 1..whole.len() - 8 {
            let pointer = i32::from_le_bytes(whole[at..at + 4].try_into().unwrap());
            let length = &whole[at + 4..at + 8];
            if usize::try_from(-pointer).is_ok_and(|back| back == at) && length == [1, 0, 0, 0] {
                let mut bytes = whole.clone();
                bytes[at + 4] = 0;
                assert!(decoded(&bytes).is_err(), "a session without a name");
                refused += 1;
            }
        }
    }
    assert_eq!(refused, 2);
}

#[test]
#[should_panic(expected = "no hole")]
fn events_with_a_hole_are_not_sent() {
    let mut events = events(1, &["{}", "{}"]);
    events[1].seq = Seq(3);
    encoded(&[delivered(1, TailMessage::Events { events, replay: false })]);
}

/// The largest requests and replies of a shard fit into one frame each.
#[test]
fn the_largest_messages_fit_a_frame() {
    let fits = |message: ClientMessage| {
        let bytes = encoded(&[message]).len() + SEAL_BYTES;
        assert!(bytes <= PEER_FRAME_BYTES_MAX, "{bytes} bytes");
    };
    let fragment = "x".repeat(RECORD_BYTES_MAX).into();
    let request = Append { fragment, ..append(Dedupe::Nothing) };
    fits(asked(0, request.into()));
    let event = |seq, bytes| Event::new(Seq(seq), vec![b'x'; bytes].into());
    let pages = [
        vec![event(1, RECORD_BYTES_MAX)],
        (1..=1_000).map(|seq| event(seq, PAGE_BYTES_MAX / 1_000)).collect(),
    ];
    for events in pages {
        let reply = Reply::Events { events: events.clone(), last_seq: Seq(9_999) };
        fits(replied(0, reply));
        let message = TailMessage::Events { events, replay: true };
        fits(delivered(0, message));
    }
    let metadata: Box<str> = "x".repeat(PAGE_BYTES_MAX / 1_000).into();
    let rows = (0..LIST_LIMIT_MAX)
        .map(|n| SessionRow { metadata: metadata.clone(), ..row(&format!("{n:05}")) })
        .collect();
    let groups = (0..GROUPS_MAX).map(|group| GroupId(group).into()).collect();
    fits(replied(0, Reply::Sessions { rows, more: true, groups }));
    let rows = (0..GROUPS_PAGE_MAX).map(|group| group_row(group, 9)).collect();
    fits(replied(0, Reply::Groups(rows)));
}

/// Nodes of neighbouring versions depend on it.
#[test]
fn the_layout_does_not_change() {
    let digest = blake3::hash(&encoded(&samples())).to_hex();
    expect!["b2ddd89ed2ceb890c448ee6c654cfcd724188dc9c6ae2752f5f3ef4c3c8b3b50"].assert_eq(&digest);
    let hex = |message: ClientMessage| {
        encoded(&[message]).iter().map(|byte| format!("{byte:02x}")).collect::<String>()
    };
    let digest = |message| blake3::hash(&encoded(&[message])).to_hex()[..16].to_owned();
    let digests: Vec<String> = later_samples().into_iter().map(digest).collect();
    expect![[r#"
        0c91c8e952386ae2
        84d1b08836b2438f
        78fe196f679d54df
        bded49e922d308fe
        c3116d1c6ed3bebd
        f3804bc581a58370
        b77a67cbeda7a18c
        17c6e14b74379411
        e8a7d617eb94b418
        2e80a2c949807a6b"#]]
    .assert_eq(&digests.join("\n"));
    let request = Query::Session(session("ses_1")).into();
    expect!["7365735f3100050000000000000000000000000100ebffffff050000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000a4ffffff01000000"].assert_eq(&hex(asked(5, request)));
    let message = TailMessage::Events { events: events(7, &["{}"]), replay: false };
    expect!["7b7dfeffffff02000000050600000000000000030700000000000000e6ffffff01000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000a4ffffff01000000"].assert_eq(&hex(delivered(6, message)));
}

#[test]
fn blocks_and_packed_appends_keep_their_layout() {
    let append = Request::from(Command::Append(append(Dedupe::Key("key".into()))));
    let appends = [asked(3, append.clone().of_life(Micros(4))), fenced(append)];
    let messages: Vec<ClientMessage> = block_samples().into_iter().chain(appends).collect();
    let archive = encoded(&messages);
    assert_eq!(decoded(&archive), Ok(messages));
    expect!["f98d8a8dd21076af"].assert_eq(&blake3::hash(&archive).to_hex()[..16]);
}

#[test]
fn marks_and_records_keep_their_layout() {
    let archive = encoded(&archive_samples());
    assert_eq!(decoded(&archive), Ok(archive_samples()));
    expect!["e9df75d9c0ee5710"].assert_eq(&blake3::hash(&archive).to_hex()[..16]);
    let no_marks = asked(1, mark_packed(ArchiveId(7), Vec::new()).into());
    for empty in [no_marks, replied(2, Reply::Unarchived(Box::default()))] {
        assert!(decoded(&encoded(&[empty])).is_err());
    }
}

#[test]
fn the_groups_of_a_list_are_sent_as_bitmaps() {
    let groups = (0..4_096).map(|group| GroupId(group).into()).collect();
    let mut messages = redaction_samples();
    messages.push(replied(1, Reply::Sessions { rows: vec![row("a")], more: true, groups }));
    let archive = encoded(&messages);
    assert!(archive.len() < 4_096, "{} bytes", archive.len());
    assert_eq!(decoded(&archive), Ok(messages));
    expect!["c93fd4ac30a71040"].assert_eq(&blake3::hash(&archive).to_hex()[..16]);
}

#[test]
fn lists_in_the_forms_of_protocol_6_are_read() {
    /// `Rows` and `RedactedRows`, as 0.7.0 sends them until it has recorded protocol 7.
    const ARCHIVE: &str = "\
        6161207469746c657b7d736572766963657365727669636573657276696365e1ffffff0100000001d9ffffff07\
        000000d8ffffff02000000d2ffffff07000000d1ffffff07000000d0ffffff0700000007000000000000000100\
        000000000000020000000000000003000000000000000000000000000000000000000000000000000000000000\
        000000000000000000000000000000000000000000000003000000006261207469746c657b7d73657276696365\
        7365727669636573657276696365e1ffffff0100000001d9ffffff07000000d8ffffff02000000d2ffffff0700\
        0000d1ffffff07000000d0ffffff07000000070000000000000001000000000000000200000000000000030000\
        000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000\
        000000000000030000000002000000000000000300000000000000f0ffffff01000000f8ffffff040100000000\
        0000000ab3feffff010000000124ffffff02000000000000000000000000000000000000000000000000000000\
        000000000000000000000000000000000000000000000000000000000000000000000000000000000004010000\
        000000000015fafeffff01000000016bffffff0200000085ffffff010000000000000000000000000000000000\
        0000000000000000000000000000000000000000000000000000000000000000000000000000000000000048ff\
        ffff02000000";
    let byte = |at: usize| u8::from_str_radix(&ARCHIVE[at..at + 2], 16).unwrap();
    let archive: Vec<u8> = (0..ARCHIVE.len()).step_by(2).map(byte).collect();

    let redacted = SessionRow { redacted: Ranges::of(Seq(2), Seq(3)), ..row("b") };
    let list = |row| {
        let groups = RangeSet::from_iter([GroupId(0).into(), GroupId(3).into()]);
        replied(1, Reply::Sessions { rows: vec![row], more: true, groups })
    };
    assert_eq!(decoded(&archive), Ok(vec![list(row("a")), list(redacted)]));
}

#[test]
fn a_delegated_read_keeps_its_layout() {
    let fence = Some(Fence { tenant_id: "acme".into(), creators: None });
    let read = DelegatedRead { session: session("s"), fence, request: "[]".into() };
    let result = |seqs: [u64; 2]| {
        let result = ReadResult {
            summary: "null".into(),
            row: Some(Box::new(row("s"))),
            events: seqs.map(|seq| Event::new(Seq(seq), "{}".into())).into(),
            body: ["[".into(), "]".into()].into(),
            tail_cursor: Some(Seq(9)),
        };
        delivered(1, TailMessage::Result(Box::new(result)))
    };
    assert!(decoded(&encoded(&[result([7, 7])])).is_err());
    let messages = vec![opened(1, Follow::Delegated(Box::new(read))), result([3, 7])];
    let archive = encoded(&messages);
    assert_eq!(decoded(&archive), Ok(messages));
    expect!["f18729c11d1ced37"].assert_eq(&blake3::hash(&archive).to_hex()[..16]);
}

#[test]
fn confirmed_steps_keep_their_layout() {
    let confirmed = |request: Request| Request { is_confirmed: true, ..request };
    let query = || confirmed(Query::Session(session("s")).into());
    let open = TailOpen { session: session("s"), cursor: Seq(3), wants_payloads: false };
    let messages = vec![
        asked(1, query()),
        fenced(query().of_life(Micros(5))),
        opened(2, Follow::Confirmed(open)),
        opened(3, Follow::ConfirmedChanges(Watch::Context(Kind::Context, session("s")))),
    ];
    let archive = encoded(&messages);
    assert_eq!(decoded(&archive), Ok(messages));
    let hide = Command::SetHidden(SetHidden { session: session("s"), hidden: true, at: 0 });
    assert!(decoded(&encoded(&[asked(1, confirmed(hide.into()))])).is_err());
    expect!["c822bfbc05ec1dfe"].assert_eq(&blake3::hash(&archive).to_hex()[..16]);
}

#[test]
fn attempts_keep_their_layout() {
    let bound_to = LeaderTerm { group: GroupId(1), term: 2, committed: 3 };
    let attempt = Box::new(Attempt { bound_to, number: 4 });
    let bound = |command: Command| Request { attempt: Some(attempt.clone()), ..command.into() };
    let hide = SetHidden { session: session("s"), hidden: true, at: 0 };
    let mut messages = vec![
        asked(1, bound(Command::Append(append(Dedupe::Key("key".into())))).of_life(Micros(5))),
        fenced(bound(Command::SetHidden(hide))),
        asked(2, Query::Term(session("s")).into()),
        asked(3, Query::Attempt(session("s"), attempt.clone()).into()),
        replied(2, Reply::Term(bound_to)),
    ];
    let states =
        [AttemptState::Open, AttemptState::Committed, AttemptState::Lost, AttemptState::Forgotten];
    messages.extend(states.map(|state| replied(3, Reply::Attempt(state))));
    let archive = encoded(&messages);
    assert_eq!(decoded(&archive), Ok(messages));
    expect!["e8dc51f3d6290d2e"].assert_eq(&blake3::hash(&archive).to_hex()[..16]);
}

#[test]
fn redactions_keep_their_layout() {
    let archive = encoded(&redaction_samples());
    assert_eq!(decoded(&archive), Ok(redaction_samples()));
    expect!["b13b3de0b224cd0c"].assert_eq(&blake3::hash(&archive).to_hex()[..16]);
    let unsound = SessionRow { redacted: Ranges::of(Seq(0), Seq(1)), ..row("ses_1") };
    let reply = replied(1, Reply::Session(Box::new(unsound)));
    assert!(decoded(&encoded(&[reply])).is_err());
}

#[test]
fn blocks_that_make_no_sense_are_refused() {
    let reply = |blocks, last| replied(2, Reply::Blocks { blocks, last_seq: Seq(last) });
    for message in [
        blocks_at(Place::Newest, 0),
        blocks_at(Place::Newest, BLOCKS_PER_REPLY + 1),
        reply(vec![packed_block(), plain_block()], 9),
        reply(vec![packed_block()], 3),
    ] {
        let archive = encoded(std::slice::from_ref(&message));
        assert!(decoded(&archive).is_err(), "{message:?}");
    }
}

#[test]
fn the_layout_of_a_streams_reply_does_not_change() {
    let digest = blake3::hash(&encoded(&[replied(1, Reply::Stream(stream_reply()))])).to_hex();
    expect!["5a58a9c28907a9db"].assert_eq(&digest[..16]);
}

fn stream_reply() -> StreamReply {
    let (outcome, last_seq) = (StreamOutcome::Taken, Seq(7));
    StreamReply { outcome, created_at: None, last_seq, closed: true, epoch: 2, number: Some(3) }
}

#[test]
fn the_layout_of_later_requests_does_not_change() {
    let list = List {
        cursor: Some("ses_0".into()),
        limit: 100,
        visibility: Visibility::All,
        metadata: vec![("team".into(), "blue".into())],
        ..List::default()
    };
    let tenant_list = |tenant: &str, list: &List| {
        let list = List { tenant: Some(tenant.into()), ..list.clone() };
        asked(5, Query::List(list).into())
    };
    let message = tenant_list("acme", &list);
    let bytes = encoded(std::slice::from_ref(&message));
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    expect!["7365735f307465616d626c7565f8ffffff04000000f4ffffff0400000061636d650005000000000000000000000000010601ceffffff050000006400000002ceffffff0100000001d5ffffff04000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000a4ffffff01000000"].assert_eq(&hex);
    assert_eq!(decoded(&bytes), Ok(vec![message]));
    for unsound in [tenant_list("", &list), tenant_list("acme", &List { limit: 0, ..list.clone() })]
    {
        assert!(decoded(&encoded(&[unsound])).is_err());
    }
}

/// A request of a caller that may not reach all sessions.
fn fenced(request: Request) -> ClientMessage {
    let others = vec!["agent-7".into()];
    let creators = Some(Creators { kind: "user".into(), id: "u1".into(), others });
    let fence = Fence { creators, ..Fence::tenant("acme") };
    asked(5, request.within(fence))
}

#[test]
fn a_fence_goes_with_what_is_about_one_session() {
    let get = || Request::from(Query::Session(session("ses_1")));
    let good = [get(), append(Dedupe::Nothing).into()].map(fenced);
    assert_eq!(decoded(&encoded(&good)).as_deref(), Ok(&good[..]));
    let hex: String = encoded(&[fenced(get())]).iter().map(|byte| format!("{byte:02x}")).collect();
    expect!["61636d657573657275316167656e742d37f9ffffff07000000e7ffffff0400000001e2ffffff04000000deffffff02000000dfffffff010000007365735f3100050000000000000001d0ffffff0100ebffffff050000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000a4ffffff01000000"].assert_eq(&hex);
    let all = fenced(Query::Groups(GroupsPage { first: GroupId(3), count: 2 }).into());
    let nothing = fenced(Append { fragment: "".into(), ..append(Dedupe::Nothing) }.into());
    for bad in [all, nothing] {
        assert!(decoded(&encoded(std::slice::from_ref(&bad))).is_err(), "{bad:?}");
    }
}

#[test]
fn every_cut_is_refused_and_no_flip_does_harm() {
    let whole = encoded(&samples());
    for length in 0..whole.len() {
        assert!(decoded(&whole[..length]).is_err(), "cut at {length}");
    }
    for sample in samples() {
        let whole = encoded(&[sample]);
        for length in 0..whole.len() {
            assert!(decoded(&whole[..length]).is_err(), "cut at {length}");
        }
        for bit in 0..8 * whole.len() {
            let mut bytes = whole.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            let _ = decoded(&bytes);
        }
    }
}

fn text() -> impl Strategy<Value = Box<str>> {
    "\\PC{0,12}".prop_map(Into::into)
}

fn name() -> impl Strategy<Value = SessionId> {
    "\\PC{1,40}".prop_map(|name| SessionId::new(name).unwrap())
}

fn object() -> impl Strategy<Value = Box<str>> {
    "\\PC{0,12}".prop_map(|inner| format!("{{{inner}}}").into())
}

fn principal() -> impl Strategy<Value = Principal> {
    (text(), text(), text()).prop_map(|(tenant_id, id, kind)| Principal { tenant_id, id, kind })
}

fn any_append() -> impl Strategy<Value = Request> {
    let dedupe = prop_oneof![
        ("\\PC{1,12}", 1..=u64::MAX)
            .prop_map(|(id, seq)| Dedupe::Producer(Producer { id: id.into(), seq })),
        text().prop_map(Dedupe::Key),
        Just(Dedupe::Nothing),
    ];
    let given = (name(), "\\PC{1,40}", dedupe, option::of(any::<u64>()), any::<([u8; 16], u64)>());
    given.prop_map(|(session, fragment, dedupe, expected_seq, (fingerprint, at))| {
        let fragment = fragment.into();
        Append { session, fragment, dedupe, expected_seq, fingerprint, at }.into()
    })
}

fn any_patch() -> impl Strategy<Value = Request> {
    let title = prop_oneof![
        Just(TitleChange::Keep),
        Just(TitleChange::Clear),
        text().prop_map(TitleChange::Set)
    ];
    let given = (name(), title, option::of(object()), any::<(Option<u64>, u64)>());
    given.prop_map(|(session, title, metadata, (expected_version, at))| {
        Patch { session, title, metadata, expected_version, at }.into()
    })
}

fn any_list() -> impl Strategy<Value = Request> {
    let visibility =
        prop_oneof![Just(Visibility::Active), Just(Visibility::Hidden), Just(Visibility::All)];
    let cursor = option::of("\\PC{1,12}".prop_map(Box::from));
    let given = (cursor, 1..=LIST_LIMIT_MAX, visibility, vec((text(), text()), 0..4));
    given.prop_map(|(cursor, limit, visibility, metadata)| {
        Query::List(List { cursor, limit, visibility, metadata, ..List::default() }).into()
    })
}

/// Each combination of the fields of a new session.
fn any_creation() -> impl Strategy<Value = Request> {
    let create = (name(), option::of(text()), object(), principal(), any::<u64>());
    let fields = (any::<bool>(), option::of(any::<u32>()), option::of((name(), any::<u64>())));
    (create, fields).prop_map(|((session, title, metadata, creator, at), (closed, ttl, origin))| {
        let start = Start::Empty(Create { session, title, metadata, creator, at });
        let forked_from = origin.map(|(session, seq)| ForkOrigin {
            session,
            created_at: Micros(at),
            seq: Seq(seq),
        });
        let expiry = ttl.map(Expiry::After);
        let fields = OptionalFields { closed, expiry, forked_from, ..OptionalFields::default() };
        CreateSession { start, fields }.into()
    })
}

fn any_request() -> impl Strategy<Value = Request> {
    prop_oneof![
        any_creation(),
        any_append(),
        any_patch(),
        (name(), any::<(bool, u64)>())
            .prop_map(|(session, (hidden, at))| { SetHidden { session, hidden, at }.into() }),
        name().prop_map(|session| Query::Session(session).into()),
        any_list(),
        (name(), any::<u64>(), 1..=PAGE_LIMIT_MAX).prop_map(|(session, cursor, limit)| {
            Query::Events(EventsPage { session, cursor: Seq(cursor), limit }).into()
        }),
        (0..GROUPS_MAX, 1..=GROUPS_PAGE_MAX).prop_map(|(first, count)| {
            Query::Groups(GroupsPage { first: GroupId(first), count }).into()
        }),
    ]
}

fn any_row() -> impl Strategy<Value = SessionRow> {
    let texts = (name(), option::of(text()), object(), principal());
    (texts, any::<(u64, u64, u64, u64, bool)>()).prop_map(|(texts, numbers)| {
        let (id, title, metadata, creator) = texts;
        let (last_seq, created_at, updated_at, version, hidden) = numbers;
        let (last_seq, created_at) = (Seq(last_seq), Micros(created_at));
        let updated_at = Micros(updated_at);
        SessionRow {
            id,
            title,
            metadata,
            creator,
            last_seq,
            created_at,
            updated_at,
            version,
            hidden,
            last_event_at: None,
            closed: false,
            importing: false,
            expires_at: None,
            run: None,
            forked_from: None,
            ttl_seconds: None,
            stream: None,
            redacted: Ranges::default(),
            is_damaged: false,
        }
    })
}

fn any_events(least: usize) -> impl Strategy<Value = Vec<Event>> {
    (1..=u64::MAX - 20, vec(vec(any::<u8>(), 1..30), least..20)).prop_map(|(first, json)| {
        let each = (first..).zip(json);
        each.map(|(seq, json)| Event::new(Seq(seq), json.into())).collect()
    })
}

fn any_refusal() -> impl Strategy<Value = Refusal> {
    let code = prop::sample::select(Code::ALL);
    let given = (code, option::of(text()), any::<Option<u64>>());
    given.prop_map(|(code, message, version)| {
        let usual = Refusal::from(code);
        let message = message.map_or(usual.message, |message| String::from(message).into());
        let current_version = version.filter(|_| code == Code::ExpectedVersionConflict);
        Refusal { code, message, current_version }
    })
}

fn any_leader() -> impl Strategy<Value = Option<MemberId>> {
    option::of(any::<u64>().prop_map(MemberId))
}

fn any_reply() -> impl Strategy<Value = Reply> {
    prop_oneof![
        any_row().prop_map(|row| Reply::Session(Box::new(row))),
        (1..=u64::MAX, any::<(u64, bool, u64)>()).prop_map(|(seq, (more, deduped, archived))| {
            let last_seq = Seq(seq.saturating_add(more));
            let archived_seq = Seq(archived);
            Reply::Appended(Appended { seq: Seq(seq), last_seq, deduped, archived_seq })
        }),
        (vec(any_row(), 0..4), any::<bool>(), vec(0..GROUPS_MAX, 0..9)).prop_map(
            |(mut rows, more, groups)| {
                rows.sort_by(|a, b| a.id.cmp(&b.id));
                rows.dedup_by(|a, b| a.id == b.id);
                Reply::Sessions {
                    rows,
                    more,
                    groups: groups.into_iter().map(|it| GroupId(it).into()).collect(),
                }
            }
        ),
        (any_events(0), any::<u64>()).prop_map(|(events, more)| {
            let last = events.last().map_or(0, |event| event.seq.0);
            Reply::Events { events, last_seq: Seq(last.saturating_add(more)) }
        }),
        any_refusal().prop_map(Reply::from),
        any_leader().prop_map(|leader| Reply::NotLeader { leader }),
    ]
}

fn any_tail_message() -> impl Strategy<Value = TailMessage> {
    let ends = [TailEnd::TooSlow, TailEnd::Unreadable, TailEnd::Lost];
    prop_oneof![
        Just(TailMessage::Opened),
        any_refusal().prop_map(|refusal| TailMessage::Refused(Box::new(refusal))),
        any_leader().prop_map(|leader| TailMessage::Elsewhere { leader }),
        (any_events(1), any::<bool>())
            .prop_map(|(events, replay)| TailMessage::Events { events, replay }),
        prop::sample::select(ends.to_vec()).prop_map(TailMessage::Closed),
    ]
}

fn any_message() -> impl Strategy<Value = ClientMessage> {
    prop_oneof![
        3 => (any::<u64>(), any_request())
            .prop_map(|(ticket, request)| asked(ticket, request)),
        3 => (any::<u64>(), any_reply())
            .prop_map(|(ticket, reply)| replied(ticket, reply)),
        1 => (any::<u64>(), name(), any::<u64>()).prop_map(|(tail, session, cursor)| {
            opened(tail, TailOpen { session, cursor: Seq(cursor), wants_payloads: false }.into())
        }),
        2 => (any::<u64>(), any_tail_message())
            .prop_map(|(tail, message)| delivered(tail, message)),
        1 => (any::<u64>(), 1..=RECORD_BYTES_MAX as u64)
            .prop_map(|(tail, bytes)| credited(tail, bytes)),
        1 => any::<u64>().prop_map(closed),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]

    #[test]
    fn any_messages_come_back(messages in vec(any_message(), 1..8)) {
        let archive = encoded(&messages);
        let read = decoded(&archive);
        prop_assert_eq!(read.as_deref(), Ok(&messages[..]));
    }

    /// An authenticated node that runs another program might send any bytes.
    #[test]
    fn any_bytes_are_read_or_refused(bytes in vec(any::<u8>(), 0..300)) {
        let _ = decoded(&bytes);
    }

    #[test]
    fn bent_archives_do_no_harm(
        messages in vec(any_message(), 1..4),
        bends in vec((any::<prop::sample::Index>(), any::<u8>()), 1..8),
    ) {
        let mut bytes = encoded(&messages);
        for (at, to) in &bends {
            let at = at.index(bytes.len());
            bytes[at] = *to;
        }
        let _ = decoded(&bytes);
    }
}
