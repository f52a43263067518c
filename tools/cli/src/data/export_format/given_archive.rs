//! Opens the archive that a command was given.

use archive::{ArchiveResult, Browser};
use model::config::{Adapter, ArchiveSettings};
use model::ids::{ArchiveId, SessionId};
use model::intent::{Restrictions, restriction_copies};
use model::json::Json;

use crate::base::text::escaped;
use crate::base::{output, parallel};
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
    pub(crate) fn new(browser: Browser, settings: &ArchiveSettings) -> ArchiveResult<Self> {
        Ok(GivenArchive { id: browser.id()?, browser, place: settings.adapter.to_string() })
    }

    /// The suspensions and revocations of all clusters that have used it, and the sessions that
    /// hold them. Damage is only reported, so that it does not block the restore of the chats.
    pub(crate) fn restrictions(&self) -> (Restrictions, Vec<SessionId>) {
        let read = |id: &SessionId| -> Result<Option<Restrictions>, String> {
            let row = self.browser.session(id).map_err(|error| error.to_string())?;
            let Some(row) = row else { return Ok(None) };
            let metadata = Json::parse(&*row.metadata).unwrap_or_default();
            Restrictions::from_json(metadata).map(Some).ok_or_else(|| format!("{id} is malformed"))
        };
        let ids = restriction_copies();
        let (mut all, mut found, mut failure) = (Restrictions::default(), Vec::new(), None);
        for (id, copy) in ids.iter().zip(parallel::map(&ids, read)) {
            match copy {
                Ok(Some(copy)) => {
                    all.merge(copy.orders());
                    found.push(id.clone());
                }
                Ok(None) => {}
                Err(why) => failure = Some(why),
            }
        }
        if let Some(why) = failure {
            output::note(&escaped(&format!(
                "cannot read the archive's revocations and suspensions, so repeat them all: {why}"
            )));
        }
        (all, found)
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
        let browser = Browser::new(&settings).map_err(|error| error.to_string())?;
        GivenArchive::new(browser, &settings).map(Some).map_err(|error| error.to_string())
    };
    let note = |why| output::note(&escaped(&format!("the archive is not used: {why}")));
    open().map_err(note).ok()?
}
