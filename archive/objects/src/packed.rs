//! The layout `packed`. Each object is written once, is compressed, and has a hash in its name.
//!
//! ```text
//!  each flush interval   a node --> a pack: one part for each session with news
//!  minutes later         a node --> a session's own object: one part, from the disks
//!  then                  the pack is covered, and goes
//! ```
//!
//! In reading order: a [`part`] holds events and the state of one incarnation. [`name`] is what the
//! key of a session's object says, and a [`folder`] is the chain of those objects. [`packs`] are
//! many parts in one object. A [`history`] joins both, and the [`catalog`] finds all histories.
//! [`orphans`] are packs that their writer has not removed. `replacing` rewrites objects after a
//! redaction. The archiver's `copier` decides what a node writes and when.

pub mod catalog;
pub mod folder;
pub mod history;
pub mod name;
pub mod orphans;
pub mod packs;
pub mod part;
pub(crate) mod replacing;

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::Arc;

use folder::Folder;
use model::archived::Point;
use model::ending::NumberedLife;
use model::ids::Seq;

use crate::bucket::Bucket;
use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::{Line, keys};
use crate::locked::Locked;
use crate::store::evidence::{Holding, Link};

/// Listings that are kept for further reads.
const LISTINGS_KEPT: usize = 64;

/// The sessions that a bucket has in this layout. Methods that are named like those of
/// [`Store`](crate::store::Store) keep the same contract.
#[derive(Debug)]
pub struct PackedLayout<B> {
    bucket: Arc<B>,
    /// The listing that was used last comes first.
    listings: Locked<VecDeque<CachedListing>>,
}

/// The objects of an incarnation, as they were listed for a watermark. Only a redaction replaces
/// those of the watermark's chain.
#[derive(Debug)]
struct CachedListing {
    incarnation: NumberedLife,
    end: Point,
    folder: Arc<Folder>,
}

impl<B: Bucket> PackedLayout<B> {
    pub(crate) fn new(bucket: Arc<B>) -> PackedLayout<B> {
        PackedLayout { bucket, listings: Locked::default() }
    }

    /// The bucket, for the functions of this layout's modules.
    pub fn bucket(&self) -> &B {
        &self.bucket
    }

    /// Reads the events around `first`; none if the layout lacks that event.
    pub(crate) async fn read(
        &self,
        incarnation: &NumberedLife,
        stored: Option<Point>,
        first: Seq,
    ) -> ArchiveResult<Vec<Line>> {
        let folder = self.folder(incarnation, stored).await?;
        let lines = folder.read(self.bucket(), stored, first).await;

        let mut listings = self.listings.lock();
        listings.retain(|cached| cached.incarnation != *incarnation);
        if let Some(end) = stored
            && lines.as_ref().is_ok_and(|lines| !lines.is_empty())
        {
            listings.push_front(CachedListing { incarnation: incarnation.clone(), end, folder });
            listings.truncate(LISTINGS_KEPT);
        }
        lines
    }

    pub(crate) async fn split_read(
        &self,
        incarnation: &NumberedLife,
        stored: Option<Point>,
        seqs: RangeInclusive<Seq>,
    ) -> ArchiveResult<Vec<RangeInclusive<Seq>>> {
        let folder = self.folder(incarnation, stored).await?;
        let chain = stored.map(|stored| folder.chain(stored.digest)).unwrap_or_default();
        Ok(keys::split_read(seqs, |seq| {
            let name = chain.iter().chain(folder.names().iter().rev()).find(|name| name.has(seq));
            name.map_or(keys::object_end(seq), |name| name.end.seq)
        }))
    }

    pub(crate) async fn has_one_history(&self, incarnation: &NumberedLife) -> ArchiveResult<bool> {
        let folder = Folder::of_incarnation(self.bucket(), incarnation).await?;
        match folder.must_have_one_history(self.bucket()).await {
            Ok(()) => Ok(true),
            Err(ArchiveError::BadData(_)) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// `None` if the incarnation has no object.
    pub(crate) async fn holding(
        &self,
        incarnation: &NumberedLife,
    ) -> ArchiveResult<Option<Holding>> {
        let folder = Folder::of_incarnation(self.bucket(), incarnation).await?;
        let Some(newest) = folder.newest() else { return Ok(None) };
        folder.must_have_one_history(self.bucket()).await?;
        let (_, state) = folder.get(self.bucket(), newest).await?;

        let names = folder.names();
        Ok(Some(Holding {
            events: names.iter().map(|name| (name.first, name.end.seq)).collect(),
            links: names.iter().map(|name| Link { base: name.base, end: name.end }).collect(),
            row: Some(state.document.row(newest.end.seq)?),
            record: state.record,
        }))
    }

    /// Applies all redaction tombstones of an incarnation to its objects.
    pub(crate) async fn replace_redacted(&self, incarnation: &NumberedLife) -> ArchiveResult<()> {
        replacing::replace(self.bucket(), incarnation).await
    }

    pub(crate) async fn erase(&self, incarnation: &NumberedLife) -> ArchiveResult<()> {
        folder::erase(self.bucket(), incarnation).await
    }

    /// Drops what is cached of an incarnation.
    pub(crate) fn forget(&self, incarnation: &NumberedLife) {
        self.listings.lock().retain(|cached| cached.incarnation != *incarnation);
    }

    /// The objects of an incarnation, from the listing of the last read if possible.
    async fn folder(
        &self,
        incarnation: &NumberedLife,
        stored: Option<Point>,
    ) -> ArchiveResult<Arc<Folder>> {
        match stored.and_then(|end| self.cached_folder(incarnation, end)) {
            Some(folder) => Ok(folder),
            None => Folder::of_incarnation(self.bucket(), incarnation).await.map(Arc::new),
        }
    }

    fn cached_folder(&self, incarnation: &NumberedLife, end: Point) -> Option<Arc<Folder>> {
        let listings = self.listings.lock();
        let cached = listings
            .iter()
            .find(|cached| cached.incarnation == *incarnation && cached.end == end)?;
        Some(Arc::clone(&cached.folder))
    }
}
