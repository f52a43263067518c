//! Overwrites blocks within a chunk: those of deleted sessions, and of sessions that have left the node.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;
use shard::chunk::{Damage, blocks_of};
use shard::effect::{EraseBlocks, FileName};

use crate::storage::layout::{ShardDir, sync_dir};

/// Zeros that are written at once.
static ZEROS: [u8; 64 * 1024] = [0; 64 * 1024];

/// Overwrites the blocks with zeros, and frees their space once that is durable. Returns their bytes. Nothing is done if
/// the chunk is gone.
///
/// A block shares sectors with its neighbours, whose bytes are written back as they are. So whichever of the sectors
/// survive a power loss, no neighbour changes.
pub(super) fn erase(dir: &ShardDir, blocks: &EraseBlocks) -> Result<u64, String> {
    let file = match File::options().read(true).write(true).open(dir.file(blocks.file)) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(0),
        Err(error) => return Err(error.to_string()),
    };
    let parts = parts(&file, blocks).map_err(|Flaw(flaw)| flaw)?;
    if parts.is_empty() {
        return Ok(0);
    }
    let erased = file.metadata().and_then(|metadata| match metadata.nlink() {
        1 => overwrite(&file, &parts),
        _ => overwrite_copy(&file, dir, blocks.file, &parts),
    });
    erased.map_err(|error| error.to_string())?;
    Ok(parts.iter().map(|part| part.end - part.start).sum())
}

struct Flaw(String);

impl From<Damage> for Flaw {
    fn from(damage: Damage) -> Flaw {
        Flaw(damage.to_owned())
    }
}

impl From<io::Error> for Flaw {
    fn from(error: io::Error) -> Flaw {
        Flaw(error.to_string())
    }
}

fn parts(file: &File, blocks: &EraseBlocks) -> Result<Vec<Range<u64>>, Flaw> {
    let length = file.metadata()?.len();
    let read = |part: Range<u64>| {
        let bytes = part.end.min(length).saturating_sub(part.start);
        let mut buffer = vec![0; usize::try_from(bytes).map_err(io::Error::other)?];
        file.read_exact_at(&mut buffer, part.start)?;
        Ok(buffer)
    };
    blocks_of(length, blocks, read)
}

/// Replaces a chunk that a backup has linked with a copy that lacks the blocks. The backup keeps them.
fn overwrite_copy(
    mut file: &File,
    dir: &ShardDir,
    name: FileName,
    parts: &[Range<u64>],
) -> io::Result<()> {
    let temporary = dir.file_temporary(name);
    let replaced = File::create(&temporary).and_then(|mut copy| {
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
    for part in parts {
        let mut at = part.start;
        while at < part.end {
            let bytes = (part.end - at).min(ZEROS.len() as u64);
            file.write_all_at(&ZEROS[..usize::try_from(bytes).expect("a small part")], at)?;
            at += bytes;
        }
    }
    file.sync_data()?;
    for part in parts {
        let hole = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        match fallocate(file, hole, part.start, part.end - part.start) {
            Ok(()) => {}
            // The space stays taken until the chunk is removed.
            Err(Errno::OPNOTSUPP) => return Ok(()),
            Err(error) => return Err(error.into()),
        }
    }
    file.sync_data()
}
