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

    /// Names the new copy, and removes the oldest of its cluster. Returns the new copy.
    pub(super) fn finish(self, began: Micros) -> Result<PathBuf, Failure> {
        let copy = self.directory.join(began.to_string().replace(':', ""));
        let earlier = self.copies().map_err(|error| failed(&self.directory, &error))?;
        self.rename(&self.unfinished(), &copy)?;
        // After a disaster, the copies of a new, empty cluster must not displace the only data.
        let cluster = cluster_of(&copy);
        let (earlier, others): (Vec<_>, Vec<_>) =
            earlier.into_iter().partition(|old| cluster_of(old) == cluster);
        for other in others {
            output::note(&format!(
                "{} is of another cluster; only you can remove it",
                other.display()
            ));
        }
        for old in earlier.iter().rev().skip(usize::from(self.keep) - 1) {
            self.remove(old)?;
        }
        Ok(copy)
    }

    /// Removes all but the newest `keep` copies of a node's cluster. Returns whether there were
    /// more.
    pub(super) fn remove_surplus(&self, data_dir: &Path) -> Result<bool, Failure> {
        let cluster = cluster_of(data_dir);
        let mut copies = self.copies().map_err(|error| failed(&self.directory, &error))?;
        copies.retain(|copy| cluster_of(copy) == cluster);

        let surplus = &copies[..copies.len().saturating_sub(self.keep.into())];
        for old in surplus {
            self.remove(old)?;
        }
        Ok(!surplus.is_empty())
    }

    fn remove(&self, copy: &Path) -> Result<(), Failure> {
        self.rename(copy, &self.unfinished())?;
        fs::remove_dir_all(self.unfinished()).map_err(|error| failed(copy, &error))?;
        output::escaped_line(&format!("removed {}", copy.display()))
    }

    /// The finished copies, the oldest first.
    fn copies(&self) -> io::Result<Vec<PathBuf>> {
        let mut copies = Vec::new();
        for entry in fs::read_dir(&self.directory)? {
            let name = entry?.file_name();
            if name.to_string_lossy().replace(|it: char| it.is_ascii_digit(), "0") == NAME_FORM {
                copies.push(self.directory.join(name));
            }
        }
        copies.sort_unstable();
        Ok(copies)
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<(), Failure> {
        let renamed = fs::rename(from, to).and_then(|()| File::open(&self.directory)?.sync_all());
        renamed.map_err(|error| failed(from, &error))
    }
}

fn cluster_of(copy: &Path) -> Option<u64> {
    Some(read_manifest(copy).ok()??.founding?.cluster)
}

fn failed(path: &Path, error: &io::Error) -> Failure {
    Failure::failed(format!("cannot change {}: {error}", path.display()))
}
