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
use objects::formats::{
    ContextDocument, DeletionMark, Line, MarkPage, RedactionMark, Redactions, SessionDocument, keys,
};
use objects::packed::catalog::{Catalog, Histories, Marked, must_follow};
use objects::packed::history::History;
use objects::store::{ArchiveError, ArchiveResult, Layout, Listed, Store};
use tokio::sync::Mutex;

use super::{Attachment, Attachments, Packed, Record, Refused};
use crate::any_store::{AnyStore, with_objects};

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
    layout: Cell<Option<Layout>>,
    pub(super) catalog: Catalog,
    /// When the catalog was last refreshed.
    refreshed: Mutex<Option<Instant>>,
    /// The marks of the listing that is in progress.
    marked: RefCell<Option<Rc<Marked>>>,
    /// Hashes of the ids that it has shown from `v1`, if packed pages follow.
    shown: RefCell<HashSet<u64>>,
    places: RefCell<VecDeque<(SessionId, Instant, Rc<SessionSource>)>>,
}

/// Where the living session of an id is, if there is one.
enum SessionSource {
    /// With the events of the object that was read last.
    Packed(Box<History>, RefCell<Vec<Line>>),
    /// With the marks of the id, and the redactions of the life that it holds.
    V1(Marked, Redactions),
    /// The layout `v1` holds a deleted life.
    Deleted,
}

impl Reader {
    pub(crate) fn new(store: Arc<AnyStore>) -> Reader {
        let (layout, catalog, refreshed, marked, shown, places) = Default::default();
        Reader { store, layout, catalog, refreshed, marked, shown, places }
    }

    pub(super) async fn present_layout(&self) -> ArchiveResult<Layout> {
        let layout = with_objects!(self.store, it => it.layout().await?, else Layout::V1);
        self.layout.set(Some(layout));
        Ok(layout)
    }

    /// Whether the archive is packed. If so, the catalog has its packs.
    async fn refresh(&self) -> ArchiveResult<bool> {
        let mut refreshed = self.refreshed.lock().await;
        // A listing needs the packs from before its first page.
        if refreshed.is_none_or(|at| FRESH <= at.elapsed()) && self.marked.borrow().is_none() {
            let is_packed = self.layout.get().is_some_and(|layout| layout != Layout::V1);
            if is_packed || self.present_layout().await? != Layout::V1 {
                with_objects!(self.store, it => self.catalog.refresh(it.bucket()).await?, else ());
            }
            *refreshed = Some(Instant::now());
        }
        Ok(self.layout.get() != Some(Layout::V1))
    }

    async fn marks(&self, of: Option<&SessionId>) -> ArchiveResult<Marked> {
        with_objects!(self.store, it => Marked::read(it.bucket(), of).await, else match of {
            Some(session) => {
                let deletions = self.store.deletions(session).await?;
                Ok(Marked::of(&deletions, &self.store.redactions(session).await?))
            }
            // A list of sessions has no events and no records.
            None => Ok(Marked::of(&self.all_deletions().await?, &[])),
        })
    }

    pub async fn all_deletions(&self) -> ArchiveResult<Vec<DeletionMark>> {
        all_pages(async |after| self.store.all_deletions(after).await).await
    }

    pub async fn all_redactions(&self) -> ArchiveResult<Vec<RedactionMark>> {
        all_pages(async |after| self.store.all_redactions(after).await).await
    }

    async fn place(&self, session: &SessionId) -> ArchiveResult<Rc<SessionSource>> {
        let is_it = |(id, at, _): &&(SessionId, Instant, _)| id == session && at.elapsed() < FRESH;
        if let Some((_, _, place)) = self.places.borrow().iter().find(is_it) {
            return Ok(Rc::clone(place));
        }
        let (is_packed, marked) = (self.refresh().await?, self.marks(Some(session)).await?);
        let history = if is_packed { self.history(&marked, session).await? } else { None };
        if let Some(history) = &history {
            self.must_have_one_layout(&marked, history).await?;
        }
        let place = Rc::new(match history {
            Some(history) => SessionSource::Packed(Box::new(history), RefCell::default()),
            None if marked.is_empty() => SessionSource::V1(marked, Redactions::default()),
            None => match self.store.session(session).await?.as_ref().map(row).transpose()? {
                Some(row) if marked.contains(&life(&row)) => SessionSource::Deleted,
                row => {
                    let redactions = row.map(|row| marked.redactions(&life(&row)));
                    SessionSource::V1(marked, redactions.unwrap_or_default())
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
        marked: &Marked,
        session: &SessionId,
    ) -> ArchiveResult<Option<History>> {
        let catalog = &self.catalog;
        let found = with_objects!(self.store, it => catalog.session(it.bucket(), marked, session).await?, else None);
        match found {
            Some(history) if self.is_longer_in_v1(&history).await? => Ok(None),
            found => Ok(found),
        }
    }

    /// Fails if the layout `v1` holds another living session with the id of a packed one.
    async fn must_have_one_layout(&self, marked: &Marked, history: &History) -> ArchiveResult<()> {
        if self.layout.get() != Some(Layout::Mixed) || self.catalog.chosen.get().is_some() {
            return Ok(());
        }
        let (session, own) = (history.life.session(), row(&history.state.document)?.0);
        let other = self.store.session(session).await?.filter(|it| !it.is_of(&history.life));
        let Some(other) = other.as_ref().map(row).transpose()? else { return Ok(()) };
        if other.0.created_at == own.created_at || marked.contains(&life(&other)) {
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
        for life in note.unwrap_or_default().refused_lives() {
            let Some(stored) = self.store.session(&life.session).await? else { continue };
            let marks = self.store.deletions(&life.session).await?;
            let is_over = marks.iter().any(|it| it.life.life == life || stored.is_of(&it.life));
            let stored_created_at = row(&stored)?.0.created_at;
            if !is_over && stored_created_at != life.created_at {
                all.push(Refused { life, stored_created_at });
            }
        }
        Ok(all)
    }

    /// Whether a session is still being rewritten from the layout `v1`.
    async fn is_longer_in_v1(&self, history: &History) -> ArchiveResult<bool> {
        let session = history.life.session();
        if history.state.record.is_some() || self.layout.get() != Some(Layout::Mixed) {
            return Ok(false);
        }
        let is_there = self.store.session(session).await?.is_some_and(|it| it.is_of(&history.life));
        let bounds = if is_there { self.store.bounds(session).await? } else { None };
        Ok(bounds.is_some_and(|(_, last)| history.last() < last))
    }

    pub(super) async fn page(&self, after: Option<&str>) -> ArchiveResult<Attachments> {
        let known = self.marked.take().filter(|_| after.is_some());
        let marked = match known {
            Some(marked) => marked,
            None => {
                self.shown.take();
                self.refresh().await?;
                Rc::new(self.marks(None).await?)
            }
        };
        self.marked.replace(Some(Rc::clone(&marked)));
        let is_packed = self.layout.get() != Some(Layout::V1);
        let mut page = match after.and_then(|after| after.strip_prefix(IN_PACKED)) {
            Some(after) => {
                self.packed_page(&marked, Some(after).filter(|it| !it.is_empty())).await?
            }
            None => {
                self.v1_page(&marked, after.and_then(|it| it.strip_prefix(IN_V1)), is_packed)
                    .await?
            }
        };
        if page.sessions.is_empty()
            && page.damaged.is_empty()
            && page.next.as_deref() == Some(IN_PACKED)
        {
            page = self.packed_page(&marked, None).await?;
        }
        if page.next.is_none() {
            self.marked.take();
        }
        Ok(page)
    }

    async fn v1_page(
        &self,
        marked: &Marked,
        after: Option<&str>,
        is_packed: bool,
    ) -> ArchiveResult<Attachments> {
        let Listed { rows, damaged, next } = self.store.sessions(after).await?;
        let next = next.map(|next| format!("{IN_V1}{next}"));
        let next = next.or_else(|| is_packed.then(|| IN_PACKED.to_owned()));
        let mut page = Attachments { sessions: Vec::new(), damaged, next };
        let living = rows.into_iter().filter(|row| !marked.contains(&life(row)));
        let checks = living.map(async |(row, generation)| {
            match if is_packed { self.history(marked, &row.id).await? } else { None } {
                Some(history) if history.life.life == row.life() => attachment(&history).map(Ok),
                Some(history) => match self.must_have_one_layout(marked, &history).await {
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
        marked: &Marked,
        after: Option<&str>,
    ) -> ArchiveResult<Attachments> {
        let catalog = &self.catalog;
        let Histories { mut sessions, mut damaged, next } = with_objects!(self.store, it => catalog.page(it.bucket(), marked, after).await?, else Histories::default());
        if after.is_none() {
            damaged.extend(catalog.damage());
        }
        sessions.retain(|history| !self.shown.borrow().contains(&hash(history.life.session())));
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
            SessionSource::V1(marked, _) => {
                let row = self.store.session(session).await?.as_ref().map(row).transpose()?;
                Ok(row.filter(|row| !marked.contains(&life(row))))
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
            SessionSource::V1(_, redactions) => {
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
            SessionSource::V1(_, redactions) => {
                self.store.record(session).await?.filter(|it| !it.is_before(redactions))
            }
            SessionSource::Deleted => None,
        };
        let Some(record) = record else { return Ok(None) };
        let is_own = self.row(session).await?.is_some_and(|row| record.is_of(&life(&row)));
        Ok(is_own.then_some((record.last_seq, record.record)))
    }

    pub(super) async fn bounds(&self, session: &SessionId) -> ArchiveResult<Option<(Seq, Seq)>> {
        match &*self.place(session).await? {
            SessionSource::Packed(history, _) => {
                let (first, last) = (history.first(), history.last());
                Ok((Seq(0) < last).then_some((first.min(last), last)))
            }
            SessionSource::V1(..) => self.store.bounds(session).await,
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
                    let read = with_objects!(self.store, it => history.events(it.bucket(), first).await?, else Vec::new());
                    lines.replace(read);
                }
                Ok(wanted(&lines.borrow()))
            }
            SessionSource::V1(_, redactions) => {
                let mut lines = self.store.browse(session, first, last).await?;
                redactions.mask(&mut lines);
                Ok(wanted(&lines))
            }
            SessionSource::Deleted => Ok(Vec::new()),
        }
    }

    pub(super) async fn verify(&self, session: &SessionId) -> ArchiveResult<Vec<String>> {
        match &*self.place(session).await? {
            SessionSource::Packed(history, _) => {
                with_objects!(self.store, it => history.verify(it.bucket()).await, else Ok(Vec::new()))
            }
            SessionSource::V1(..) => {
                with_objects!(self.store, it => it.verify(session).await, else {
                    self.store.record(session).await.map(|_| Vec::new())
                })
            }
            SessionSource::Deleted => Ok(Vec::new()),
        }
    }
}

async fn all_pages<M>(
    page: impl AsyncFn(Option<&str>) -> ArchiveResult<MarkPage<M>>,
) -> ArchiveResult<Vec<M>> {
    let (mut all, mut after) = page(None).await?;
    while after.is_some() {
        let (marks, next) = page(after.as_deref()).await?;
        all.extend(marks);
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

pub(super) fn life((row, generation): &(SessionRow, u64)) -> NumberedLife {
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
