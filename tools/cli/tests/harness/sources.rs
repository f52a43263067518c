//! The sources of the project's clients.

use std::fs;
use std::path::{Path, PathBuf};

pub(crate) fn sources(client: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../clients").join(client)
}

/// Copies the JavaScript client into the `node_modules` of an app. Through a link, the client
/// would not find the app's packages.
pub(crate) fn install_client(app: &Path) {
    let client = app.join("node_modules/starcite");
    fs::create_dir_all(&client).expect("a folder can be made");
    for file in fs::read_dir(sources("typescript")).expect("the client is there") {
        let file = file.expect("it can be read").path();
        if file.extension().is_some_and(|kind| kind == "js" || kind == "json") {
            fs::copy(&file, client.join(file.file_name().unwrap())).expect("it can be copied");
        }
    }
}
