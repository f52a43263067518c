//! The format of replies from shards, as an archive that is read in place. Sessions' rows are
//! archived as in `rows`. The order of variants and fields is the layout; golden bytes in the tests
//! detect accidental changes.

use std::collections::BTreeSet;

use bytes::{Bytes, BytesMut};
use model::api::{
    Appended, ArchivedAppended, ArchivedGroupRow, Event, Gap, GroupRow, ReadResult, Reply,
    SessionRow, TailEnd, TailMessage,
};
use model::cluster::MemberId;
use model::command::owned;
use model::context::{ContextReply, Notice};
use model::doubling::{HashRange, RangeSet};
use model::ending::Deletion;
use model::error::{Code, Refusal};
use model::ids::{Micros, Seq, SessionId};
use model::limits::{
    BATCH_EVENTS_MAX, BLOCKS_PER_REPLY, GROUP_MEMBERS_MAX, GROUPS_MAX, GROUPS_PAGE_MAX,
    LIST_LIMIT_MAX, PAGE_LIMIT_MAX,
};
use model::packed::Block;
use model::redaction::{Ranges, Receipt};
use model::request::{AttemptState, LeaderTerm};
use model::run::{LinesReply, RunReply};
use model::stream::StreamReply;
use rkyv::with::{InlineAsBox, Map};
use rkyv::{Archive, Archived, Serialize};

use super::blocks::{WireBlock, block};
use super::rows::{self, ArchivedWireRow, WireChange, WireRecordPage, WireRow};

/// The size of a session's row in protocol 3.
const RETIRED_ROW_BYTES: usize = 82;

#[derive(Debug, Archive, Serialize)]
pub(crate) enum WireReply<'a> {
    /// A reply of protocol 3. As the largest variant it sets the size of all.
    #[expect(dead_code, reason = "it keeps the numbers of the later variants")]
    RetiredSession([u8; RETIRED_ROW_BYTES]),
    Appended(Appended),
    #[expect(dead_code, reason = "it keeps the numbers of the later variants")]
    RetiredSessions,
    Events {
        events: WireEvents<'a>,
        last_seq: Seq,
    },
    Refused(WireRefusal<'a>),
    NotLeader {
        leader: Option<MemberId>,
    },
    Groups(#[rkyv(with = InlineAsBox)] &'a [GroupRow]),
    AppendedBatch(#[rkyv(with = InlineAsBox)] &'a [Appended]),
    Context(#[rkyv(with = InlineAsBox)] &'a ContextReply),
    Row(Box<WireRow<'a>>),
    /// A node of 0.7.0 sends it instead of `Listed` until its cluster has recorded protocol 7.
    #[expect(dead_code, reason = "it is only received")]
    Rows {
        rows: Box<[WireRow<'a>]>,
        more: bool,
        groups: Box<[HashRange]>,
    },
    Deletion(#[rkyv(with = InlineAsBox)] &'a Deletion),
    AppendedButStop(#[rkyv(with = InlineAsBox)] &'a [Appended]),
    Run(#[rkyv(with = InlineAsBox)] &'a RunReply),
    Lines(LinesReply),
    Stream(StreamReply),
    StreamOfLife(StreamReply, Micros),
    Blocks {
        blocks: Vec<WireBlock<'a>>,
        last_seq: Seq,
    },
    /// The reply to a query for a session's record.
    Record(Box<WireRecordPage<'a>>),
    Redactions(#[rkyv(with = InlineAsBox)] &'a Receipt),
    /// A row with redacted events.
    RedactedRow(Box<WireRow<'a>>, #[rkyv(with = InlineAsBox)] &'a Ranges),
    /// The same as `Rows` if some have redacted events, with the ranges of each row.
    #[expect(dead_code, reason = "it is only received")]
    RedactedRows {
        rows: Box<[WireRow<'a>]>,
        more: bool,
        groups: Box<[HashRange]>,
        #[rkyv(with = Map<InlineAsBox>)]
        redacted: Vec<&'a Ranges>,
    },
    /// Rows with the redacted ranges of each, and the bitmaps of a [`RangeSet`].
    Listed {
        rows: Box<[WireRow<'a>]>,
        more: bool,
        #[rkyv(with = InlineAsBox)]
        bitmaps: &'a [Vec<u64>],
        #[rkyv(with = Map<InlineAsBox>)]
        redacted: Vec<&'a Ranges>,
    },
    Term(LeaderTerm),
    Attempt(AttemptState),
}

#[derive(Debug, Archive, Serialize)]
pub(crate) enum WireTail<'a> {
    Opened,
    Refused(WireRefusal<'a>),
    Elsewhere {
        leader: Option<MemberId>,
    },
    Events {
        events: WireEvents<'a>,
        replay: bool,
    },
    Closed(TailEnd),
    #[expect(dead_code, reason = "it keeps the numbers of the later variants")]
    RetiredChange,
    Gap(#[rkyv(with = InlineAsBox)] &'a Gap),
    Notice(#[rkyv(with = InlineAsBox)] &'a Notice),
    ChangedRow(Box<WireChange<'a>>),
    Result(Box<WireResult<'a>>),
}

#[derive(Debug, Archive, Serialize)]
pub(crate) struct WireResult<'a> {
    #[rkyv(with = InlineAsBox)]
    summary: &'a str,
    row: Option<WireResultRow<'a>>,
    seqs: Vec<Seq>,
    #[rkyv(with = Map<InlineAsBox>)]
    events: Vec<&'a [u8]>,
    #[rkyv(with = Map<InlineAsBox>)]
    body: Vec<&'a [u8]>,
    tail_cursor: Option<Seq>,
}

#[derive(Debug, Archive, Serialize)]
struct WireResultRow<'a> {
    row: Box<WireRow<'a>>,
    #[rkyv(with = InlineAsBox)]
    redacted: &'a Ranges,
}

/// Events with consecutive seqs, beginning with `first`, which is 0 if there are none.
#[derive(Debug, Archive, Serialize)]
pub(crate) struct WireEvents<'a> {
    first: Seq,
    #[rkyv(with = Map<InlineAsBox>)]
    json: Vec<&'a [u8]>,
}

/// The code is sent by its name, which is part of the public API; its position in the table is not.
#[derive(Debug, Archive, Serialize)]
pub(crate) struct WireRefusal<'a> {
    #[rkyv(with = InlineAsBox)]
    code: &'a str,
    #[rkyv(with = InlineAsBox)]
    message: &'a str,
    current_version: Option<u64>,
}

impl<'a> WireReply<'a> {
    pub(crate) fn new(reply: &'a Reply) -> WireReply<'a> {
        match reply {
            Reply::Session(row) if !row.redacted.is_empty() => {
                WireReply::RedactedRow(boxed_row(row), &row.redacted)
            }
            Reply::Sessions { rows, more, groups } => {
                let redacted = rows.iter().map(|row| &row.redacted).collect();
                WireReply::Listed {
                    rows: rows.iter().map(WireRow::from).collect(),
                    more: *more,
                    bitmaps: groups.bitmaps(),
                    redacted,
                }
            }
            Reply::Redactions(receipt) => WireReply::Redactions(receipt),
            Reply::Session(row) => WireReply::Row(boxed_row(row)),
            Reply::Appended(appended) => WireReply::Appended(*appended),
            Reply::Events { events, last_seq } => {
                WireReply::Events { events: events[..].into(), last_seq: *last_seq }
            }
            Reply::Blocks { blocks, last_seq } => WireReply::Blocks {
                blocks: blocks.iter().map(Into::into).collect(),
                last_seq: *last_seq,
            },
            Reply::Refused(refusal) => WireReply::Refused((&**refusal).into()),
            Reply::NotLeader { leader } => WireReply::NotLeader { leader: *leader },
            Reply::Groups(rows) => WireReply::Groups(rows),
            Reply::AppendedBatch(receipts) => WireReply::AppendedBatch(receipts),
            Reply::Context(answer) => WireReply::Context(answer),
            Reply::Deletion(deletion) => WireReply::Deletion(deletion),
            Reply::AppendedButStop(receipts) => WireReply::AppendedButStop(receipts),
            Reply::Run(reply) => WireReply::Run(reply),
            Reply::Term(term) => WireReply::Term(*term),
            Reply::Attempt(state) => WireReply::Attempt(*state),
            Reply::Lines(reply) => WireReply::Lines(*reply),
            Reply::Stream(reply) => match reply.created_at {
                Some(at) => WireReply::StreamOfLife(*reply, at),
                None => WireReply::Stream(*reply),
            },
            Reply::Unarchived(page) => WireReply::Record(Box::new(WireRecordPage::from(&**page))),
            Reply::Inventory(_) => unreachable!("validation refuses its query"),
        }
    }
}

fn boxed_row(row: &SessionRow) -> Box<WireRow<'_>> {
    Box::new(row.into())
}

impl<'a> From<&'a TailMessage> for WireTail<'a> {
    fn from(message: &'a TailMessage) -> WireTail<'a> {
        match message {
            TailMessage::Opened => WireTail::Opened,
            TailMessage::Refused(refusal) => WireTail::Refused((&**refusal).into()),
            TailMessage::Elsewhere { leader } => WireTail::Elsewhere { leader: *leader },
            TailMessage::Events { events, replay } => {
                WireTail::Events { events: events[..].into(), replay: *replay }
            }
            TailMessage::Closed(end) => WireTail::Closed(*end),
            TailMessage::Change(change) => {
                WireTail::ChangedRow(Box::new(WireChange::from(&**change)))
            }
            TailMessage::Gap(gap) => WireTail::Gap(gap),
            TailMessage::Notice(notice) => WireTail::Notice(notice),
            TailMessage::Result(result) => WireTail::Result(Box::new(WireResult {
                summary: &result.summary,
                row: result
                    .row
                    .as_deref()
                    .map(|row| WireResultRow { row: boxed_row(row), redacted: &row.redacted }),
                seqs: result.events.iter().map(|event| event.seq).collect(),
                events: result.events.iter().map(|event| &event.json[..]).collect(),
                body: result.body.iter().map(|piece| &piece[..]).collect(),
                tail_cursor: result.tail_cursor,
            })),
        }
    }
}

impl<'a> From<&'a [Event]> for WireEvents<'a> {
    fn from(events: &'a [Event]) -> WireEvents<'a> {
        let joined = events.windows(2).all(|pair| pair[0].seq.next() == pair[1].seq);
        assert!(joined, "events that go together have no hole");
        WireEvents {
            first: events.first().map_or(Seq(0), |event| event.seq),
            json: events.iter().map(|event| &event.json[..]).collect(),
        }
    }
}

impl<'a> From<&'a Refusal> for WireRefusal<'a> {
    fn from(refusal: &'a Refusal) -> WireRefusal<'a> {
        let Refusal { code, message, current_version } = refusal;
        WireRefusal { code: code.name(), message, current_version: *current_version }
    }
}

/// `None` if the value is invalid, here and below.
pub(crate) fn reply(wire: &ArchivedWireReply<'_>) -> Option<Reply> {
    use ArchivedWireReply as W;
    Some(match wire {
        W::RetiredSession(_) | W::RetiredSessions => return None,
        W::Row(row) => Reply::Session(Box::new(session_row(row)?)),
        W::Appended(appended) => Reply::Appended(receipt(appended)?),
        W::AppendedBatch(wire) => Reply::AppendedBatch(receipts(wire)?),
        W::AppendedButStop(wire) => Reply::AppendedButStop(receipts(wire)?),
        W::Run(reply) => Reply::Run(Box::new(owned(&**reply))),
        W::Term(term) => Reply::Term(owned(term)),
        W::Attempt(state) => Reply::Attempt(owned(state)),
        W::Lines(reply) => Reply::Lines(owned(reply)),
        W::Stream(reply) => Reply::Stream(owned(reply)),
        W::StreamOfLife(reply, at) => {
            Reply::Stream(StreamReply { created_at: Some(owned(at)), ..owned(reply) })
        }
        W::Rows { rows, more, groups } => {
            let rows: Option<Vec<SessionRow>> = rows.iter().map(session_row).collect();
            sessions(rows?, *more, range_set(groups)?)?
        }
        W::Events { events: wire, last_seq } => {
            let (events, last_seq): (Vec<Event>, Seq) = (events(wire)?, owned(last_seq));
            let known_to = events.last().map_or(Seq(0), |event| event.seq);
            if (PAGE_LIMIT_MAX as usize) < events.len() || last_seq < known_to {
                return None;
            }
            Reply::Events { events, last_seq }
        }
        W::Blocks { blocks, last_seq } => {
            let blocks: Vec<Block> = blocks.iter().map(block).collect::<Option<_>>()?;
            let is_sound = blocks.len() <= BLOCKS_PER_REPLY as usize
                && blocks.windows(2).all(|pair| pair[0].last().next() == pair[1].first())
                && blocks.last().is_none_or(|block| block.last() <= owned(last_seq));
            is_sound.then(|| Reply::Blocks { blocks, last_seq: owned(last_seq) })?
        }
        W::Refused(wire) => Reply::Refused(Box::new(refusal(wire)?)),
        W::NotLeader { leader } => Reply::NotLeader { leader: owned(leader) },
        W::Groups(rows) => {
            let in_order = rows.is_sorted_by(|a, b| a.group.0 < b.group.0);
            if (GROUPS_PAGE_MAX as usize) < rows.len() || !in_order {
                return None;
            }
            Reply::Groups(rows.iter().map(group_row).collect::<Option<Vec<GroupRow>>>()?)
        }
        W::Record(page) => Reply::Unarchived(Box::new(rows::record_page(page)?)),
        W::Redactions(receipt) => {
            let receipt: Receipt = owned(&**receipt);
            let is_sound = receipt.ranges.is_sound() && receipt.pending.is_sound();
            is_sound.then(|| Reply::Redactions(Box::new(receipt)))?
        }
        W::RedactedRow(row, redacted) => Reply::Session(Box::new(redacted_row(row, redacted)?)),
        W::RedactedRows { rows, more, groups, redacted } => {
            sessions(redacted_rows(rows, redacted)?, *more, range_set(groups)?)?
        }
        W::Listed { rows, more, bitmaps, redacted } => {
            let groups = RangeSet::from_bitmaps(bitmaps.iter().map(owned).collect())?;
            sessions(redacted_rows(rows, redacted)?, *more, groups)?
        }
        W::Context(answer) => Reply::Context(Box::new(owned(&**answer))),
        W::Deletion(deletion) => Reply::Deletion(Box::new(owned(&**deletion))),
    })
}

fn receipts(wire: &[ArchivedAppended]) -> Option<Vec<Appended>> {
    let is_sound = (1..=BATCH_EVENTS_MAX).contains(&wire.len());
    wire.iter().map(receipt).collect::<Option<_>>().filter(|_| is_sound)
}

fn receipt(wire: &ArchivedAppended) -> Option<Appended> {
    let appended: Appended = owned(wire);
    (appended.seq != Seq(0) && appended.seq <= appended.last_seq).then_some(appended)
}

fn group_row(wire: &ArchivedGroupRow) -> Option<GroupRow> {
    let lists = [&wire.voters, &wire.outgoing, &wire.learners];
    let few = lists.iter().all(|list| list.len() <= GROUP_MEMBERS_MAX)
        && wire.matched.len() <= GROUP_MEMBERS_MAX;
    (few && wire.group.0 < GROUPS_MAX).then(|| owned(wire))
}

/// A page of sessions, each once.
fn sessions(rows: Vec<SessionRow>, more: bool, groups: RangeSet) -> Option<Reply> {
    let ids: BTreeSet<&SessionId> = rows.iter().map(|row| &row.id).collect();
    let is_sound = rows.len() <= LIST_LIMIT_MAX as usize && ids.len() == rows.len();
    is_sound.then_some(Reply::Sessions { rows, more, groups })
}

fn range_set(wire: &[Archived<HashRange>]) -> Option<RangeSet> {
    let checked = |range: HashRange| {
        let is_sound =
            range.group.0 < GROUPS_MAX && u32::from(range.doublings) <= GROUPS_MAX.ilog2();
        is_sound.then_some(range)
    };
    wire.iter().map(|range| checked(owned(range))).collect()
}

fn redacted_rows(
    rows: &[ArchivedWireRow<'_>],
    redacted: &[Archived<Box<Ranges>>],
) -> Option<Vec<SessionRow>> {
    let both = (rows.len() == redacted.len()).then(|| rows.iter().zip(redacted))?;
    // Collecting into an `Option` would grow the vector in steps, and rows are large.
    let mut all = Vec::with_capacity(rows.len());
    for (row, ranges) in both {
        all.push(redacted_row(row, ranges)?);
    }
    Some(all)
}

fn session_row(wire: &ArchivedWireRow<'_>) -> Option<SessionRow> {
    rows::row(wire, Ranges::default())
}

fn redacted_row(wire: &ArchivedWireRow<'_>, redacted: &Archived<Ranges>) -> Option<SessionRow> {
    rows::row(wire, rows::ranges(redacted)?)
}

pub(crate) fn tail_message(wire: &ArchivedWireTail<'_>) -> Option<TailMessage> {
    use ArchivedWireTail as W;
    Some(match wire {
        W::Opened => TailMessage::Opened,
        W::Refused(wire) => TailMessage::Refused(Box::new(refusal(wire)?)),
        W::Elsewhere { leader } => TailMessage::Elsewhere { leader: owned(leader) },
        W::Events { events: wire, replay } => {
            let events = events(wire)?;
            if events.is_empty() {
                return None;
            }
            TailMessage::Events { events, replay: *replay }
        }
        W::Closed(end) => TailMessage::Closed(owned(end)),
        W::RetiredChange => return None,
        W::ChangedRow(change) => TailMessage::Change(Box::new(rows::change(change)?)),
        W::Result(result) => TailMessage::Result(Box::new(read_result(result)?)),
        W::Gap(gap) => TailMessage::Gap(Box::new(owned(&**gap))),
        W::Notice(notice) => TailMessage::Notice(Box::new(owned(&**notice))),
    })
}

fn read_result(wire: &ArchivedWireResult<'_>) -> Option<ReadResult> {
    let seqs: Vec<Seq> = owned(&wire.seqs);
    if seqs.len() != wire.events.len() || !seqs.is_sorted_by(|a, b| a < b) {
        return None;
    }
    let row = match wire.row.as_ref() {
        Some(wire) => Some(Box::new(redacted_row(&wire.row, &wire.redacted)?)),
        None => None,
    };
    Some(ReadResult {
        summary: (*wire.summary).into(),
        row,
        events: copied(&wire.events).zip(seqs).map(|(json, seq)| Event::new(seq, json)).collect(),
        body: copied(&wire.body).collect(),
        tail_cursor: owned(&wire.tail_cursor),
    })
}

/// The copies share one allocation: they arrived together, and go to one client.
fn copied(pieces: &[Archived<Box<[u8]>>]) -> impl Iterator<Item = Bytes> {
    let mut joined = BytesMut::with_capacity(pieces.iter().map(|piece| piece.len()).sum());
    pieces.iter().for_each(|piece| joined.extend_from_slice(piece));
    let mut rest = joined.freeze();
    pieces.iter().map(move |piece| rest.split_to(piece.len()))
}

fn events(wire: &ArchivedWireEvents<'_>) -> Option<Vec<Event>> {
    let first = wire.first.0.to_native();
    // The seq after the last one must fit, too.
    first.checked_add(wire.json.len() as u64)?;
    let sound =
        wire.json.is_empty() == (first == 0) && wire.json.iter().all(|json| !json.is_empty());
    if !sound {
        return None;
    }
    Some(copied(&wire.json).zip(first..).map(|(json, seq)| Event::new(Seq(seq), json)).collect())
}

fn refusal(wire: &ArchivedWireRefusal<'_>) -> Option<Refusal> {
    let code = Code::ALL.iter().copied().find(|code| code.name() == &*wire.code)?;
    let current_version = wire.current_version.as_ref().map(|version| version.to_native());
    let has_version = [Code::ExpectedVersionConflict, Code::Conflict].contains(&code);
    if current_version.is_some() && !has_version {
        return None;
    }
    let message = match &*wire.message {
        usual if usual == code.message() => code.message().into(),
        other => other.to_owned().into(),
    };
    Some(Refusal { code, message, current_version })
}
