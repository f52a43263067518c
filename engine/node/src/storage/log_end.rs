//! The file with the [end] of a shard's log. It lies outside the shard's
//! directory, so it also notices a directory that was emptied or replaced by an older one.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::FileExt;

use model::limits::BLOCK_BYTES;
use runtime::direct;
use shard::effect::SegmentNumber;
use shard::wal::{LogIdentity, end};

use crate::storage::layout::{self, ShardDir};

/// The content of the file; empty if there is none, as in the directories of earlier versions.
pub(crate) fn read(dir: &ShardDir) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    match File::open(dir.log_end()) {
        Ok(file) => {
            file.take(BLOCK_BYTES as u64).read_to_end(&mut bytes)?;
        }
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    Ok(bytes)
}

/// Brings the file up to date with a log that was just recovered, and creates it if necessary. The
/// log then overwrites it in place, which needs no free space.
pub(crate) fn update(dir: &ShardDir, identity: LogIdentity, last: SegmentNumber) -> io::Result<()> {
    let (found, block) = (read(dir)?, end::encode(identity, last));
    if found == block.as_slice() {
        return Ok(());
    }
    if !found.is_empty() && end::decode(&found, identity).is_none() {
        let file = dir.log_end();
        tracing::warn!(file = %file.display(), "the end of the log is damaged and is written again");
    }
    if found.len() == BLOCK_BYTES {
        let file = direct::open_for_write(dir.log_end())?;
        file.write_all_at(block.as_slice(), 0)?;
        return file.sync_data();
    }
    create(dir, block.as_slice())
}

/// Opens the file for the writer of the log; `None` if the disk had no room for it at the start.
pub(crate) fn open(dir: &ShardDir) -> io::Result<Option<File>> {
    match direct::open_for_write(dir.log_end()) {
        Ok(file) => Ok((file.metadata()?.len() == BLOCK_BYTES as u64).then_some(file)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Copies the file for a backup. This must precede the copy of the log, which then reaches at least
/// as far.
///
/// # Errors
/// Those of reading and writing the file.
pub fn copy(from: &ShardDir, to: &ShardDir) -> io::Result<()> {
    let bytes = read(from)?;
    if bytes.len() == BLOCK_BYTES { create(to, &bytes) } else { Ok(()) }
}

fn create(dir: &ShardDir, block: &[u8]) -> io::Result<()> {
    layout::replace(dir.log_end(), &dir.log_end_temporary(), block)
}
