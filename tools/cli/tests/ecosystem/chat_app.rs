//! Starts the chat apps of `docs/examples`.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde_json::Value;
use services::node_packages;

use crate::harness::server::Server;
use crate::harness::sources::install_client;

/// The app's server.
pub(crate) struct ChatApp {
    process: Child,
    pub(crate) url: String,
    /// The working directory of the app.
    pub(crate) folder: PathBuf,
}

impl Drop for ChatApp {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl ChatApp {
    /// Starts a copy of the example `name`. `model` replaces the example's `model.mjs`.
    pub(crate) fn start(log: &Server, name: &str, model: Option<&str>) -> ChatApp {
        let (source, folder) = (example(name), log.directory().join("app"));
        let manifest = fs::read(source.join("package.json")).expect("the example has one");
        let manifest: Value = serde_json::from_slice(&manifest).expect("it is JSON");
        let packages = manifest["dependencies"].as_object().expect("it has dependencies").iter();
        let packages: Vec<String> = packages
            .map(|(name, version)| format!("{name}@{}", version.as_str().expect("a version")))
            .collect();
        let modules = node_packages(&packages.iter().map(String::as_str).collect::<Vec<_>>());
        // Node and the bundler look for packages beside the sources, and then in the folder above.
        std::os::unix::fs::symlink(&modules, log.directory().join("node_modules")).unwrap();
        install_client(&folder);
        for file in ["app.mjs", "page.jsx", "model.mjs"] {
            fs::copy(source.join(file), folder.join(file)).expect("the example has it");
        }
        if let Some(model) = model {
            fs::write(folder.join("model.mjs"), model).unwrap();
        }
        let mut process = Command::new("node")
            .arg("app.mjs")
            .env("STARCITE_URL", format!("http://{}", log.address()))
            .env("PORT", "0")
            .current_dir(&folder)
            .stdout(Stdio::piped())
            .spawn()
            .expect("there is Node");
        let mut url = String::new();
        let output = process.stdout.take().expect("it is piped");
        BufReader::new(output).read_line(&mut url).expect("it prints its URL");
        ChatApp { process, url: url.trim().to_owned(), folder }
    }
}

/// The path of a file or folder in `docs/examples`.
pub(crate) fn example(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/examples").join(name)
}

/// What a whole answer says.
pub(crate) fn counted(words: u32) -> String {
    (1..=words).map(|word| format!("{word} ")).collect()
}
