//! Forks: sessions that begin with the events of another one and go on by themselves.

use rkyv::{Archive, Deserialize, Serialize};

use crate::api::SessionRow;
use crate::expiry::Expiry;
use crate::ids::{Micros, Seq, SessionId};
use crate::limits::FORK_SECONDS;
use crate::stream::StreamSettings;

/// What the ids of keepers begin with. A keeper is a session of the server that holds the events
/// which forks shared with a deleted session.
pub const KEEPER_PREFIX: &str = "\u{1}starcite.keeper/";

/// What the ids of bridges begin with. A bridge is a session of the server without events. It names
/// the origin of a deleted fork for as long as that has forks.
pub const BRIDGE_PREFIX: &str = "\u{1}starcite.bridge/";

pub fn is_keeper(session: &str) -> bool {
    session.starts_with(KEEPER_PREFIX)
}

#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct ForkOrigin {
    /// The session whose events it has.
    pub session: SessionId,
    /// When that was created: its id may be used again.
    pub created_at: Micros,
    /// The last of these events.
    pub seq: Seq,
}

/// The next step in the deletion of a session that shares events: copies some of them to a keeper.
/// Once the keeper has all that forks show, the forks read from it, and the session is deleted.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct KeepShared {
    pub session: SessionId,
    /// The life of its id.
    pub life: u64,
    /// The id for its keeper, if it needs one and has none yet.
    pub keeper: Option<SessionId>,
    /// The seq of the first of `events`.
    pub first: Seq,
    /// Empty if nothing is left to copy.
    pub events: Vec<Box<[u8]>>,
    /// The time, in wall-clock microseconds.
    pub at: u64,
}

impl KeepShared {
    pub(crate) fn chosen_bytes(&self) -> usize {
        let events = self.events.iter().map(|event| size_of_val(event) + event.len());
        self.session.as_str().len() + events.sum::<usize>()
    }
}

/// The expiry of a copied fork until it is whole.
pub const WHILE_COPYING: Expiry = Expiry::After(FORK_SECONDS);
/// The expiry of a copied fork that will not be completed.
pub const ABANDONED: Expiry = Expiry::After(0);

/// Whether a session that is being imported is a copied fork that is not whole yet. Clients do not
/// see such a session. An operator's import is visible, also if it continues a fork.
pub fn is_unfinished_copy(
    last_seq: Seq,
    expiry: Option<Expiry>,
    origin: Option<&ForkOrigin>,
    stream: Option<&StreamSettings>,
) -> bool {
    // A fork of a stream gets its own first messages in a part after the copied ones.
    let stream_fork = stream.and_then(|stream| stream.fork.as_ref());
    let lacks_events = origin.is_some_and(|origin| last_seq < origin.seq)
        || stream_fork.is_some_and(|fork| last_seq <= fork.seq);
    lacks_events && matches!(expiry, Some(WHILE_COPYING | ABANDONED))
}

impl SessionRow {
    /// See [`is_unfinished_copy`].
    pub fn is_unfinished_copy(&self) -> bool {
        let (origin, stream) = (self.forked_from.as_deref(), self.stream.as_deref());
        let expiry = self.ttl_seconds.map(Expiry::After);
        self.importing && is_unfinished_copy(self.last_seq, expiry, origin, stream)
    }
}
