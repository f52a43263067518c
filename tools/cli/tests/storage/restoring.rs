//! Backups and archives as ways back.

mod attaching;
mod both;
mod chats;
mod checking;
mod deleted;
mod everything;
mod interrupted;
mod metadata;
mod milliseconds;
mod opening;
mod periods;
mod records;
mod redacted;
mod repeating;
mod restrictions;
mod retrying;
mod round_trip;
mod routers;
mod runs;
mod values;
mod webhooks;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use super::test_archive::{Archive, Ended};
use crate::harness::server::{Server, starcite};

/// Restarts a server, so that the archive gets nothing more from it.
fn stop_archiving(server: &mut Server) {
    server.kill();
    server.replace_environment("STARCITE_ARCHIVE_ADAPTER", "none");
    server.unset("STARCITE_ARCHIVE_DIR");
    server.run();
}

fn backup(server: &Server, name: &str) -> (PathBuf, Ended) {
    let path = server.directory().join(name);
    let ended = Ended::of(starcite().arg("backup").arg(&path).arg("--data-dir").arg(server.data()));
    (path, ended.says(0, "copied to"))
}

fn export(directory: &Path, settings: &[(&str, &str)]) -> Ended {
    Ended::of(starcite().arg("export").arg(directory).envs(settings.iter().copied()))
}

/// The export of a running server, without an archive.
fn exported(server: &Server, name: &str) -> String {
    export(&backup(server, name).0, &[]).says(0, "exported").output
}

fn import_command(to: &Server, files: &[&str]) -> Command {
    let mut command = starcite();
    command.args(["import", "--data-dir"]).arg(to.data());
    for (number, text) in files.iter().enumerate() {
        let path = to.directory().join(format!("export-{number}"));
        fs::write(&path, text).expect("it can be written");
        command.arg(path);
    }
    command
}

fn import(to: &Server, files: &[&str]) -> Ended {
    Ended::of(&mut import_command(to, files))
}

fn create(server: &Server, id: &str) {
    server.api().post("/v1/sessions", &json!({"id": id})).expect(201);
}

/// Appends so many events in batches.
fn append_many(server: &Server, id: &str, count: usize) {
    for batch in vec![json!({"type": "t", "payload": {}}); count].chunks(500) {
        server.api().append(id, &json!({"events": batch})).expect(201);
    }
}

/// What clients see of a session.
fn seen(server: &Server, id: &str) -> (Value, Vec<Value>) {
    (server.api().row(id), server.api().events(id))
}
