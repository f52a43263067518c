//! The *record* of a session: its replicated state beside its events, as an archive stores it.
//!
//! ```text
//!  record:  format u8 | the session's frame, as in a snapshot
//! ```
//!
//! The frame has nothing that belongs to one cluster: no group, life number, extent, archive mark
//! or sharing. So a restored fork is an independent session.
//!
//! A session with too much state has a *partial record* instead, with format 2. That has only what
//! an archive cannot tell from the session's row and events, and no command carries it. Version
//! 0.7.0 restores without it.

use model::api::SessionRow;
use model::archived::Attach;
use model::context::{Config, Kind};
use model::error::{Code, Refusal};
use model::expiry::Expiry;
use model::history::{
    CutRun, Import, ImportedContext, ImportedDedupe, ImportedSession, ImportedWindow, NUMBER_MAX,
    OptionalFields,
};
use model::ids::{GroupId, Micros, Seq, SessionId};
use model::life::Life;
use model::limits::SESSION_RECORD_BYTES_MAX;
use model::redaction::Ranges;
use model::run::RunId;

use crate::base::codec::Take;
use crate::state::append::runs::{Run, Runs};
use crate::state::context::{Context, Window};
use crate::state::encoding::{Frame, put_session, take_frame};
use crate::state::ending::expiry::ExpiryState;
use crate::state::extras::Extras;
use crate::state::forks::Role;
use crate::state::redaction::Redactions;
use crate::state::session::{DedupeTable, Session};

const FORMAT: u8 = 1;
const PARTIAL_FORMAT: u8 = 2;

/// A session's redacted events, and the time of the newest redaction.
#[derive(Debug, Clone, Default)]
pub struct Redacted {
    pub ranges: Ranges,
    pub at: Micros,
}

impl Redacted {
    /// A record that only gives these ranges to a session that is being imported. It counts more
    /// events than any session has, so an [`Attach`] takes nothing else from it.
    pub fn record(&self, life: &Life, kind: Option<Kind>) -> Option<Box<[u8]>> {
        if self.ranges.is_empty() {
            return None;
        }
        let mut session = Session::new(GroupId(0), life.created_at);
        session.last_seq = Seq(NUMBER_MAX / 2);
        if let Some(kind) = kind {
            let config = (kind == Kind::Context).then(Config::unbounded);
            let context =
                ImportedContext { tombstoned: false, version: 0, config, compacted: None };
            session.set_context(Context::imported(kind, &context));
        }
        let (ranges, redacted_at) = (self.ranges.clone(), self.at);
        let redactions = Redactions { ranges, redacted_at, ..Redactions::default() };
        session.extras_mut().redactions = Some(Box::new(redactions));
        session.record(life.session.as_str())
    }
}

/// A record that was decoded and checked.
#[derive(Debug)]
pub struct SessionRecord {
    id: SessionId,
    session: Session,
}

impl SessionRecord {
    /// Decodes bytes that any program may have written.
    ///
    /// # Errors
    /// What is wrong with them.
    pub fn read(bytes: &[u8]) -> Result<SessionRecord, String> {
        if SESSION_RECORD_BYTES_MAX < bytes.len() {
            return Err(format!("the record has more than {SESSION_RECORD_BYTES_MAX} bytes"));
        }
        let frame = match bytes.split_first() {
            Some((&FORMAT, frame)) => frame,
            Some((format, _)) => {
                return Err(format!("record format {format} is unknown; this program reads 1"));
            }
            None => return Err("the record is empty".to_owned()),
        };
        let record = SessionRecord::of_frame(frame)?;
        if record.session.record(record.id.as_str()).as_deref() != Some(bytes) {
            return Err("the record has fields that no record has".to_owned());
        }
        Ok(record)
    }

    /// Whether these bytes claim to be a partial record.
    pub fn is_partial(bytes: &[u8]) -> bool {
        bytes.first() == Some(&PARTIAL_FORMAT)
    }

    /// Decodes a record that an archive has, which may be partial.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn read_archived(bytes: &[u8]) -> Result<SessionRecord, String> {
        match bytes.split_first() {
            Some((&PARTIAL_FORMAT, frame)) => SessionRecord::of_frame(frame),
            _ => SessionRecord::read(bytes),
        }
    }

    fn of_frame(bytes: &[u8]) -> Result<SessionRecord, String> {
        let frame = Take(bytes).frame().ok_or("the record fails its checksum")?;
        let Some(Frame::Session(loaded)) = take_frame(&mut Take(frame)) else {
            return Err("the record is malformed, or from a later version".to_owned());
        };
        let (id, session) = *loaded;
        let record = SessionRecord { id, session };
        record.check().map_err(|why| format!("the record is invalid: {why}"))?;
        Ok(record)
    }

    /// The record of a command, if it agrees with the command's other fields.
    pub(crate) fn of_command(attach: &Attach, created_at: Micros) -> Result<Self, Refusal> {
        let invalid = |why: &str| Refusal::because(Code::InvalidParameter, why);
        let record = SessionRecord::read(&attach.record).map_err(|why| invalid(&why))?;
        let SessionRecord { id, session } = &record;
        if (id, session.created_at) != (&attach.session, created_at) {
            return Err(invalid("the record belongs to another session"));
        }
        if attach.stored.is_some() && attach.generation != session.generation() {
            return Err(invalid("the archived events belong to another generation"));
        }
        let given = attach.events.len().checked_sub(1).map(|count| attach.first + count as u64);
        let stored = attach.stored.map(|(_, point)| point.seq.0);
        if Some(session.last_seq.0) < given.max(stored) {
            return Err(invalid("the record ends before the events"));
        }
        Ok(record)
    }

    pub fn row(&self) -> SessionRow {
        self.session.row(self.id.as_str())
    }

    /// The older API that the session belongs to, if any.
    pub fn kind(&self) -> Option<Kind> {
        self.session.kind()
    }

    pub fn generation(&self) -> u64 {
        self.session.generation()
    }

    /// What an import can restore of it, as one part that follows the session's events.
    pub fn state(&self) -> Import {
        self.session.exported(&self.id)
    }

    /// The optional fields of that part.
    pub fn extras(&self) -> OptionalFields {
        self.session.optional_fields()
    }

    pub fn redacted(&self) -> Redacted {
        self.session.redacted_events()
    }

    /// When its expiry was last set or renewed, other than by an event.
    pub fn ttl_from(&self) -> Micros {
        self.session.expiry().map_or(self.session.created_at, |expiry| expiry.set_at)
    }

    /// Its active run, if that has an event for the case that it is lost.
    pub fn on_lost(&self) -> Option<(RunId, Box<str>)> {
        let run = self.session.active_run()?;
        Some((run.id, run.on_lost.clone()?))
    }

    /// Whether it has runs, redactions, a `Stream-Seq` or a producer that closed the stream. Only
    /// an [`Attach`] restores those.
    pub fn has_more_than_state(&self) -> bool {
        let Some(extras) = &self.session.extras else { return false };
        let stream = extras.stream.as_ref();
        extras.runs.is_some()
            || extras.redactions.is_some()
            || stream.is_some_and(|it| it.stream_seq.is_some() || it.closed_by.is_some())
    }

    pub(crate) fn into_session(self) -> Session {
        self.session
    }

    /// Checks what the state machine relies on.
    fn check(&self) -> Result<(), String> {
        let session = &self.session;
        let runs = session.extras.iter().filter_map(|extras| extras.runs.as_deref());
        let runs: Vec<&Run> = runs.flat_map(Runs::iter).collect();
        let mut numbers = vec![session.last_seq.0, session.created_at.0, session.updated_at.0];
        numbers.extend([session.last_at.0, session.expiry().map_or(0, |it| it.set_at.0)]);
        numbers.extend(runs.iter().map(|run| run.renewed_at.0));
        numbers.extend(session.redactions().map(|it| it.redacted_at.0));
        if numbers.iter().any(|number| NUMBER_MAX - 1 <= *number) {
            return Err("a seq or a time is too high".to_owned());
        }
        // Replicas decide by this check, and earlier releases accept any counter here.
        let (producers, keys, batches) = (Vec::new(), Vec::new(), Vec::new());
        Import { producers, keys, batches, ..self.state() }.check()?;
        let mut tables = vec![&session.producers, &session.keys];
        tables.extend(session.extras.iter().flat_map(|it| [&it.batches, &it.epochs]));
        tables.extend(runs.iter().flat_map(|run| [&run.producers, &run.batches]));
        let mut entries = tables.into_iter().flat_map(DedupeTable::iter);
        if let Some((name, _)) = entries.find(|(_, it)| it.seq.0 == 0 || session.last_seq < it.seq)
        {
            return Err(format!("`{name}` names an event that is not there"));
        }
        if session.kind().is_some() && !runs.is_empty() {
            return Err("a context has no runs".to_owned());
        }
        runs.into_iter().try_for_each(|run| {
            let (worker, on_lost) = (run.worker.clone(), run.on_lost.clone());
            let (last_seq, first, session) = (session.last_seq, run.first, self.id.clone());
            CutRun { session, last_seq, run: run.id, first, worker, on_lost, wait_seconds: 0 }
                .check()
        })
    }
}

impl Session {
    /// Its record; `None` for a keeper, during an import, and if the record would be too long.
    pub(crate) fn record(&self, id: &str) -> Option<Box<[u8]>> {
        if self.is_importing() || self.role() == Role::Keeper {
            return None;
        }
        let mut bytes = vec![FORMAT];
        put_session(&mut bytes, id, &self.recorded(), &[]);
        (bytes.len() <= SESSION_RECORD_BYTES_MAX).then(|| bytes.into())
    }

    /// Its partial record, if that has at most `bytes_max` bytes.
    pub(crate) fn partial_record(&self, id: &str, bytes_max: usize) -> Option<Box<[u8]>> {
        if self.is_importing() || self.role() == Role::Keeper {
            return None;
        }
        let mut copy = Session::new(GroupId(0), self.created_at);
        copy.last_seq = self.last_seq;
        copy.extras = self.extras.as_deref().map(|own| {
            Box::new(Extras {
                generation: own.generation,
                batches: own.batches.clone(),
                epochs: own.epochs.clone(),
                stream: own.stream.clone(),
                redactions: self.redactions().and_then(|it| it.up_to(self.last_seq)).map(Box::new),
                ..Extras::default()
            })
        });
        let mut bytes = vec![PARTIAL_FORMAT];
        put_session(&mut bytes, id, &copy, &[]);
        (bytes.len() <= bytes_max).then(|| bytes.into())
    }

    pub(crate) fn redacted_events(&self) -> Redacted {
        let of = |it: &Redactions| Redacted { ranges: it.ranges.clone(), at: it.redacted_at };
        self.redactions().map(of).unwrap_or_default()
    }

    /// A copy with the fields of its record. Renewals of the active run and the mark of an expiry
    /// are left out: a restore has no use for them, and they would cause writes to the archive.
    fn recorded(&self) -> Session {
        let mut copy = Session::new(GroupId(0), self.created_at);
        copy.copy_row(self);
        (copy.last_at, copy.last_seq, copy.closed) = (self.last_at, self.last_seq, self.closed);
        (copy.producers, copy.keys) = (self.producers.clone(), self.keys.clone());
        let Some(own) = self.extras.as_deref() else { return copy };
        let mut runs = own.runs.clone();
        if let Some(active) = runs.as_mut().and_then(|runs| runs.active.as_mut()) {
            (active.renewed_at, active.renewals) = (active.started_at, 0);
        }
        copy.extras = Some(Box::new(Extras {
            generation: own.generation,
            batches: own.batches.clone(),
            context: own.context.clone(),
            runs,
            expiry: own.expiry.map(|expiry| ExpiryState { marked_at: None, ..expiry }),
            forked_from: own.forked_from.clone(),
            epochs: own.epochs.clone(),
            stream: own.stream.clone(),
            redactions: self.redactions().and_then(|it| it.up_to(self.last_seq)).map(Box::new),
            ..Extras::default()
        }));
        copy
    }

    /// An expired session for an archive that has its events up to `last_seq`. The copy has the
    /// time of the expiry and the redacted ranges, and nothing else that refers to events.
    pub(crate) fn expired_at(&self, last_seq: Seq) -> Session {
        let mut copy = Session::new(self.group, self.created_at);
        copy.copy_row(self);
        (copy.last_at, copy.last_seq, copy.closed) = (self.last_at, last_seq, self.closed);
        let extras = copy.extras_mut();
        extras.generation = self.generation();
        extras.redactions = self.redactions().and_then(|it| it.up_to(last_seq)).map(Box::new);
        let context = self.context().map(|it| Context { window: Window::default(), ..it.clone() });
        extras.context = context.map(Box::new);
        let rule = self.expires_at().map(Expiry::At);
        extras.expiry = self.expiry().zip(rule).map(|(it, rule)| ExpiryState { rule, ..*it });
        copy
    }

    /// Takes the fields that an update of a session changes.
    pub(crate) fn copy_row(&mut self, other: &Session) {
        self.title.clone_from(&other.title);
        self.set_metadata(other.metadata());
        self.set_creator(other.creator());
        (self.updated_at, self.version, self.hidden) =
            (other.updated_at, other.version, other.hidden);
    }

    /// Everything but its events and its optional fields, as one part that follows the events.
    pub(crate) fn exported(&self, id: &SessionId) -> Import {
        let context = self.context();
        let made = ImportedSession {
            title: self.title.clone(),
            metadata: self.metadata().into(),
            creator: self.creator(),
            created_at: self.created_at.0,
            updated_at: self.updated_at.0,
            version: self.version,
            hidden: self.hidden,
            context: context.map(Context::exported),
        };
        let window = context.map(|context| context.window.export());
        let window = window.filter(|entries| !entries.is_empty());
        let batches = self.extras.as_ref().map(|extras| remembered(&extras.batches));
        Import {
            session: id.clone(),
            kind: self.kind(),
            made: Some(Box::new(made)),
            first: self.last_seq.next().0,
            events: Vec::new(),
            last_at: self.last_at.0,
            producers: remembered(&self.producers),
            keys: remembered(&self.keys),
            batches: batches.unwrap_or_default(),
            window: window.map(|entries| ImportedWindow { place: 0, entries }),
            is_last: !self.is_importing(),
        }
    }

    /// Fields that few sessions need. A session whose time was over has that time.
    pub(crate) fn optional_fields(&self) -> OptionalFields {
        let ended = self.expires_at().filter(|_| self.is_expired());
        OptionalFields {
            closed: self.closed,
            expiry: ended.map(Expiry::At).or(self.expiry().map(|expiry| expiry.rule)),
            forked_from: self.forked_from().cloned(),
            stream: self.stream_settings().cloned(),
            epochs: self.extras.as_ref().map(|it| remembered(&it.epochs)).unwrap_or_default(),
            generation: self.generation(),
        }
    }
}

fn remembered(table: &DedupeTable) -> Vec<ImportedDedupe> {
    let known = table.iter().map(|(name, entry)| ImportedDedupe {
        name: name.into(),
        counter: entry.counter,
        seq: entry.seq.0,
        fingerprint: entry.fingerprint,
    });
    known.collect()
}
