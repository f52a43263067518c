//! The order in which tombstones are written and text is removed, in every kind of archive.

pub mod deletion_steps;
pub mod redaction_steps;
