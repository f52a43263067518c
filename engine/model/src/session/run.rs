//! Runs: one worker writes one answer into a session. Others can follow it, ask it to stop, or take
//! over. A session has at most one active run.
//!
//! What events show of a run is kept as JSON text, made where the request came in. Shards only put
//! such texts together.

use std::borrow::Cow;

use rkyv::{Archive, Deserialize, Serialize};

use crate::command::{Append, AppendBatch};
use crate::ids::{ArchivedSessionId, Micros, Seq, SessionId};
use crate::json::may_be_object;
use crate::limits::{
    BATCH_EVENTS_MAX, PRODUCER_NUMBER_MAX, RUN_LOST_BYTES_SMALL, RUN_TTL_SECONDS_MAX,
    STREAM_MESSAGES_MAX,
};
use crate::packed::Fragment;
use crate::stream::{StreamAppend, Turn};

/// The type of the event with which a run begins.
pub const RUN_STARTED: &str = "run.started";
/// The type of the event with which a run ends.
pub const RUN_ENDED: &str = "run.ended";
/// The types of the events that the server writes about a run.
pub const RUN_TYPES: [&str; 3] = [RUN_STARTED, "run.stop_requested", RUN_ENDED];
/// How the metadata ends if a client appended an event of these types to a run. Fingerprints do
/// not cover this member, since earlier releases did not write it.
pub const CLIENT_MARK: &str = ",\"starcite_client\":true}";

/// An event's stored metadata as its fingerprint covers it.
pub fn without_client_mark(metadata: &str) -> Cow<'_, str> {
    let unmarked = metadata.strip_suffix(CLIENT_MARK);
    unmarked.map_or(Cow::Borrowed(metadata), |members| Cow::Owned(format!("{members}}}")))
}

/// A run's number. It is random and at most [`RunId::MAX`], so every client reads it exactly.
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
    Hash,
    serde::Serialize,
    serde::Deserialize,
)]
pub struct RunId(pub u64);

impl RunId {
    /// The largest integer that JavaScript reads exactly.
    pub const MAX: u64 = (1 << 53) - 1;

    /// The number made of random bits.
    pub fn of(random: u64) -> RunId {
        RunId((random & RunId::MAX).max(1))
    }
}

impl std::fmt::Display for RunId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

/// Begins, renews, stops or ends a run.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct ChangeRun {
    pub session: SessionId,
    pub change: RunChange,
    /// Who asks for it; `None` for the server itself.
    pub by: Option<RunAuthor>,
    /// The time, in wall-clock microseconds.
    pub at: u64,
}

/// What happens to a run.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub enum RunChange {
    Start(StartRun),
    /// Its worker is alive.
    Renew(RunId),
    /// Its worker is asked to stop.
    Stop(StopRun),
    End(EndRun),
    /// Its worker was silent for too long. Does nothing unless the run was renewed just so often.
    Lose(RunId, u64),
}

/// Asks the worker of a run to stop.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct StopRun {
    /// The run; `None` for the active one.
    pub run: Option<RunId>,
    /// Why, as a JSON string.
    pub reason: Option<Box<str>>,
}

#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct EndRun {
    pub run: RunId,
    pub status: RunStatus,
    /// Why, as a JSON string.
    pub reason: Option<Box<str>>,
}

#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct StartRun {
    pub run: RunId,
    /// The worker's name as a JSON string.
    pub worker: Option<Box<str>>,
    /// Seconds of silence after which the run is lost.
    pub ttl_seconds: u32,
    /// By which a repetition of the request is recognized.
    pub key: Option<Box<str>>,
    /// Whether it ends another run that is active.
    pub takes_over: bool,
    /// The event that is appended if the run is lost: type and payload as members of a JSON object,
    /// without braces.
    pub on_lost: Option<Box<str>>,
}

/// Who asks for a change, as the event about it shows.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct RunAuthor {
    /// The actor as a JSON string.
    pub actor: Box<str>,
    /// The tenant as a JSON string.
    pub tenant: Box<str>,
    /// The event's metadata as a JSON object.
    pub metadata: Box<str>,
}

#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub enum RunStatus {
    /// Its answer is complete.
    Done,
    /// Its worker gave up.
    Failed,
    Stopped,
    /// Its worker was silent for too long, or another one took over.
    Lost,
}

impl RunStatus {
    pub const ALL: [RunStatus; 4] =
        [RunStatus::Done, RunStatus::Failed, RunStatus::Stopped, RunStatus::Lost];

    /// The name that clients read.
    pub fn name(self) -> &'static str {
        match self {
            RunStatus::Done => "done",
            RunStatus::Failed => "failed",
            RunStatus::Stopped => "stopped",
            RunStatus::Lost => "lost",
        }
    }
}

/// An active run as clients see it.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct RunRecord {
    pub run: RunId,
    /// The worker's name as a JSON string.
    pub worker: Option<Box<str>>,
    /// The event about its beginning.
    pub first: Seq,
    pub started_at: Micros,
    /// When it is lost, unless its worker is heard before.
    pub expires_at: Micros,
    /// Whether its worker was asked to stop.
    pub stops: bool,
}

/// The answer to a request about a run.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub enum RunReply {
    Started(RunRecord),
    /// An earlier request with the same key had begun it.
    Known(RunRecord),
    /// Another run is active.
    Busy(RunRecord),
    Renewed(RunRecord),
    /// Its worker is asked to stop.
    Stopping(RunId),
    Ended(RunId, RunStatus),
    /// No run is active, or not the one that the request names.
    Over,
}

/// Appends events to a run, or the last events of a session.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct AppendWith {
    pub events: Appends,
    /// The run that they belong to.
    pub run: Option<RunId>,
    /// Whether the session is closed with them.
    pub closes: bool,
    /// The epoch of their producers; 0 if they have none. A later one fences off those before.
    pub epoch: u64,
}

/// One event, several, lines of a body, or messages.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub enum Appends {
    One(Append),
    /// Several events, all or none.
    Batch(AppendBatch),
    Lines(Lines),
    /// Messages of a client of the Durable Streams protocol.
    Stream(StreamAppend),
}

/// Some lines of a stream, each an event. Those that are there already are skipped.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Lines {
    pub session: SessionId,
    /// The producer by which lines are recognized when the stream is sent again. It has no other
    /// stream.
    pub producer: Option<Box<str>>,
    /// The number of the first line, from 1.
    pub first: u64,
    /// The lines; there may be none.
    pub lines: Vec<Line>,
    /// If there is no producer, a random number as in [`Append::fingerprint`].
    pub number: [u8; 16],
    /// The time, in wall-clock microseconds.
    pub at: u64,
}

#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Line {
    /// The fields of the event's JSON object, as in [`Append::fragment`].
    pub fragment: Fragment,
    /// Digest of this line and all before it.
    pub fingerprint: [u8; 16],
}

/// How far a stream is in the log.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinesReply {
    /// The lines that are there. Without a producer, those of the request alone.
    pub count: u64,
    /// The first one's seq; 0 if there is none.
    pub first: Seq,
    /// The last one's seq.
    pub last: Seq,
    /// Whether the worker of their run was asked to stop.
    pub stops: bool,
}

impl Appends {
    pub fn session(&self) -> &SessionId {
        match self {
            Appends::One(append) => &append.session,
            Appends::Batch(batch) => &batch.session,
            Appends::Lines(lines) => &lines.session,
            Appends::Stream(append) => &append.session,
        }
    }

    pub(crate) fn at_mut(&mut self) -> &mut u64 {
        match self {
            Appends::One(Append { at, .. }) | Appends::Batch(AppendBatch { at, .. }) => at,
            Appends::Lines(Lines { at, .. }) | Appends::Stream(StreamAppend { at, .. }) => at,
        }
    }

    // Inlined, it costs nothing where a caller wants another property of the command.
    #[inline(always)]
    pub(crate) fn is_idempotent(&self) -> bool {
        match self {
            Appends::One(append) => append.is_idempotent(),
            Appends::Batch(batch) => batch.is_idempotent(),
            Appends::Lines(lines) => lines.producer.is_some(),
            Appends::Stream(append) => append.producer.is_some() || append.messages.is_empty(),
        }
    }

    pub(crate) fn chosen_bytes(&self) -> usize {
        match self {
            Appends::One(append) => append.chosen_bytes(),
            Appends::Batch(batch) => batch.chosen_bytes(),
            Appends::Lines(lines) => lines.chosen_bytes(),
            Appends::Stream(append) => append.chosen_bytes(),
        }
    }

    pub(crate) fn is_sound(&self) -> bool {
        match self {
            Appends::One(append) => append.is_sound(),
            Appends::Batch(batch) => batch.is_sound(),
            Appends::Lines(lines) => {
                0 < lines.first
                    && lines.lines.len() <= BATCH_EVENTS_MAX
                    && lines.lines.iter().all(|line| !line.fragment.is_empty())
                    && lines.producer.as_deref() != Some("")
            }
            Appends::Stream(StreamAppend { messages, common, producer, .. }) => {
                let is_turn =
                    |turn: &Turn| !turn.id.is_empty() && turn.number <= PRODUCER_NUMBER_MAX;
                messages.len() <= STREAM_MESSAGES_MAX
                    && messages.iter().all(|message| !message.is_empty())
                    && !common.is_empty()
                    && producer.as_ref().is_none_or(is_turn)
            }
        }
    }
}

impl AppendWith {
    pub(crate) fn describe(&self) -> String {
        let id = self.events.session();
        let events = match &self.events {
            Appends::One(append) => append.describe(),
            Appends::Batch(batch) => format!("append {} events to {id}", batch.events.len()),
            Appends::Lines(lines) => format!("append {} lines to {id}", lines.lines.len()),
            Appends::Stream(append) => format!("append {} messages to {id}", append.messages.len()),
        };
        let run = self.run.map_or_else(String::new, |run| format!(" run {run}"));
        events + &run + if self.closes { ", then close it" } else { "" }
    }
}

impl ArchivedAppends {
    pub fn session(&self) -> &ArchivedSessionId {
        match self {
            ArchivedAppends::One(append) => &append.session,
            ArchivedAppends::Batch(batch) => &batch.session,
            ArchivedAppends::Lines(lines) => &lines.session,
            ArchivedAppends::Stream(append) => &append.session,
        }
    }
}

impl Lines {
    /// Bytes of the parts whose length a client chooses, and of the lines' own.
    pub(crate) fn chosen_bytes(&self) -> usize {
        let bytes = |line: &Line| size_of::<Line>() + line.fragment.len();
        let producer = self.producer.as_ref().map_or(0, |producer| producer.len());
        self.session.as_str().len() + producer + self.lines.iter().map(bytes).sum::<usize>()
    }
}

impl ChangeRun {
    /// Whether a second attempt has no other effect than the first.
    pub(crate) fn is_repeatable(&self) -> bool {
        match &self.change {
            // The session remembers its last runs alone. The same number must not begin twice.
            RunChange::Start(_) => false,
            RunChange::Stop(stop) => stop.run.is_some(),
            RunChange::Renew(_) | RunChange::End(_) | RunChange::Lose(..) => true,
        }
    }

    /// Bytes of the parts whose length a client chooses.
    pub(crate) fn chosen_bytes(&self) -> usize {
        let length = |text: &Option<Box<str>>| text.as_ref().map_or(0, |text| text.len());
        let by = self.by.as_ref().map_or(0, |RunAuthor { actor, tenant, metadata }| {
            actor.len() + tenant.len() + metadata.len()
        });
        let change = match &self.change {
            RunChange::Start(start) => start.text_bytes(),
            RunChange::Stop(stop) => length(&stop.reason),
            RunChange::End(end) => length(&end.reason),
            RunChange::Renew(_) | RunChange::Lose(..) => 0,
        };
        self.session.as_str().len() + by + change
    }

    /// Bytes that need room in the budget for sessions. A node that is full of old chats must still
    /// take their next answers, so only an unusually large `on_lost` counts.
    pub(crate) fn growth(&self) -> usize {
        let RunChange::Start(StartRun { on_lost: Some(event), .. }) = &self.change else {
            return 0;
        };
        if event.len() <= RUN_LOST_BYTES_SMALL { 0 } else { event.len() }
    }

    /// Clients never end a run as lost, and always say who they are.
    pub(crate) fn is_sound(&self) -> bool {
        let is_text = |text: &str| 2 <= text.len() && text.starts_with('"') && text.ends_with('"');
        let may_be = |text: &Option<Box<str>>| text.as_deref().is_none_or(is_text);
        let is_author = self.by.as_ref().is_some_and(|RunAuthor { actor, tenant, metadata }| {
            is_text(actor) && is_text(tenant) && may_be_object(metadata) && 2 < metadata.len()
        });
        is_author
            && match &self.change {
                RunChange::Start(start) => {
                    (1..=RUN_TTL_SECONDS_MAX).contains(&start.ttl_seconds)
                        && may_be(&start.worker)
                        && start.on_lost.as_ref().is_none_or(|event| !event.is_empty())
                }
                RunChange::Renew(_) => true,
                RunChange::Stop(stop) => may_be(&stop.reason),
                RunChange::End(end) => may_be(&end.reason),
                RunChange::Lose(..) => false,
            }
    }
}

impl StartRun {
    fn text_bytes(&self) -> usize {
        let texts = [&self.worker, &self.key, &self.on_lost];
        texts.into_iter().flatten().map(|text| text.len()).sum()
    }
}

impl RunReply {
    pub(crate) fn bytes(&self) -> usize {
        match self {
            RunReply::Started(run)
            | RunReply::Known(run)
            | RunReply::Busy(run)
            | RunReply::Renewed(run) => run.bytes(),
            RunReply::Stopping(_) | RunReply::Ended(..) | RunReply::Over => 0,
        }
    }
}

impl RunRecord {
    pub(crate) fn bytes(&self) -> usize {
        size_of::<RunRecord>() + self.worker.as_ref().map_or(0, |worker| worker.len())
    }
}
