//! How audits and archivers recognize the sessions that clients delete.

/// What the texts of these sessions begin with.
pub(crate) const MARK: &str = "soon-gone-";
/// What their ids begin with.
pub(crate) const NAME: &str = "short-lived-";
