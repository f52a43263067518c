//! Files opened for direct IO: writes bypass the page cache, so memory holds no second copy.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::time::{Duration, Instant};

use model::limits::BLOCK_BYTES;
use rustix::fs::{FallocateFlags, OFlags, major, minor};
use rustix::io::Errno;
use shard::aligned::AlignedBuffer;

use crate::write_priority::PIECE_BYTES;

fn direct() -> i32 {
    i32::try_from(OFlags::DIRECT.bits()).expect("open flags fit an int")
}

/// Creates a file, or truncates an existing one.
///
/// # Errors
/// Those of open.
pub fn create(path: &Path) -> io::Result<File> {
    OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .custom_flags(direct())
        .mode(0o600)
        .open(path)
}

/// Opens a file to overwrite its content.
///
/// # Errors
/// Those of open.
pub fn open_for_write(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).custom_flags(direct()).open(path)
}

/// Opens a file to read it.
///
/// # Errors
/// Those of open.
pub fn open_for_read(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).custom_flags(direct()).open(path)
}

/// Reads `bytes` bytes at `offset`, both multiples of the block size.
///
/// # Errors
/// Those of pread; the end of the file counts as one.
pub fn read(file: &File, offset: u64, bytes: usize) -> io::Result<AlignedBuffer> {
    assert!(offset.is_multiple_of(BLOCK_BYTES as u64), "direct IO needs whole blocks");
    assert!(bytes.is_multiple_of(BLOCK_BYTES), "direct IO needs whole blocks");
    let mut buffer = AlignedBuffer::zeroed(bytes);
    file.read_exact_at(buffer.as_mut_slice(), offset)?;
    Ok(buffer)
}

/// Fills an empty file with zeros that are really written. Later writes then change no metadata, so that their sync is
/// one flush without a journal commit. The zeros are not yet durable.
///
/// # Errors
/// Those of fallocate and pwrite.
pub fn fill_with_zeros(file: &File, bytes: u64) -> io::Result<()> {
    fill_with_pauses(file, bytes, |_| {})
}

/// Like [`fill_with_zeros`], but calls `pause` after each write with the time that the write took.
///
/// # Errors
/// Those of fallocate and pwrite.
pub fn fill_with_pauses(file: &File, bytes: u64, pause: impl Fn(Duration)) -> io::Result<()> {
    match rustix::fs::fallocate(file, FallocateFlags::empty(), 0, bytes) {
        // A file system in memory has no metadata to sync, so zeros that are written gain nothing.
        Ok(()) if is_in_memory(file) => return Ok(()),
        // Without fallocate the writes allocate the space, only less evenly.
        Ok(()) | Err(Errno::OPNOTSUPP) => {}
        Err(error) => return Err(error.into()),
    }
    let zeros = AlignedBuffer::zeroed(PIECE_BYTES);
    let mut offset = 0;
    while offset < bytes {
        let count =
            usize::try_from(bytes - offset).map_or(PIECE_BYTES, |left| left.min(PIECE_BYTES));
        let began = Instant::now();
        file.write_all_at(&zeros.as_slice()[..count], offset)?;
        offset += count as u64;
        pause(began.elapsed());
    }
    Ok(())
}

fn is_in_memory(file: &File) -> bool {
    rustix::fs::fstatfs(file).is_ok_and(|file_system| file_system.f_type == libc::TMPFS_MAGIC)
}

/// Whether the device under a path can make single writes durable by itself.
///
/// # Errors
/// If the path does not exist or the kernel has no data about its device.
pub fn device_writes_through(path: &Path) -> io::Result<bool> {
    let device = std::fs::metadata(path)?.dev();
    let base = format!("/sys/dev/block/{}:{}", major(device), minor(device));
    // A partition's queue is in the directory above.
    let read = |name: &str| {
        let own = std::fs::read_to_string(format!("{base}/queue/{name}"));
        own.or_else(|_| std::fs::read_to_string(format!("{base}/../queue/{name}")))
    };
    Ok(writes_through(&read("write_cache")?, &read("fua")?))
}

/// Decides the same from the kernel's data about the device: it has no volatile write cache, or supports force unit
/// access (FUA).
pub fn writes_through(write_cache: &str, fua: &str) -> bool {
    write_cache.trim() == "write through" || fua.trim() == "1"
}
