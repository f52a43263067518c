//! Splits a session into parts, small enough for one request and one log record, however long the
//! session is.

use archive::Redactions;
use model::history::{
    CutRun, Import, ImportedDedupe, ImportedWindow, OptionalFields, RestoredPart, RunEvent,
    WindowEntry,
};
use model::ids::{Micros, Seq, SessionId};
use model::life::Life;

use crate::data::export_format::{
    PIECE_BYTES, PIECE_EVENTS, SessionState, empty_part, mask_tables,
};

/// Bytes of a part, unless a single event is longer. The digests of an export cover parts of the
/// same size, so each part is verified before it is sent.
const PART_BYTES: usize = PIECE_BYTES;
const PART_EVENTS: usize = PIECE_EVENTS;

/// A part of a session, ready to be sent.
#[derive(Debug)]
pub(crate) struct Part {
    pub(crate) created_at: Micros,
    pub(crate) restored: RestoredPart,
    pub(crate) is_first: bool,
    pub(crate) expires_at: Option<Micros>,
    /// In the last part: the run whose end the source lacks.
    pub(crate) cut_run: Option<CutRun>,
    /// The session's record after the part's last event.
    pub(crate) record: Option<Box<[u8]>>,
    /// The source has the events up to this one as a server wrote them.
    pub(crate) unchanged_seq: Seq,
}

impl Part {
    pub(super) fn session(&self) -> &SessionId {
        &self.restored.part.session
    }

    /// About how many bytes are sent for it.
    pub(super) fn bytes(&self) -> usize {
        self.restored.bytes() + self.record.as_ref().map_or(0, |record| record.len())
    }

    pub(crate) fn followed_by(self, record: Option<Box<[u8]>>) -> Part {
        Part { record, ..self }
    }

    /// Replaces redacted events, and drops what an older state knows of them.
    pub(super) fn mask(&mut self, redactions: &Redactions) {
        let RestoredPart { part, updated_at, .. } = &mut self.restored;
        for (seq, json) in (part.first..).map(Seq).zip(&mut part.events) {
            if let Some(redacted) = redactions.masked(seq, json) {
                *json = redacted.into();
            }
        }
        let later = redactions.after_state(Seq(part.next() - 1), *updated_at);
        if !later.is_empty() {
            self.record = None;
            mask_tables(part, &later);
        }
    }
}

#[derive(Debug)]
pub(crate) struct Splitter {
    state: SessionState,
    part: Import,
    bytes: usize,
    is_first: bool,
    open_run: Option<CutRun>,
    unchanged_seq: Seq,
}

impl Splitter {
    pub(crate) fn new(state: SessionState) -> Splitter {
        Splitter::resuming(state, Seq(1), None)
    }

    /// Begins with event `first`. `open_run` is open after the last event, unless a later event
    /// begins or ends a run.
    pub(crate) fn resuming(state: SessionState, first: Seq, open_run: Option<CutRun>) -> Splitter {
        let part = Import { made: state.rest.made.clone(), ..empty(&state.rest, first.0) };
        let bytes = part.bytes();
        Splitter { state, part, bytes, is_first: true, open_run, unchanged_seq: Seq(0) }
    }

    /// Sets [`Part::unchanged_seq`].
    pub(crate) fn unchanged_up_to(self, unchanged_seq: Seq) -> Splitter {
        Splitter { unchanged_seq, ..self }
    }

    pub(crate) fn state(&self) -> &SessionState {
        &self.state
    }

    /// Replaces the state that follows the events.
    pub(crate) fn set_state(&mut self, state: SessionState) {
        self.state = state;
    }

    /// The seq of the next event.
    pub(crate) fn next(&self) -> u64 {
        self.part.next()
    }

    pub(crate) fn has_events(&self) -> bool {
        !self.part.events.is_empty()
    }

    /// Whether this many more bytes do not fit.
    pub(crate) fn is_full(&self, bytes: usize) -> bool {
        let is_empty = !self.has_events() && self.part.made.is_none();
        !is_empty && (PART_BYTES < self.bytes + bytes || PART_EVENTS <= self.part.events.len())
    }

    /// Adds the next event, which was appended at this time.
    pub(crate) fn add(&mut self, event: &str, at: Micros) {
        self.follow_runs(event);
        self.state.rest.last_at = self.state.rest.last_at.max(at.0);
        self.bytes += event.len();
        self.part.events.push(event.into());
    }

    /// Ends the part and begins the next one.
    pub(crate) fn cut(&mut self) -> Part {
        let next = empty(&self.state.rest, self.part.next());
        self.bytes = next.bytes();
        let part = std::mem::replace(&mut self.part, next);
        self.ready(part)
    }

    /// The remaining parts after the last event. They repeat the row before the window and the
    /// tables: a session that is continued has skipped the first part.
    pub(crate) fn finish(mut self) -> Vec<Part> {
        let follows = empty(&self.state.rest, self.part.next());
        let bare = Import { made: self.state.rest.made.clone(), ..follows.clone() };
        let rest = std::mem::replace(&mut self.state.rest, bare.clone());
        let mut parts = Vec::new();
        let redacted = self.record_of_redacted();
        if redacted.is_none() && self.bytes + rest.bytes() + self.state.extras.bytes() <= PART_BYTES
        {
            let (first, events) = (self.part.first, std::mem::take(&mut self.part.events));
            parts.push(self.ready(Import { first, events, ..rest }));
        } else {
            parts.push(self.cut());
            parts.push(self.ready(bare).followed_by(redacted));
            let (size, mut others) = (ImportedDedupe::bytes, Vec::new());
            for producers in pieces(rest.producers, size) {
                others.push(Import { producers, ..follows.clone() });
            }
            for keys in pieces(rest.keys, size) {
                others.push(Import { keys, ..follows.clone() });
            }
            for batches in pieces(rest.batches, size) {
                others.push(Import { batches, ..follows.clone() });
            }
            for window in window_parts(rest.window.map(|it| it.entries).unwrap_or_default()) {
                others.push(Import { window: Some(window), ..follows.clone() });
            }
            others.push(Import { is_last: rest.is_last, ..follows });
            parts.extend(others.into_iter().map(|part| self.ready(part)));
        }
        if let Some(last) = parts.last_mut().filter(|last| last.restored.part.is_last) {
            last.record = self.state.record.take();
            last.cut_run = self.cut_run();
        }
        parts
    }

    /// What gives the session its redacted ranges, unless it has a record of its own.
    fn record_of_redacted(&self) -> Option<Box<[u8]>> {
        let SessionState { rest, redacted, record: None, .. } = &self.state else { return None };
        let created_at = Micros(self.state.made().created_at);
        redacted.record(&Life { session: rest.session.clone(), created_at }, rest.kind)
    }

    fn ready(&mut self, part: Import) -> Part {
        let (state, is_first) = (&self.state, std::mem::take(&mut self.is_first));
        let made = state.made();
        // The epochs may fill a request, and the server reads them only in the last part.
        let extras = if part.is_last {
            state.extras.clone()
        } else {
            OptionalFields { generation: state.extras.generation, ..OptionalFields::default() }
        };
        let restored = RestoredPart {
            part,
            extras,
            tenant_id: made.creator.tenant_id.clone(),
            updated_at: Micros(made.updated_at),
            ttl_from: state.ttl_from,
        };
        let (created_at, expires_at) = (Micros(made.created_at), state.expires_at());
        let unchanged_seq = self.unchanged_seq;
        Part {
            created_at,
            restored,
            is_first,
            expires_at,
            cut_run: None,
            record: None,
            unchanged_seq,
        }
    }

    fn follow_runs(&mut self, event: &str) {
        let seq = Seq(self.next());
        match RunEvent::read(event) {
            Some(RunEvent::Started { run, worker }) => {
                self.open_run = Some(CutRun {
                    session: self.part.session.clone(),
                    last_seq: seq,
                    run,
                    first: seq,
                    worker,
                    on_lost: None,
                    wait_seconds: 0,
                });
            }
            Some(RunEvent::Ended(run)) => drop(self.open_run.take_if(|open| open.run == run)),
            None => {}
        }
    }

    /// The open run. One that a fork shares with its origin has ended where the fork begins.
    fn cut_run(self) -> Option<CutRun> {
        let shared = self.state.extras.forked_from.as_ref().map_or(Seq(0), |origin| origin.seq);
        let open = self.open_run.filter(|open| shared < open.first)?;
        let last_seq = self.state.last_seq();
        let on_lost = self.state.on_lost.filter(|(run, _)| *run == open.run);
        Some(CutRun { last_seq, on_lost: on_lost.map(|(_, event)| event), ..open })
    }
}

fn empty(rest: &Import, first: u64) -> Import {
    Import { kind: rest.kind, ..empty_part(&rest.session, first, rest.last_at) }
}

/// Splits a window into parts that can be sent.
fn window_parts(entries: Vec<WindowEntry>) -> Vec<ImportedWindow> {
    let mut place = 0;
    let part = |entries: Vec<WindowEntry>| {
        let count = u32::try_from(entries.len()).expect("a window is bounded");
        place += count;
        ImportedWindow { place: place - count, entries }
    };
    pieces(entries, WindowEntry::held).into_iter().map(part).collect()
}

/// Splits a list so that no piece exceeds the size of a part, unless a single element does.
fn pieces<T>(list: Vec<T>, size: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let (mut pieces, mut bytes) = (Vec::<Vec<T>>::new(), 0);
    for element in list {
        bytes += size(&element);
        match pieces.last_mut().filter(|_| bytes <= PART_BYTES) {
            Some(piece) => piece.push(element),
            None => {
                bytes = size(&element);
                pieces.push(vec![element]);
            }
        }
    }
    pieces
}
