//! Overwrites blocks within a chunk: those of deleted sessions, of sessions that have left the
//! node, and those that were evicted from a full disk.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};

use model::limits::BLOCK_BYTES;
use runtime::direct;
use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;
use shard::chunk::{Erasable, blocks_of};
use shard::effect::{EraseBlocks, EraseError, Erased, FileName};

use crate::storage::files::no_space;
use crate::storage::layout::{ShardDir, create, sync_dir};

/// Zeros that are written at once.
static ZEROS: [u8; 64 * 1024] = [0; 64 * 1024];
/// Parts that one sync writes. A sync of the log waits for the other writes that the device has.
const PARTS_PER_SYNC: usize = 128;

/// Overwrites the blocks with zeros, and frees their space once that is durable. Nothing is done
/// if the chunk is gone.
///
/// A block shares sectors with its neighbours, whose bytes are written back as they are. So
/// whichever of the sectors survive a power loss, no neighbour changes.
pub(super) fn erase(dir: &ShardDir, blocks: &EraseBlocks) -> Result<Erased, EraseError> {
    erase_parts(dir, blocks).map_err(|error| EraseError {
        text: format!("{}: {error}", dir.file(blocks.file).display()),
        is_damage: error.kind() == ErrorKind::InvalidData
            || Errno::from_io_error(&error) == Some(Errno::IO),
    })
}

fn erase_parts(dir: &ShardDir, blocks: &EraseBlocks) -> io::Result<Erased> {
    let path = dir.file(blocks.file);
    let file = match File::options().read(true).write(true).open(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Erased::default()),
        file => file?,
    };
    // Only the disk shows what is left to erase. And a cached page that has gone bad must not be
    // written back with its neighbours' bytes.
    direct::drop_cached(&path)?;
    let Erasable { parts, is_directory_damaged, unknown_at, sessions } = find(&file, blocks)?;
    if is_directory_damaged {
        let file = path.display();
        tracing::warn!(%file, "the directory of a chunk is damaged: erasure reads all its blocks");
    }
    if !parts.is_empty() {
        match file.metadata()?.nlink() {
            1 => overwrite(&file, &parts)?,
            // A copy would take space instead of freeing any.
            _ if blocks.only_frees => {}
            _ => overwrite_copy(&file, dir, blocks.file, &parts)?,
        }
    }
    match unknown_at {
        Some(at) => {
            let text = format!("its directory and the block at byte {at} are damaged");
            Err(io::Error::new(ErrorKind::InvalidData, text))
        }
        None => {
            Ok(Erased { bytes: parts.iter().map(|part| part.end - part.start).sum(), sessions })
        }
    }
}

fn find(file: &File, blocks: &EraseBlocks) -> io::Result<Erasable> {
    let length = file.metadata()?.len();
    let read = |part: Range<u64>| -> io::Result<Vec<u8>> {
        let bytes = part.end.min(length).saturating_sub(part.start);
        let mut buffer = vec![0; usize::try_from(bytes).map_err(io::Error::other)?];
        file.read_exact_at(&mut buffer, part.start)?;
        Ok(buffer)
    };
    blocks_of(length, blocks, read)
}

/// Replaces a chunk that a backup has linked with a copy that lacks the blocks. The backup keeps
/// them.
fn overwrite_copy(
    mut file: &File,
    dir: &ShardDir,
    name: FileName,
    parts: &[Range<u64>],
) -> io::Result<()> {
    let temporary = dir.file_temporary(name);
    let replaced = create(&temporary).and_then(|mut copy| {
        io::copy(&mut file, &mut copy)?;
        overwrite(&copy, parts)?;
        fs::rename(&temporary, dir.file(name))?;
        sync_dir(dir.path())
    });
    if replaced.is_err() {
        // If this fails too, the next start removes the file.
        let _ = fs::remove_file(&temporary);
    }
    replaced
}

fn overwrite(file: &File, parts: &[Range<u64>]) -> io::Result<()> {
    let adjacent = parts.chunk_by(|one, next| one.end == next.start);
    let parts: Vec<_> = adjacent.map(|run| run[0].start..run[run.len() - 1].end).collect();
    let (holes, are_zeros) = match write_zeros(file, &parts) {
        Ok(()) => (empty_blocks(file, &parts)?, true),
        // Zeros need room on a file system that copies on write, and where a part is a hole
        // already.
        Err(error) if no_space(&error) => (parts, false),
        Err(error) => return Err(error),
    };
    for part in holes {
        let hole = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        match fallocate(file, hole, part.start, part.end - part.start) {
            Ok(()) => {}
            // The space stays taken until the chunk is removed.
            Err(Errno::OPNOTSUPP) if are_zeros => return Ok(()),
            // A hole can need room in the file's index of extents.
            Err(Errno::NOSPC | Errno::DQUOT) if are_zeros => {}
            Err(error) => return Err(error.into()),
        }
    }
    file.sync_data()
}

/// The blocks of the file system that have only zeros, now that these parts are overwritten. Short
/// chats share a block, and earlier passes may have erased the others.
fn empty_blocks(file: &File, parts: &[Range<u64>]) -> io::Result<Vec<Range<u64>>> {
    let size = file.metadata()?.blksize().clamp(512, BLOCK_BYTES as u64);
    let mut block = vec![0; usize::try_from(size).expect("a block is small")];
    let mut is_empty =
        |start| file.read_exact_at(&mut block, start).is_ok() && block == ZEROS[..block.len()];
    let mut blocks = Vec::new();
    for part in parts {
        let (first, last) = (part.start / size * size, part.end.saturating_sub(1) / size * size);
        let start = if is_empty(first) { first } else { first + size };
        let end = if start <= last && is_empty(last) { last + size } else { last };
        blocks.extend((start < end).then_some(start..end));
    }
    Ok(blocks)
}

fn write_zeros(file: &File, parts: &[Range<u64>]) -> io::Result<()> {
    for some in parts.chunks(PARTS_PER_SYNC) {
        for part in some {
            let mut at = part.start;
            while at < part.end {
                let bytes = (part.end - at).min(ZEROS.len() as u64);
                file.write_all_at(&ZEROS[..usize::try_from(bytes).expect("a small part")], at)?;
                at += bytes;
            }
        }
        file.sync_data()?;
    }
    Ok(())
}
