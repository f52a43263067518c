//! Reads one session of an archive.

use archive::{ArchiveError, Attachment, Browser, Members};
use model::api::{Event, SessionRow};
use model::expiry::Expiry;
use model::history::{ContextState, Import, ImportedSession, OptionalFields};
use model::ids::Seq;
use model::life::Life;
use shard::record::SessionRecord;

use super::{PIECE_BYTES, Recorded, Replay, SessionState};
use crate::data::archive::messages::Messages;

#[derive(Debug)]
pub(crate) struct ArchivedSession<'a> {
    browser: &'a Browser,
    pub(crate) row: SessionRow,
    pub(crate) generation: u64,
    /// Its last event in the archive; 0 if it has none.
    pub(crate) last: Seq,
    /// Its record, if that came with the row.
    record: Option<Box<[u8]>>,
    /// Its first events, if they were read ahead.
    ahead: Vec<(Seq, String)>,
}

impl<'a> ArchivedSession<'a> {
    /// # Errors
    /// If the archive cannot be read, here and below.
    pub(crate) fn open(browser: &'a Browser, session: Attachment) -> Result<Self, String> {
        let last = match session.packed {
            Some(_) => session.row.last_seq,
            None => {
                browser.bounds(&session.row.id).map_err(reason)?.map_or(Seq(0), |(_, last)| last)
            }
        };
        let Attachment { row, generation, packed } = session;
        let record = packed.map(|packed| packed.record);
        Ok(ArchivedSession { browser, row, generation, last, record, ahead: Vec::new() })
    }

    /// `None` if the archive lacks the id, or has a session that was created at another time.
    pub(crate) fn find(browser: &'a Browser, life: &Life) -> Result<Option<Self>, String> {
        let found = browser.attachment(&life.session).map_err(reason)?;
        let found = found.filter(|it| it.row.created_at == life.created_at);
        found.map(|session| ArchivedSession::open(browser, session)).transpose()
    }

    /// Keeps about one part of its first events, up to `last`. A later read reports an error.
    pub(crate) fn read_ahead(&mut self, last: Seq) {
        let (last, mut bytes) = (last.min(self.last), 0);
        while bytes < PIECE_BYTES && (self.ahead.len() as u64) < last.0 {
            let Ok(page) = self.page(Seq(self.ahead.len() as u64 + 1), last) else { return };
            bytes += page.iter().map(|(_, json)| json.len()).sum::<usize>();
            self.ahead.extend(page);
        }
    }

    /// Its record, if the archive has one. It may count events that the archive lacks.
    pub(crate) fn recorded(&self) -> Result<Option<Recorded>, String> {
        let bytes = self.record_bytes()?.filter(|bytes| !SessionRecord::is_partial(bytes));
        let recorded = bytes.map(|bytes| Recorded::read(&bytes)).transpose()?;
        Ok(recorded.filter(|Recorded { state, .. }| {
            let life = (state.made().created_at, state.extras.generation);
            life == (self.row.created_at.0, self.generation)
        }))
    }

    /// Its partial record, if the archive has one that can be read.
    pub(crate) fn partial_record(&self) -> Option<SessionRecord> {
        let bytes = self.record_bytes().ok()?.filter(|bytes| SessionRecord::is_partial(bytes))?;
        let record = SessionRecord::read_archived(&bytes).ok()?;
        let life = (record.row().created_at, record.generation());
        (life == (self.row.created_at, self.generation)).then_some(record)
    }

    fn record_bytes(&self) -> Result<Option<Box<[u8]>>, String> {
        match &self.record {
            Some(bytes) => Ok(Some(bytes.clone())),
            None => Ok(self.browser.record(&self.row.id).map_err(reason)?.map(|(_, bytes)| bytes)),
        }
    }

    /// Prepares an earlier state of this session for the archive's later events, and gives it the
    /// archive's row if that is newer.
    pub(crate) fn continuing(&self, mut state: SessionState) -> Result<Replay, String> {
        let (last, theirs) = (state.last_seq(), self.state(None)?);
        let is_newer = state.made().updated_at < theirs.made().updated_at;
        if is_newer {
            state.take_row(&theirs);
        }
        let context = state.rest.kind.zip(state.made().context.clone());
        let Some((kind, context)) = context.filter(|_| is_newer || last < self.last) else {
            return Ok(Replay::new(state, None));
        };
        let window = state.rest.window.clone().map(|it| it.entries).unwrap_or_default();
        let later = self.context()?.filter(|(at, _)| last < *at || (last == *at && is_newer));
        let start = later.unwrap_or((last, ContextState { kind, context, window }));
        Ok(Replay::new(state, Some(Messages::from_state(start, last.max(self.last)))))
    }

    /// Event `first` and some of those that follow it, up to `last` and without a gap.
    fn page(&self, first: Seq, last: Seq) -> Result<Vec<(Seq, String)>, String> {
        if self.ahead.last().is_some_and(|(seq, _)| first <= *seq) {
            let wanted = self.ahead.iter().filter(|(seq, _)| (first..=last).contains(seq));
            return Ok(wanted.cloned().collect());
        }
        let events = self.browser.events(&self.row.id, first).map_err(reason)?;
        let events = events.into_iter().zip(first.0..=last.0);
        self.confirm_life()?;
        let text = |(Event { seq, json, .. }, _)| {
            let text = String::from_utf8(json.into());
            text.map(|text| (seq, text)).map_err(|error| format!("event {seq}: {error}"))
        };
        let page: Vec<_> = events
            .take_while(|(event, seq)| event.seq.0 == *seq)
            .map(text)
            .collect::<Result<_, _>>()?;
        if page.is_empty() { Err(format!("the archive lacks event {first}")) } else { Ok(page) }
    }

    /// The events from `first` to `last`. An error is the last item.
    pub(crate) fn events(
        &self,
        first: Seq,
        last: Seq,
    ) -> impl Iterator<Item = Result<(Seq, String), String>> {
        let (mut next, mut page) = (Some(first), Vec::new().into_iter());
        std::iter::from_fn(move || {
            let seq = next.take().filter(|seq| *seq <= last)?;
            if page.len() == 0 {
                match self.page(seq, last) {
                    Ok(events) => page = events.into_iter(),
                    Err(error) => return Some(Err(error)),
                }
            }
            next = Some(seq.next());
            page.next().map(Ok)
        })
    }

    pub(crate) fn event(&self, seq: Seq) -> Result<String, String> {
        Ok(self.page(seq, seq)?.swap_remove(0).1)
    }

    /// The state of a context or a conversation, and the message after which it was so.
    pub(crate) fn context(&self) -> Result<Option<(Seq, ContextState)>, String> {
        let context = self.browser.context(&self.row.id).map_err(reason)?;
        let Some(context) = context else { return Ok(None) };
        self.confirm_life()?;
        Ok(Some(context.into_state()))
    }

    /// Checks that what was just read belongs to this life: a cluster may still use the archive.
    fn confirm_life(&self) -> Result<(), String> {
        match self.browser.session(&self.row.id).map_err(reason)? {
            Some(row) if row.created_at == self.row.created_at => Ok(()),
            Some(_) | None => Err("it was deleted from the archive meanwhile".to_owned()),
        }
    }

    /// The state before its first event, but with the time of `newest`, its last one. It lacks what
    /// contexts have.
    pub(crate) fn state(&self, newest: Option<&str>) -> Result<SessionState, String> {
        let row = &self.row;
        let at = |json: &str| Members::read(json.as_bytes())?.at();
        let last_at = newest.map(at).transpose();
        let last_at = last_at.map_err(|error| format!("event {}: {error}", self.last))?;
        let made = ImportedSession {
            title: row.title.clone(),
            metadata: row.metadata.clone(),
            creator: row.creator.clone(),
            created_at: row.created_at.0,
            updated_at: row.updated_at.0,
            version: row.version,
            hidden: row.hidden,
            context: None,
        };
        let empty = super::empty_part(&row.id, 1, last_at.unwrap_or(row.created_at).0);
        let rest = Import { made: Some(Box::new(made)), is_last: true, ..empty };
        let extras = OptionalFields {
            closed: row.closed,
            expiry: row.ttl_seconds.map(Expiry::After).or(row.expires_at.map(Expiry::At)),
            forked_from: row.forked_from.as_deref().cloned(),
            stream: row.stream.as_deref().cloned(),
            epochs: Vec::new(),
            generation: self.generation,
        };
        Ok(SessionState::new(rest, extras, row.expires_at))
    }
}

/// A command reports why it cannot read a session, and continues with the next one.
fn reason(error: ArchiveError) -> String {
    error.to_string()
}
