//! Reads one session of an archive.

use archive::{Browser, Members};
use model::api::{Event, SessionRow};
use model::config::{Adapter, ArchiveSettings};
use model::expiry::Expiry;
use model::history::{ContextState, Import, ImportedSession, OptionalFields};
use model::ids::{ArchiveId, Seq};
use model::life::Life;

use super::SessionState;
use crate::base::output;
use crate::base::text::escaped;
use crate::data::archive::ArchiveFlags;

#[derive(Debug)]
pub(crate) struct ArchivedSession<'a> {
    browser: &'a Browser,
    row: SessionRow,
    /// Its last event in the archive; 0 if it has none.
    pub(crate) last: Seq,
}

impl<'a> ArchivedSession<'a> {
    /// # Errors
    /// If the archive cannot be read, here and below.
    pub(crate) fn open(browser: &'a Browser, row: SessionRow) -> Result<Self, String> {
        let last = browser.bounds(&row.id)?.map_or(Seq(0), |(_, last)| last);
        Ok(ArchivedSession { browser, row, last })
    }

    /// `None` if the archive lacks the id, or has another life of it.
    pub(crate) fn find(browser: &'a Browser, life: &Life) -> Result<Option<Self>, String> {
        let row = browser.session(&life.session)?.filter(|row| row.created_at == life.created_at);
        row.map(|row| ArchivedSession::open(browser, row)).transpose()
    }

    /// Event `first` and some of those that follow it, up to `last` and without a gap.
    fn page(&self, first: Seq, last: Seq) -> Result<Vec<(Seq, String)>, String> {
        let events = self.browser.events(&self.row.id, first)?.into_iter().zip(first.0..=last.0);
        self.confirm_life()?;
        let text = |(Event { seq, json }, _)| {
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
        let Some(context) = self.browser.context(&self.row.id)? else { return Ok(None) };
        self.confirm_life()?;
        Ok(Some(context.into_state()))
    }

    /// Checks that what was just read belongs to this life: a cluster may still use the archive.
    fn confirm_life(&self) -> Result<(), String> {
        match self.browser.session(&self.row.id)? {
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
            generation: 0,
        };
        Ok(SessionState::new(rest, extras, row.expires_at))
    }
}

/// The last event that an archive has of a session; 0 if it has none.
///
/// # Errors
/// If the archive cannot be read.
pub(crate) fn archived_end(browser: &Browser, life: &Life) -> Result<Seq, String> {
    Ok(ArchivedSession::find(browser, life)?.map_or(Seq(0), |session| session.last))
}

/// The same for a server, which needs it too rarely to keep a connection.
pub(crate) fn archived_end_of(
    settings: &ArchiveSettings,
) -> Option<impl Fn(&Life) -> Result<Seq, String> + Send + Sync + use<>> {
    let settings = Some(settings.clone()).filter(|it| it.adapter != Adapter::None)?;
    Some(move |life: &Life| archived_end(&Browser::new(&settings)?, life))
}

/// The archive of a command that also works without one, and its id. If it cannot be used, the
/// command says so and goes on: an archive that is lost must not block the way back from a backup.
pub(crate) fn configured_archive(flags: ArchiveFlags) -> Option<(Browser, Option<ArchiveId>)> {
    let open = || -> Result<_, String> {
        let settings = flags.settings().map_err(|failure| failure.to_string())?;
        if settings.adapter == Adapter::None {
            return Ok(None);
        }
        let browser = Browser::new(&settings)?;
        let id = browser.id()?;
        Ok(Some((browser, id)))
    };
    let note = |why| output::note(&escaped(&format!("the archive is not used: {why}")));
    open().map_err(note).ok()?
}
