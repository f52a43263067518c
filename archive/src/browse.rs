//! Reading an archive without a server. Only the methods that say so write, so another program's
//! archive can be read too.

mod inspection;
mod reader;
mod upkeep;

use std::fmt;
use std::rc::Rc;
use std::sync::Arc;

use model::api::{Event, SessionRow};
use model::archived::Point;
use model::config::ArchiveSettings;
use model::ending::NumberedLife;
use model::ids::{ArchiveId, Micros, Seq, SessionId};
use model::life::Life;
use model::reconcile::KnownSession;
use objects::archiver::Threads;
use objects::formats::{ContextDocument, DeletionTombstone, RedactionTombstone};
use objects::ownership::Holder;
use objects::store::{ArchiveResult, Capabilities, Layout, Repacking, Store};
pub use reader::Reader;
use tokio::sync::mpsc::UnboundedSender;

use crate::any_store::AnyStore;
use crate::calls::{self, Call};
use crate::error::SetupError;
use crate::postgres::DatabaseFault;
use crate::retry::User;

/// A client of an archive of any layout. Its methods block, and fail if the archive cannot be read
/// or its data is damaged. The requests of several threads are in flight together. Sessions with a
/// deletion tombstone do not exist for it, and it applies redaction tombstones to all that it
/// reads.
#[derive(Debug)]
pub struct Browser {
    /// Holds at most one call for each thread.
    calls: UnboundedSender<Call<Reader>>,
}

/// A session's last event in a record, and the record.
type Record = (Seq, Box<[u8]>);

/// A page of sessions.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Sessions {
    /// The sessions, in the archive's own order. Their `last_seq` is 0: see [`Browser::bounds`].
    pub rows: Vec<SessionRow>,
    /// Descriptions of unreadable data.
    pub damaged: Vec<String>,
    /// Where the next page begins; `None` after the last.
    pub next: Option<String>,
}

/// The same, with what a restore needs.
#[derive(Debug, Default)]
pub struct Attachments {
    pub sessions: Vec<Attachment>,
    pub damaged: Vec<String>,
    pub next: Option<String>,
}

#[derive(Debug, Clone)]
pub struct Attachment {
    /// Its `last_seq` is the newest archived event, or 0 if `packed` is `None`.
    pub row: SessionRow,
    pub generation: u64,
    /// `None` if the session must be copied.
    pub packed: Option<Packed>,
}

/// A session that a server can restore without reading its objects.
#[derive(Debug, Clone)]
pub struct Packed {
    pub record: Box<[u8]>,
    /// The end of the events in the session's objects.
    pub stored: Point,
    /// The later events, from packs.
    pub tail: Vec<Event>,
}

/// The result of converting a page of sessions.
#[derive(Debug, Default)]
pub struct Repacked {
    pub sessions: u64,
    pub events: u64,
    /// Why other sessions stay as they are.
    pub faults: Vec<String>,
    pub next: Option<String>,
}

/// A session that the layout `v1` or PostgreSQL could not store, because another one has its id.
#[derive(Debug)]
pub struct Refused {
    pub incarnation: Life,
    stored_created_at: Micros,
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "two clusters have used the id {}: the archive holds the session that was created at \
             {}, and has refused the one that was created at {}",
            self.incarnation.session, self.stored_created_at, self.incarnation.created_at
        )
    }
}

impl Browser {
    /// # Errors
    /// If no archive is configured, or its settings are invalid.
    pub fn new(settings: &ArchiveSettings) -> Result<Browser, SetupError> {
        let store = AnyStore::new(settings, User::Command, Threads::ONE)?;
        let calls = calls::serve("archive", move || Rc::new(Reader::new(Arc::new(store))));
        let calls = calls.map_err(|error| SetupError(format!("cannot start a thread: {error}")))?;
        Ok(Browser { calls })
    }

    /// The archive's id; `None` if no server of this version has written to it.
    pub fn id(&self) -> ArchiveResult<Option<ArchiveId>> {
        self.wait(async |reader| reader.store.id().await)
    }

    /// For operators. Decisions follow from [`Browser::capabilities`].
    pub fn layout(&self) -> ArchiveResult<Layout> {
        self.wait(async |reader| reader.describe().await).map(|(layout, _)| layout)
    }

    pub fn capabilities(&self) -> ArchiveResult<Capabilities> {
        self.wait(async |reader| reader.describe().await).map(|(_, capabilities)| capabilities)
    }

    /// What makes the archive's database unfit for it, if it has one. Fails within seconds if that
    /// is unreachable.
    pub fn database_fault(&self) -> ArchiveResult<Option<DatabaseFault>> {
        self.wait(async |reader| inspection::database_fault(&reader.store).await)
    }

    /// What would keep a server with these settings from working, or harm another program. In an
    /// S3 store, it writes an object and deletes it again.
    pub fn warning(&self) -> ArchiveResult<Option<String>> {
        match self.database_fault()? {
            Some(fault) => Ok(Some(fault.into_text())),
            None => self.wait(async |reader| Ok(inspection::try_keys(&reader.store).await)),
        }
    }

    /// A page of sessions. The first page has `after: None`. A page may be empty.
    pub fn sessions(&self, after: Option<&str>) -> ArchiveResult<Sessions> {
        let Attachments { sessions, damaged, next } = self.attachments(after)?;
        let rows = sessions.into_iter().map(|it| SessionRow { last_seq: Seq(0), ..it.row });
        Ok(Sessions { rows: rows.collect(), damaged, next })
    }

    pub fn attachments(&self, after: Option<&str>) -> ArchiveResult<Attachments> {
        let after = after.map(str::to_owned);
        self.wait(async move |reader| reader.page(after.as_deref()).await)
    }

    /// The session that has an id in the archive. Events that were read before this call belong to
    /// that incarnation.
    pub fn session(&self, session: &SessionId) -> ArchiveResult<Option<SessionRow>> {
        self.about(session, async |reader, id| Ok(reader.row(id).await?.map(|(row, _)| row)))
    }

    pub fn attachment(&self, session: &SessionId) -> ArchiveResult<Option<Attachment>> {
        self.about(session, async |reader, id| reader.attachment(id).await)
    }

    pub fn known_session(&self, session: &SessionId) -> ArchiveResult<Option<KnownSession>> {
        self.about(session, async |reader, id| reader.known_session(id).await)
    }

    /// The last event of one incarnation; 0 if the archive has none.
    pub fn last_seq(&self, incarnation: &Life) -> ArchiveResult<Seq> {
        let found = self.known_session(&incarnation.session)?;
        Ok(found
            .filter(|it| it.created_at == incarnation.created_at)
            .map_or(Seq(0), |it| it.last_seq))
    }

    /// The state of a context or a conversation without its messages. `None` for other sessions,
    /// and for those that only earlier versions have written.
    pub fn context(&self, session: &SessionId) -> ArchiveResult<Option<ContextDocument>> {
        self.about(session, async |reader, id| reader.context(id).await)
    }

    /// The newest record of a session, and its last event. In the layout `v1` and in PostgreSQL the
    /// archive may end before that event, or after it.
    pub fn record(&self, session: &SessionId) -> ArchiveResult<Option<Record>> {
        self.about(session, async |reader, id| reader.record(id).await)
    }

    /// The first and the last event of a session; `None` if it has none.
    pub fn bounds(&self, session: &SessionId) -> ArchiveResult<Option<(Seq, Seq)>> {
        self.about(session, async |reader, id| reader.bounds(id).await)
    }

    /// Some events from `first` on, at most up to the end of the 256 that it belongs to.
    pub fn events(&self, session: &SessionId, first: Seq) -> ArchiveResult<Vec<Event>> {
        self.about(session, async move |reader, id| reader.events(id, first).await)
    }

    /// The faults of a session that reading its events does not show.
    pub fn verify(&self, session: &SessionId) -> ArchiveResult<Vec<String>> {
        self.about(session, async |reader, id| reader.verify(id).await)
    }

    /// The deletion tombstones of all incarnations of an id.
    pub fn deletions(&self, session: &SessionId) -> ArchiveResult<Vec<DeletionTombstone>> {
        self.about(session, async |reader, id| reader.store.deletions(id).await)
    }

    pub fn all_deletions(&self) -> ArchiveResult<Vec<DeletionTombstone>> {
        self.wait(async |reader| reader.all_deletions().await)
    }

    pub fn all_redactions(&self) -> ArchiveResult<Vec<RedactionTombstone>> {
        self.wait(async |reader| reader.all_redactions().await)
    }

    /// Converts a page of sessions from the layout `v1`. It writes.
    pub fn repack(&self, after: Option<&str>) -> ArchiveResult<Repacked> {
        let after = after.map(str::to_owned);
        self.wait(async move |reader| upkeep::repack(reader, after.as_deref()).await)
    }

    /// Records that no session of `v1` is left, if that is so. Returns whether it is.
    pub fn finish_repacking(&self) -> ArchiveResult<bool> {
        self.wait(async |reader| Ok(upkeep::finish_repacking(reader).await? == Repacking::Finished))
    }

    /// Makes a cluster the owner, although the present owner may still run.
    pub fn give_to(&self, cluster: u64, holder: Holder) -> ArchiveResult<()> {
        self.wait(async move |reader| upkeep::give_to(reader, cluster, holder).await)
    }

    /// Ignores the other sessions of an id from now on. It must precede all reads of that id.
    /// Returns the session, if the archive has it.
    pub fn choose(&self, incarnation: &Life) -> ArchiveResult<Option<NumberedLife>> {
        let created_at = incarnation.created_at;
        self.about(&incarnation.session, async move |reader, id| {
            reader.catalog.chosen.set(Some(created_at));
            let row = reader.row(id).await?.filter(|(row, _)| created_at.names(row.created_at));
            Ok(row.as_ref().map(reader::incarnation))
        })
    }

    pub fn refused(&self) -> ArchiveResult<Vec<Refused>> {
        self.wait(async |reader| reader.refused().await)
    }

    /// Removes a session from [`Browser::refused`]. It writes.
    pub fn dismiss_refused(&self, incarnation: Life) -> ArchiveResult<()> {
        self.wait(async move |reader| upkeep::dismiss_refused(reader, &incarnation).await)
    }

    /// Writes the tombstone of an incarnation, and erases the incarnation.
    pub fn erase(&self, incarnation: &NumberedLife, now: Micros) -> ArchiveResult<()> {
        let tombstone = DeletionTombstone {
            incarnation: incarnation.clone(),
            deleted_at: now,
            is_erasable: true,
        };
        self.wait(async move |reader| upkeep::erase(reader, &tombstone).await)
    }

    /// Erases the deleted incarnations that a lost cluster has left. `is_needed` names those whose
    /// events the present cluster may still be copying for forks.
    pub fn finish_deletions(&self, is_needed: impl Fn(&NumberedLife) -> bool) -> ArchiveResult<()> {
        let mut tombstones = self.all_deletions()?;
        tombstones.retain(|tombstone| !tombstone.is_erasable && !is_needed(&tombstone.incarnation));
        self.wait(async move |reader| upkeep::finish_deletions(reader, tombstones).await)
    }

    fn about<T: Send + 'static>(
        &self,
        session: &SessionId,
        work: impl AsyncFnOnce(&Reader, &SessionId) -> ArchiveResult<T> + Send + 'static,
    ) -> ArchiveResult<T> {
        let session = session.clone();
        self.wait(async move |reader| work(reader, &session).await)
    }

    fn wait<T: Send + 'static>(
        &self,
        work: impl AsyncFnOnce(&Reader) -> ArchiveResult<T> + Send + 'static,
    ) -> ArchiveResult<T> {
        let (call, result) = calls::new(work);
        assert!(self.calls.send(call).is_ok(), "the thread lives as long as the browser");
        result.blocking_recv().expect("a panic ends the process")
    }
}
