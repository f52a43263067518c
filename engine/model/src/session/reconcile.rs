//! What a node asks its own shards when it compares itself with its archive, or searches its
//! replicas for what no list has. None of this is stored or sent to another node's shards.

use rkyv::{Archive, Deserialize, Serialize};

use crate::command::Principal;
use crate::context::Kind;
use crate::doubling::HashRange;
use crate::ending::NumberedLife;
use crate::ids::{ArchiveId, Micros, Seq, SessionId};
use crate::life::Life;
use crate::redaction::Ranges;

/// Answered by [`Reply::Inventory`](crate::api::Reply::Inventory).
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub enum Reconcile {
    /// A page of what an archive must hold for the shard's replicas.
    Inventory(ArchiveId, Cursor),
    /// Replaces the shard's hold. The reply is an empty page.
    Hold(Hold),
    /// Looks for damage in a session's record on a single node, which no replica can heal. The
    /// reply is an empty page once the remedy is durable, and `SessionNotFound` without damage.
    Damaged(SessionId, Option<Remedy>),
    /// One step of a search. The reply has only `contexts`.
    Contexts(Box<ContextSearch>),
}

/// A search for the contexts and conversations of one group. No index has them, so it reads all
/// records.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct ContextSearch {
    pub range: HashRange,
    pub from: RecordCursor,
    /// Top-level metadata fields that must all equal these strings.
    pub metadata: Vec<(Box<str>, Box<str>)>,
}

/// A place in the order of records. The default one precedes them all.
#[derive(
    Archive,
    Serialize,
    Deserialize,
    Debug,
    Clone,
    Default,
    PartialEq,
    Eq,
    serde::Serialize,
    serde::Deserialize,
)]
pub struct RecordCursor {
    /// The position of a hash slot.
    pub position: u32,
    pub id: Vec<u8>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ContextsPage {
    pub found: Vec<(Kind, SessionId)>,
    /// `None` after the group's last record.
    pub next: Option<RecordCursor>,
}

/// What takes the place of a record that cannot be read.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub enum Remedy {
    /// The session's deletion.
    Delete(KnownSession),
    /// Nothing, so that a restore can follow. Forks keep an importing session without events.
    Restore(KnownSession),
}

/// What an archive knows of a session whose record cannot be read.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct KnownSession {
    pub created_at: Micros,
    pub generation: u64,
    pub creator: Principal,
    pub last_seq: Seq,
}

/// Where a page of the inventory begins. `None` is the first page of its kind.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub enum Cursor {
    Deletions(Option<Box<[u8]>>),
    Sessions(Option<Box<[u8]>>),
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Inventory {
    /// Deleted sessions, and when they were deleted.
    pub deletions: Vec<(NumberedLife, Micros)>,
    pub sessions: Vec<Reliance>,
    /// `None` after the last page of its kind.
    pub next: Option<Cursor>,
    pub contexts: ContextsPage,
}

/// How one replica of a session relies on archives.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reliance {
    pub life: Life,
    /// Whether the session's marks refer to the archive.
    pub is_marked: bool,
    /// Its own events that the replica has evicted to the archive.
    pub evicted: Ranges,
    /// The replica can read all later events without an archive, also those that a fork shares.
    pub local_after: Seq,
    /// Another archive to which it has evicted events, unless the settings declare that one lost.
    pub absent: Option<ArchiveId>,
}

/// What a node refuses because its archive may be newer than its data directory.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub enum Hold {
    /// All reads and writes.
    All,
    /// All writes, since too many sessions are behind to name them.
    Writes,
    /// Writes to these sessions, until each has reached its tip. They are sorted by id.
    Sessions(Vec<Tip>),
}

/// The newest state that an archive has of a session.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Tip {
    pub session: SessionId,
    pub created_at: Micros,
    pub last_seq: Seq,
    pub updated_at: Micros,
    pub expires_at: Option<Micros>,
}

/// How an operator overrules a comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// The evicted events that the archive lacks are gone for good, and so is a former archive.
    AcceptLoss,
    /// The node continues from its own state, whatever the archive has.
    SkipComparison,
}

impl Hold {
    pub const NONE: Hold = Hold::Sessions(Vec::new());
}

impl Tip {
    /// Whether a state of the session lacks events or changes that the archive has.
    pub fn is_ahead_of(&self, last_seq: Seq, updated_at: Micros) -> bool {
        last_seq < self.last_seq || updated_at < self.updated_at
    }
}

impl Inventory {
    pub(crate) fn bytes(&self) -> usize {
        let deleted = self.deletions.iter().map(|(life, _)| life.session());
        let ids = deleted.chain(self.sessions.iter().map(|it| &it.life.session));
        let ids = ids.chain(self.contexts.found.iter().map(|(_, id)| id));
        ids.map(|id| size_of::<Reliance>() + id.as_str().len()).sum()
    }
}
