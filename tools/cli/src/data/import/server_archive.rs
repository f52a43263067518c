//! The archive of the server that a command fills, as the server's status shows it.

use std::fs;

use archive::Holder;
pub(crate) use net::ArchiveOwnership as Ownership;
use serde::Deserialize;
use serde_json::Value;

use crate::data::export_format::GivenArchive;

#[derive(Debug, Deserialize)]
pub(crate) struct ServerArchive {
    pub(crate) place: String,
    /// `None` until the server has reached the archive.
    id: Option<String>,
    pub(crate) error: Option<String>,
    #[serde(default)]
    pub(crate) ownership: Ownership,
    /// The ids of the archive's owner and of the server's cluster, in hexadecimal.
    pub(crate) owner: Option<String>,
    pub(crate) cluster: Option<String>,
    pub(crate) holder: Holder,
}

impl ServerArchive {
    pub(super) fn of(status: &Value) -> Option<ServerArchive> {
        ServerArchive::deserialize(status).ok()
    }

    /// Whether the command was given this very archive. A copy has the same id, but another place.
    pub(crate) fn is(&self, given: &GivenArchive) -> bool {
        let ids = self.id.as_ref().zip(given.id);
        ids.is_none_or(|(own, given)| *own == given.to_string())
            && (self.place == given.place || is_same_directory(&self.place, &given.place))
    }
}

/// The command runs on the server's machine, but not in its working directory.
fn is_same_directory(server_place: &str, given_place: &str) -> bool {
    let resolved = |place: &str| fs::canonicalize(place.strip_prefix("local, ")?).ok();
    server_place.starts_with("local, /")
        && resolved(server_place).is_some_and(|path| Some(path) == resolved(given_place))
}
