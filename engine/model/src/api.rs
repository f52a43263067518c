//! Parts of clients' requests, and the replies of shards. The requests themselves are in
//! [`crate::request`].

mod delegated;
mod event;

use std::cmp::{Ordering, Reverse};

use rkyv::{Archive, Deserialize, Serialize};

use crate::archived::PackedProgress;
use crate::cluster::MemberId;
use crate::command::{Dedupe, Principal};
use crate::context::{ContextReply, Kind, Notice};
use crate::doubling::{HashRange, RangeSet};
use crate::ending::{Deletion, NumberedLife};
use crate::error::{Code, Refusal};
use crate::fence::Creators;
use crate::fork::ForkOrigin;
use crate::history::ContextState;
use crate::ids::{ArchiveId, GroupId, Micros, Placement, Seq, SessionId};
use crate::limits::LIST_LIMIT_DEFAULT;
use crate::packed::Block;
use crate::reconcile::Inventory;
use crate::redaction::{Ranges, Receipt};
use crate::request::{AttemptState, LeaderTerm};
use crate::run::{LinesReply, RunRecord, RunReply};
use crate::stream::{StreamReply, StreamSettings};

pub use delegated::{DelegatedRead, ReadResult};
pub use event::Event;
pub(crate) use event::Outline;

/// Identifies an append that was sent before.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct SentAppend {
    pub session: SessionId,
    /// As in [`Append::dedupe`](crate::command::Append::dedupe). For a batch, that of its last
    /// event, if that has a producer.
    pub dedupe: Dedupe,
    /// The command's fingerprint, or the number of a
    /// [`NumberedChange`](crate::context::NumberedChange). If `dedupe` is nothing, it is a random
    /// number of the node that sent the append.
    pub fingerprint: [u8; 16],
}

/// Which sessions a list shows.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub enum Visibility {
    /// Those that are not hidden.
    Active,
    /// Those that are hidden.
    Hidden,
    /// Both.
    All,
    /// Both, and sessions that have expired but are not deleted yet: they still hold their events.
    WithExpired,
}

/// In which order a list shows sessions.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Default, PartialEq, Eq)]
pub enum ListOrder {
    /// In ascending byte order of their ids.
    #[default]
    ById,
    /// The newest activity first, behind this place or from the beginning.
    Recent(Option<Box<RecentPlace>>),
}

/// A place in a list by activity: right behind the session that was last seen there.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct RecentPlace {
    /// The session's [`SessionRow::active_at`].
    pub active_at: Micros,
    /// Its name.
    pub session: Box<str>,
}

impl RecentPlace {
    /// Whether a session with this activity and name is behind the place.
    pub fn is_before(&self, active_at: Micros, session: &str) -> bool {
        (Reverse(self.active_at), &*self.session) < (Reverse(active_at), session)
    }
}

impl ListOrder {
    /// Which of two sessions comes first.
    pub fn compare(&self, a: &SessionRow, b: &SessionRow) -> Ordering {
        let by_id = || a.id.cmp(&b.id);
        match self {
            ListOrder::ById => by_id(),
            ListOrder::Recent(_) => b.active_at().cmp(&a.active_at()).then_with(by_id),
        }
    }
}

/// One page of sessions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct List {
    /// The last id of the page before, in a list by id; this page starts after it.
    pub cursor: Option<Box<str>>,
    /// Rows to return, in `[1, LIST_LIMIT_MAX]`.
    pub limit: u32,
    /// Whether hidden sessions are included.
    pub visibility: Visibility,
    /// Top-level metadata fields that must all equal these strings.
    pub metadata: Vec<(Box<str>, Box<str>)>,
    /// Only sessions of this tenant; `None` for all.
    pub tenant: Option<Box<str>>,
    /// Those that certain principals of the tenant made; `None` for all.
    pub creators: Option<Box<Creators>>,
    /// Only forks of this session; `None` for all.
    pub forked_from: Option<SessionId>,
    /// Only streams that were made from this one, or from one that was; `None` for all.
    pub descendants_of: Option<SessionId>,
    /// How they are sorted.
    pub order: ListOrder,
    /// Whether the page may have [damaged](SessionRow::is_damaged) rows, where it is refused
    /// otherwise. Other nodes never get this: they heal.
    pub passes_damage: bool,
}

impl Default for List {
    /// The first sessions that are not hidden.
    fn default() -> List {
        List {
            cursor: None,
            limit: LIST_LIMIT_DEFAULT,
            visibility: Visibility::Active,
            metadata: Vec::new(),
            tenant: None,
            creators: None,
            forked_from: None,
            descendants_of: None,
            order: ListOrder::ById,
            passes_damage: false,
        }
    }
}

impl List {
    /// Bytes of the parts whose length a client chooses.
    pub(crate) fn bytes(&self) -> usize {
        let filters = self.metadata.iter().map(|(name, value)| name.len() + value.len());
        let length = |text: &Option<Box<str>>| text.as_ref().map_or(0, |text| text.len());
        let creators = self.creators.as_ref().map_or(0, |creators| creators.bytes());
        let origins = self.forked_from.iter().chain(&self.descendants_of);
        let origins = origins.map(|session| session.as_str().len()).sum::<usize>();
        filters.sum::<usize>() + length(&self.cursor) + length(&self.tenant) + creators + origins
    }
}

/// A request for sessions that are not completely archived.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub struct Unarchived {
    pub archive: ArchiveId,
    /// Sessions to return, at most.
    pub limit: u32,
}

/// Some sessions that are not completely archived, and the totals.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UnarchivedPage {
    /// Some of the sessions. Successive pages go through all of them.
    pub rows: Vec<UnarchivedRow>,
    /// The number of all such sessions.
    pub sessions: u64,
    /// The number of all events that the archive lacks.
    pub events: u64,
}

/// A session that is not completely archived.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnarchivedRow {
    /// The present row of the session. That of an expired session ends with its last archived
    /// event, since no request can read the others.
    pub row: SessionRow,
    /// The life of its id; see [`crate::ending`].
    pub life: u64,
    /// The older API that it belongs to, if any.
    pub kind: Option<Kind>,
    /// The archive has all events up to this seq.
    pub archived_seq: Seq,
    /// Events up to this seq have left the node for another archive, so it cannot write them to
    /// this one.
    pub elsewhere: Seq,
    /// Whether the archive may lack the present title, metadata, visibility or settings. It stays
    /// set until a mark confirms that they are archived.
    pub row_changed: bool,
    /// The state of a context or a conversation beside its log, if that changed or if there is a
    /// record.
    pub context: Option<Box<ContextState>>,
    /// See [`NumberedLife::generation`].
    pub generation: u64,
    /// The session's [record](crate::archived) as of `row.last_seq`. `None` for a keeper, during
    /// an import, and beyond `SESSION_RECORD_BYTES_MAX`.
    pub record: Option<Box<[u8]>>,
    /// `None` until the session has a mark of the layout `packed` in this archive.
    pub progress: Option<PackedProgress>,
    /// The redacted events. Between nodes, `row.redacted` is restored from it.
    pub redacted: Ranges,
}

impl UnarchivedRow {
    pub fn numbered_life(&self) -> NumberedLife {
        NumberedLife::of(&self.row, self.life).with_generation(self.generation)
    }

    /// About how many bytes it uses in memory and on the wire.
    pub fn bytes(&self) -> usize {
        let context = self.context.as_ref().map_or(0, |context| context.bytes());
        self.row.bytes() + context + self.record.as_ref().map_or(0, |record| record.len())
    }
}

/// One page of a session's events, `seq` in `(cursor, cursor + limit]`.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct EventsPage {
    pub session: SessionId,
    /// The last seq that the client has.
    pub cursor: Seq,
    /// Events to return, in `[1, PAGE_LIMIT_MAX]`.
    pub limit: u32,
}

/// One page of a session's events: the newest before a seq.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct EventsBefore {
    pub session: SessionId,
    /// The seq after the page; `None` for the end of the session.
    pub before: Option<Seq>,
    /// Events to return, in `[1, PAGE_LIMIT_MAX]`.
    pub limit: u32,
}

impl EventsBefore {
    /// The same page by its first seq, in a session of this length.
    pub fn in_log(self, last_seq: Seq) -> EventsPage {
        let end =
            self.before.map_or(last_seq.0, |before| before.0.saturating_sub(1).min(last_seq.0));
        let cursor = end.saturating_sub(u64::from(self.limit));
        let limit = u32::try_from(end - cursor).expect("no more than the limit");
        EventsPage { session: self.session, cursor: Seq(cursor), limit }
    }
}

/// Where a page lies.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// It begins after this seq.
    After(Seq),
    /// Its end is before this seq.
    Before(Seq),
    /// Its end is the session's.
    Newest,
}

/// Some of a session's events as the shard stores them, for a reader that unpacks only a part.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct BlocksPage {
    pub session: SessionId,
    pub place: Place,
    /// Blocks to return, in `[1, BLOCKS_PER_REPLY]`.
    pub limit: u32,
}

/// A range of groups, by their numbers.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub struct GroupsPage {
    /// The first group.
    pub first: GroupId,
    /// How many, in `[1, GROUPS_PAGE_MAX]`.
    pub count: u32,
}

/// The state of a group, as its leader reports it.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct GroupRow {
    pub group: GroupId,
    pub leader: MemberId,
    /// The leader's term. Of two rows, the one with the later term is newer.
    pub term: u64,
    /// The last index in the leader's log.
    pub last: u64,
    /// Those who vote.
    pub voters: Vec<MemberId>,
    /// The voters before a membership change that is in progress; empty otherwise.
    pub outgoing: Vec<MemberId>,
    /// Members that receive the log and do not vote.
    pub learners: Vec<MemberId>,
    /// The last index that each of the other members has acknowledged.
    pub matched: Vec<(MemberId, u64)>,
}

/// A shard's reply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// The present state of a session.
    Session(Box<SessionRow>),
    /// The event is in the log, durable on a quorum.
    Appended(Appended),
    /// The same for the events of a batch, in their order.
    AppendedBatch(Vec<Appended>),
    /// Rows of this shard's sessions.
    Sessions {
        /// Rows in id order.
        rows: Vec<SessionRow>,
        /// Whether the shard has more rows after the last one.
        more: bool,
        /// The groups whose sessions are included: those that this shard leads.
        groups: RangeSet,
    },
    /// A page of events.
    Events {
        /// Consecutive events, beginning after the cursor.
        events: Vec<Event>,
        /// The `seq` of the session's newest event.
        last_seq: Seq,
    },
    /// Consecutive blocks at the requested place, ascending. Their packs are not checked.
    Blocks {
        /// Empty if there is no event, or if memory and disk cannot supply the nearest one.
        blocks: Vec<Block>,
        last_seq: Seq,
    },
    /// Those of the requested groups that this shard leads, in the order of their numbers.
    Groups(Vec<GroupRow>),
    /// The reply about a context or a conversation.
    Context(Box<ContextReply>),
    /// Sessions that are not completely archived.
    Unarchived(Box<UnarchivedPage>),
    /// What an archive must hold.
    Inventory(Box<Inventory>),
    /// The session is deleted; its receipt.
    Deletion(Box<Deletion>),
    /// The redactions of a session.
    Redactions(Box<Receipt>),
    /// Events of a run are in the log, and its worker was asked to stop.
    AppendedButStop(Vec<Appended>),
    /// Lines of a stream are in the log.
    Lines(LinesReply),
    /// The outcome of an append to a stream.
    Stream(StreamReply),
    /// The reply to a request about a run.
    Run(Box<RunReply>),
    /// The term in which this shard leads a session's group.
    Term(LeaderTerm),
    /// What the log says about a forwarded command.
    Attempt(AttemptState),
    /// The request was refused.
    Refused(Box<Refusal>),
    /// The request was not carried out here and will not be: this shard does not lead the session's
    /// group. Clients never see this.
    NotLeader {
        /// The group's leader, if it is known here.
        leader: Option<MemberId>,
    },
}

impl Reply {
    /// About how many bytes of memory it uses.
    pub fn bytes(&self) -> usize {
        const FIXED: usize = 256;
        FIXED
            + match self {
                Reply::Session(session) => session.bytes(),
                Reply::Sessions { rows, .. } => rows.iter().map(SessionRow::bytes).sum(),
                Reply::Events { events, .. } => {
                    events.iter().map(|event| event.json.len() + size_of::<Event>()).sum()
                }
                Reply::Blocks { blocks, .. } => blocks.iter().map(Block::held_bytes).sum(),
                Reply::Groups(rows) => rows.iter().map(GroupRow::bytes).sum(),
                Reply::Refused(refusal) => refusal.message.len(),
                Reply::AppendedBatch(events) | Reply::AppendedButStop(events) => {
                    size_of_val(&events[..])
                }
                Reply::Run(reply) => reply.bytes(),
                Reply::Context(answer) => answer.bytes(),
                Reply::Unarchived(page) => page.rows.iter().map(UnarchivedRow::bytes).sum(),
                Reply::Deletion(deletion) => deletion.session.as_str().len(),
                Reply::Inventory(page) => page.bytes(),
                Reply::Redactions(receipt) => receipt.bytes(),
                Reply::Appended(_) | Reply::Lines(_) | Reply::Stream(_) => 0,
                Reply::Term(_) | Reply::Attempt(_) | Reply::NotLeader { .. } => 0,
            }
    }
}

impl GroupRow {
    /// About how many bytes it uses in memory and on the wire.
    pub fn bytes(&self) -> usize {
        let members = self.voters.len() + self.outgoing.len() + self.learners.len();
        size_of::<GroupRow>() + (members + 2 * self.matched.len()) * size_of::<u64>()
    }
}

impl From<Refusal> for Reply {
    fn from(refusal: Refusal) -> Reply {
        Reply::Refused(Box::new(refusal))
    }
}

/// The place of an appended event.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    /// The event's seq; for a retry, that of the first attempt.
    pub seq: Seq,
    /// The `seq` of the session's newest event.
    pub last_seq: Seq,
    /// Whether the event existed already.
    pub deduped: bool,
    /// The archive has all events up to this seq.
    pub archived_seq: Seq,
}

/// A session as clients see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionRow {
    pub id: SessionId,
    pub title: Option<Box<str>>,
    /// A JSON object as text.
    pub metadata: Box<str>,
    /// The principal that created it.
    pub creator: Principal,
    /// The `seq` of its newest event.
    pub last_seq: Seq,
    /// When it was created.
    pub created_at: Micros,
    /// When title, metadata or visibility last changed.
    pub updated_at: Micros,
    /// Counts changes of title and metadata, from 1.
    pub version: u64,
    /// Whether lists hide it.
    pub hidden: bool,
    /// When its newest event was appended; `None` if it has none, or if a node answers that does
    /// not say.
    pub last_event_at: Option<Micros>,
    /// Whether it takes no more events.
    pub closed: bool,
    /// Whether its first events are still being copied or imported.
    pub importing: bool,
    /// When it expires, if it does.
    pub expires_at: Option<Micros>,
    /// After how many seconds without an event it expires, if that is its rule.
    pub ttl_seconds: Option<u32>,
    /// Its active run.
    pub run: Option<Box<RunRecord>>,
    /// Where it begins, if it is a fork.
    pub forked_from: Option<Box<ForkOrigin>>,
    /// What it has as a stream, if it was made as one.
    pub stream: Option<Box<StreamSettings>>,
    /// Its redacted events. A [`SessionChange`] from another node lacks them.
    pub redacted: Ranges,
    /// Whether the row only stands for a session whose record cannot be read. It has the id, and
    /// what decides its place in the list.
    pub is_damaged: bool,
}

impl SessionRow {
    /// The row of a new session without title, metadata or events.
    pub fn new(id: SessionId, creator: Principal, created_at: Micros) -> SessionRow {
        SessionRow {
            id,
            title: None,
            metadata: "{}".into(),
            creator,
            last_seq: Seq(0),
            created_at,
            updated_at: created_at,
            version: 1,
            hidden: false,
            last_event_at: None,
            closed: false,
            importing: false,
            expires_at: None,
            ttl_seconds: None,
            run: None,
            forked_from: None,
            stream: None,
            redacted: Ranges::default(),
            is_damaged: false,
        }
    }

    /// When its newest event was appended, else when it was made.
    pub fn active_at(&self) -> Micros {
        self.last_event_at.unwrap_or(self.created_at)
    }

    /// Roughly what the row holds in memory, and takes on the wire.
    pub fn bytes(&self) -> usize {
        const FIXED: usize = 256;
        let title = self.title.as_ref().map_or(0, |title| title.len());
        let run = self.run.as_ref().map_or(0, |run| run.bytes());
        let stream = self.stream.as_ref().map_or(0, |stream| stream.bytes());
        let texts = self.id.as_str().len() + title + self.metadata.len();
        FIXED + texts + run + stream + self.redacted.bytes()
    }
}

/// Opens a tail: a session's events after a cursor, and all later ones.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct TailOpen {
    pub session: SessionId,
    /// The last seq that the client has; 0 for all events.
    pub cursor: Seq,
    /// Whether the reader shows only payloads, so that events need no JSON; see [`Event`].
    /// Another node does not learn this, and sends JSON.
    #[rkyv(with = rkyv::with::Skip)]
    pub wants_payloads: bool,
}

/// What a client follows.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub enum Follow {
    /// A session's events.
    Events(TailOpen),
    /// Changes of sessions, from now on.
    Changes(Watch),
    /// A session's events, as a [later step](crate::request::Request::is_confirmed) of a read.
    Confirmed(TailOpen),
    /// The [result](TailMessage::Result) of a read, and then its tail if it has one.
    Delegated(Box<DelegatedRead>),
    /// Changes, as a later step of a read.
    ConfirmedChanges(Watch),
}

impl Follow {
    /// The same without a heartbeat round, if it has such a form.
    #[must_use]
    pub fn confirmed(self) -> Follow {
        match self {
            Follow::Events(open) => Follow::Confirmed(open),
            Follow::Changes(watch) => Follow::ConfirmedChanges(watch),
            Follow::Confirmed(_) | Follow::ConfirmedChanges(_) | Follow::Delegated(_) => self,
        }
    }

    /// `None` for a tail of events.
    pub fn watch(&self) -> Option<&Watch> {
        match self {
            Follow::Changes(watch) | Follow::ConfirmedChanges(watch) => Some(watch),
            Follow::Events(_) | Follow::Confirmed(_) | Follow::Delegated(_) => None,
        }
    }

    /// A hash slot of the sessions that it concerns.
    pub fn hash_slot(&self, placement: Placement) -> u32 {
        match self {
            Follow::Events(open) | Follow::Confirmed(open) => {
                placement.hash_slot(open.session.as_str())
            }
            Follow::Delegated(read) => placement.hash_slot(read.session.as_str()),
            Follow::Changes(watch) | Follow::ConfirmedChanges(watch) => watch.hash_slot(placement),
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        match self {
            Follow::Events(open) | Follow::Confirmed(open) => open.session.as_str().len(),
            Follow::Delegated(read) => read.session.as_str().len() + read.request.len(),
            Follow::Changes(watch) | Follow::ConfirmedChanges(watch) => match watch {
                Watch::Context(_, session) => session.as_str().len(),
                Watch::Group(_) | Watch::Activity(_) => 0,
            },
        }
    }
}

impl From<TailOpen> for Follow {
    fn from(open: TailOpen) -> Follow {
        Follow::Events(open)
    }
}

impl From<Watch> for Follow {
    fn from(watch: Watch) -> Follow {
        Follow::Changes(watch)
    }
}

/// Opens a watch: changes from now on. There is no replay: a watch that may have missed a change
/// ends.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Watch {
    /// Changes of the sessions of a group. If the group splits, the watch goes on for both halves.
    Group(HashRange),
    /// Changes of a context or a conversation, whether or not it exists yet.
    Context(Kind, SessionId),
    /// The changes of a group's sessions, and their activity.
    Activity(HashRange),
}

impl Watch {
    /// A hash slot of the sessions that it concerns.
    pub fn hash_slot(&self, placement: Placement) -> u32 {
        match self {
            Watch::Group(range) | Watch::Activity(range) => range.group.0,
            Watch::Context(_, session) => placement.hash_slot(session.as_str()),
        }
    }

    /// The sessions that it concerns, unless it is one alone.
    pub fn range(&self) -> Option<HashRange> {
        match self {
            Watch::Group(range) | Watch::Activity(range) => Some(*range),
            Watch::Context(..) => None,
        }
    }
}

/// A change that watches report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SessionChange {
    /// The session was created.
    Created(SessionRow),
    /// Its title or metadata changed.
    Updated(SessionRow),
    /// The session was hidden or shown again.
    Hidden(SessionRow),
    /// Events were appended. Only watches of activity report this, at most once a second for each
    /// session.
    Active(Activity),
    /// The session takes no more events. Only watches of activity report this and the next one.
    Closed(Activity),
    /// The session was deleted.
    Deleted(Activity),
}

/// The newest event of a session.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Activity {
    pub session: SessionId,
    /// The principal that created it.
    pub creator: Principal,
    /// The `seq` of its newest event.
    pub last_seq: Seq,
    /// When that was appended.
    pub last_event_at: Micros,
}

impl SessionChange {
    /// The session that has changed.
    pub fn session(&self) -> &SessionId {
        match self {
            SessionChange::Created(row)
            | SessionChange::Updated(row)
            | SessionChange::Hidden(row) => &row.id,
            SessionChange::Active(activity)
            | SessionChange::Closed(activity)
            | SessionChange::Deleted(activity) => &activity.session,
        }
    }

    /// The principal that created the session.
    pub fn creator(&self) -> &Principal {
        match self {
            SessionChange::Created(row)
            | SessionChange::Updated(row)
            | SessionChange::Hidden(row) => &row.creator,
            SessionChange::Active(activity)
            | SessionChange::Closed(activity)
            | SessionChange::Deleted(activity) => &activity.creator,
        }
    }

    /// About how many bytes it uses in memory and on the wire.
    pub fn bytes(&self) -> usize {
        match self {
            SessionChange::Created(row)
            | SessionChange::Updated(row)
            | SessionChange::Hidden(row) => row.bytes(),
            SessionChange::Active(activity)
            | SessionChange::Closed(activity)
            | SessionChange::Deleted(activity) => activity.session.as_str().len() + 256,
        }
    }
}

/// Why a tail cannot continue directly after its cursor.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub enum GapReason {
    /// The cursor is beyond the session's newest event, so it does not belong to the present
    /// session.
    ResumeInvalidated,
    /// The events after it no longer exist.
    CursorExpired,
}

impl GapReason {
    /// The name that clients read.
    pub fn name(self) -> &'static str {
        match self {
            GapReason::ResumeInvalidated => Code::ResumeInvalidated.name(),
            GapReason::CursorExpired => "cursor_expired",
        }
    }
}

/// Tells a client that events after its cursor are missing.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub struct Gap {
    pub reason: GapReason,
    /// The client's cursor.
    pub from: Seq,
    /// The cursor after which the tail continues.
    pub next: Seq,
    /// The archive has all events up to this seq.
    pub archived_seq: Seq,
    /// The first event that can be read; `last_seq + 1` if there is none.
    pub earliest: Seq,
}

/// A message of a tail. The order is: `Opened`, `Refused` or `Elsewhere`, then perhaps `Gap`, then
/// events, then perhaps `Closed`. A watch gets changes in place of events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TailMessage {
    /// The session exists, and its events follow.
    Opened,
    /// The tail was refused.
    Refused(Box<Refusal>),
    /// The tail cannot be served here: this node does not hold the session, or cannot prove that
    /// its state is current. Clients never see this.
    Elsewhere {
        /// The leader of the session's group, if it is known here.
        leader: Option<MemberId>,
    },
    /// Events in seq order, directly after the last one that was sent.
    Events {
        /// The events; at least one.
        events: Vec<Event>,
        /// Whether they were in the log before the tail had caught up.
        replay: bool,
    },
    /// The tail has ended, for this reason.
    Closed(TailEnd),
    /// A session has changed, for a watch.
    Change(Box<SessionChange>),
    /// Events after the cursor are missing. The tail continues after another cursor.
    Gap(Box<Gap>),
    /// The watched context or conversation has changed.
    Notice(Box<Notice>),
    /// What a delegated read gets in place of `Opened`.
    Result(Box<ReadResult>),
}

impl TailMessage {
    /// About how many bytes of memory it uses besides its fixed part.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            TailMessage::Events { events, .. } => {
                events.iter().map(|event| event.json.len() + size_of_val(event)).sum()
            }
            TailMessage::Result(result) => result.bytes(),
            message => usize::try_from(message.window_bytes()).expect("it is in memory"),
        }
    }

    /// Bytes that it takes of its tail's window until the connection has written it.
    pub fn window_bytes(&self) -> u64 {
        match self {
            TailMessage::Events { events, .. } => {
                events.iter().map(|event| event.json_bytes() as u64).sum()
            }
            TailMessage::Change(change) => change.bytes() as u64,
            TailMessage::Notice(notice) => match &**notice {
                Notice::Added(_, json) => json.len() as u64,
                Notice::Began(_) | Notice::Compacted(_) | Notice::Tombstoned(_) => 0,
            },
            TailMessage::Opened
            | TailMessage::Refused(_)
            | TailMessage::Elsewhere { .. }
            | TailMessage::Gap(_)
            | TailMessage::Result(_)
            | TailMessage::Closed(_) => 0,
        }
    }
}

/// Why a shard ended a tail.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub enum TailEnd {
    /// The connection took longer than `TAIL_STALL_SECONDS` to write its messages.
    TooSlow,
    /// Events after the cursor could not be read; the client resumes from its cursor.
    Unreadable,
    /// The node that served it is gone; the client resumes from its cursor.
    Lost,
    /// All events were sent, and the session takes no more.
    SessionClosed,
    /// The session was deleted.
    SessionDeleted,
}
