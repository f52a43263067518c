//! Reads through the kernel's page cache. A core may call [`try_read`], which never waits for the
//! disk. The other functions can block, and belong on a thread.

use std::fs::File;
use std::io::{self, IoSliceMut};
use std::num::NonZeroU64;
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use model::aligned::AlignedBuffer;
use rustix::fs::{Advice, fadvise};
use rustix::io::{Errno, ReadWriteFlags, preadv2};

use crate::locked_memory::page_bytes;

/// The number of `cachestat` on all architectures. `libc` lacks it for most.
const SYS_CACHESTAT: libc::c_long = 451;

/// Why [`try_read`] has returned no bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Miss {
    /// The cache lacks some of them. A blocking read gets them, or the error.
    NotCached,
    /// The file system or a seccomp filter allows no such read.
    Unsupported,
}

/// Opens a file for reads at random offsets.
///
/// # Errors
/// Those of open.
pub fn open(path: &Path) -> io::Result<File> {
    // An update of the access time can wait for the journal. Only the file's owner may omit it.
    let file = match File::options().read(true).custom_flags(libc::O_NOATIME).open(path) {
        Err(error) if Errno::from_io_error(&error) == Some(Errno::PERM) => File::open(path)?,
        file => file?,
    };
    // The neighbours of a block belong to other sessions, so reading ahead would waste the cache.
    let _ = fadvise(&file, 0, None, Advice::Random);
    Ok(file)
}

/// Reads `bytes` bytes at `offset`, if the cache has all of them.
///
/// # Errors
/// Why the caller must use a blocking read.
pub fn try_read(file: &File, offset: u64, bytes: usize) -> Result<AlignedBuffer, Miss> {
    // Recent kernels start to read missing pages in spite of `RWF_NOWAIT`. That can block on the
    // file's metadata, or on the full queue of a disk that hangs.
    let page = page_bytes() as u64;
    let needed = (offset + bytes as u64).div_ceil(page) - offset / page;
    if cached_pages(file, offset, bytes as u64).is_some_and(|cached| cached < needed) {
        return Err(Miss::NotCached);
    }

    let mut buffer = AlignedBuffer::zeroed(bytes);
    let target = &mut [IoSliceMut::new(buffer.as_mut_slice())];
    match preadv2(file, target, offset, ReadWriteFlags::NOWAIT) {
        Ok(count) if count == bytes => Ok(buffer),
        Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::PERM | Errno::INVAL) => Err(Miss::Unsupported),
        Ok(_) | Err(_) => Err(Miss::NotCached),
    }
}

/// How many pages of a part of a file are in the cache. `None` before Linux 6.5, or if a seccomp
/// filter refuses the call.
#[expect(unsafe_code, reason = "no library of ours wraps the call")]
pub fn cached_pages(file: &File, offset: u64, bytes: u64) -> Option<u64> {
    const NO_FLAGS: libc::c_uint = 0;
    let range = [offset, bytes];
    let mut counts = [0_u64; 5];
    // SAFETY: the arrays have the layouts of `cachestat_range`, which the kernel reads, and of
    // `cachestat`, which it writes.
    let result = unsafe {
        libc::syscall(SYS_CACHESTAT, file.as_raw_fd(), &raw const range, &raw mut counts, NO_FLAGS)
    };
    let [cached, ..] = counts;
    (result == 0).then_some(cached)
}

/// Drops a part of a file from the cache. The kernel keeps pages that are dirty or in use, or that
/// also hold bytes outside the part.
pub fn drop_part(file: &File, offset: u64, bytes: usize) {
    // A file system that takes no advice has no page cache of its own.
    let _ = fadvise(file, offset, NonZeroU64::new(bytes as u64), Advice::DontNeed);
}
