//! The sources of the project's clients.

use std::path::{Path, PathBuf};

pub(crate) fn sources(client: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../clients").join(client)
}
