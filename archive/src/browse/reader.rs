//! Finds the layout that holds a session, and reads the session from it.

use std::cell::{Cell, RefCell};
use std::collections::{HashSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::stream::{self, StreamExt};
use model::api::{Event, SessionRow};
use model::ending::NumberedLife;
use model::ids::{Seq, SessionId};
use model::reconcile::KnownSession;
use objects::archiver::Backend;
use objects::formats::{
    ContextDocument, DeletionTombstone, Line, RedactionTombstone, Redactions, SessionDocument,
    TombstonePage, keys,
};
use objects::packed::PackedLayout;
use objects::packed::catalog::{Catalog, Histories, Tombstones, must_follow};
use objects::packed::history::History;
use objects::store::evidence::Remains;
use objects::store::{
    Administer, ArchiveError, ArchiveResult, Browse, Capabilities, Layout, Listed, Store,
};
use tokio::sync::Mutex;

use super::{Attachment, Attachments, Packed, Record, Refused};
use crate::any_store::{AnyBucket, AnyStore};

/// How long a listing is used again. A cluster may be writing to the archive.
const FRESH: Duration = Duration::from_secs(1);
/// Sessions whose place is remembered: one for each thread of a command.
const SESSIONS_KEPT: usize = 64;
/// The beginning of the cursors of a listing, which has the sessions of `v1` first: a session can
/// move only from there to `packed` meanwhile.
const IN_PACKED: &str = "packed:";
const IN_V1: &str = "v1:";

#[expect(missing_debug_implementations, reason = "it holds users' events")]
pub struct Reader {
    pub(super) store: Arc<AnyStore>,
    capabilities: Cell<Option<Capabilities>>,
    pub(super) catalog: Catalog,
    /// When the catalog was last refreshed.
    refreshed: Mutex<Option<Instant>>,
    /// The tombstones of the listing that is in progress.
    tombstones: RefCell<Option<Rc<Tombstones>>>,
    /// Hashes of the ids that it has shown from `v1`, if packed pages follow.
    shown: RefCell<HashSet<u64>>,
    places: RefCell<VecDeque<(SessionId, Instant, Rc<SessionSource>)>>,
}

/// Where the living session of an id is, if there is one.
enum SessionSource {
    /// With the events of the object that was read last.
    Packed(Box<History>, RefCell<Vec<Line>>),
    /// With the tombstones of the id, and the redactions of the incarnation that it holds.
    ById(Tombstones, Redactions),
    /// A deleted incarnation is stored under the id.
    Deleted,
}

impl Reader {
    pub(crate) fn new(store: Arc<AnyStore>) -> Reader {
        let (capabilities, catalog, refreshed, tombstones, shown, places) = Default::default();
        Reader { store, capabilities, catalog, refreshed, tombstones, shown, places }
    }

    pub(super) async fn describe(&self) -> ArchiveResult<(Layout, Capabilities)> {
        let (layout, capabilities) = self.store.describe().await?;
        self.capabilities.set(Some(capabilities));
        Ok((layout, capabilities))
    }

    fn can(&self, has_capability: fn(Capabilities) -> bool) -> bool {
        self.capabilities.get().is_some_and(has_capability)
    }

    /// The bucket with the archive's parts, if the archive took parts when it was last described.
    fn parts(&self) -> Option<&AnyBucket> {
        self.store.parts().filter(|_| self.can(Capabilities::takes_parts)).map(PackedLayout::bucket)
    }

    fn bucket_of_history(&self) -> &AnyBucket {
        self.store.parts().expect("a history was read from parts").bucket()
    }

    /// Learns whether the archive takes parts. If so, the catalog has its packs afterwards.
    async fn refresh(&self) -> ArchiveResult<()> {
        let mut refreshed = self.refreshed.lock().await;
        // A listing needs the packs from before its first page.
        if refreshed.is_none_or(|at| FRESH <= at.elapsed()) && self.tombstones.borrow().is_none() {
            // No archive switches back.
            if self.parts().is_none() {
                self.describe().await?;
            }
            if let Some(bucket) = self.parts() {
                self.catalog.refresh(bucket).await?;
            }
            *refreshed = Some(Instant::now());
        }
        Ok(())
    }

    async fn tombstones(&self, of: Option<&SessionId>) -> ArchiveResult<Tombstones> {
        match (self.store.parts(), of) {
            // The names of a bucket's tombstones say enough.
            (Some(parts), _) => Tombstones::read(parts.bucket(), of).await,
            (None, Some(session)) => {
                let deletions = self.store.deletions(session).await?;
                Ok(Tombstones::of(&deletions, &self.store.redactions(session).await?))
            }
            // A list of sessions has no events and no records.
            (None, None) => Ok(Tombstones::of(&self.all_deletions().await?, &[])),
        }
    }

    pub async fn has_sessions(&self) -> ArchiveResult<bool> {
        Ok(self.store.remains().await? != Remains::NoSession)
    }

    pub async fn all_deletions(&self) -> ArchiveResult<Vec<DeletionTombstone>> {
        all_pages(async |after| self.store.all_deletions(after).await).await
    }

    pub async fn all_redactions(&self) -> ArchiveResult<Vec<RedactionTombstone>> {
        all_pages(async |after| self.store.all_redactions(after).await).await
    }

    async fn place(&self, session: &SessionId) -> ArchiveResult<Rc<SessionSource>> {
        let is_it = |(id, at, _): &&(SessionId, Instant, _)| id == session && at.elapsed() < FRESH;
        if let Some((_, _, place)) = self.places.borrow().iter().find(is_it) {
            return Ok(Rc::clone(place));
        }
        self.refresh().await?;
        // The catalog has no packs yet if the archive switches during the next request.
        let is_packed = self.can(Capabilities::takes_parts);
        let tombstones = self.tombstones(Some(session)).await?;
        let history = if is_packed { self.history(&tombstones, session).await? } else { None };
        if let Some(history) = &history {
            self.must_have_one_layout(&tombstones, history).await?;
        }
        let place = Rc::new(match history {
            Some(history) => SessionSource::Packed(Box::new(history), RefCell::default()),
            None if tombstones.is_empty() => SessionSource::ById(tombstones, Redactions::default()),
            None => match self.store.session(session).await?.as_ref().map(row).transpose()? {
                Some(row) if tombstones.contains(&incarnation(&row)) => SessionSource::Deleted,
                row => {
                    let redactions = row.map(|row| tombstones.redactions(&incarnation(&row)));
                    SessionSource::ById(tombstones, redactions.unwrap_or_default())
                }
            },
        });
        let mut places = self.places.borrow_mut();
        places.push_front((session.clone(), Instant::now(), Rc::clone(&place)));
        places.truncate(SESSIONS_KEPT);
        Ok(place)
    }

    async fn history(
        &self,
        tombstones: &Tombstones,
        session: &SessionId,
    ) -> ArchiveResult<Option<History>> {
        let Some(bucket) = self.parts() else { return Ok(None) };
        match self.catalog.session(bucket, tombstones, session).await? {
            Some(history) if self.is_longer_in_v1(&history).await? => Ok(None),
            found => Ok(found),
        }
    }

    /// Fails if the layout `v1` holds another living session with the id of a packed one.
    async fn must_have_one_layout(
        &self,
        tombstones: &Tombstones,
        history: &History,
    ) -> ArchiveResult<()> {
        if !self.can(Capabilities::stores_both_ways) || self.catalog.chosen.get().is_some() {
            return Ok(());
        }
        let (session, own) = (history.incarnation.session(), row(&history.state.document)?.0);
        let other = self.store.session(session).await?.filter(|it| !it.is_of(&history.incarnation));
        let Some(other) = other.as_ref().map(row).transpose()? else { return Ok(()) };
        if other.0.created_at == own.created_at || tombstones.contains(&incarnation(&other)) {
            return Ok(());
        }
        let last_seq = self.store.bounds(session).await?.map_or(Seq(0), |(_, last)| last);
        must_follow(
            &SessionRow { last_seq, ..other.0 },
            &SessionRow { last_seq: history.last(), ..own },
        )
    }

    /// The sessions that the archive could not store, each with the one that has its id.
    pub(super) async fn refused(&self) -> ArchiveResult<Vec<Refused>> {
        let note = match self.store.owner().await {
            // A damaged note must not stop a restore.
            Err(ArchiveError::Permanent(_)) => None,
            note => note?,
        };
        let mut all = Vec::new();
        for incarnation in note.unwrap_or_default().refused_incarnations() {
            let Some(stored) = self.store.session(&incarnation.session).await? else { continue };
            let tombstones = self.store.deletions(&incarnation.session).await?;
            let is_over = tombstones
                .iter()
                .any(|it| it.incarnation.life == incarnation || stored.is_of(&it.incarnation));
            let stored_created_at = row(&stored)?.0.created_at;
            if !is_over && stored_created_at != incarnation.created_at {
                all.push(Refused { incarnation, stored_created_at });
            }
        }
        Ok(all)
    }

    /// Whether a session is still being rewritten from the layout `v1`.
    async fn is_longer_in_v1(&self, history: &History) -> ArchiveResult<bool> {
        let session = history.incarnation.session();
        if history.state.record.is_some() || !self.can(Capabilities::stores_both_ways) {
            return Ok(false);
        }
        let is_there =
            self.store.session(session).await?.is_some_and(|it| it.is_of(&history.incarnation));
        let bounds = if is_there { self.store.bounds(session).await? } else { None };
        Ok(bounds.is_some_and(|(_, last)| history.last() < last))
    }

    pub(super) async fn page(&self, after: Option<&str>) -> ArchiveResult<Attachments> {
        let known = self.tombstones.take().filter(|_| after.is_some());
        let tombstones = match known {
            Some(tombstones) => tombstones,
            None => {
                self.shown.take();
                self.refresh().await?;
                Rc::new(self.tombstones(None).await?)
            }
        };
        self.tombstones.replace(Some(Rc::clone(&tombstones)));
        let is_packed = self.can(Capabilities::takes_parts);
        let mut page = match after.and_then(|after| after.strip_prefix(IN_PACKED)) {
            Some(after) => {
                self.packed_page(&tombstones, Some(after).filter(|it| !it.is_empty())).await?
            }
            None => {
                self.v1_page(&tombstones, after.and_then(|it| it.strip_prefix(IN_V1)), is_packed)
                    .await?
            }
        };
        if page.sessions.is_empty()
            && page.damaged.is_empty()
            && page.next.as_deref() == Some(IN_PACKED)
        {
            page = self.packed_page(&tombstones, None).await?;
        }
        if page.next.is_none() {
            self.tombstones.take();
        }
        Ok(page)
    }

    async fn v1_page(
        &self,
        tombstones: &Tombstones,
        after: Option<&str>,
        is_packed: bool,
    ) -> ArchiveResult<Attachments> {
        let Listed { rows, damaged, next } = self.store.sessions(after).await?;
        let next = next.map(|next| format!("{IN_V1}{next}"));
        let next = next.or_else(|| is_packed.then(|| IN_PACKED.to_owned()));
        let mut page = Attachments { sessions: Vec::new(), damaged, next };
        let living = rows.into_iter().filter(|row| !tombstones.contains(&incarnation(row)));
        let checks = living.map(async |(row, generation)| {
            match if is_packed { self.history(tombstones, &row.id).await? } else { None } {
                Some(history) if history.incarnation.life == row.life() => {
                    attachment(&history).map(Ok)
                }
                Some(history) => match self.must_have_one_layout(tombstones, &history).await {
                    Err(ArchiveError::BadData(why)) => Ok(Err((row.id, why))),
                    checked => checked.and_then(|()| attachment(&history)).map(Ok),
                },
                None => Ok(Ok(Attachment { row, generation, packed: None })),
            }
        });
        let mut checks = std::pin::pin!(stream::iter(checks).buffered(SESSIONS_KEPT));
        while let Some(session) = checks.next().await {
            match session {
                Ok(Ok(session)) => page.sessions.push(session),
                Ok(Err((id, why))) => {
                    self.shown.borrow_mut().insert(hash(&id));
                    page.damaged.push(why);
                }
                // The packed pages report it.
                Err(ArchiveError::BadData(_)) => {}
                Err(error) => return Err(error),
            }
        }
        let shown = page.sessions.iter().filter(|_| is_packed).map(|it| hash(&it.row.id));
        self.shown.borrow_mut().extend(shown);
        Ok(page)
    }

    async fn packed_page(
        &self,
        tombstones: &Tombstones,
        after: Option<&str>,
    ) -> ArchiveResult<Attachments> {
        let Some(bucket) = self.parts() else { return Ok(Attachments::default()) };
        let Histories { mut sessions, mut damaged, next } =
            self.catalog.page(bucket, tombstones, after).await?;
        if after.is_none() {
            damaged.extend(self.catalog.damage());
        }
        sessions
            .retain(|history| !self.shown.borrow().contains(&hash(history.incarnation.session())));
        let sessions = sessions.iter().map(attachment).collect::<Result<_, _>>()?;
        Ok(Attachments { sessions, damaged, next: next.map(|next| format!("{IN_PACKED}{next}")) })
    }

    /// A session's row and generation.
    pub(crate) async fn row(
        &self,
        session: &SessionId,
    ) -> ArchiveResult<Option<(SessionRow, u64)>> {
        match &*self.place(session).await? {
            SessionSource::Packed(history, _) => row(&history.state.document).map(Some),
            SessionSource::ById(tombstones, _) => {
                let row = self.store.session(session).await?.as_ref().map(row).transpose()?;
                Ok(row.filter(|row| !tombstones.contains(&incarnation(row))))
            }
            SessionSource::Deleted => Ok(None),
        }
    }

    pub(super) async fn attachment(
        &self,
        session: &SessionId,
    ) -> ArchiveResult<Option<Attachment>> {
        if let SessionSource::Packed(history, _) = &*self.place(session).await? {
            return attachment(history).map(Some);
        }
        let row = self.row(session).await?;
        Ok(row.map(|(row, generation)| Attachment { row, generation, packed: None }))
    }

    /// The newest session with an id.
    pub async fn known_session(&self, id: &SessionId) -> ArchiveResult<Option<KnownSession>> {
        let Some((row, generation)) = self.row(id).await? else { return Ok(None) };
        let SessionRow { created_at, creator, .. } = row;
        let last_seq = self.bounds(id).await?.map_or(Seq(0), |(_, last)| last);
        Ok(Some(KnownSession { created_at, generation, creator, last_seq }))
    }

    pub(super) async fn context(
        &self,
        session: &SessionId,
    ) -> ArchiveResult<Option<ContextDocument>> {
        match &*self.place(session).await? {
            SessionSource::Packed(history, _) => Ok(history.state.context.clone()),
            SessionSource::ById(_, redactions) => {
                let mut context = self.store.context(session).await?;
                if let Some(context) = &mut context {
                    context.mask(redactions);
                }
                Ok(context)
            }
            SessionSource::Deleted => Ok(None),
        }
    }

    pub(super) async fn record(&self, session: &SessionId) -> ArchiveResult<Option<Record>> {
        let record = match &*self.place(session).await? {
            SessionSource::Packed(history, _) => {
                return Ok(history.state.record.clone().map(|record| (history.last(), record)));
            }
            SessionSource::ById(_, redactions) => {
                self.store.record(session).await?.filter(|it| !it.is_before(redactions))
            }
            SessionSource::Deleted => None,
        };
        let Some(record) = record else { return Ok(None) };
        let is_own = self.row(session).await?.is_some_and(|row| record.is_of(&incarnation(&row)));
        Ok(is_own.then_some((record.last_seq, record.record)))
    }

    pub(super) async fn bounds(&self, session: &SessionId) -> ArchiveResult<Option<(Seq, Seq)>> {
        match &*self.place(session).await? {
            SessionSource::Packed(history, _) => {
                let (first, last) = (history.first(), history.last());
                Ok((Seq(0) < last).then_some((first.min(last), last)))
            }
            SessionSource::ById(..) => self.store.bounds(session).await,
            SessionSource::Deleted => Ok(None),
        }
    }

    pub(super) async fn events(
        &self,
        session: &SessionId,
        first: Seq,
    ) -> ArchiveResult<Vec<Event>> {
        let last = keys::object_end(first);
        let wanted = |lines: &[Line]| {
            let wanted = lines.iter().filter(|line| first <= line.seq && line.seq <= last);
            wanted.map(event).collect()
        };
        match &*self.place(session).await? {
            SessionSource::Packed(history, lines) => {
                let first = first.max(history.first());
                if !lines.borrow().iter().any(|line| line.seq == first) {
                    let read = history.events(self.bucket_of_history(), first).await?;
                    lines.replace(read);
                }
                Ok(wanted(&lines.borrow()))
            }
            SessionSource::ById(_, redactions) => {
                let mut lines = self.store.events(session, first, last).await?;
                redactions.mask(&mut lines);
                Ok(wanted(&lines))
            }
            SessionSource::Deleted => Ok(Vec::new()),
        }
    }

    pub(super) async fn verify(&self, session: &SessionId) -> ArchiveResult<Vec<String>> {
        match &*self.place(session).await? {
            SessionSource::Packed(history, _) => history.verify(self.bucket_of_history()).await,
            SessionSource::ById(..) => self.store.verify(session).await,
            SessionSource::Deleted => Ok(Vec::new()),
        }
    }
}

async fn all_pages<M>(
    page: impl AsyncFn(Option<&str>) -> ArchiveResult<TombstonePage<M>>,
) -> ArchiveResult<Vec<M>> {
    let (mut all, mut after) = page(None).await?;
    while after.is_some() {
        let (tombstones, next) = page(after.as_deref()).await?;
        all.extend(tombstones);
        after = next;
    }
    Ok(all)
}

fn hash(session: &SessionId) -> u64 {
    objects::formats::digest::of_bytes(session.as_str().as_bytes())
}

fn row(document: &SessionDocument) -> ArchiveResult<(SessionRow, u64)> {
    let damaged = |why| ArchiveError::BadData(format!("the session is damaged: {why}"));
    Ok((document.row(Seq(0)).map_err(damaged)?, document.generation))
}

pub(super) fn incarnation((row, generation): &(SessionRow, u64)) -> NumberedLife {
    NumberedLife::of(row, 0).with_generation(*generation)
}

fn attachment(history: &History) -> ArchiveResult<Attachment> {
    let (row, generation) = row(&history.state.document)?;
    let packed = history.state.record.clone().filter(|_| history.is_attachable()).map(|record| {
        Packed { record, stored: history.stored, tail: history.tail.iter().map(event).collect() }
    });
    let last_seq = if packed.is_some() { history.last() } else { Seq(0) };
    Ok(Attachment { row: SessionRow { last_seq, ..row }, generation, packed })
}

fn event(line: &Line) -> Event {
    Event::new(line.seq, line.json.clone())
}
