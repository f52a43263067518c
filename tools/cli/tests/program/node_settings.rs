//! The operator's commands find the settings of the node on their machine.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use crate::harness::confined::BINARY;
use crate::harness::directory::Directory;
use crate::harness::http::Request;
use crate::harness::server::{Server, packaged, starcite};
use crate::harness::wait::until;

const SECRET: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";
const NO_ARCHIVE: &str = "no archive is configured; name a server's settings with --env-file";
const OTHER_USER: u32 = 999;

/// A stopped server with an archive, and a file with its settings.
fn node() -> (Server, PathBuf) {
    let mut server = Server::unstarted();
    let archive = server.directory().join("events");
    server.set_environment(&[
        ("STARCITE_ARCHIVE_ADAPTER", "local"),
        ("STARCITE_ARCHIVE_DIR", archive.to_str().expect("the path is text")),
        ("STARCITE_ARCHIVE_FLUSH_INTERVAL_MS", "50"),
        ("SECRET_KEY_BASE", SECRET),
    ]);
    let file = packaged::write_settings(&server);
    (server, file)
}

/// Starts the server with these arguments in place of its environment.
fn start(server: &mut Server, arguments: &str) {
    let mut wrapper = Command::new("sh");
    wrapper.args(["-c", &format!(r#"exec env -i "$0" "$@" {arguments}"#)]);
    server.spawn_within(wrapper);
    server.await_ready();
}

/// Runs a command, and returns all that it has printed.
fn printed(command: &mut Command) -> String {
    let output = command.output().expect("the binary can be started");
    String::from_utf8([output.stdout, output.stderr].concat()).expect("it prints text")
}

/// Runs a command in a shell that knows only the data directory.
fn beside(server: &Server, words: &[&str]) -> String {
    printed(starcite().env("STARCITE_DATA_DIR", server.data()).args(words))
}

#[track_caller]
fn check(printed: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| printed.contains(part)), "{parts:?} is not in: {printed}");
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).expect("the mode can be changed");
}

#[test]
fn commands_read_the_file_that_the_node_has_started_with() {
    let (mut server, file) = node();
    start(&mut server, &format!("--env-file {}", file.display()));
    let record = fs::read_to_string(server.data().join("ops-settings")).unwrap();
    assert_eq!(record, format!("{}\n", file.canonicalize().unwrap().display()));

    let session = json!({"id": "chat", "owner": {"type": "user", "id": "annabel"}});
    server.api().call_retrying(&Request::post("/v1/sessions").json(&session)).expect(201);
    server.api().append_numbered("chat", "p", 1, 1);
    until("the chat is archived", || beside(&server, &["archive", "ls"]).contains(r#""chat""#));
    let row: Value = serde_json::from_str(&beside(&server, &["archive", "ls"])).unwrap();
    assert_eq!([&row["owner"]["type"], &row["owner"]["id"]], ["user", "annabel"]);

    // The flag finds the node too, and each other source of settings wins.
    let discard = ["archive", "discard", "gone", "--created-at", "2026-01-01T00:00:00Z"];
    let discarded = printed(starcite().args(discard).arg("--data-dir").arg(server.data()));
    check(&discarded, &["the archive has no session gone"]);
    let copy = Directory::new();
    let copy = copy.path().to_str().unwrap();
    check(&beside(&server, &["archive", "status", "--archive-dir", copy]), &[copy]);
    check(&beside(&server, &["archive", "status", "--env-file", "/dev/null"]), &[NO_ARCHIVE]);
    let mut shell = server.command();
    check(&printed(shell.env("STARCITE_ARCHIVE_DIR", copy).args(["archive", "status"])), &[copy]);

    let status = || beside(&server, &["archive", "status"]);
    let folder = file.parent().unwrap();
    for (path, open, closed) in [(&*file, 0o666, 0o600), (folder, 0o777, 0o755)] {
        set_mode(path, open);
        check(&status(), &[&format!("another user can change {};", path.display()), NO_ARCHIVE]);
        set_mode(path, closed);
    }
    fs::remove_file(&file).unwrap();
    check(&status(), &["starcite.env is missing", NO_ARCHIVE]);

    let [token, moved] = ["ops-token", "moved"].map(|name| server.data().join(name));
    fs::rename(&token, &moved).unwrap();
    symlink(moved, token).unwrap();
    check(&beside(&server, &["status"]), &["cannot read", "ops-token"]);
}

#[test]
fn a_file_that_names_another_archive_is_not_recorded() {
    let (mut server, file) = node();
    start(&mut server, &format!("--env-file {}", file.display()));
    server.kill();

    let other = server.directory().join("other");
    start(&mut server, &format!("--env-file {} --archive-dir {}", file.display(), other.display()));
    check(&beside(&server, &["archive", "status"]), &[NO_ARCHIVE]);
}

#[test]
#[ignore = "needs root"]
fn root_reads_the_packaged_settings_and_none_that_another_user_names() {
    let (mut server, file) = node();
    start(&mut server, &format!("--env-file {}", file.display()));
    chown(server.data(), Some(OTHER_USER), None).unwrap();
    let refusal = format!("another user can change {};", server.data().display());
    check(&beside(&server, &["archive", "status"]), &[&refusal, NO_ARCHIVE]);

    let on_machine =
        |line: &str| printed(&mut packaged::shell(&server, &format!("{BINARY} {line}")));
    let archive = server.directory().join("events");
    let archive = archive.to_str().unwrap();
    check(&on_machine("archive status"), &[archive]);
    check(&on_machine("status"), &[archive]);

    // These mean other nodes.
    let other = server.directory().join("other.env");
    fs::write(&other, "PORT=1\n").unwrap();
    check(&on_machine(&format!("status --env-file {}", other.display())), &["/var/lib/starcite/"]);
    check(&on_machine("archive take-over --data-dir /nowhere"), &[NO_ARCHIVE]);

    chown(&file, Some(OTHER_USER), None).unwrap();
    let refusal = "another user can change /etc/starcite/starcite.env;";
    check(&on_machine("archive status"), &[refusal, NO_ARCHIVE]);
}
