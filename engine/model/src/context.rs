//! The two older APIs. Contexts keep a window of messages within a token budget; conversations are
//! only a log of messages. Both are sessions of a kind of their own: an id belongs to one kind, and
//! the other APIs do not see it.
//!
//! The HTTP layer counts tokens, and the command carries the numbers. So every replica decides by
//! the same ones.

use rkyv::{Archive, Deserialize, Serialize};

use crate::api::{EventsBefore, EventsPage};
use crate::ids::{Micros, Seq, SessionId};
use crate::json::may_be_object;
use crate::limits::{PART_TYPE_BYTES_MAX, PART_TYPES_MAX};

/// The older API that a session belongs to.
#[derive(
    Archive,
    Serialize,
    Deserialize,
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    serde::Serialize,
    serde::Deserialize,
)]
pub enum Kind {
    /// `/v1/contexts`
    Context,
    /// `/v1/conversations`
    Conversation,
}

impl Kind {
    /// Its number in files.
    pub fn number(self) -> u16 {
        match self {
            Kind::Context => 1,
            Kind::Conversation => 2,
        }
    }

    /// The kind with this number in a file; `None` if there is none.
    pub fn of(number: u16) -> Option<Kind> {
        [Kind::Context, Kind::Conversation].into_iter().find(|kind| kind.number() == number)
    }
}

/// When and how a window is compacted.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// Tokens that should fit in the window; never 0.
    pub token_budget: u64,
    /// The fraction of the budget above which the window is compacted: a JSON number as text.
    pub trigger_ratio: Box<str>,
    /// The budget times that fraction: a window with more tokens is compacted.
    pub trigger: u64,
    /// How it is compacted.
    pub policy: Policy,
    /// The policy as the client sent it: a JSON object as text.
    pub policy_json: Box<str>,
}

/// Which messages a compaction removes from a window.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub enum Policy {
    /// All but this number of the newest messages.
    LastN(u32),
    /// First messages with parts of some types, then all but the newest.
    SkipParts(SkipParts),
    /// None: the client compacts the window.
    Manual,
}

#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct SkipParts {
    /// Messages that stay; never 0.
    pub limit: u32,
    /// Prefixes of the part types to drop, each of at most `PART_TYPE_BYTES_MAX` bytes.
    pub prefixes: Vec<Box<str>>,
}

/// A change to a context or a conversation.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// Which of the two.
    pub kind: Kind,
    pub session: SessionId,
    /// The time, in wall-clock microseconds.
    pub at: u64,
    pub action: Action,
}

/// A change with a number that identifies it.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct NumberedChange {
    /// Random. If the reply is lost, the node that forwarded the change asks for its outcome with
    /// this number.
    pub number: [u8; 16],
    pub change: Change,
}

/// The kinds of change to a context or a conversation.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Creates it, or replaces its settings. Its messages stay.
    Put(Put),
    /// Replaces its metadata, a JSON object as text.
    SetMetadata(Box<str>),
    /// Closes it: it accepts no more messages, but can still be read.
    Tombstone,
    Append(Message),
    /// Replaces the messages in the window. The log does not change.
    Compact(Compact),
}

/// The settings of a context or a conversation.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Put {
    /// For contexts, and only for them.
    pub config: Option<Config>,
    /// A JSON object as text.
    pub metadata: Box<str>,
    /// Whether it is closed and accepts no messages.
    pub tombstoned: bool,
}

#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Message {
    /// The fields of the event's payload that the HTTP layer writes, without braces: from `"role"`
    /// to `"token_source"`. The shard adds version and window after them.
    pub payload: Box<str>,
    /// A JSON object as text.
    pub metadata: Box<str>,
    pub tokens: u32,
    pub part_types: PartTypes,
    /// The version that the client requires, if any.
    pub expected_version: Option<u64>,
}

impl Message {
    /// About how many bytes of memory it uses, and adds to a window.
    pub fn bytes(&self) -> usize {
        self.payload.len() + self.metadata.len() + self.part_types.bytes()
    }
}

/// The different types of a message's parts, each cut to `PART_TYPE_BYTES_MAX` bytes, for policies.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub enum PartTypes {
    /// Only `text`, as in most messages.
    Text,
    /// Any other types, or none.
    Listed(Vec<Box<str>>),
}

impl PartTypes {
    /// Whether one of the types begins with one of these prefixes.
    pub fn begin_with(&self, prefixes: &[Box<str>]) -> bool {
        let matches = |kind: &str| prefixes.iter().any(|prefix| kind.starts_with(&**prefix));
        match self {
            PartTypes::Text => matches("text"),
            PartTypes::Listed(kinds) => kinds.iter().any(|kind| matches(kind)),
        }
    }

    /// Bytes of the names and of their places in the list.
    pub fn bytes(&self) -> usize {
        const PLACE: usize = 16;
        match self {
            PartTypes::Text => 0,
            PartTypes::Listed(kinds) => kinds.iter().map(|kind| PLACE + kind.len()).sum(),
        }
    }
}

/// Collects the [`PartTypes`] of a message.
#[derive(Debug, Default)]
pub struct PartTypeSet {
    others: Vec<Box<str>>,
    has_text: bool,
}

impl PartTypeSet {
    pub fn add(&mut self, kind: &str) {
        let kind = &kind[..kind.floor_char_boundary(PART_TYPE_BYTES_MAX)];
        if kind == "text" {
            self.has_text = true;
        } else if !self.others.iter().any(|known| **known == *kind) {
            self.others.push(kind.into());
        }
    }

    /// Whether a new message may have this many types.
    pub fn is_within_limit(&self) -> bool {
        self.others.len() <= PART_TYPES_MAX
    }
}

impl From<PartTypeSet> for PartTypes {
    fn from(PartTypeSet { mut others, has_text }: PartTypeSet) -> PartTypes {
        if has_text && others.is_empty() {
            return PartTypes::Text;
        }
        if has_text {
            others.push("text".into());
        }
        PartTypes::Listed(others)
    }
}

/// A client's replacement for the messages in a window.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Compact {
    /// The new window, oldest first.
    pub replacements: Vec<Replacement>,
    /// The version that the client requires, if any.
    pub expected_version: Option<u64>,
}

/// A message of a window that is not in the log.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Replacement {
    /// Its seq, if the client gave one.
    pub seq: Option<u64>,
    /// The fields of its JSON object as clients read them, without braces. `inserted_at` is missing
    /// if the client gave none.
    pub fragment: Box<str>,
    /// Whether `fragment` has `inserted_at`.
    pub is_dated: bool,
    pub tokens: u32,
    pub part_types: PartTypes,
}

impl ArchivedChange {
    pub(crate) fn makes(&self) -> bool {
        matches!(self.action, ArchivedAction::Put(_))
    }
}

impl Change {
    /// Whether it creates a context or conversation that does not exist.
    pub fn makes(&self) -> bool {
        matches!(self.action, Action::Put(_))
    }

    pub(crate) fn text_bytes(&self) -> usize {
        match &self.action {
            Action::Put(put) => put.metadata.len(),
            Action::SetMetadata(metadata) => metadata.len(),
            Action::Append(_) | Action::Compact(_) | Action::Tombstone => 0,
        }
    }

    pub(crate) fn is_sound(&self) -> bool {
        let is_config = |it: &Config| 0 < it.token_budget && may_be_object(&it.policy_json);
        match &self.action {
            Action::Put(put) => {
                put.config.is_some() == (self.kind == Kind::Context)
                    && put.config.as_ref().is_none_or(is_config)
                    && may_be_object(&put.metadata)
            }
            Action::SetMetadata(metadata) => may_be_object(metadata),
            Action::Tombstone => true,
            Action::Append(new) => !new.payload.is_empty() && may_be_object(&new.metadata),
            Action::Compact(new) => new.replacements.iter().all(|it| !it.fragment.is_empty()),
        }
    }

    pub(crate) fn describe(&self) -> String {
        let action = match self.action {
            Action::Put(_) => "put",
            Action::SetMetadata(_) => "set metadata of",
            Action::Tombstone => "tombstone",
            Action::Append(_) => "append to",
            Action::Compact(_) => "compact",
        };
        format!("{action} {}", if self.kind == Kind::Context { "context" } else { "conversation" })
    }

    /// About how many bytes of memory it uses besides its fixed part.
    pub fn bytes(&self) -> usize {
        self.session.as_str().len()
            + match &self.action {
                Action::Put(put) => {
                    let config = put.config.as_ref().map_or(0, Config::bytes);
                    config + put.metadata.len()
                }
                Action::SetMetadata(metadata) => metadata.len(),
                Action::Tombstone => 0,
                Action::Append(message) => message.bytes(),
                Action::Compact(compact) => {
                    compact.replacements.iter().map(Replacement::bytes).sum()
                }
            }
    }
}

impl Config {
    /// Settings under which no window is compacted.
    pub fn unbounded() -> Config {
        const BUDGET: u64 = u32::MAX as u64;
        Config {
            token_budget: BUDGET,
            trigger_ratio: "1".into(),
            trigger: BUDGET,
            policy: Policy::Manual,
            policy_json: r#"{"strategy":"manual","config":{}}"#.into(),
        }
    }

    /// About how many bytes of memory it uses.
    pub fn bytes(&self) -> usize {
        let prefixes = match &self.policy {
            Policy::SkipParts(skip) => {
                skip.prefixes.iter().map(|prefix| size_of::<Box<str>>() + prefix.len()).sum()
            }
            Policy::LastN(_) | Policy::Manual => 0,
        };
        size_of::<Config>() + self.trigger_ratio.len() + self.policy_json.len() + prefixes
    }
}

impl Replacement {
    /// About how many bytes of memory it uses.
    pub fn bytes(&self) -> usize {
        size_of::<Replacement>() + self.fragment.len() + self.part_types.bytes()
    }
}

/// A request for the newest messages of a log, oldest first.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct NewestPage {
    /// The context or conversation.
    pub session: SessionId,
    /// Messages to skip at the newest end.
    pub offset: u64,
    /// Messages to return before those, in `[1, PAGE_LIMIT_MAX]`.
    pub limit: u32,
}

impl NewestPage {
    /// The same page by its first seq, in a log of this length.
    pub fn in_log(self, last_seq: Seq) -> EventsPage {
        let end = Seq(last_seq.0.saturating_sub(self.offset));
        EventsBefore { session: self.session, before: None, limit: self.limit }.in_log(end)
    }
}

/// A shard's reply about a context or a conversation.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub enum ContextReply {
    /// Its present state.
    Record(Record),
    /// The message is in the log, durable on a quorum.
    Appended(Appended),
    /// The window was replaced. The number is the version after that.
    Compacted(u64),
    Window(WindowView),
}

/// The place of an appended message.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    /// The message's seq.
    pub seq: Seq,
    /// The version after it.
    pub version: u64,
}

impl ContextReply {
    /// About how many bytes of memory it uses besides its fixed part.
    pub fn bytes(&self) -> usize {
        match self {
            ContextReply::Record(record) => record.bytes(),
            ContextReply::Appended(_) | ContextReply::Compacted(_) => 0,
            ContextReply::Window(view) => view.entries.iter().map(ViewEntry::bytes).sum(),
        }
    }
}

/// The present state of a context or a conversation, in numbers.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Progress {
    /// The seq of its newest message.
    pub last_seq: Seq,
    /// Counts appends and the compactions that clients ask for.
    pub version: u64,
    /// Tokens of the window; 0 for conversations.
    pub tokens: u64,
    /// Whether those exceed the trigger.
    pub needs_compaction: bool,
    /// Whether it is closed and accepts no messages.
    pub tombstoned: bool,
}

/// A message to the watches of a context or a conversation.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub enum Notice {
    /// The state as the watch begins. The context or conversation need not exist yet. All later
    /// changes follow.
    Began(Progress),
    /// A message was appended: its seq, and its event as JSON.
    Added(Seq, Box<str>),
    /// A client has replaced the window.
    Compacted(Progress),
    /// It was closed and accepts no more messages.
    Tombstoned(Progress),
}

/// A context or a conversation as clients see it.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Record {
    pub id: SessionId,
    /// Set only for contexts.
    pub config: Option<Config>,
    /// Whether it is closed and accepts no messages.
    pub tombstoned: bool,
    /// Counts appends and the compactions that clients ask for.
    pub version: u64,
    /// The seq of its newest message.
    pub last_seq: Seq,
    /// The archive has all messages up to this seq.
    pub archived_seq: Seq,
    /// A JSON object as text.
    pub metadata: Box<str>,
    pub created_at: Micros,
    /// When it last changed.
    pub updated_at: Micros,
}

impl Record {
    fn bytes(&self) -> usize {
        let config = self.config.as_ref().map_or(0, Config::bytes);
        self.id.as_str().len() + self.metadata.len() + config
    }
}

/// A context's window: which messages are in it, without their content.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct WindowView {
    /// The context's version.
    pub version: u64,
    /// The tokens of all messages.
    pub tokens: u64,
    /// The fraction of the budget above which a window must be compacted: a JSON number as text.
    pub trigger_ratio: Box<str>,
    /// A window with more tokens must be compacted.
    pub trigger: u64,
    /// The result of the last policy that compacted it.
    pub compacted: Option<Compacted>,
    /// The messages, oldest first.
    pub entries: Vec<ViewEntry>,
}

/// The result of a compaction by a policy.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub struct Compacted {
    /// The number of messages that could stay.
    pub limit: u32,
    /// Messages dropped for the types of their parts; `None` if the policy ignores types.
    pub skipped: Option<u64>,
}

/// One message of a window.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct ViewEntry {
    pub tokens: u32,
    pub place: MessagePlace,
}

/// Where a message of a window is stored.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub enum MessagePlace {
    Logged(Seq),
    /// Only in the window, where a client put it.
    Replaced(Replaced),
}

/// A message that a client put into a window.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Replaced {
    /// Its seq, if the client gave one.
    pub seq: Option<u64>,
    /// Its JSON object as clients read it.
    pub json: Box<str>,
}

impl ViewEntry {
    fn bytes(&self) -> usize {
        let json = match &self.place {
            MessagePlace::Logged(_) => 0,
            MessagePlace::Replaced(replaced) => replaced.json.len(),
        };
        size_of::<ViewEntry>() + json
    }
}
