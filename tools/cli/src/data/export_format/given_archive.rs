//! Opens the archive that a command or a server was given.

use std::sync::Arc;

use archive::{Attachment, Browser, RedactionMark};
use model::config::{Adapter, ArchiveSettings};
use model::ids::{ArchiveId, Seq, SessionId};
use model::life::Life;
use model::reconcile::KnownSession;
use net::{ArchiveLookup, MarkedLife, MarkedRange};

use super::archived_end;
use crate::base::output;
use crate::base::text::escaped;
use crate::data::archive::ArchiveFlags;

#[derive(Debug)]
pub(crate) struct GivenArchive {
    pub(crate) browser: Browser,
    /// `None` for a copy without `archive.json`.
    pub(crate) id: Option<ArchiveId>,
    /// Its type and location, as a server's status shows them.
    pub(crate) place: String,
}

impl GivenArchive {
    /// # Errors
    /// If the archive cannot be read.
    pub(crate) fn new(browser: Browser, settings: &ArchiveSettings) -> Result<Self, String> {
        Ok(GivenArchive { id: browser.id()?, browser, place: settings.adapter.to_string() })
    }
}

/// The archive of a command that also works without one. If it cannot be used, the command says so
/// and goes on: an archive that is lost must not block the way back from a backup.
pub(crate) fn configured_archive(flags: ArchiveFlags) -> Option<GivenArchive> {
    let open = || -> Result<_, String> {
        let settings = flags.settings().map_err(|failure| failure.to_string())?;
        if settings.adapter == Adapter::None {
            return Ok(None);
        }
        GivenArchive::new(Browser::new(&settings)?, &settings).map(Some)
    };
    let note = |why| output::note(&escaped(&format!("the archive is not used: {why}")));
    open().map_err(note).ok()?
}

/// The newest session with an id.
pub(crate) fn known_session(
    browser: &Browser,
    id: &SessionId,
) -> Result<Option<KnownSession>, String> {
    let Some(Attachment { row, generation, .. }) = browser.attachment(id)? else { return Ok(None) };
    let last_seq = archived_end(browser, &Life { session: row.id, created_at: row.created_at })?;
    Ok(Some(KnownSession {
        created_at: row.created_at,
        generation,
        creator: row.creator,
        last_seq,
    }))
}

/// A server's archive, for imports. They need it too rarely to keep a connection.
#[derive(Debug)]
struct Lookup(ArchiveSettings);

pub(crate) fn archive_lookup(settings: &ArchiveSettings) -> Option<Arc<dyn ArchiveLookup>> {
    if settings.adapter == Adapter::None { None } else { Some(Arc::new(Lookup(settings.clone()))) }
}

impl ArchiveLookup for Lookup {
    fn last_seq(&self, life: &Life) -> Result<Seq, String> {
        archived_end(&Browser::new(&self.0)?, life)
    }

    fn session(&self, id: &SessionId) -> Result<Option<KnownSession>, String> {
        known_session(&Browser::new(&self.0)?, id)
    }

    fn marked_lives(&self) -> Result<Vec<MarkedLife>, String> {
        let marks = Browser::new(&self.0)?.all_deletions()?;
        Ok(marks.iter().map(|mark| MarkedLife::of(&mark.life)).collect())
    }

    fn marked_ranges(&self) -> Result<Vec<MarkedRange>, String> {
        let range = |RedactionMark { life, redaction }| MarkedRange {
            life: MarkedLife::of(&life),
            from: redaction.from.0,
            to: redaction.to.0,
            redacted_at: redaction.at.0,
        };
        Ok(Browser::new(&self.0)?.all_redactions()?.into_iter().map(range).collect())
    }
}
