//! Reading an archive without a server. Nothing is written, so another program's archive can be
//! read too.

use std::fmt;

use model::api::{Event, SessionRow};
use model::config::ArchiveSettings;
use model::ids::{ArchiveId, Seq, SessionId};
use objects::context::ContextDocument;
use objects::store::{Sessions, Store, Trouble};
use tokio::runtime::{Builder, Runtime};

use crate::any_store::AnyStore;
use crate::{event::Line, keys};

/// A read-only client of an archive. Its methods block, and fail if the archive cannot be read or
/// its data is damaged.
pub struct Browser {
    store: AnyStore,
    runtime: Runtime,
}

impl fmt::Debug for Browser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Browser").finish_non_exhaustive()
    }
}

impl Browser {
    /// # Errors
    /// If no archive is configured, or its settings are invalid.
    pub fn new(settings: &ArchiveSettings) -> Result<Browser, String> {
        let store = AnyStore::new(&settings.adapter)?;
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| format!("cannot start: {error}"))?;
        Ok(Browser { store, runtime })
    }

    /// The archive's id; `None` if no server of this version has written to it.
    pub fn id(&self) -> Result<Option<ArchiveId>, String> {
        self.wait(self.store.id())
    }

    /// A page of sessions. The first page has `after: None`.
    pub fn sessions(&self, after: Option<&str>) -> Result<Sessions, String> {
        self.wait(self.store.sessions(after))
    }

    /// The session that has an id in the archive, as [`Browser::sessions`] shows it. Events that
    /// were read before this call belong to that life.
    pub fn session(&self, session: &SessionId) -> Result<Option<SessionRow>, String> {
        let row = self.wait(self.store.session(session))?.map(|document| document.row(Seq(0)));
        row.transpose().map_err(|error| format!("session {session} is damaged: {error}"))
    }

    /// The state of a context or a conversation without its messages. `None` for other sessions,
    /// and for those that only earlier versions have written.
    pub fn context(&self, session: &SessionId) -> Result<Option<ContextDocument>, String> {
        self.wait(self.store.context(session))
    }

    /// The first and the last event of a session; `None` if it has none.
    pub fn bounds(&self, session: &SessionId) -> Result<Option<(Seq, Seq)>, String> {
        self.wait(self.store.bounds(session))
    }

    /// The events from `first` on, up to the end of the 256 that it belongs to.
    pub fn events(&self, session: &SessionId, first: Seq) -> Result<Vec<Event>, String> {
        let lines = self.wait(self.store.browse(session, first, keys::object_end(first)))?;
        let wanted = lines.into_iter().filter(|line| first <= line.seq);
        Ok(wanted.map(|Line { seq, json }| Event { seq, json }).collect())
    }

    fn wait<T>(&self, work: impl Future<Output = Result<T, Trouble>>) -> Result<T, String> {
        self.runtime.block_on(work).map_err(|trouble| trouble.to_string())
    }
}
