//! The archive with ids that are used again.
