//! An archive in a directory: who can read its files, and how it behaves on NFS.

use std::fs::{self, Metadata, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::harness::deletion::AT_ONCE;
use crate::harness::server::{Server, starcite};
use crate::storage::test_archive::{Archive, Ended, for_each_layout};

for_each_layout! {
    what_a_server_creates_is_private
    #[ignore = "needs other programs"]
    an_erasure_on_nfs_removes_what_a_killed_node_left
}

/// All files and folders below a directory.
fn entries(directory: &Path) -> Vec<(PathBuf, Metadata)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let metadata = entry.metadata().unwrap();
        if metadata.is_dir() {
            found.extend(entries(&entry.path()));
        }
        found.push((entry.path(), metadata));
    }
    found
}

/// Archives a chat, and returns its id.
fn chat(archive: &Archive, server: &Server) -> String {
    let api = server.api();
    let id = api.session("diary");
    api.append_numbered(&id, "p", 1, 3);
    archive.await_events(&id, &api.events(&id));
    id
}

fn what_a_server_creates_is_private(layout: &str) {
    for given_mode in [None, Some(0o755)] {
        let archive = Archive::local(layout);
        if let Some(mode) = given_mode {
            fs::create_dir(archive.path()).unwrap();
            fs::set_permissions(archive.path(), Permissions::from_mode(mode)).unwrap();
        }
        let mut server = archive.start(&[]);
        chat(&archive, &server);
        server.kill();

        assert_eq!(archive.path().metadata().unwrap().mode() & 0o777, given_mode.unwrap_or(0o700));
        for (path, metadata) in entries(&archive.path()) {
            assert_eq!(metadata.mode() & 0o077, 0, "{}", path.display());
        }
    }
}

#[test]
#[ignore = "needs root"]
fn a_command_of_root_leaves_its_files_to_the_servers_user() {
    const USER: u32 = 4321;
    let archive = Archive::local("v1");
    let mut server = archive.start(&[]);
    chat(&archive, &server);
    server.kill();
    // Only a server switches the layout.
    let label = r#"{"format":2,"archive_id":"00000000000000ff","layout":"mixed"}"#;
    fs::write(archive.path().join("archive.json"), label).unwrap();
    for (path, _) in entries(&archive.path()) {
        chown(path, Some(USER), None).unwrap();
    }

    archive.command(&["repack"]).says(0, r#""layout":"packed","sessions":1"#);
    for (path, metadata) in entries(&archive.path()) {
        assert_eq!(metadata.uid(), USER, "{}", path.display());
    }
}

#[test]
fn a_flag_that_names_a_directory_overrules_the_environment() {
    let archive = Archive::local("packed");
    let id = chat(&archive, &archive.start(&[]));
    let list = || {
        let mut command = starcite();
        command.args(["archive", "ls"]);
        command
    };
    let lone = ("STARCITE_ARCHIVE_DIR", archive.path());
    Ended::of(list().envs([lone])).says(64, "set STARCITE_ARCHIVE_ADAPTER to local");
    let none = ("STARCITE_ARCHIVE_ADAPTER", "none");
    Ended::of(list().envs([none]).arg("--archive-dir").arg(archive.path())).says(0, &id);
}

/// Gives a process the one rule of NFS that matters here.
const NFS_LOCKS: &str = r#"
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <sys/file.h>

int flock(int file, int operation) {
    if ((operation & LOCK_EX) && (fcntl(file, F_GETFL) & O_ACCMODE) == O_RDONLY) {
        errno = EBADF;
        return -1;
    }
    return ((int (*)(int, int))dlsym(RTLD_NEXT, "flock"))(file, operation);
}
"#;

fn an_erasure_on_nfs_removes_what_a_killed_node_left(layout: &str) {
    let archive = Archive::local(layout);
    let source = archive.path().with_file_name("nfs.c");
    let library = source.with_extension("so");
    fs::write(&source, NFS_LOCKS).unwrap();
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-o"]).arg(&library).arg(&source).arg("-ldl");
    Ended::of(&mut compiler).says(0, "");

    let server = archive.start(&[AT_ONCE, ("LD_PRELOAD", library.to_str().unwrap())]);
    let id = chat(&archive, &server);
    fs::write(archive.path().join("unfinished/0123456789abcdef"), "text of the diary").unwrap();
    server.api().delete(&id);
    server.api().await_erased(&id);
    assert!(!archive.has_text("text of the diary"));
}
