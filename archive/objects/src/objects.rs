//! An archive in a bucket: the pair of its two layouts, and the identity and the tombstones that
//! they share. Reads and erasure cover both layouts, since a node may learn of a switch seconds
//! after the others.

mod administering;
mod repacking;

use std::ops::RangeInclusive;
use std::sync::Arc;

use futures_util::future::join;
use model::api::SessionRow;
use model::archived::Point;
use model::config::ArchiveLayout;
use model::ending::NumberedLife;
use model::history::ContextState;
use model::ids::{ArchiveId, Micros, Seq, SessionId};

use crate::bucket::{Bucket, deletion_objects, redaction_objects};
use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::{
    ContextDocument, DeletionTombstone, Line, OwnerNote, RecordDocument, RedactionTombstone,
    Redactions, SessionDocument, TombstonePage, keys,
};
use crate::identity::{self, KnownIdentity, counters};
use crate::packed::PackedLayout;
use crate::store::evidence::{Counted, Counter, Holding, Remains};
use crate::store::{Administer, Browse, Identity, Layout, Listed, Store, Stored, WriteOutcome};
use crate::v1::V1Layout;

/// An archive in a bucket.
#[derive(Debug)]
pub struct Objects<B> {
    bucket: Arc<B>,
    /// The layout that an empty archive gets.
    new_layout: ArchiveLayout,
    identity: Arc<KnownIdentity>,
    v1: V1Layout<B>,
    packed: PackedLayout<B>,
}

impl<B: Bucket> Objects<B> {
    /// Creates an archive in a bucket. A write that conflicts with other writers is attempted
    /// `tries` times.
    pub fn new(bucket: B, tries: u32) -> Objects<B> {
        let bucket = Arc::new(bucket);
        let identity = Arc::default();
        Objects {
            v1: V1Layout::new(Arc::clone(&bucket), Arc::clone(&identity), tries),
            packed: PackedLayout::new(Arc::clone(&bucket)),
            new_layout: ArchiveLayout::default(),
            identity,
            bucket,
        }
    }

    /// Sets the layout that an empty archive gets. An existing archive keeps its own.
    #[must_use]
    pub fn with_new_layout(self, new_layout: ArchiveLayout) -> Objects<B> {
        Objects { new_layout, ..self }
    }

    pub fn bucket(&self) -> &B {
        &self.bucket
    }

    /// The layout that the archive names now, or would get. This method writes nothing.
    pub async fn layout(&self) -> ArchiveResult<Layout> {
        identity::layout(self.bucket(), self.new_layout).await
    }

    pub(crate) fn packed_layout(&self) -> &PackedLayout<B> {
        &self.packed
    }

    fn known_layout(&self) -> Option<Layout> {
        self.identity.get().map(|identity| identity.layout)
    }

    async fn erase_in_both_layouts(&self, incarnation: &NumberedLife) -> ArchiveResult<()> {
        // All requests end before the caller learns of a failure, and retries.
        let (in_packed, in_v1) =
            join(self.packed.erase(incarnation), self.v1.erase(incarnation)).await;
        in_packed.and(in_v1)
    }
}

impl<B: Bucket> Store for Objects<B> {
    async fn identify(&self, known: Option<Identity>) -> ArchiveResult<Identity> {
        let identity = identity::find(self.bucket(), known, self.new_layout).await?;
        self.identity.set(identity, || self.v1.forget_all());
        Ok(identity)
    }

    async fn remains(&self) -> ArchiveResult<Remains> {
        identity::remains(self.bucket()).await
    }

    async fn create_identity(&self, proven: Option<ArchiveId>) -> ArchiveResult<()> {
        // A node that starts on an archive without its identity has not identified it yet.
        if self.identity.get().is_none() {
            self.discover_conditions().await?;
        }
        identity::create(self.bucket(), proven, self.new_layout).await.map(drop)
    }

    async fn write(
        &self,
        incarnation: &NumberedLife,
        row: &SessionRow,
        lines: &[Line],
    ) -> ArchiveResult<Stored> {
        self.v1.write(incarnation, row, lines).await
    }

    async fn write_session(
        &self,
        incarnation: &NumberedLife,
        row: &SessionRow,
        context: Option<&ContextState>,
    ) -> ArchiveResult<()> {
        self.v1.write_session(incarnation, row, context).await
    }

    async fn write_record(&self, record: &RecordDocument) -> ArchiveResult<()> {
        self.v1.write_record(record).await
    }

    async fn read(
        &self,
        incarnation: &NumberedLife,
        stored: Option<Point>,
        first: Seq,
        last: Seq,
    ) -> ArchiveResult<Vec<Line>> {
        let layout = self.known_layout();
        let stored = stored.filter(|stored| first <= stored.seq);
        // Without a watermark, the layout that took the events before their eviction comes first.
        if stored.is_some() || layout == Some(Layout::Packed) {
            let lines = self.packed.read(incarnation, stored, first).await?;
            return if lines.is_empty() {
                self.v1.read(incarnation, first, last).await
            } else {
                Ok(lines)
            };
        }

        let in_v1 = self.v1.read(incarnation, first, last).await;
        let lacks_first = match &in_v1 {
            Ok(lines) => lines.iter().all(|line| line.seq != first),
            Err(error) => matches!(error, ArchiveError::Conflict(_)),
        };
        if lacks_first && layout == Some(Layout::Mixed) {
            let lines = self.packed.read(incarnation, None, first).await?;
            if !lines.is_empty() {
                return Ok(lines);
            }
        }
        in_v1
    }

    async fn split_read(
        &self,
        incarnation: &NumberedLife,
        stored: Option<Point>,
        seqs: RangeInclusive<Seq>,
    ) -> ArchiveResult<Vec<RangeInclusive<Seq>>> {
        if seqs.is_empty() || (stored.is_none() && self.known_layout() == Some(Layout::V1)) {
            return Ok(keys::split_read(seqs, keys::object_end));
        }
        self.packed.split_read(incarnation, stored, seqs).await
    }

    async fn write_deletion(&self, tombstone: &DeletionTombstone) -> ArchiveResult<()> {
        deletion_objects::write(self.bucket(), tombstone).await
    }

    async fn is_deleted(&self, incarnation: &NumberedLife) -> ArchiveResult<bool> {
        deletion_objects::is_erasable(self.bucket(), incarnation).await
    }

    async fn is_undisputed(&self, incarnation: &NumberedLife) -> ArchiveResult<bool> {
        if self.known_layout() != Some(Layout::V1)
            && !self.packed.has_one_history(incarnation).await?
        {
            return Ok(false);
        }
        Ok(!self.is_deleted(incarnation).await?)
    }

    async fn erase(&self, incarnation: &NumberedLife) -> ArchiveResult<()> {
        self.bucket.remove_unfinished().await?;
        if self.known_layout() != Some(Layout::Packed) {
            return self.erase_in_both_layouts(incarnation).await;
        }
        // A node may have written `v1` in the seconds after the switch.
        let (is_in_v1, erased) =
            join(self.v1.has_session(incarnation.session()), self.packed.erase(incarnation)).await;
        erased?;
        if is_in_v1? { self.erase_in_both_layouts(incarnation).await } else { Ok(()) }
    }

    async fn sweep(&self, now: Micros, after: Option<&str>) -> ArchiveResult<Option<String>> {
        let mut page = self.bucket.list(keys::DELETIONS, after).await?;
        for (tombstone, has_objects) in
            deletion_objects::to_sweep(self.bucket(), &page.keys).await?
        {
            match if has_objects {
                self.erase_in_both_layouts(&tombstone.incarnation).await
            } else {
                Ok(())
            } {
                Ok(()) => {
                    deletion_objects::drop_if_outdated(self.bucket(), &tombstone, now).await?
                }
                // A damaged object of one id must not stop the sweep. The tombstone stays.
                Err(ArchiveError::BadData(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(page.keys.pop().filter(|_| page.more))
    }

    async fn write_redaction(&self, tombstone: &RedactionTombstone) -> ArchiveResult<()> {
        // The cached checksum is that of the original events.
        self.v1.forget(&tombstone.incarnation);
        redaction_objects::write(self.bucket(), tombstone).await
    }

    async fn replace_redacted(
        &self,
        incarnation: &NumberedLife,
        redactions: &Redactions,
    ) -> ArchiveResult<()> {
        self.bucket().remove_unfinished().await?;
        // `repack` moves events from `v1` to `packed`, so this order misses none.
        let in_v1 = self.v1.replace_redacted(incarnation, redactions).await;
        self.packed.replace_redacted(incarnation).await.and(in_v1)
    }

    async fn replace_owner(&self, found: Option<OwnerNote>, note: OwnerNote) -> ArchiveResult<()> {
        identity::replace_owner(self.bucket(), found, note).await
    }

    async fn owner(&self) -> ArchiveResult<Option<OwnerNote>> {
        identity::owner(self.bucket(), self.identity.get().is_some()).await
    }

    async fn id(&self) -> ArchiveResult<Option<ArchiveId>> {
        identity::read(self.bucket()).await
    }

    async fn deletions(&self, session: &SessionId) -> ArchiveResult<Vec<DeletionTombstone>> {
        deletion_objects::of_id(self.bucket(), session).await
    }

    async fn all_deletions(
        &self,
        after: Option<&str>,
    ) -> ArchiveResult<TombstonePage<DeletionTombstone>> {
        let mut page = self.bucket.list(keys::DELETIONS, after).await?;
        let tombstones = deletion_objects::read_all(self.bucket(), &page.keys).await?;
        Ok((tombstones, page.keys.pop().filter(|_| page.more)))
    }

    async fn redactions(&self, session: &SessionId) -> ArchiveResult<Vec<RedactionTombstone>> {
        redaction_objects::of_id(self.bucket(), session).await
    }

    async fn all_redactions(
        &self,
        after: Option<&str>,
    ) -> ArchiveResult<TombstonePage<RedactionTombstone>> {
        redaction_objects::page(self.bucket(), after).await
    }

    async fn holding(&self, incarnation: &NumberedLife) -> ArchiveResult<Holding> {
        self.v1.forget(incarnation);
        self.packed.forget(incarnation);
        // `repack` moves events from `v1` to `packed`, so this order misses none.
        let in_v1 = match self.known_layout() {
            Some(Layout::V1) => return self.v1.holding(incarnation).await,
            Some(Layout::Mixed) | None => self.v1.holding(incarnation).await?,
            Some(Layout::Packed) => Holding::default(),
        };
        match self.packed.holding(incarnation).await? {
            Some(mut holding) => {
                holding.events.extend(in_v1.events.iter());
                Ok(holding)
            }
            None if in_v1.row.is_some() => Ok(in_v1),
            // A node may have written `v1` in the seconds after the switch.
            None => self.v1.holding(incarnation).await,
        }
    }

    async fn counter(&self, node: &str) -> ArchiveResult<Option<Counted>> {
        counters::read(self.bucket(), node, self.identity.has_conditional_writes()).await.map(Some)
    }

    async fn replace_counter(
        &self,
        node: &str,
        found: u64,
        new: &Counter,
    ) -> ArchiveResult<WriteOutcome> {
        let is_conditional = self.identity.has_conditional_writes();
        counters::replace(self.bucket(), node, found, new, is_conditional).await
    }
}

impl<B: Bucket> Browse for Objects<B> {
    async fn session(&self, session: &SessionId) -> ArchiveResult<Option<SessionDocument>> {
        self.v1.session(session).await
    }

    async fn context(&self, session: &SessionId) -> ArchiveResult<Option<ContextDocument>> {
        self.v1.context(session).await
    }

    async fn record(&self, session: &SessionId) -> ArchiveResult<Option<RecordDocument>> {
        self.v1.record(session).await
    }

    async fn events(&self, session: &SessionId, first: Seq, last: Seq) -> ArchiveResult<Vec<Line>> {
        self.v1.events(session, first, last).await
    }

    async fn sessions(&self, after: Option<&str>) -> ArchiveResult<Listed> {
        self.v1.sessions(after).await
    }

    async fn bounds(&self, session: &SessionId) -> ArchiveResult<Option<(Seq, Seq)>> {
        self.v1.bounds(session).await
    }
}
