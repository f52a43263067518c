//! The file that holds a shard's reserve of disk space. It has no content.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

use crate::storage::files::no_space;
use crate::storage::layout::ShardDir;

/// The least by which the reserve grows on a nearly full disk.
const GROWTH_BYTES_MIN: u64 = 64 * 1024;
/// The least that a write takes from it. A file system needs room for its own structures too.
const RELEASE_BYTES_MIN: u64 = 256 * 1024;

pub(super) fn size(dir: &ShardDir) -> io::Result<u64> {
    match File::open(dir.reserve()) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(0),
        file => allocated(&file?),
    }
}

/// Grows or shrinks the reserve, as far as the disk has room. Returns its size.
pub(super) fn resize(dir: &ShardDir, bytes: u64) -> io::Result<u64> {
    let file = match open(dir) {
        Err(error) if no_space(&error) => return Ok(0),
        file => file?,
    };
    let mut size = allocated(&file)?.min(bytes);
    let mut step = bytes - size;
    while 0 < step {
        match fallocate(&file, FallocateFlags::empty(), size, step) {
            Ok(()) => size += step,
            Err(Errno::NOSPC | Errno::DQUOT) if GROWTH_BYTES_MIN < step => step /= 2,
            Err(Errno::NOSPC | Errno::DQUOT) => break,
            // Such a file system cannot hold a reserve. Its lack must not refuse every write.
            Err(Errno::OPNOTSUPP) => return Ok(bytes),
            Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        step = step.min(bytes - size);
    }
    truncate(&file, size)?;
    Ok(size)
}

/// Repeats a write of about `bytes` that finds no room, with room from the reserve.
pub(super) fn with_room<T>(
    dir: &ShardDir,
    bytes: usize,
    mut write: impl FnMut() -> io::Result<T>,
) -> io::Result<T> {
    loop {
        match write() {
            Err(error) if no_space(&error) && release(dir, bytes as u64)? => {}
            outcome => return outcome,
        }
    }
}

/// Returns whether the reserve had anything left.
fn release(dir: &ShardDir, bytes: u64) -> io::Result<bool> {
    let file = match File::options().write(true).open(dir.reserve()) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
        file => file?,
    };
    let size = file.metadata()?.len();
    file.set_len(size.saturating_sub(bytes.max(RELEASE_BYTES_MIN)))?;
    // Journaling file systems reuse freed blocks only after a commit.
    file.sync_all()?;
    Ok(0 < size)
}

fn open(dir: &ShardDir) -> io::Result<File> {
    File::options().write(true).create(true).truncate(false).mode(0o600).open(dir.reserve())
}

/// A copy of the directory may have the file's length without its space.
fn allocated(file: &File) -> io::Result<u64> {
    let metadata = file.metadata()?;
    Ok(if metadata.len() <= metadata.blocks() * 512 { metadata.len() } else { 0 })
}

/// A failed allocation may have left a part of its space behind.
fn truncate(file: &File, bytes: u64) -> io::Result<()> {
    if file.metadata()?.len() == bytes {
        return Ok(());
    }
    match file.set_len(bytes) {
        Err(error) if no_space(&error) => Ok(()),
        outcome => outcome,
    }
}
