//! Finds the file of settings of the node on this machine: the one that the node has recorded in
//! its data directory, or else the one that the packages' unit reads.
//!
//! Settings decide which files a command reads and writes, and where it sends credentials. So a
//! file counts only if the caller and root alone can change it, or the path to it. Root
//! therefore never follows the record in another user's data directory.

use std::fs::{self, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{self, Path, PathBuf};

use model::config;
use rustix::process::{getegid, geteuid};
use server::ops_files::SETTINGS_FILE;

use crate::base::text::escaped;
use crate::base::{output, text};
use crate::settings::{env_file, translated};

/// systemd passes this file's variables to the server, which therefore cannot record it.
const PACKAGED: &str = "/etc/starcite/starcite.env";

type Variables = Vec<(String, String)>;

/// The data directory of the packages' node, if its settings can be used.
pub(super) fn packaged_data_dir() -> Option<PathBuf> {
    data_dir_of(&read(Path::new(PACKAGED)).ok()??)
}

/// The settings of the node that uses a data directory. Says why it leaves a file alone.
pub(super) fn find(data_dir: &Path) -> Variables {
    match (recorded(data_dir), packaged(data_dir)) {
        (Ok(Some(variables)), _) | (_, Ok(Some(variables))) => variables,
        (Ok(None), Ok(None)) => Variables::new(),
        (Err(why), _) | (_, Err(why)) => {
            let note = format!("the node's settings are not used: {why}; --env-file names them");
            output::note(&escaped(&note));
            Variables::new()
        }
    }
}

fn recorded(data_dir: &Path) -> io::Result<Option<Variables>> {
    let Some(line) = read_protected(&data_dir.join(SETTINGS_FILE))? else { return Ok(None) };
    let file = Path::new(line.strip_suffix('\n').unwrap_or(&line));
    let missing = || io::Error::other(format!("{} is missing", file.display()));
    read(file)?.ok_or_else(missing).map(Some)
}

fn packaged(data_dir: &Path) -> io::Result<Option<Variables>> {
    // A node that has lost its disk has no directory.
    let resolved = |dir: &Path| fs::canonicalize(dir).unwrap_or_else(|_| dir.to_owned());
    let is_of_node = |variables: &Variables| {
        data_dir_of(variables).is_some_and(|dir| resolved(&dir) == resolved(data_dir))
    };
    Ok(read(Path::new(PACKAGED))?.filter(is_of_node))
}

fn data_dir_of(variables: &Variables) -> Option<PathBuf> {
    config::data_dir(&translated(variables.iter().cloned().collect()).ok()?).ok()
}

/// `serve --check` reports odd lines, so not every command repeats that.
fn read(file: &Path) -> io::Result<Option<Variables>> {
    Ok(read_protected(file)?.map(|text| env_file::parse(&text, |_, _| {})))
}

/// The text of a file that no other user can change, or `None` if there is no such path.
fn read_protected(file: &Path) -> io::Result<Option<String>> {
    let unreadable = |error| io::Error::other(format!("cannot read {}: {error}", file.display()));
    let target = match fs::canonicalize(file) {
        Ok(target) => target,
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            return Ok(None);
        }
        Err(error) => return Err(unreadable(error)),
    };

    let given = path::absolute(file).map_err(unreadable)?;
    for part in given.ancestors().chain(target.ancestors()) {
        if !is_protected(&fs::symlink_metadata(part).map_err(unreadable)?) {
            return Err(io::Error::other(format!("another user can change {}", part.display())));
        }
    }

    let read = fs::read(&target).and_then(|bytes| text::read(&bytes[..]));
    read.map(Some).map_err(unreadable)
}

fn is_protected(entry: &Metadata) -> bool {
    const STICKY: u32 = 0o1000;
    const GROUP_WRITES: u32 = 0o020;
    const OTHERS_WRITE: u32 = 0o002;

    let has = |bit: u32| entry.mode() & bit != 0;
    let is_own = entry.uid() == 0 || entry.uid() == geteuid().as_raw();
    // Many systems give each user a group, and let that group write.
    let is_shared = has(OTHERS_WRITE) || (has(GROUP_WRITES) && entry.gid() != getegid().as_raw());
    // A link's mode has no meaning. In a sticky directory, only its owner can replace an entry.
    is_own && (!is_shared || entry.is_symlink() || (entry.is_dir() && has(STICKY)))
}
