//! What the worker needs of an archive beyond [`Store`].

use crate::bucket::Bucket;
use crate::objects::Objects;
use crate::store::Store;

/// A store that may have the layout `packed`.
pub trait Backend: Store {
    type Bucket: Bucket;

    /// `None` for a database.
    fn objects(&self) -> Option<&Objects<Self::Bucket>>;

    /// Advice to the operator about a working archive.
    fn advice(&self) -> Option<String> {
        None
    }
}

impl<B: Bucket> Backend for Objects<B> {
    type Bucket = B;

    fn objects(&self) -> Option<&Objects<B>> {
        Some(self)
    }
}
