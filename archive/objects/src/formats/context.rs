//! A context or a conversation without its messages, as a JSON document. Archives store it next to
//! the session. Exports include it in the session's line.

use model::api::SessionRow;
use model::context::{Compacted, Config, Kind, PartTypes, Policy, Replaced, SkipParts};
use model::history::{ContextState, ImportedContext, WindowEntry};
use model::ids::Seq;
use model::json::JsonBuf;
use model::life::Life;
use serde::{Deserialize, Serialize};

use crate::error::{ArchiveError, ArchiveResult, Conflict, Malformed};
use crate::formats::redaction_tombstone::Redactions;

/// The state of a context or a conversation right after its message `last_seq`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ContextDocument {
    id: String,
    kind: KindWord,
    created_at: String,
    /// In the format of this program, so that the texts sort like the times.
    updated_at: String,
    metadata: JsonBuf,
    last_seq: u64,
    state: StateDocument,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum KindWord {
    Context,
    Conversation,
}

impl ContextDocument {
    /// The document of a session's current state.
    ///
    /// # Errors
    /// If stored data is not the JSON it should be.
    pub fn new(row: &SessionRow, state: &ContextState) -> Result<ContextDocument, Malformed> {
        let ContextState { kind, context, window } = state.clone();
        let state = StateDocument::new(context, window)?;
        Ok(ContextDocument {
            id: row.id.as_str().to_owned(),
            kind: match kind {
                Kind::Context => KindWord::Context,
                Kind::Conversation => KindWord::Conversation,
            },
            created_at: row.created_at.to_string(),
            updated_at: row.updated_at.to_string(),
            metadata: JsonBuf::parse(&*row.metadata)?,
            last_seq: row.last_seq.0,
            state,
        })
    }

    /// # Errors
    /// If the document is malformed.
    pub fn parse(json: &[u8]) -> Result<ContextDocument, Malformed> {
        serde_json::from_slice(json).map_err(Malformed::of)
    }

    pub fn json(&self) -> String {
        serde_json::to_string(self).expect("text and numbers can be written")
    }

    pub fn is_of(&self, incarnation: &Life) -> bool {
        self.id == incarnation.session.as_str()
            && self.created_at == incarnation.created_at.to_string()
    }

    /// Whether it must replace `other`. A document from before some messages is sufficient, because
    /// those messages determine the window. None of the compared values ever decreases.
    ///
    /// # Errors
    /// A conflict if `other` has another id or creation time, and so belongs to another session.
    pub fn replaces(&self, other: &ContextDocument) -> ArchiveResult<bool> {
        if (&self.id, &self.created_at) != (&other.id, &other.created_at) {
            return Err(ArchiveError::Conflict(Conflict::Incarnation));
        }
        let is_older = self.last_seq < other.last_seq
            || self.state.version < other.state.version
            || self.updated_at < other.updated_at;
        let has_only_more_messages = || {
            let versions = self.state.version - other.state.version;
            versions == self.last_seq - other.last_seq && self.settings() == other.settings()
        };
        Ok(!is_older && !has_only_more_messages())
    }

    /// Removes redacted messages, and their replacements, from the window of a state that is older
    /// than the redaction. Returns whether the window has changed.
    pub fn mask(&mut self, redactions: &Redactions) -> bool {
        let updated_at = self.updated_at.parse().unwrap_or_default();
        let (later, window) =
            (redactions.after_state(Seq(self.last_seq), updated_at), &mut self.state.window);
        let count = window.len();
        window.retain(|entry| {
            let seq = if entry.message.is_some() { entry.message_seq } else { Some(entry.seq) };
            !seq.is_some_and(|seq| later.touch(Seq(seq), Seq(seq)))
        });
        window.len() < count
    }

    /// The part that messages do not change.
    fn settings(&self) -> (&str, bool, String) {
        let StateDocument { tombstoned, config, .. } = &self.state;
        let config = serde_json::to_string(config).expect("text and numbers can be written");
        (self.metadata.text(), *tombstoned, config)
    }

    /// Its last message, and the state after it.
    pub fn into_state(self) -> (Seq, ContextState) {
        let kind = match self.kind {
            KindWord::Context => Kind::Context,
            KindWord::Conversation => Kind::Conversation,
        };
        let (context, window) = self.state.into_parts();
        (Seq(self.last_seq), ContextState { kind, context, window })
    }
}

/// The state of a context or a conversation apart from its log.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct StateDocument {
    tombstoned: bool,
    version: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    config: Option<ConfigLine>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    compacted: Option<CompactedLine>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    window: Vec<Entry>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct ConfigLine {
    token_budget: u64,
    trigger_ratio: JsonBuf,
    trigger: u64,
    policy: JsonBuf,
    compaction: Compaction,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Compaction {
    LastN { limit: u32 },
    SkipParts { limit: u32, prefixes: Vec<Box<str>> },
    Manual,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct CompactedLine {
    limit: u32,
    skipped: Option<u64>,
}

/// A message of a window: its seq in the log, or the message itself.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Entry {
    tokens: u32,
    bytes: u32,
    #[serde(default, skip_serializing_if = "is_zero")]
    seq: u64,
    /// The types of its parts, if any is not `text`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    part_types: Option<Vec<Box<str>>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    message: Option<JsonBuf>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    message_seq: Option<u64>,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

impl StateDocument {
    /// # Errors
    /// If stored data is not the JSON it should be.
    pub fn new(
        context: ImportedContext,
        window: Vec<WindowEntry>,
    ) -> Result<StateDocument, Malformed> {
        let ImportedContext { tombstoned, version, config, compacted } = context;
        Ok(StateDocument {
            tombstoned,
            version,
            config: config.map(ConfigLine::new).transpose()?,
            compacted: compacted
                .map(|Compacted { limit, skipped }| CompactedLine { limit, skipped }),
            window: window.into_iter().map(Entry::new).collect::<Result<_, _>>()?,
        })
    }

    /// The state, and the messages of the window, oldest first.
    pub fn into_parts(self) -> (ImportedContext, Vec<WindowEntry>) {
        let context = ImportedContext {
            tombstoned: self.tombstoned,
            version: self.version,
            config: self.config.map(ConfigLine::into_config),
            compacted: self
                .compacted
                .map(|CompactedLine { limit, skipped }| Compacted { limit, skipped }),
        };
        (context, self.window.into_iter().map(Entry::into_entry).collect())
    }
}

impl ConfigLine {
    fn new(config: Config) -> Result<ConfigLine, Malformed> {
        let Config { token_budget, trigger_ratio, trigger, policy, policy_json } = config;
        Ok(ConfigLine {
            token_budget,
            trigger_ratio: JsonBuf::parse(&*trigger_ratio)?,
            trigger,
            policy: JsonBuf::parse(&*policy_json)?,
            compaction: match policy {
                Policy::LastN(limit) => Compaction::LastN { limit },
                Policy::SkipParts(SkipParts { limit, prefixes }) => {
                    Compaction::SkipParts { limit, prefixes }
                }
                Policy::Manual => Compaction::Manual,
            },
        })
    }

    fn into_config(self) -> Config {
        Config {
            token_budget: self.token_budget,
            trigger_ratio: self.trigger_ratio.text().into(),
            trigger: self.trigger,
            policy: match self.compaction {
                Compaction::LastN { limit } => Policy::LastN(limit),
                Compaction::SkipParts { limit, prefixes } => {
                    Policy::SkipParts(SkipParts { limit, prefixes })
                }
                Compaction::Manual => Policy::Manual,
            },
            policy_json: self.policy.text().into(),
        }
    }
}

impl Entry {
    fn new(entry: WindowEntry) -> Result<Entry, Malformed> {
        let WindowEntry { tokens, bytes, seq, part_types, replaced } = entry;
        let part_types = match part_types {
            PartTypes::Text => None,
            PartTypes::Listed(types) => Some(types),
        };
        let message_seq = replaced.as_ref().and_then(|replaced| replaced.seq);
        let message = replaced.map(|replaced| JsonBuf::parse(&*replaced.json)).transpose()?;
        Ok(Entry { tokens, bytes, seq, part_types, message, message_seq })
    }

    fn into_entry(self) -> WindowEntry {
        let Entry { tokens, bytes, seq, part_types, message, message_seq } = self;
        let part_types = part_types.map_or(PartTypes::Text, PartTypes::Listed);
        let replaced = message.map(|json| Replaced { seq: message_seq, json: json.text().into() });
        WindowEntry { tokens, bytes, seq, part_types, replaced }
    }
}
