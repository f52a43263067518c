//! An installed PostgreSQL with its default durability. The server of `services` is for tests: it
//! keeps its data in memory, and does not sync.

use std::ffi::OsStr;
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, io};

use aws_lc_rs::rand::{SystemRandom, generate};

use crate::process::Process;

/// The user and the group that replace root, which PostgreSQL refuses.
const NOBODY: u32 = 65_534;

/// Looks for a program in the directories of `path`, and then in those of PostgreSQL.
///
/// # Errors
/// If it is not installed.
pub(crate) fn find(program: &str, path: &OsStr) -> Result<PathBuf, String> {
    let directories = env::split_paths(path).chain(system_directories());
    let file = directories.map(|dir| dir.join(program)).find(|file| file.is_file());
    let file = file.and_then(|file| std::path::absolute(file).ok());
    file.ok_or_else(|| format!("{program} is not in PATH"))
}

/// The directories in which Debian has the programs, newest version first.
fn system_directories() -> Vec<PathBuf> {
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let mut all: Vec<_> = versions.map(|version| version.path().join("bin")).collect();
    all.sort_by(|a, b| b.cmp(a));
    all
}

/// Starts the server with its data in the empty directory `dir`. Also returns a connection string.
///
/// # Errors
/// If it does not become ready.
pub(crate) fn start(program: &Path, dir: &Path) -> Result<(Process, String), String> {
    let failed = |error: io::Error| format!("PostgreSQL cannot use {}: {error}", dir.display());
    let user = rustix::process::geteuid().is_root().then_some(NOBODY);
    let command = |program: &Path| {
        let mut command = Command::new(program);
        command.env_clear().current_dir(dir).args(["-D", "data"]);
        if let Some(user) = user {
            command.uid(user).gid(user);
        }
        command
    };
    let random = generate(&SystemRandom::new()).expect("random bytes").expose();
    let (password, file) = (u128::from_le_bytes(random).to_string(), dir.join("password"));
    fs::set_permissions(dir, Permissions::from_mode(0o700)).map_err(failed)?;
    fs::write(&file, &password).map_err(failed)?;
    chown(file, user, user).and_then(|()| chown(dir, user, user)).map_err(failed)?;
    let mut initdb = command(&program.with_file_name("initdb"));
    initdb.args(["--username=postgres", "--auth=scram-sha-256", "--pwfile=password"]);
    let output = initdb.args(["--encoding=UTF8", "--locale=C"]).output().map_err(failed)?;
    if !output.status.success() {
        return Err(format!("initdb has failed: {}", String::from_utf8_lossy(&output.stderr)));
    }
    let address = services::free_address();
    let (host, port) = (address.ip().to_string(), address.port().to_string());
    let mut server = command(program);
    server.args(["-h", &host, "-p", &port, "-k", "", "--log_checkpoints=on"]);
    // Otherwise a killed server leaves files outside of its directory.
    let mut process = Process::start(server.arg("--dynamic_shared_memory_type=mmap"), dir)?;
    let log = process.log().to_owned();
    process
        .wait_until(|| fs::read_to_string(&log).is_ok_and(|it| it.contains("ready to accept")))?;
    Ok((process, format!("postgres://postgres:{password}@{address}/postgres")))
}

/// The number of checkpoints that the server has begun.
///
/// # Errors
/// If its log cannot be read.
pub(crate) fn checkpoints(server: &Process) -> io::Result<u64> {
    Ok(fs::read_to_string(server.log())?.matches("checkpoint starting").count() as u64)
}
