//! Finds out whether a server could open an existing data directory, and changes nothing.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use model::error::Fatal;
use model::ids::ShardId;
use rustix::fs::{Access, access};
use rustix::io::Errno;
use rustix::process::geteuid;

use crate::storage::data_dir::lock::Lock;
use crate::storage::data_dir::{LOCK, MANIFEST};
use crate::storage::layout::{self, ShardDir};
use crate::storage::manifest::Manifest;
use crate::storage::open::{OpenError, failed, list, read_only};

/// Whether a process holds the lock of a data directory.
pub fn is_in_use(data_dir: &Path) -> bool {
    Lock::existing(data_dir).is_err_and(|error| error.fatal == Fatal::DataDirectoryInUse)
}

/// The user who created the data, if root is checking for that user.
pub fn other_user(data_dir: &Path) -> Option<u32> {
    let owner = fs::metadata(data_dir.join(MANIFEST)).ok()?.uid();
    (geteuid().is_root() && owner != 0).then_some(owner)
}

/// Checks the rights to the files that a server writes, and reads each shard as a start does. The
/// log of a running server changes all the time, so it is not read.
///
/// # Errors
/// The error with which a start would end.
pub fn open(data_dir: &Path, manifest: &Manifest) -> Result<(), OpenError> {
    let user = other_user(data_dir);
    let writable = |path: &Path| writable(path, user);
    writable(&data_dir.join(LOCK))?;
    for shard in (0..manifest.placement.shards()).map(ShardId) {
        let dir = ShardDir::new(data_dir, shard);
        [dir.path(), dir.log(), dir.log_end()].into_iter().try_for_each(writable)?;
        let segments = list(dir.log(), layout::parse_segment)?.0;
        segments.into_iter().try_for_each(|number| writable(&dir.segment(number)))?;
        // The lock is not held while the log is read: that would keep a server from starting.
        if !is_in_use(data_dir)
            && let Err(error) = read_only(data_dir, manifest, shard)
            && !is_in_use(data_dir)
        {
            return Err(error);
        }
    }
    Ok(())
}

fn writable(path: &Path, user: Option<u32>) -> Result<(), OpenError> {
    // Groups are unknown here, so only a file that no group may write is surely closed to a user.
    if let (Some(user), Ok(file)) = (user, fs::metadata(path))
        && file.uid() != user
        && file.mode() & 0o022 == 0
    {
        let path = path.display();
        let text = format!("{path}: user {user} owns the data, but may not write this file");
        return Err(OpenError::new(Fatal::Machine, text));
    }
    match access(path, Access::READ_OK | Access::WRITE_OK) {
        Ok(()) | Err(Errno::NOENT) => Ok(()),
        Err(error) => Err(failed(path, &error.into())),
    }
}
