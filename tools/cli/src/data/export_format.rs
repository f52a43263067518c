//! The format of exports, which `import` reads: a line for each session, followed by a line for
//! each of its events.
//!
//! ```text
//! {"export":{"format":1}}
//! {"session":{"id":"a","last_seq":2, ...}}
//! {"seq":1, ...}                                 the event as clients see it
//! {"seq":2, ...}
//! {"end":{"sessions":1,"events":2}}
//! ```

mod archived;
mod digests;
mod event;
mod given_archive;
mod recorded;
mod replay;
mod state;
mod tokens;

use std::str::FromStr;

use archive::{Origin, StateDocument};
use model::command::Principal;
use model::context::Kind;
use model::expiry::Expiry;
use model::history::{Import, ImportedDedupe, ImportedSession, ImportedWindow, OptionalFields};
use model::ids::{Micros, Seq, SessionId};
use model::json;
use model::json::JsonBuf;
use model::run::RunId;
use model::stream::{StreamFork, StreamSettings};
use serde::{Deserialize, Serialize};
use shard::record::Redacted;

pub(crate) use archived::ArchivedSession;
pub(crate) use digests::{PIECE_BYTES, PIECE_EVENTS, Pieces, Proof};
pub(crate) use event::reordered;
pub(crate) use given_archive::{GivenArchive, configured_archive};
pub(crate) use recorded::Recorded;
pub(crate) use replay::Replay;
pub(crate) use state::{SessionState, empty_part, mask_tables, now};
pub(crate) use tokens::{opened, tokens};

use digests::{Digest, changed, digest, hex};
use event::{title, whole_time};

/// The version of this format.
pub(crate) const FORMAT: u32 = 1;

/// A line other than an event.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Line {
    Export(Export),
    /// A session, whose events follow.
    Session(Box<SessionLine>),
    /// The last line of an export: without it the export is truncated.
    End(End),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Export {
    pub(crate) format: u32,
    /// Suspensions and revocations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) restrictions: Option<JsonBuf>,
}

/// The totals of an export.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct End {
    pub(crate) sessions: u64,
    pub(crate) events: u64,
    /// The damaged places whose sessions or events the export lacks.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) damaged: u64,
}

/// A session without its events.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SessionLine {
    pub(crate) id: String,
    kind: KindWord,
    #[serde(default, deserialize_with = "title")]
    title: Option<String>,
    metadata: JsonBuf,
    creator: Creator,
    created_at: String,
    updated_at: String,
    last_event_at: String,
    version: u64,
    archived: bool,
    #[serde(default, skip_serializing_if = "is_false")]
    closed: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    ttl_seconds: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expires_at: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    forked_from: Option<Origin>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    stream: Option<StreamDocument>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    producer_epochs: Vec<Known>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    on_lost: Option<LostEvent>,
    /// The number of events that follow.
    pub(crate) last_seq: u64,
    /// Whether the whole history is included; false if the session itself was being imported.
    complete: bool,
    producers: Vec<Known>,
    idempotency_keys: Vec<Known>,
    producer_batches: Vec<Known>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    state: Option<StateDocument>,
    /// Digests of this line and of the events. Exports of older versions have none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    digests: Vec<Digest>,
    /// In hexadecimal, unless it is 0. The line's digest leaves out this member and the next two,
    /// as it does in all released exports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    generation: Option<String>,
    /// In base64. It has its own checksum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    record: Option<String>,
    /// The redacted events of a session without `record`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    redacted: Option<RedactedDocument>,
    /// Whether damage may have cost events or changes. The digest leaves it out as well.
    #[serde(default, skip_deserializing, skip_serializing_if = "is_false")]
    pub(crate) possibly_incomplete: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum KindWord {
    Session,
    Context,
    Conversation,
}

#[derive(Debug, Serialize, Deserialize)]
struct Creator {
    tenant_id: Box<str>,
    id: Box<str>,
    #[serde(rename = "type")]
    kind: Box<str>,
}

/// The event that the session appends if its active run is lost.
#[derive(Debug, Serialize, Deserialize)]
struct LostEvent {
    run: u64,
    #[serde(rename = "type")]
    kind: String,
    payload: JsonBuf,
}

#[derive(Debug, Serialize, Deserialize)]
struct RedactedDocument {
    /// The first and the last event of each range.
    ranges: Vec<(u64, u64)>,
    at: String,
}

impl RedactedDocument {
    fn new(Redacted { ranges, at }: &Redacted) -> RedactedDocument {
        let ranges = ranges.iter().map(|(from, to)| (from.0, to.0)).collect();
        RedactedDocument { ranges, at: at.to_string() }
    }

    fn read(self, last_seq: u64) -> Result<Redacted, String> {
        if self.ranges.iter().any(|(from, to)| !(1..=*to).contains(from) || *to > last_seq) {
            return Err("`redacted` names an event that is not there".to_owned());
        }
        let ranges = self.ranges.into_iter().map(|(from, to)| (Seq(from), Seq(to))).collect();
        Ok(Redacted { ranges, at: time("redacted.at", &self.at)? })
    }
}

/// What a session has that was made as a stream.
#[derive(Debug, Serialize, Deserialize)]
struct StreamDocument {
    content_type: String,
    /// The streams from which it was made, one from the other, the nearest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    ancestors: Vec<String>,
    /// How far it goes with the nearest, and into the next message.
    #[serde(default, skip_serializing_if = "is_zero")]
    seq: u64,
    #[serde(default, skip_serializing_if = "is_zero")]
    part: u64,
}

impl StreamDocument {
    fn new(settings: StreamSettings) -> StreamDocument {
        let StreamSettings { content_type, fork } = settings;
        let (ancestors, seq, part) =
            fork.map_or_else(Default::default, |fork| (fork.ancestors, fork.seq.0, fork.part));
        let ancestors = ancestors.iter().map(|name| name.as_str().to_owned()).collect();
        StreamDocument { content_type: content_type.into(), ancestors, seq, part }
    }

    fn settings(&self) -> Result<StreamSettings, String> {
        let name = |name: &String| SessionId::new(name.as_str()).ok_or("`ancestors` has no name");
        let ancestors = self.ancestors.iter().map(name).collect::<Result<Vec<_>, _>>()?;
        let fork = StreamFork { ancestors, seq: Seq(self.seq), part: self.part };
        let fork = Some(fork).filter(|fork| !fork.ancestors.is_empty());
        Ok(StreamSettings { content_type: self.content_type.as_str().into(), fork })
    }
}

/// What a retry is recognized by.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Known {
    name: String,
    #[serde(default, skip_serializing_if = "is_zero")]
    producer_seq: u64,
    seq: u64,
    digest: String,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

fn is_false(is_so: &bool) -> bool {
    !is_so
}

impl SessionLine {
    /// The line of a session, from its `state` after its last event.
    ///
    /// # Errors
    /// If stored data is not the JSON it should be.
    pub(crate) fn new(state: SessionState, events: Pieces) -> Result<SessionLine, String> {
        let expires_at = state.expires_at().map(|time| time.to_string());
        let SessionState { rest: state, extras, on_lost, redacted, record, ttl_from: _ } = state;
        let lost_event =
            |(run, members)| serde_json::from_str(&format!("{{\"run\":{run},{members}}}"));
        let made = state.made.expect("the state includes the session");
        let Principal { tenant_id, id, kind: creator_kind } = made.creator;
        let last_seq = state.first - 1;
        let window = state.window.map(|window| window.entries).unwrap_or_default();
        let kind = match state.kind {
            None => KindWord::Session,
            Some(Kind::Context) => KindWord::Context,
            Some(Kind::Conversation) => KindWord::Conversation,
        };
        let known = |table: Vec<ImportedDedupe>| table.into_iter().map(Known::new).collect();
        let ttl_seconds = match extras.expiry {
            Some(Expiry::After(seconds)) => Some(seconds),
            Some(Expiry::At(_)) | None => None,
        };
        let mut line = SessionLine {
            id: state.session.as_str().to_owned(),
            kind,
            title: made.title.map(String::from),
            metadata: JsonBuf::parse(&*made.metadata)?,
            creator: Creator { tenant_id, id, kind: creator_kind },
            created_at: Micros(made.created_at).to_string(),
            updated_at: Micros(made.updated_at).to_string(),
            last_event_at: Micros(state.last_at).to_string(),
            version: made.version,
            archived: made.hidden,
            closed: extras.closed,
            ttl_seconds,
            expires_at,
            forked_from: extras.forked_from.as_ref().map(Origin::of),
            stream: extras.stream.map(StreamDocument::new),
            producer_epochs: known(extras.epochs),
            on_lost: on_lost.map(lost_event).transpose().map_err(|error| error.to_string())?,
            last_seq,
            complete: state.is_last,
            producers: known(state.producers),
            idempotency_keys: known(state.keys),
            producer_batches: known(state.batches),
            state: made
                .context
                .map(|context| StateDocument::new(context, window))
                .transpose()
                .map_err(|error| error.to_string())?,
            digests: Vec::new(),
            generation: None,
            record: None,
            redacted: None,
            possibly_incomplete: false,
        };
        let own = Digest { to: 0, digest: hex(digest(JsonBuf::of(&line).text())) };
        line.digests = [vec![own], events.finish()].concat();
        line.generation = (extras.generation != 0).then(|| format!("{:016x}", extras.generation));
        line.record = record.and_then(|bytes| recorded::exported(&bytes));
        if line.record.is_none() && !redacted.ranges.is_empty() {
            line.redacted = Some(RedactedDocument::new(&redacted));
        }
        Ok(line)
    }

    /// Compares the line with its digest. Returns the digests of its events.
    ///
    /// # Errors
    /// If the line was changed after the export.
    pub(crate) fn proof(&mut self) -> Result<Proof, String> {
        let mut digests = std::mem::take(&mut self.digests);
        if digests.is_empty() {
            // The record would undo a deliberate change of the line.
            self.record = None;
            return Ok(Proof::default());
        }
        let own = digests.remove(0);
        let origin = self.forked_from.as_mut().map(|origin| &mut origin.created_at);
        let times = [&mut self.created_at, &mut self.updated_at, &mut self.last_event_at];
        for time in times.into_iter().chain(&mut self.expires_at).chain(origin) {
            *time = whole_time(time);
        }
        let uncovered = (self.generation.take(), self.record.take(), self.redacted.take());
        let text = serde_json::to_string(self).map_err(|error| error.to_string())?;
        (self.generation, self.record, self.redacted) = uncovered;
        if own.to != 0 || own.digest != hex(digest(&text)) {
            return Err(changed(&format!("the line of session {}", self.id)));
        }
        Ok(Proof::new(digests))
    }

    /// # Errors
    /// If a member is malformed.
    pub(crate) fn into_state(mut self) -> Result<SessionState, String> {
        let expires_at = self.expires_at.as_deref().map(|at| time("expires_at", at)).transpose()?;
        let members = |LostEvent { run, kind, payload }| {
            let (kind, payload) = (json::quoted(&kind), payload.text());
            let members = format!("\"type\":{kind},\"payload\":{payload}");
            (RunId(run), members.into())
        };
        let (extras, on_lost) = (self.extras(expires_at)?, self.on_lost.take().map(members));
        let record = self.record.take();
        let redacted = self.redacted.take().map(|it| it.read(self.last_seq)).transpose()?;
        let redacted = redacted.unwrap_or_default();
        let state = SessionState::new(self.into_part()?, extras, expires_at);
        let record = record.map(|text| recorded::imported(&text, &state)).transpose();
        let record = record.map_err(|why| format!("`record` cannot be used: {why}"))?;
        Ok(SessionState { on_lost, redacted, record, ..state })
    }

    fn extras(&self, expires_at: Option<Micros>) -> Result<OptionalFields, String> {
        let after = self.ttl_seconds.map(Expiry::After);
        let origin = |from: &Origin| from.read(|text| time("forked_from.created_at", text));
        let generation = self.generation.as_ref().map_or(Ok(0), |it| u64::from_str_radix(it, 16));
        Ok(OptionalFields {
            generation: generation.map_err(|error| format!("`generation`: {error}"))?,
            closed: self.closed,
            expiry: after.or(expires_at.map(Expiry::At)),
            forked_from: self.forked_from.as_ref().map(origin).transpose()?,
            stream: self.stream.as_ref().map(StreamDocument::settings).transpose()?,
            epochs: dedupes(self.producer_epochs.clone())?,
        })
    }

    /// The line as a part that follows the session's events.
    fn into_part(self) -> Result<Import, String> {
        let Creator { tenant_id, id, kind } = self.creator;
        let (context, window) = self.state.map(StateDocument::into_parts).unzip();
        let made = ImportedSession {
            title: self.title.map(Into::into),
            metadata: self.metadata.text().into(),
            creator: Principal { tenant_id, id, kind },
            created_at: time("created_at", &self.created_at)?.0,
            updated_at: time("updated_at", &self.updated_at)?.0,
            version: self.version,
            hidden: self.archived,
            context,
        };
        let window = window.filter(|entries| !entries.is_empty());
        Ok(Import {
            session: SessionId::new(self.id).ok_or("its id is empty")?,
            kind: match self.kind {
                KindWord::Session => None,
                KindWord::Context => Some(Kind::Context),
                KindWord::Conversation => Some(Kind::Conversation),
            },
            made: Some(Box::new(made)),
            first: self.last_seq.saturating_add(1),
            events: Vec::new(),
            last_at: time("last_event_at", &self.last_event_at)?.0,
            producers: dedupes(self.producers)?,
            keys: dedupes(self.idempotency_keys)?,
            batches: dedupes(self.producer_batches)?,
            window: window.map(|entries| ImportedWindow { place: 0, entries }),
            is_last: self.complete,
        })
    }
}

impl Known {
    fn new(known: ImportedDedupe) -> Known {
        let ImportedDedupe { name, counter, seq, fingerprint } = known;
        Known { name: name.into(), producer_seq: counter, seq, digest: hex(fingerprint) }
    }

    fn into_dedupe(self) -> Result<ImportedDedupe, String> {
        let Known { name, producer_seq: counter, seq, digest } = self;
        let number = u128::from_str_radix(&digest, 16).ok().filter(|_| digest.len() == 32);
        let number = number.ok_or_else(|| format!("the digest of `{name}` cannot be read"))?;
        // Two digits for each byte, first byte first.
        #[expect(clippy::big_endian_bytes, reason = "the text has this byte order")]
        let fingerprint = number.to_be_bytes();
        Ok(ImportedDedupe { name: name.into(), counter, seq, fingerprint })
    }
}

fn dedupes(table: Vec<Known>) -> Result<Vec<ImportedDedupe>, String> {
    table.into_iter().map(Known::into_dedupe).collect()
}

fn time(member: &str, text: &str) -> Result<Micros, String> {
    Micros::from_str(text).map_err(|why| format!("`{member}`: {why}"))
}
