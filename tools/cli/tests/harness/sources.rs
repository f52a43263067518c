//! The sources of the project's clients.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

pub(crate) fn sources(client: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../clients").join(client)
}

/// Copies the JavaScript client into the `node_modules` of an app. Through a link, the client
/// would not find the app's packages.
pub(crate) fn install_client(app: &Path) {
    let client = app.join("node_modules/starcite");
    fs::create_dir_all(&client).expect("a folder can be made");
    copy_package(&client);
}

/// Copies what the JavaScript client's package contains into a folder.
pub(crate) fn copy_package(folder: &Path) {
    let client = sources("typescript");
    let entries = ["package.json", "starcite.js", "src", "types"].map(|name| client.join(name));
    let status = Command::new("cp").arg("-r").args(entries).arg(folder).status();
    assert!(status.expect("there is cp").success());
}
