//! Replicated commands. A leader proposes a [`Command`]; every replica writes it to its log and
//! applies it in the same order. `table` has one row for each command, with all its properties.
//! [`legacy`] converts the older forms of commands.

mod encoding;
pub mod legacy;
mod packed;
mod table;
pub mod view;
mod written;

use rkyv::{Archive, Deserialize, Serialize};

use crate::expiry::Expiry;
use crate::ids::SessionId;
use crate::json::may_be_object;
use crate::limits::{BATCH_EVENTS_MAX, REMOVED_KEYS_MAX};
use crate::packed::Fragment;

pub use encoding::{Decoded, Decoder, Encoder, decode, decode_owned, owned, unpack};
pub use table::{ArchivedCommand, Command};

/// The principal that acts: `"<kind>:<id>"` of a tenant.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Principal {
    /// Its tenant. A session belongs to the tenant of its creator.
    pub tenant_id: Box<str>,
    /// The name within the tenant.
    pub id: Box<str>,
    /// `user`, `agent` or `service`.
    pub kind: Box<str>,
}

impl Principal {
    /// The tenant, the id and the kind of [`Principal::service`].
    pub const SERVICE: &str = "service";

    /// The principal of every request if authentication is off.
    pub fn service() -> Principal {
        let [tenant_id, id, kind] = [Principal::SERVICE; 3].map(Box::from);
        Principal { tenant_id, id, kind }
    }

    /// Whether it is that principal.
    pub fn is_default(&self) -> bool {
        [&*self.tenant_id, &self.id, &self.kind] == [Principal::SERVICE; 3]
    }
}

/// Creates a session.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Create {
    pub session: SessionId,
    /// Its title, if any; may be empty.
    pub title: Option<Box<str>>,
    /// A JSON object as text.
    pub metadata: Box<str>,
    /// The principal that creates it. Its tenant becomes the session's tenant.
    pub creator: Principal,
    /// The time, in wall-clock microseconds.
    pub at: u64,
}

impl Create {
    pub(crate) fn text_bytes(&self) -> usize {
        self.title.as_ref().map_or(0, |title| title.len()) + self.metadata.len()
    }

    pub(crate) fn chosen_bytes(&self) -> usize {
        let Principal { tenant_id, id, kind } = &self.creator;
        self.session.as_str().len() + self.text_bytes() + tenant_id.len() + id.len() + kind.len()
    }
}

/// Appends an event to a session.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Append {
    pub session: SessionId,
    /// The fields of the event's JSON object that the HTTP layer writes, from `"type"` to
    /// `"idempotency_key"`, without braces. The shard adds `seq` before them and `inserted_at`
    /// after them. Never empty, and valid JSON between braces.
    pub fragment: Fragment,
    /// How a retry is recognized.
    pub dedupe: Dedupe,
    /// The `last_seq` that the client requires, if any.
    pub expected_seq: Option<u64>,
    /// Digest of the event's content in canonical form. If no retry can be recognized, it is a
    /// random number instead. With that, the node that forwarded the append can ask for its
    /// outcome.
    pub fingerprint: [u8; 16],
    /// The time, in wall-clock microseconds.
    pub at: u64,
}

impl Append {
    pub(crate) fn is_idempotent(&self) -> bool {
        self.expected_seq.is_none() && self.dedupe.is_idempotent()
    }

    pub(crate) fn chosen_bytes(&self) -> usize {
        self.session.as_str().len() + self.fragment.len() + self.dedupe.bytes()
    }

    pub(crate) fn is_sound(&self) -> bool {
        !self.fragment.is_empty() && self.dedupe.is_sound()
    }

    pub(crate) fn describe(&self) -> String {
        let id = &self.session;
        match &self.dedupe {
            Dedupe::Producer(by) => format!("append {id} producer {} seq {}", by.id, by.seq),
            Dedupe::Key(key) => format!("append {id} key {key}"),
            Dedupe::Nothing => format!("append {id}"),
        }
    }
}

/// How a retry of an append is recognized.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub enum Dedupe {
    /// By the producer's own counter.
    Producer(Producer),
    /// By a key that the client chose, for appends without a producer.
    Key(Box<str>),
    /// It is not: every append is a new event.
    Nothing,
}

impl Dedupe {
    /// Bytes of the name or key that a client chose.
    pub fn bytes(&self) -> usize {
        match self {
            Dedupe::Producer(producer) => producer.id.len(),
            Dedupe::Key(key) => key.len(),
            Dedupe::Nothing => 0,
        }
    }

    /// Whether a correct node could have sent it.
    pub fn is_sound(&self) -> bool {
        !matches!(self, Dedupe::Producer(it) if it.id.is_empty() || it.seq == 0)
    }

    /// Sessions remember few keys, so a retry with a key may come too late to be recognized.
    fn is_idempotent(&self) -> bool {
        matches!(self, Dedupe::Producer(_))
    }
}

/// Changes title or metadata of a session.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Patch {
    pub session: SessionId,
    /// The change of the title.
    pub title: TitleChange,
    /// A JSON object as text. Its fields replace those of the same name.
    pub metadata: Option<Box<str>>,
    /// The version that the client requires, if any.
    pub expected_version: Option<u64>,
    /// The time, in wall-clock microseconds.
    pub at: u64,
}

impl Patch {
    /// A patch that changes only metadata.
    pub fn of_metadata(session: SessionId, metadata: Box<str>, version: Option<u64>) -> Patch {
        let title = TitleChange::Keep;
        Patch { session, title, metadata: Some(metadata), expected_version: version, at: 0 }
    }

    fn text_bytes(&self) -> usize {
        let title = if let TitleChange::Set(title) = &self.title { title.len() } else { 0 };
        title + self.metadata.as_ref().map_or(0, |metadata| metadata.len())
    }

    fn is_sound(&self) -> bool {
        self.metadata.as_deref().is_none_or(may_be_object)
    }
}

/// A patch that can also remove top-level keys of metadata and change the expiry: all or none.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct PatchRemoving {
    /// The other changes; there may be none.
    pub patch: Patch,
    /// The session need not have them.
    pub keys: Vec<Box<str>>,
    /// `None` keeps the expiry, and `Some(None)` removes it.
    pub expiry: Option<Option<Expiry>>,
}

impl PatchRemoving {
    fn chosen_bytes(&self) -> usize {
        let keys = self.keys.iter().map(|key| size_of_val(key) + key.len());
        self.patch.session.as_str().len() + self.patch.text_bytes() + keys.sum::<usize>()
    }

    fn is_sound(&self) -> bool {
        self.patch.is_sound() && (1..=REMOVED_KEYS_MAX).contains(&self.keys.len())
    }
}

/// A producer and its number for an append.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Producer {
    /// The producer's id; never empty.
    pub id: Box<str>,
    /// Its counter, from 1.
    pub seq: u64,
}

/// What a patch does to the title.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub enum TitleChange {
    /// Keeps it.
    Keep,
    /// Removes it.
    Clear,
    /// Replaces it.
    Set(Box<str>),
}

/// Hides a session from the default list, or shows it again.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct SetHidden {
    pub session: SessionId,
    /// Whether the session becomes hidden.
    pub hidden: bool,
    /// The time, in wall-clock microseconds.
    pub at: u64,
}

/// Appends several events to a session, all or none.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct AppendBatch {
    pub session: SessionId,
    /// The events in order; at least one.
    pub events: Vec<BatchEvent>,
    /// The `last_seq` that the client requires before the first event, if any.
    pub expected_seq: Option<u64>,
    /// Digest of all events' digests. If the last event has a producer, a retry of the batch is
    /// recognized as a whole by it. Otherwise it is a random number, as in [`Append::fingerprint`].
    pub fingerprint: [u8; 16],
    /// The time, in wall-clock microseconds.
    pub at: u64,
}

impl AppendBatch {
    pub(crate) fn is_idempotent(&self) -> bool {
        self.expected_seq.is_none() && self.events.iter().all(|it| it.dedupe.is_idempotent())
    }

    pub(crate) fn chosen_bytes(&self) -> usize {
        let texts = self.events.iter().map(|event| event.fragment.len() + event.dedupe.bytes());
        self.session.as_str().len() + size_of_val(&self.events[..]) + texts.sum::<usize>()
    }

    pub(crate) fn is_sound(&self) -> bool {
        (1..=BATCH_EVENTS_MAX).contains(&self.events.len())
            && self.events.iter().all(|it| !it.fragment.is_empty() && it.dedupe.is_sound())
    }
}

/// One event of a batch; the fields are those of [`Append`].
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct BatchEvent {
    /// The fields of the event's JSON object, as in [`Append::fragment`].
    pub fragment: Fragment,
    /// How a retry is recognized.
    pub dedupe: Dedupe,
    /// Digest of the event's content in canonical form. Zeros if no event of the batch has a
    /// producer or a key.
    pub fingerprint: [u8; 16],
}

/// Moves a session to another tenant.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct MoveTenant {
    pub session: SessionId,
    /// The tenant that it belongs to from now on.
    pub tenant_id: Box<str>,
    /// The time, in wall-clock microseconds.
    pub at: u64,
}
