//! Imported sessions, from an export or a backup: the replicated commands that create them with
//! their original history.

mod restore;
mod run_event;

use rkyv::with::Skip;
use rkyv::{Archive, Deserialize, Serialize};

use crate::canonical::{canonicalize, fingerprint};
use crate::command::Principal;
use crate::context::{Compacted, Config, Kind, PartTypes, Replaced};
use crate::expiry::Expiry;
use crate::fork::{ForkOrigin, is_keeper};
use crate::ids::{Micros, Seq, SessionId};
use crate::intent::is_reserved;
use crate::limits::{BODY_BYTES_MAX, WINDOW_ENTRIES_MAX};
use crate::redaction::{is_redacted, redact};
use crate::stream::StreamSettings;

pub use restore::{ArchivedRestore, CutRun, RESTORE_JOURNALS, Restore, RestoreStep, RestoredPart};
pub use run_event::RunEvent;

/// Largest accepted value of a seq or a version. It leaves room to count on.
pub const NUMBER_MAX: u64 = u64::MAX / 4;
/// Largest `producer_seq`. Requests carry it as a signed 64-bit integer.
const PRODUCER_SEQ_MAX: u64 = i64::MAX.cast_unsigned();

/// A part of an imported session. The first part creates the session, and the last one opens it for
/// appends. Until then a part may be sent again.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Import {
    pub session: SessionId,
    /// The older API that it belongs to, if any.
    pub kind: Option<Kind>,
    /// The session's state beside its log; in the first part.
    pub made: Option<Box<ImportedSession>>,
    /// The seq of the first of `events`, or of the next event if there are none.
    pub first: u64,
    /// The events' JSON objects as clients see them, consecutive.
    pub events: Vec<Box<str>>,
    /// The time of the newest event, in wall-clock microseconds.
    pub last_at: u64,
    /// The latest append of some producers. The tables of all parts are combined, here and below.
    pub producers: Vec<ImportedDedupe>,
    /// The latest append of some idempotency keys.
    pub keys: Vec<ImportedDedupe>,
    /// The latest batch of some producers: its last `producer_seq`, its first seq and its digest.
    pub batches: Vec<ImportedDedupe>,
    /// Messages of a context's window, and their position in it.
    pub window: Option<ImportedWindow>,
    pub is_last: bool,
}

/// A part of an imported session, with fields that few sessions need. Forks are made of such parts.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct ImportWith {
    pub part: Import,
    /// The fields, as they are from this part on.
    pub extras: OptionalFields,
    /// The time, in wall-clock microseconds.
    pub at: u64,
}

/// Fields that few sessions need. Commands of format 4 have them [tagged](crate::creation::Tagged).
/// [`ImportWith`] has this layout, so a new field takes `#[rkyv(with = Skip)]`.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Default, PartialEq, Eq)]
pub struct OptionalFields {
    /// Whether it takes no more events.
    pub closed: bool,
    /// When it expires, if it does.
    pub expiry: Option<Expiry>,
    /// Where it begins, if it is a fork.
    pub forked_from: Option<ForkOrigin>,
    /// What it has as a stream, if it was made as one.
    pub stream: Option<StreamSettings>,
    /// The epochs of producers that have one, in the place of their counters.
    pub epochs: Vec<ImportedDedupe>,
    /// See [`NumberedLife`](crate::ending::NumberedLife). It counts only in the command that
    /// creates the session.
    #[rkyv(with = Skip)]
    pub generation: u64,
}

impl From<Import> for ImportWith {
    fn from(part: Import) -> ImportWith {
        ImportWith { part, extras: OptionalFields::default(), at: 0 }
    }
}

impl ImportWith {
    /// About how many bytes of memory it uses besides its fixed part.
    pub fn bytes(&self) -> usize {
        self.part.bytes() + self.extras.bytes()
    }
}

impl OptionalFields {
    pub fn bytes(&self) -> usize {
        let origin = self.forked_from.as_ref().map_or(0, |it| it.session.as_str().len());
        self.text_bytes() + origin + self.epochs.iter().map(ImportedDedupe::bytes).sum::<usize>()
    }

    pub(crate) fn text_bytes(&self) -> usize {
        self.stream.as_ref().map_or(0, StreamSettings::bytes)
    }

    pub(crate) fn is_sound(&self) -> bool {
        self.forked_from.as_ref().is_none_or(|origin| !origin.session.as_str().is_empty())
    }

    pub(crate) fn describe(&self) -> String {
        self.forked_from.as_ref().map_or_else(String::new, |it| format!(" from {}", it.session))
    }
}

/// The state of an imported session beside its log. Times are wall-clock microseconds.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct ImportedSession {
    pub title: Option<Box<str>>,
    /// A JSON object as text.
    pub metadata: Box<str>,
    pub creator: Principal,
    pub created_at: u64,
    /// When title, metadata or visibility last changed.
    pub updated_at: u64,
    /// Counts changes of title and metadata, from 1.
    pub version: u64,
    /// Whether lists hide it.
    pub hidden: bool,
    /// For contexts and conversations, and only for them.
    pub context: Option<ImportedContext>,
}

/// The state of an imported context or conversation beside its log and its window.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct ImportedContext {
    /// Whether it is closed and accepts no messages.
    pub tombstoned: bool,
    /// Counts appends and the compactions that clients ask for.
    pub version: u64,
    /// For contexts, and only for them.
    pub config: Option<Config>,
    /// The result of the last policy that compacted the window.
    pub compacted: Option<Compacted>,
}

/// The complete state of a context or a conversation beside its log, at one moment.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct ContextState {
    pub kind: Kind,
    /// The state without its window.
    pub context: ImportedContext,
    /// The messages of its window, oldest first; none for conversations.
    pub window: Vec<WindowEntry>,
}

/// Some messages of a context's window.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct ImportedWindow {
    /// The number of messages in the window before these.
    pub place: u32,
    /// The messages, oldest first.
    pub entries: Vec<WindowEntry>,
}

/// A message of a context's window.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct WindowEntry {
    pub tokens: u32,
    /// Bytes of its text and of its parts' types.
    pub bytes: u32,
    /// Its seq; 0 if it is not in the log.
    pub seq: u64,
    pub part_types: PartTypes,
    /// The message itself, if it is not in the log.
    pub replaced: Option<Replaced>,
}

/// The latest append of an imported producer or idempotency key.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct ImportedDedupe {
    /// The producer or key.
    pub name: Box<str>,
    /// The producer's counter; 0 for a key.
    pub counter: u64,
    pub seq: u64,
    /// The event's digest.
    pub fingerprint: [u8; 16],
}

impl Import {
    /// The seq after the part's events.
    pub fn next(&self) -> u64 {
        self.first + self.events.len() as u64
    }

    pub(crate) fn text_bytes(&self) -> usize {
        let Some(made) = &self.made else { return 0 };
        made.title.as_ref().map_or(0, |title| title.len()) + made.metadata.len()
    }

    /// About how many bytes of memory it uses besides its fixed part.
    pub fn bytes(&self) -> usize {
        let tables = self.producers.iter().chain(&self.keys).chain(&self.batches);
        let tables = tables.map(ImportedDedupe::bytes);
        let events = self.events.iter().map(|event| size_of_val(event) + event.len());
        let window = self.window.iter().flat_map(|window| &window.entries).map(WindowEntry::held);
        self.session.as_str().len()
            + self.made.as_ref().map_or(0, |made| made.bytes())
            + tables.sum::<usize>()
            + events.sum::<usize>()
            + window.sum::<usize>()
    }

    /// Checks that a state machine can apply it. It comes from a file that any program may have
    /// written. Once it is replicated, every replica must apply it and none can refuse it as
    /// invalid.
    ///
    /// # Errors
    /// Which part is invalid.
    pub fn check(&self) -> Result<(), String> {
        check_events(&self.session, self.first, &self.events)?;
        for known in self.producers.iter().chain(&self.keys).chain(&self.batches) {
            let is_there = (1..self.next()).contains(&known.seq);
            ensure(is_there, format_args!("`{}` names an event that is not there", known.name))?;
        }
        for known in self.producers.iter().chain(&self.batches) {
            let counts = (1..=PRODUCER_SEQ_MAX).contains(&known.counter);
            ensure(counts, format_args!("`{}` counts from 1 to {PRODUCER_SEQ_MAX}", known.name))?;
        }
        if let Some(made) = &self.made {
            made.check(self.kind)?;
        }
        let Some(window) = &self.window else { return Ok(()) };
        ensure(self.kind == Some(Kind::Context), "only contexts have a window")?;
        let entries = window.place as usize + window.entries.len();
        ensure(entries <= WINDOW_ENTRIES_MAX, "its window has too many messages")?;
        for entry in &window.entries {
            let is_sound = match &entry.replaced {
                Some(replaced) => entry.seq == 0 && is_object(&replaced.json),
                None => (1..self.next()).contains(&entry.seq),
            };
            ensure(is_sound, "its window shows a message that is not there")?;
        }
        Ok(())
    }
}

impl ImportedSession {
    fn bytes(&self) -> usize {
        let config = self.context.as_ref().and_then(|context| context.config.as_ref());
        let title = self.title.as_ref().map_or(0, |title| title.len());
        let texts =
            title + self.metadata.len() + self.creator.tenant_id.len() + self.creator.id.len();
        size_of::<ImportedSession>() + texts + config.map_or(0, Config::bytes)
    }

    fn check(&self, kind: Option<Kind>) -> Result<(), String> {
        let metadata = &self.metadata;
        let fits = metadata.len() <= BODY_BYTES_MAX && is_object(metadata);
        ensure(fits, "its metadata is no JSON object, or too long")?;
        ensure((1..NUMBER_MAX).contains(&self.version), "versions begin at 1")?;
        ensure(self.context.is_some() == kind.is_some(), "it is of another kind than its state")?;
        let Some(context) = &self.context else { return Ok(()) };
        ensure(context.version < NUMBER_MAX, "its version is too high")?;
        let has_config = context.config.is_some() == (kind == Some(Kind::Context));
        ensure(has_config, "contexts have a budget, and only they")?;
        let texts = context
            .config
            .iter()
            .all(|config| is_json(&config.trigger_ratio) && is_object(&config.policy_json));
        ensure(texts, "its policy is no JSON")
    }
}

impl ImportedDedupe {
    /// About how many bytes of memory it uses.
    pub fn bytes(&self) -> usize {
        size_of::<ImportedDedupe>() + self.name.len()
    }
}

impl ContextState {
    /// About how many bytes of memory it uses.
    pub fn bytes(&self) -> usize {
        let config = self.context.config.as_ref().map_or(0, Config::bytes);
        let window: usize = self.window.iter().map(WindowEntry::held).sum();
        size_of::<ContextState>() + config + window
    }
}

impl WindowEntry {
    /// About how many bytes of memory it uses.
    pub fn held(&self) -> usize {
        let json = self.replaced.as_ref().map_or(0, |replaced| replaced.json.len());
        size_of::<WindowEntry>() + self.part_types.bytes() + json
    }
}

/// Whether two events differ only in ways that result from parsing and writing them again: in
/// their JSON, or in the notation of their time. An event and its redacted form count as the same.
/// The events must have one seq.
pub fn is_same_event(one: &str, other: &str) -> bool {
    if one == other || !(is_redacted(one.as_bytes()) || is_redacted(other.as_bytes())) {
        return has_same_meaning(one, other);
    }
    let form =
        |event: &str| String::from_utf8_lossy(&redact(Seq(0), event.as_bytes())).into_owned();
    has_same_meaning(&form(one), &form(other))
}

fn has_same_meaning(one: &str, other: &str) -> bool {
    let meaning = |event: &str| {
        let timed = event.strip_suffix("\"}").and_then(|it| it.rsplit_once(",\"inserted_at\":\""));
        match timed.and_then(|(start, at)| Some((start, at.parse::<Micros>().ok()?))) {
            Some((start, at)) => fingerprint(&[&format!("{start},\"inserted_at\":\"{at}\"}}")]),
            None => fingerprint(&[event]),
        }
    };
    one == other || meaning(one).is_some_and(|own| Some(own) == meaning(other))
}

fn check_events(session: &SessionId, first: u64, events: &[Box<str>]) -> Result<(), String> {
    let id = session.as_str();
    ensure(!id.is_empty() && !is_reserved(id) && !is_keeper(id), "its id cannot be a session's")?;
    ensure((1..NUMBER_MAX).contains(&first), "seqs begin at 1")?;
    for (seq, event) in (first..).zip(events) {
        let is_it = event.starts_with(&format!("{{\"seq\":{seq},")) && is_json(event);
        ensure(is_it, format_args!("event {seq} is no JSON object that begins with its seq"))?;
    }
    Ok(())
}

fn ensure(is_so: bool, what: impl ToString) -> Result<(), String> {
    if is_so { Ok(()) } else { Err(what.to_string()) }
}

fn is_json(text: &str) -> bool {
    crate::json::Json::parse(text).is_ok()
}

/// Whether a text is an object that can be parsed again. Half of a surrogate pair is valid JSON,
/// but not valid text.
fn is_object(text: &str) -> bool {
    text.starts_with('{')
        && is_json(text)
        && canonicalize(text, &mut Vec::with_capacity(text.len())).is_some()
}
