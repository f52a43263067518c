//! What the worker needs of an archive beyond [`Store`].

use bytes::Bytes;

use crate::bucket::{Bucket, Only};
use crate::error::ArchiveResult;
use crate::formats::keys;
use crate::objects::Objects;
use crate::store::Store;

/// A store that may have the layout `packed`.
#[expect(async_fn_in_trait, reason = "a future stays on the thread that created it")]
pub trait Backend: Store {
    type Bucket: Bucket;

    /// `None` for a database.
    fn objects(&self) -> Option<&Objects<Self::Bucket>>;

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

    fn objects(&self) -> Option<&Objects<B>> {
        Some(self)
    }

    async fn probe_write(&self, prober: u64) -> ArchiveResult<()> {
        let key = keys::probe(prober);
        self.bucket().put(&key, Bytes::from_static(b"{}"), &Only::Always).await?;
        // If the object remains, the node's next probe overwrites it.
        let _ = self.bucket().delete(&key).await;
        Ok(())
    }
}
