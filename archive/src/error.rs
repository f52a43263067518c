//! Why an archive cannot be opened.

use std::fmt;

/// The settings, a file that they name, or the system cannot be used. No request was sent, and the
/// operator must change what the text names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetupError(pub(crate) String);

impl fmt::Display for SetupError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
