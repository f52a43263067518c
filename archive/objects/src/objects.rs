//! An archive in a bucket. The modules below hold the layout `v1`, and [`packed`] the other one.
//! Reads and erasure cover both, since a node may learn of a switch seconds after the others.

mod checksums;
mod conditions;
mod counters;
mod erasure;
mod holdings;
mod identity;
mod listing;
mod open_objects;
mod reading;
mod records;
mod repacking;
mod replacing;
mod sessions;
mod tenant_layout;
mod writing;

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::Arc;

use futures_util::future::{join, join3};
use model::api::SessionRow;
use model::archived::Point;
use model::config::ArchiveLayout;
use model::ending::NumberedLife;
use model::history::ContextState;
use model::ids::{ArchiveId, Micros, Seq, SessionId};

use crate::bucket::paced::Paced;
use crate::bucket::{Bucket, deletion_objects, redaction_objects};
use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::{
    ContextDocument, DeletionMark, Line, MarkPage, OwnerNote, RecordDocument, RedactionMark,
    Redactions, SessionDocument, keys,
};
use crate::locked::Locked;
use crate::objects::open_objects::OpenObjects;
use crate::packed;
use crate::packed::folder::{self, Folder};
use crate::store::evidence::{Counted, Counter, Holding, Remains};
use crate::store::{Identity, Layout, Listed, Store, Stored};

/// Listings that are kept for further reads.
const FOLDERS_KEPT: usize = 64;

/// The objects of a life, as they were listed for a mark. Only a redaction replaces those of the
/// mark's chain.
type Listing = (NumberedLife, Point, Arc<Folder>);

/// An archive in a bucket.
#[derive(Debug)]
pub struct Objects<B> {
    bucket: Paced<B>,
    /// Attempts of a write that conflicts with other writers.
    tries: u32,
    /// The layout that an empty archive gets.
    new_layout: ArchiveLayout,
    open: Locked<OpenObjects>,
    identity: Locked<Option<Identity>>,
    /// The listing that was used last comes first.
    folders: Locked<VecDeque<Listing>>,
    /// The folder of the last session that was read from another version's layout.
    tenant_folder: Locked<Option<(SessionId, String)>>,
}

impl<B: Bucket> Objects<B> {
    /// Creates an archive in a bucket. A write that conflicts with other writers is attempted
    /// `tries` times.
    pub fn new(bucket: B, tries: u32) -> Objects<B> {
        let (new_layout, open, identity, folders, tenant_folder) = Default::default();
        let bucket = Paced::new(bucket);
        Objects { bucket, tries, new_layout, open, identity, folders, tenant_folder }
    }

    /// Sets the layout that an empty archive gets. An existing archive keeps its own.
    #[must_use]
    pub fn with_new_layout(self, new_layout: ArchiveLayout) -> Objects<B> {
        Objects { new_layout, ..self }
    }

    /// The bucket without pacing, for objects that are written once.
    pub fn bucket(&self) -> &B {
        &self.bucket.bucket
    }

    /// The layout that the archive names now, or would get. This method writes nothing.
    pub async fn layout(&self) -> ArchiveResult<Layout> {
        match identity::label(&self.bucket).await? {
            Some(label) => Ok(label.layout),
            None => match identity::layout_of_objects(&self.bucket).await? {
                Some(layout) => Ok(layout),
                None => identity::first_layout(&self.bucket, self.new_layout).await,
            },
        }
    }

    /// Prepares conditional writes for a user that does not call [`Store::identify`].
    pub async fn discover_conditions(&self) -> ArchiveResult<()> {
        // Only a store at a location can have forms of its own.
        if self.bucket.place().is_some() {
            conditions::discover(self.bucket()).await?;
        }
        Ok(())
    }

    /// The faults of a session's objects in the layout `v1` that reading its events does not show.
    pub async fn verify(&self, session: &SessionId) -> ArchiveResult<Vec<String>> {
        reading::verify(&self.bucket, session).await
    }

    fn known_layout(&self) -> Option<Layout> {
        self.identity.lock().map(|identity| identity.layout)
    }

    /// Refuses a life that has a mark, such as one that an old backup has brought back.
    async fn must_not_be_deleted(&self, life: &NumberedLife) -> ArchiveResult<()> {
        if self.is_deleted(life).await? {
            return Err(ArchiveError::Conflict(Seq(0)));
        }
        Ok(())
    }

    /// The objects of a life in the layout `packed`, from the listing of the last read if possible.
    async fn folder(
        &self,
        life: &NumberedLife,
        stored: Option<Point>,
    ) -> ArchiveResult<Arc<Folder>> {
        let is_it = |known: &&Listing| (&known.0, Some(known.1)) == (life, stored);
        let known = self.folders.lock().iter().find(is_it).map(|known| Arc::clone(&known.2));
        match known {
            Some(folder) => Ok(folder),
            None => Folder::of_life(self.bucket(), life).await.map(Arc::new),
        }
    }

    /// The ranges for [`Store::read`] that get each object with some of these events once.
    pub(crate) async fn reads_of_objects(
        &self,
        life: &NumberedLife,
        stored: Option<Point>,
        seqs: RangeInclusive<Seq>,
    ) -> ArchiveResult<Vec<RangeInclusive<Seq>>> {
        if seqs.is_empty() || (stored.is_none() && self.known_layout() == Some(Layout::V1)) {
            return Ok(keys::split_read(seqs, keys::object_end));
        }
        let folder = self.folder(life, stored).await?;
        let chain = stored.map(|stored| folder.chain(stored.digest)).unwrap_or_default();
        Ok(keys::split_read(seqs, |seq| {
            let name = chain.iter().chain(folder.names().iter().rev()).find(|name| name.has(seq));
            name.map_or(keys::object_end(seq), |name| name.end.seq)
        }))
    }

    /// Reads the events around `first` from the layout `packed`; none if it lacks that event.
    async fn read_packed(
        &self,
        life: &NumberedLife,
        stored: Option<Point>,
        first: Seq,
    ) -> ArchiveResult<Vec<Line>> {
        let folder = self.folder(life, stored).await?;
        let lines = folder.read(self.bucket(), stored, first).await;
        let mut folders = self.folders.lock();
        folders.retain(|known| known.0 != *life);
        if let Some(stored) = stored.filter(|_| lines.as_ref().is_ok_and(|it| !it.is_empty())) {
            folders.push_front((life.clone(), stored, folder));
            folders.truncate(FOLDERS_KEPT);
        }
        lines
    }

    async fn erase_in_all_layouts(&self, life: &NumberedLife) -> ArchiveResult<()> {
        self.forget(life);
        let bucket = &self.bucket;
        let (packed, of_tenant) = (folder::erase(bucket, life), tenant_layout::erase(bucket, life));
        // All requests end before the caller learns of a failure, and retries.
        let (packed, of_tenant, own) = join3(packed, of_tenant, erasure::erase(bucket, life)).await;
        packed.and(of_tenant).and(own)
    }

    fn forget(&self, life: &NumberedLife) {
        self.open.lock().forget(life);
        self.open.lock().take_row(life);
        self.tenant_folder.set(None);
    }

    async fn folder_of_tenant(&self, session: &SessionId) -> ArchiveResult<Option<String>> {
        if let Some((known, folder)) = &*self.tenant_folder.lock()
            && known == session
        {
            return Ok(Some(folder.clone()));
        }
        let Some(names) = tenant_layout::find(&self.bucket, session).await? else {
            return Ok(None);
        };
        // A later session with the id must not show the events of this one.
        if let Some(present) = sessions::document(&self.bucket, &keys::session(session)).await?
            && !sessions::document(&self.bucket, &names.session)
                .await?
                .is_some_and(|old| old.is_same_session(&present))
        {
            return Ok(None);
        }
        self.tenant_folder.set(Some((session.clone(), names.folder.clone())));
        Ok(Some(names.folder))
    }
}

impl<B: Bucket> Store for Objects<B> {
    async fn identify(&self, known: Option<Identity>) -> ArchiveResult<Identity> {
        let identity = find_identity(self.bucket(), known, self.new_layout).await?;
        // No thread may see the new identity beside the objects of the old one.
        let mut current = self.identity.lock();
        if current.replace(identity) != Some(identity) {
            self.open.lock().forget_all();
        }
        Ok(identity)
    }

    async fn remains(&self) -> ArchiveResult<Remains> {
        identity::remains(self.bucket()).await
    }

    async fn create_identity(&self, proven: Option<ArchiveId>) -> ArchiveResult<()> {
        // A node that starts on an archive without its identity has not identified it yet.
        if self.identity.lock().is_none() {
            self.discover_conditions().await?;
        }
        identity::create(self.bucket(), proven, self.new_layout).await.map(drop)
    }

    async fn write(
        &self,
        life: &NumberedLife,
        row: &SessionRow,
        lines: &[Line],
    ) -> ArchiveResult<Stored> {
        let has_row = self.open.lock().take_row(life);
        if !has_row && self.is_new(life) {
            self.must_not_be_deleted(life).await?;
            sessions::write(&self.bucket, (row, life.generation), self.conditional()).await?;
        }
        self.write_events(life, lines).await
    }

    async fn write_session(
        &self,
        life: &NumberedLife,
        row: &SessionRow,
        context: Option<&ContextState>,
    ) -> ArchiveResult<()> {
        self.must_not_be_deleted(life).await?;
        let session = (row, life.generation);
        let is_conditional = self.conditional();
        match context {
            Some(it) => sessions::write_context(&self.bucket, session, it, is_conditional).await?,
            None => sessions::write(&self.bucket, session, is_conditional).await?,
        }
        self.open.lock().put_row(life);
        Ok(())
    }

    async fn write_record(&self, record: &RecordDocument) -> ArchiveResult<()> {
        let open = self.open.lock().get(&record.life).map(|open| open.checksum);
        records::write(&self.bucket, RecordDocument { open, ..record.clone() }).await
    }

    async fn read(
        &self,
        life: &NumberedLife,
        stored: Option<Point>,
        first: Seq,
        last: Seq,
    ) -> ArchiveResult<Vec<Line>> {
        let (layout, stored) = (self.known_layout(), stored.filter(|it| first <= it.seq));
        // Without a mark, the layout that took the events before they were evicted comes first.
        let is_packed = stored.is_some() || layout == Some(Layout::Packed);
        if is_packed {
            let lines = self.read_packed(life, stored, first).await?;
            if !lines.is_empty() {
                return Ok(lines);
            }
        }
        let found = reading::of_life(&self.bucket, life, first, last).await;
        let has_first = |lines: &Vec<Line>| lines.iter().any(|line| line.seq == first);
        let lacks = matches!(found, Err(ArchiveError::Conflict(_)))
            || found.as_ref().is_ok_and(|lines| !has_first(lines));
        if lacks && !is_packed && layout == Some(Layout::Mixed) {
            let lines = self.read_packed(life, None, first).await?;
            if !lines.is_empty() {
                return Ok(lines);
            }
        }
        found
    }

    async fn mark_deleted(&self, mark: &DeletionMark) -> ArchiveResult<()> {
        deletion_objects::write(self.bucket(), mark).await
    }

    async fn is_deleted(&self, life: &NumberedLife) -> ArchiveResult<bool> {
        deletion_objects::is_erasable(&self.bucket, life).await
    }

    async fn is_undisputed(&self, life: &NumberedLife) -> ArchiveResult<bool> {
        if self.known_layout() != Some(Layout::V1) {
            let folder = Folder::of_life(self.bucket(), life).await?;
            match folder.must_have_one_history(self.bucket()).await {
                Err(ArchiveError::BadData(_)) => return Ok(false),
                checked => checked?,
            }
        }
        Ok(!self.is_deleted(life).await?)
    }

    async fn erase(&self, life: &NumberedLife) -> ArchiveResult<()> {
        self.bucket().remove_unfinished().await?;
        if self.known_layout() != Some(Layout::Packed) {
            return self.erase_in_all_layouts(life).await;
        }
        // A node may have written `v1` in the seconds after the switch.
        let first = keys::session(life.session());
        let (in_v1, erased) =
            join(self.bucket.get(&first), folder::erase(&self.bucket, life)).await;
        if erased.and(in_v1)?.is_some() { self.erase_in_all_layouts(life).await } else { Ok(()) }
    }

    async fn sweep(&self, now: Micros, after: Option<&str>) -> ArchiveResult<Option<String>> {
        let mut page = self.bucket.list(keys::MARKS, after).await?;
        for (mark, has_objects) in deletion_objects::to_sweep(&self.bucket, &page.keys).await? {
            match if has_objects { self.erase_in_all_layouts(&mark.life).await } else { Ok(()) } {
                Ok(()) => deletion_objects::drop_if_outdated(&self.bucket, &mark, now).await?,
                // A damaged object of one id must not stop the sweep. The mark stays.
                Err(ArchiveError::BadData(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(page.keys.pop().filter(|_| page.more))
    }

    async fn mark_redacted(&self, mark: &RedactionMark) -> ArchiveResult<()> {
        // The cached checksum is that of the original events.
        self.forget(&mark.life);
        redaction_objects::write(self.bucket(), mark).await
    }

    async fn replace_redacted(
        &self,
        life: &NumberedLife,
        redactions: &Redactions,
    ) -> ArchiveResult<()> {
        self.bucket().remove_unfinished().await?;
        // `repack` moves events from `v1` to `packed`, so this order misses none.
        let in_v1 = replacing::replace(&self.bucket, life, redactions).await;
        packed::replacing::replace(self.bucket(), life).await.and(in_v1)
    }

    async fn replace_owner(&self, found: Option<OwnerNote>, note: OwnerNote) -> ArchiveResult<()> {
        identity::replace_owner(self.bucket(), found, note).await
    }

    async fn owner(&self) -> ArchiveResult<Option<OwnerNote>> {
        identity::owner(&self.bucket, self.known_layout().is_some()).await
    }

    async fn id(&self) -> ArchiveResult<Option<ArchiveId>> {
        identity::read(&self.bucket).await
    }

    async fn deletions(&self, session: &SessionId) -> ArchiveResult<Vec<DeletionMark>> {
        deletion_objects::of_id(&self.bucket, session).await
    }

    async fn all_deletions(&self, after: Option<&str>) -> ArchiveResult<MarkPage<DeletionMark>> {
        let mut page = self.bucket.list(keys::MARKS, after).await?;
        let marks = deletion_objects::read_all(&self.bucket, &page.keys).await?;
        Ok((marks, page.keys.pop().filter(|_| page.more)))
    }

    async fn redactions(&self, session: &SessionId) -> ArchiveResult<Vec<RedactionMark>> {
        redaction_objects::of_id(&self.bucket, session).await
    }

    async fn all_redactions(&self, after: Option<&str>) -> ArchiveResult<MarkPage<RedactionMark>> {
        redaction_objects::page(&self.bucket, after).await
    }

    async fn session(&self, session: &SessionId) -> ArchiveResult<Option<SessionDocument>> {
        for key in [keys::state(session), keys::session(session)] {
            if let Some(document) = sessions::document(&self.bucket, &key).await? {
                return Ok(Some(document));
            }
        }
        let Some(names) = tenant_layout::find(&self.bucket, session).await? else {
            return Ok(None);
        };
        sessions::document(&self.bucket, &names.session).await
    }

    async fn context(&self, session: &SessionId) -> ArchiveResult<Option<ContextDocument>> {
        sessions::context(&self.bucket, session).await
    }

    async fn record(&self, session: &SessionId) -> ArchiveResult<Option<RecordDocument>> {
        Ok(records::read(&self.bucket, session).await?.filter(|it| !it.record.is_empty()))
    }

    async fn browse(&self, session: &SessionId, first: Seq, last: Seq) -> ArchiveResult<Vec<Line>> {
        let bucket = &self.bucket;
        let checked = async |start| Ok(reading::checked_object(bucket, session, start).await?.0);
        let lines = reading::of_objects(first, last, checked).await?;
        if !lines.is_empty() {
            return Ok(lines);
        }
        let Some(folder) = self.folder_of_tenant(session).await? else { return Ok(lines) };
        let object = async |start| reading::object(bucket, &folder, start).await;
        reading::of_objects(first, last, object).await
    }

    async fn sessions(&self, after: Option<&str>) -> ArchiveResult<Listed> {
        listing::sessions(&self.bucket, after).await
    }

    async fn bounds(&self, session: &SessionId) -> ArchiveResult<Option<(Seq, Seq)>> {
        let mut folder = keys::folder(session);
        let mut starts = listing::starts(&self.bucket, &folder).await?;
        if starts.is_empty() {
            let Some(other) = self.folder_of_tenant(session).await? else { return Ok(None) };
            folder = other;
            starts = listing::starts(&self.bucket, &folder).await?;
        }
        let (Some(first), Some(last)) = (starts.first(), starts.last()) else { return Ok(None) };
        let first = reading::object(&self.bucket, &folder, *first).await?;
        let last = reading::object(&self.bucket, &folder, *last).await?;
        Ok(first.first().zip(last.last()).map(|(first, last)| (first.seq, last.seq)))
    }

    async fn holding(&self, life: &NumberedLife) -> ArchiveResult<Holding> {
        self.read_holding(life).await
    }

    async fn counter(&self, node: &str) -> ArchiveResult<Option<Counted>> {
        counters::read(self.bucket(), node, self.conditional()).await.map(Some)
    }

    async fn replace_counter(&self, node: &str, found: u64, new: &Counter) -> ArchiveResult<bool> {
        counters::replace(self.bucket(), node, found, new, self.conditional()).await
    }
}

/// Reads the archive's identity, and creates an id for a new archive.
async fn find_identity(
    bucket: &impl Bucket,
    known: Option<Identity>,
    new_layout: ArchiveLayout,
) -> ArchiveResult<Identity> {
    let found = identity::label(bucket).await?;
    if let Some((known, label)) =
        known.zip(found.as_ref()).filter(|(known, label)| known.id == label.id)
    {
        return Ok(Identity { layout: label.layout, ..known });
    }
    if known.is_some() && found.is_none() {
        return Err(identity::vanished());
    }
    let conditional = conditions::discover(bucket).await?;
    let identity::Label { id, layout, .. } = match found {
        Some(label) => label,
        None => identity::create(bucket, None, new_layout).await?,
    };
    Ok(Identity { id, conditional, layout })
}
