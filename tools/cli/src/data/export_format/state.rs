//! A session without its events, as an export or an archive has it.

use std::time::{SystemTime, UNIX_EPOCH};

use archive::Redactions;
use model::expiry::Expiry;
use model::history::{Import, ImportedSession, OptionalFields};
use model::ids::{Micros, Seq, SessionId};
use model::redaction::ANY_CONTENT;
use model::run::RunId;
use shard::record::{Redacted, SessionRecord};

const MICROS_PER_SECOND: u64 = 1_000_000;

#[derive(Debug, Clone)]
pub(crate) struct SessionState {
    /// Its row, window and tables, as a part that follows its last event.
    pub(crate) rest: Import,
    pub(crate) extras: OptionalFields,
    /// `ttl_seconds` counts from this time, or from the last event if that is later.
    pub(crate) ttl_from: Micros,
    /// The active run and its `on_lost`, as members of an event.
    pub(crate) on_lost: Option<(RunId, Box<str>)>,
    pub(crate) redacted: Redacted,
    /// The record of exactly this state. It also has runs and what streams need.
    pub(crate) record: Option<Box<[u8]>>,
}

impl SessionState {
    /// The state from a source that says when the session expires. Sources of earlier versions do
    /// not say that beside a ttl.
    pub(crate) fn new(
        rest: Import,
        extras: OptionalFields,
        expires_at: Option<Micros>,
    ) -> SessionState {
        let mut state = SessionState {
            rest,
            extras,
            ttl_from: Micros(0),
            on_lost: None,
            redacted: Redacted::default(),
            record: None,
        };
        let made = state.made();
        // The last change may have set the ttl, and no session may expire early.
        let latest = if made.version == 1 { made.created_at } else { made.updated_at };
        let said = expires_at.zip(state.ttl_micros()).map(|(at, ttl)| at.0.saturating_sub(ttl));
        state.ttl_from = Micros(said.unwrap_or(latest));
        state
    }

    pub(crate) fn made(&self) -> &ImportedSession {
        self.rest.made.as_ref().expect("the state includes the row")
    }

    pub(crate) fn made_mut(&mut self) -> &mut ImportedSession {
        self.rest.made.as_mut().expect("the state includes the row")
    }

    pub(crate) fn last_seq(&self) -> Seq {
        Seq(self.rest.first - 1)
    }

    pub(crate) fn expires_at(&self) -> Option<Micros> {
        match self.extras.expiry? {
            Expiry::At(time) => Some(time),
            Expiry::After(_) => {
                let from = self.ttl_from.0.max(self.rest.last_at).max(self.made().created_at);
                Some(Micros(from.saturating_add(self.ttl_micros()?)))
            }
        }
    }

    /// Takes title, metadata, tenant, visibility and expiry from a later state of the same life.
    pub(crate) fn take_row(&mut self, later: &SessionState) {
        self.record = None;
        let context = self.made_mut().context.take();
        *self.made_mut() = ImportedSession { context, ..later.made().clone() };
        self.extras.closed |= later.extras.closed;
        let is_same_rule = self.extras.expiry == later.extras.expiry;
        let own = if is_same_rule { self.ttl_from } else { Micros(0) };
        (self.extras.expiry, self.ttl_from) = (later.extras.expiry, later.ttl_from.max(own));
    }

    /// Takes what an archive cannot tell from events and rows. The archive has the events up to
    /// `last`, and the record may count more.
    pub(crate) fn take_partial(&mut self, record: &SessionRecord, last: Seq) {
        let OptionalFields { stream, mut epochs, .. } = record.extras();
        let mut batches = record.state().batches;
        for table in [&mut epochs, &mut batches] {
            table.retain(|known| known.seq <= last.0);
        }
        (self.extras.epochs, self.rest.batches) = (epochs, batches);
        self.extras.stream = stream;
        self.redacted = record.redacted();
    }

    /// Drops what it knows of events that were redacted later.
    pub(crate) fn mask(&mut self, redactions: &Redactions) {
        let later = redactions.after_state(self.last_seq(), Micros(self.made().updated_at));
        if !later.is_empty() {
            self.record = None;
            mask_tables(&mut self.rest, &later);
        }
    }

    /// Drops what it knows of the events after `last`, so that their retries are no duplicates.
    pub(crate) fn truncate(&mut self, last: Seq) {
        let SessionState { rest, extras, on_lost, redacted, record, ttl_from: _ } = self;
        redacted.ranges = redacted.ranges.within(Seq(1), last);
        (*on_lost, *record) = (None, None);
        rest.first = last.next().0;
        // A batch may have events on both sides.
        rest.batches.clear();
        for table in [&mut rest.producers, &mut rest.keys, &mut extras.epochs] {
            table.retain(|known| known.seq <= last.0);
        }
        if let Some(window) = &mut rest.window {
            window.entries.retain(|entry| entry.seq <= last.0);
        }
        extras.forked_from.take_if(|origin| last < origin.seq);
        if let Some(stream) = &mut extras.stream {
            stream.fork.take_if(|fork| last < fork.seq);
        }
    }

    fn ttl_micros(&self) -> Option<u64> {
        match self.extras.expiry? {
            Expiry::After(seconds) => Some(u64::from(seconds) * MICROS_PER_SECOND),
            Expiry::At(_) => None,
        }
    }
}

/// Removes redacted messages from the window, and the fingerprints that would confirm a guess.
pub(crate) fn mask_tables(part: &mut Import, redactions: &Redactions) {
    if let Some(window) = &mut part.window {
        redactions.mask_window(&mut window.entries);
    }
    for known in part.producers.iter_mut().chain(&mut part.keys).chain(&mut part.batches) {
        if redactions.touch(Seq(known.seq), Seq(known.seq)) {
            known.fingerprint = ANY_CONTENT;
        }
    }
}

/// The time on this machine's clock.
pub(crate) fn now() -> Micros {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Micros(u64::try_from(since.as_micros()).unwrap_or(u64::MAX))
}

/// An empty part that continues a session with event `first`.
pub(crate) fn empty_part(session: &SessionId, first: u64, last_at: u64) -> Import {
    Import {
        session: session.clone(),
        kind: None,
        made: None,
        first,
        events: Vec::new(),
        last_at,
        producers: Vec::new(),
        keys: Vec::new(),
        batches: Vec::new(),
        window: None,
        is_last: false,
    }
}
