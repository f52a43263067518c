//! What the worker needs of an archive beyond [`Store`].

use bytes::Bytes;
use model::limits::ARCHIVE_WRITES_AT_ONCE;

use crate::bucket::{Bucket, Only};
use crate::error::ArchiveResult;
use crate::formats::keys;
use crate::objects::Objects;
use crate::packed::PackedLayout;
use crate::store::{Browse, Store};

/// A probe takes several packets, so that it fails on a path that drops large ones.
const PROBE_BYTES: usize = 16 * 1024;

/// The store of a node.
#[expect(async_fn_in_trait, reason = "a future stays on the thread that created it")]
pub trait Backend: Store + Browse {
    type Bucket: Bucket;

    /// Where the store keeps parts; `None` if it can never take any. Another node may have written
    /// some before this node's [`Capabilities`](crate::store::Capabilities) show that.
    fn parts(&self) -> Option<&PackedLayout<Self::Bucket>>;

    /// Has the store take parts from now on, if it can. Nodes follow at their next check.
    async fn switch_to_parts(&self) -> ArchiveResult<()>;

    /// The writes that one thread of the archiver may have in flight.
    fn writes_at_once(&self) -> usize;

    /// Fails if the store refuses this node's writes, and changes no data. Each node has its own
    /// number as `prober`.
    async fn probe_write(&self, prober: u64) -> ArchiveResult<()>;

    /// Advice to the operator about a working archive.
    fn advice(&self) -> Option<String> {
        None
    }

    /// Why a working archive cannot store every event, and the remedy.
    fn defect(&self) -> Option<String> {
        None
    }
}

impl<B: Bucket> Backend for Objects<B> {
    type Bucket = B;

    fn parts(&self) -> Option<&PackedLayout<B>> {
        Some(self.packed_layout())
    }

    async fn switch_to_parts(&self) -> ArchiveResult<()> {
        self.switch_to_packed().await
    }

    fn writes_at_once(&self) -> usize {
        ARCHIVE_WRITES_AT_ONCE
    }

    async fn probe_write(&self, prober: u64) -> ArchiveResult<()> {
        let key = keys::probe(prober);
        let body = Bytes::from(format!("{:PROBE_BYTES$}", "{}"));
        self.bucket().put(&key, body, &Only::Always).await?;
        // If the object remains, the node's next probe overwrites it.
        let _ = self.bucket().delete(&key).await;
        Ok(())
    }
}
