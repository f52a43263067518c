//! A directory of backups that are named by their times. A copy gets its name only after it has
//! passed all checks, so failures never displace the last good ones.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use model::ids::Micros;
use node::storage::data_dir::read_manifest;

use crate::base::failure::Failure;
use crate::base::output;

/// The form of a copy's name. It has no colon, which `scp` and `tar` take for the end of a host.
const NAME_FORM: &str = "0000-00-00T000000.000000Z";
/// The file that marks the copy of a cluster's stopped node, which may never have caught up.
const UNCONFIRMED: &str = "unconfirmed";

pub(super) struct Series {
    directory: PathBuf,
    keep: u16,
    /// Keeps other backups out.
    _lock: File,
}

impl Series {
    /// Locks the directory, and removes the copy of a failed attempt.
    pub(super) fn open(directory: &Path, keep: u16) -> Result<Series, Failure> {
        let open = || -> io::Result<Series> {
            DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
            let lock = File::create(directory.join(".lock"))?;
            lock.try_lock().map_err(|error| match error {
                TryLockError::WouldBlock => io::Error::other("another backup is using it"),
                TryLockError::Error(error) => error,
            })?;
            let series = Series { directory: directory.to_owned(), keep, _lock: lock };
            if series.unfinished().exists() {
                fs::remove_dir_all(series.unfinished())?;
            }
            Ok(series)
        };
        open().map_err(|error| failed(directory, &error))
    }

    /// The place of a copy that is being created or removed.
    pub(super) fn unfinished(&self) -> PathBuf {
        self.directory.join("unfinished")
    }

    /// Notes that the new copy may lack events that its cluster has acknowledged.
    pub(super) fn mark_unconfirmed(&self) -> Result<(), Failure> {
        let copy = self.unfinished();
        let marked =
            File::create(copy.join(UNCONFIRMED)).and_then(|_| File::open(&copy)?.sync_all());
        marked.map_err(|error| failed(&copy, &error))
    }

    /// Names the new copy, and removes the oldest of its node. Returns the new copy.
    pub(super) fn finish(self, began: Micros) -> Result<PathBuf, Failure> {
        let copy = self.directory.join(began.to_string().replace(':', ""));
        let earlier = finished(&self.directory).map_err(|error| failed(&self.directory, &error))?;
        self.rename(&self.unfinished(), &copy)?;

        // After a disaster, the copies of a new, empty cluster must not displace the only data.
        let (mut own, others): (Vec<_>, Vec<_>) =
            earlier.into_iter().partition(|old| is_of_same_node(old, &copy));
        for other in others {
            output::note(&format!(
                "{} is of another cluster or node; only you can remove it",
                other.display()
            ));
        }

        own.push(copy.clone());
        self.prune(&own)?;
        Ok(copy)
    }

    /// Removes all but the newest `keep` copies of a node. Returns whether it has removed any.
    pub(super) fn remove_surplus(&self, data_dir: &Path) -> Result<bool, Failure> {
        let mut copies =
            finished(&self.directory).map_err(|error| failed(&self.directory, &error))?;
        copies.retain(|copy| is_of_same_node(copy, data_dir));
        self.prune(&copies)
    }

    /// Keeps the last `keep` of these copies, and the last confirmed one.
    fn prune(&self, copies: &[PathBuf]) -> Result<bool, Failure> {
        let confirmed = copies.iter().rfind(|copy| !copy.join(UNCONFIRMED).exists());
        let mut has_removed = false;
        for old in copies.iter().rev().skip(self.keep.into()) {
            if Some(old) == confirmed {
                output::note(&format!(
                    "{} stays, because the later copies are of a stopped node",
                    old.display()
                ));
            } else {
                self.remove(old)?;
                has_removed = true;
            }
        }
        Ok(has_removed)
    }

    fn remove(&self, copy: &Path) -> Result<(), Failure> {
        self.rename(copy, &self.unfinished())?;
        fs::remove_dir_all(self.unfinished()).map_err(|error| failed(copy, &error))?;
        output::escaped_line(&format!("removed {}", copy.display()))
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<(), Failure> {
        let renamed = fs::rename(from, to).and_then(|()| File::open(&self.directory)?.sync_all());
        renamed.map_err(|error| failed(from, &error))
    }
}

/// The copies to restore from: the newest, and the last confirmed one. None if the directory is no
/// series.
///
/// # Errors
/// If it has copies of several clusters or nodes. Those of a former cluster may have sessions that
/// were deleted long ago, and those of a new one may be empty.
pub(crate) fn newest(directory: &Path) -> Result<Vec<PathBuf>, Failure> {
    let copies = finished(directory).unwrap_or_default();
    let Some(last) = copies.last() else { return Ok(Vec::new()) };
    if copies.iter().any(|copy| copy != last && !is_of_same_node(copy, last)) {
        let names = Vec::from_iter(copies.iter().map(|copy| copy.display().to_string()));
        return Err(Failure::configuration(format!(
            "{} has copies of several clusters or nodes; name the newest from before the loss: {}",
            directory.display(),
            names.join(", ")
        )));
    }
    let confirmed = copies.iter().rfind(|copy| !copy.join(UNCONFIRMED).exists());
    Ok([last].into_iter().chain(confirmed).cloned().collect())
}

/// The finished copies, the oldest first.
fn finished(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut copies = Vec::new();
    for entry in fs::read_dir(directory)? {
        let name = entry?.file_name();
        if name.to_string_lossy().replace(|it: char| it.is_ascii_digit(), "0") == NAME_FORM {
            copies.push(directory.join(name));
        }
    }
    copies.sort_unstable();
    Ok(copies)
}

fn is_of_same_node(one: &Path, other: &Path) -> bool {
    let identity = |directory: &Path| {
        let manifest = read_manifest(directory).ok()??;
        Some((manifest.member().tag(), manifest.founding?.cluster))
    };
    identity(one).is_some_and(|one| Some(one) == identity(other))
}

fn failed(path: &Path, error: &io::Error) -> Failure {
    Failure::failed(format!("cannot change {}: {error}", path.display()))
}
