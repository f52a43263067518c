//! Tables and encodings that know nothing of sessions.

pub(crate) mod allocation;
pub(crate) mod codec;
pub(crate) mod filter;
#[cfg(feature = "sabotage")]
pub(crate) mod sabotage;
pub(crate) mod slab;
pub(crate) mod slot_set;
pub(crate) mod sort_key;
pub(crate) mod sorter;
