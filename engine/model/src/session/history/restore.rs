//! The command of `import` and `archive restore`. Unlike [`Import`] it names the life of the id,
//! can continue a complete session, and does not renew an expiry.

use rkyv::{Archive, Deserialize, Serialize};

use super::{Import, NUMBER_MAX, OptionalFields, check_events, ensure, is_json};
use crate::archived::Attach;
use crate::creation::Tagged;
use crate::ids::{ArchivedSessionId, Micros, Seq, SessionId};
use crate::limits::{RECORD_BYTES_MAX, RUN_TTL_SECONDS_MAX, SESSION_RECORD_BYTES_MAX};
use crate::run::RunId;

/// The prefix of the sessions in which `starcite restore` keeps its journals. It extends
/// [`SUBSCRIPTION_STATE`](crate::intent::SUBSCRIPTION_STATE), so no client of any release has had
/// such an id.
pub const RESTORE_JOURNALS: &str = "__ds/restore/";

/// One step in restoring a session from an export or an archive.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Restore {
    /// The life of the id. The step does nothing to another one.
    pub created_at: Micros,
    pub step: RestoreStep,
    /// The time, in wall-clock microseconds.
    pub at: u64,
}

#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub enum RestoreStep {
    Part(Box<RestoredPart>),
    EndRun(CutRun),
    Attach(Box<Attach>),
}

/// A part that creates a session or follows its last event. The proposer has compared the events
/// that the session already has with those of the source.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct RestoredPart {
    pub part: Import,
    /// The session gets them with the last part.
    #[rkyv(with = Tagged)]
    pub extras: OptionalFields,
    /// A complete session of another tenant is not continued.
    pub tenant_id: Box<str>,
    /// When the source's session last changed. A session that changed later keeps its title,
    /// metadata, visibility and expiry.
    pub updated_at: Micros,
    /// `ttl_seconds` counts from this time, or from the last event if that is later.
    pub ttl_from: Micros,
}

/// A run whose end the restored history lacks.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct CutRun {
    pub session: SessionId,
    /// The run is open up to this event.
    pub last_seq: Seq,
    pub run: RunId,
    /// The seq of its `run.started`.
    pub first: Seq,
    /// As in [`StartRun`](crate::run::StartRun), here and below.
    pub worker: Option<Box<str>>,
    pub on_lost: Option<Box<str>>,
    /// Seconds after which it ends as lost. Until then another source can continue the session.
    pub wait_seconds: u32,
}

impl Restore {
    pub fn session(&self) -> &SessionId {
        match &self.step {
            RestoreStep::Part(restored) => &restored.part.session,
            RestoreStep::EndRun(cut) => &cut.session,
            RestoreStep::Attach(attach) => &attach.session,
        }
    }

    pub fn part(&self) -> Option<&RestoredPart> {
        match &self.step {
            RestoreStep::Part(restored) => Some(restored),
            RestoreStep::EndRun(_) | RestoreStep::Attach(_) => None,
        }
    }

    /// Whether it may give its id to a new session.
    pub fn makes_session(&self) -> bool {
        match &self.step {
            RestoreStep::Part(restored) => restored.part.made.is_some(),
            RestoreStep::EndRun(_) => false,
            RestoreStep::Attach(_) => true,
        }
    }

    pub(crate) fn text_bytes(&self) -> usize {
        match &self.step {
            RestoreStep::Part(it) => it.part.text_bytes() + it.extras.text_bytes(),
            RestoreStep::EndRun(_) => 0,
            RestoreStep::Attach(attach) => attach.record.len(),
        }
    }

    /// About how many bytes of memory it uses besides its fixed part.
    pub fn bytes(&self) -> usize {
        match &self.step {
            RestoreStep::Part(restored) => restored.bytes(),
            RestoreStep::EndRun(CutRun { session, worker, on_lost, .. }) => {
                let texts = [worker, on_lost].into_iter().flatten().map(|text| text.len());
                session.as_str().len() + texts.sum::<usize>()
            }
            RestoreStep::Attach(attach) => {
                let Attach { session, record, events, .. } = &**attach;
                let events = events.iter().map(|event| size_of_val(event) + event.len());
                size_of::<Attach>() + session.as_str().len() + record.len() + events.sum::<usize>()
            }
        }
    }

    /// Checks that a state machine can apply it; see [`Import::check`].
    ///
    /// # Errors
    /// What is invalid.
    pub fn check(&self) -> Result<(), String> {
        match &self.step {
            RestoreStep::Part(restored) => restored.check(self.created_at),
            RestoreStep::EndRun(cut) => cut.check(),
            RestoreStep::Attach(attach) => attach.check(),
        }
    }
}

impl ArchivedRestore {
    pub fn session(&self) -> &ArchivedSessionId {
        match &self.step {
            ArchivedRestoreStep::Part(restored) => &restored.part.session,
            ArchivedRestoreStep::EndRun(cut) => &cut.session,
            ArchivedRestoreStep::Attach(attach) => &attach.session,
        }
    }

    /// Whether it may give its id to a new session.
    pub fn makes_session(&self) -> bool {
        match &self.step {
            ArchivedRestoreStep::Part(restored) => restored.part.made.is_some(),
            ArchivedRestoreStep::EndRun(_) => false,
            ArchivedRestoreStep::Attach(_) => true,
        }
    }
}

impl RestoredPart {
    /// About how many bytes of memory it uses.
    pub fn bytes(&self) -> usize {
        size_of::<RestoredPart>() + self.part.bytes() + self.extras.bytes() + self.tenant_id.len()
    }

    /// # Errors
    /// Why a server refuses the part.
    pub fn check(&self, created_at: Micros) -> Result<(), String> {
        self.part.check()?;
        let is_same = self.part.made.as_ref().is_none_or(|made| made.created_at == created_at.0);
        ensure(is_same, "it has two times of creation")?;
        ensure(self.extras.is_sound(), "its origin has no id")?;
        let times = [created_at.0, self.ttl_from.0, self.part.last_at];
        ensure(times.iter().all(|time| *time < NUMBER_MAX), "its times are too late")
    }

    /// Checks that it fits into a request, that it leaves room to count on, and that its session
    /// can be read from a disk again. [`RestoredPart::check`] cannot do that, since it also decides
    /// which entries of a log are valid.
    ///
    /// # Errors
    /// Why a server refuses the part.
    pub fn check_ranges(&self) -> Result<(), String> {
        let RestoredPart { part, extras, .. } = self;
        let texts = part.events.iter().map(|event| event.len()).sum::<usize>() + part.text_bytes();
        ensure(texts <= RECORD_BYTES_MAX, "a part of it is too large")?;
        let made = part.made.iter().flat_map(|made| [made.created_at, made.updated_at]);
        ensure(made.chain([part.last_at]).all(|time| time < NUMBER_MAX), "its times are too late")?;

        let Some(fork) = extras.stream.as_ref().and_then(|stream| stream.fork.as_ref()) else {
            return Ok(());
        };
        ensure(fork.seq.0 < NUMBER_MAX, "its fork begins too late")?;
        ensure(fork.ancestors.iter().all(|id| !id.as_str().is_empty()), "its origin has no id")
    }
}

impl Attach {
    /// The shard checks the content of the record.
    fn check(&self) -> Result<(), String> {
        let first = if self.events.is_empty() { 1 } else { self.first };
        check_events(&self.session, first, &self.events)?;
        ensure(self.record.len() <= SESSION_RECORD_BYTES_MAX, "its record is too long")?;
        ensure(self.stored.is_none_or(|(archive, _)| archive.0 != 0), "no archive has the id 0")?;
        ensure(self.run_wait_seconds <= RUN_TTL_SECONDS_MAX, "its run waits too long")
    }
}

impl CutRun {
    /// Checks that a state machine can apply it.
    ///
    /// # Errors
    /// What is invalid.
    pub fn check(&self) -> Result<(), String> {
        ensure(!self.session.as_str().is_empty(), "its id cannot be a session's")?;
        let is_there = (1..=self.last_seq.0).contains(&self.first.0);
        ensure(is_there, "its run begins with an event that is not there")?;
        ensure(self.wait_seconds <= RUN_TTL_SECONDS_MAX, "its run waits too long")?;
        let worker = self.worker.as_deref();
        let is_text = worker.is_none_or(|name| name.starts_with('"') && is_json(name));
        ensure(is_text, "the worker of its run is no JSON string")?;
        let is_event =
            |members: &str| members.starts_with("\"type\":") && is_json(&format!("{{{members}}}"));
        ensure(self.on_lost.as_deref().is_none_or(is_event), "`on_lost` of its run is no event")
    }
}
