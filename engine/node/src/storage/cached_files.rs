//! The chunks and tables of a shard that are open for reads through the page cache. The core reads
//! what is cached, which saves it two wake-ups. Its file threads read the rest, and open and close
//! all files: both can block, and the last close of a removed file frees its space.
//!
//! An open file keeps the text that an erasure has replaced or removed. So a file thread that
//! replaces or removes a file calls `CachedFiles::close` before it reports the job as complete.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};

use model::aligned::AlignedBuffer;
use runtime::direct;
use runtime::page_cache::{self, Miss};
use shard::effect::FileName;

/// The most files that a shard keeps open.
const FILES_PER_SHARD_MAX: u64 = 256;
/// All shards together take at most this fraction of the limit of open files.
const LIMIT_DIVISOR: u64 = 32;
/// The longest read that the core copies itself. One turn can begin dozens of reads.
const ON_CORE_BYTES_MAX: usize = 80 * 1024;

/// How many files each shard keeps open for reads, under the process's limit of open files.
pub fn files_per_shard(limit: u64, shards: u32) -> u64 {
    (limit / LIMIT_DIVISOR / u64::from(shards)).min(FILES_PER_SHARD_MAX)
}

/// Shared by a shard's disk and the file threads of its core. No thread blocks while it holds the
/// lock, and the core never waits for it.
#[derive(Debug)]
pub(crate) struct CachedFiles {
    files_max: u64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    files: BTreeMap<FileName, OpenFile>,
    /// Counts the reads, to find the file that was used least recently.
    uses: u64,
    generation: Generation,
    /// Whether only threads can read, since the file system refuses reads that do not wait.
    is_core_refused: bool,
}

#[derive(Debug)]
struct OpenFile {
    file: Arc<File>,
    last_use: u64,
}

/// Changes with each [`CachedFiles::close`]. A file that was opened in an earlier generation may
/// have lost its name.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Generation(u64);

impl CachedFiles {
    pub(crate) fn new(files_max: u64) -> CachedFiles {
        CachedFiles { files_max, state: Mutex::default() }
    }

    /// Reads on the core. `None` if that would wait or take long.
    pub(crate) fn try_read(
        &self,
        name: FileName,
        offset: u64,
        bytes: usize,
    ) -> Option<AlignedBuffer> {
        // The lock is held during the read, so the core never becomes the file's last owner.
        let mut state = self.state.try_lock().ok()?;
        if state.is_core_refused || bytes > ON_CORE_BYTES_MAX {
            return None;
        }

        let result = page_cache::try_read(state.use_file(name)?, offset, bytes);
        state.is_core_refused = matches!(result, Err(Miss::Unsupported));
        result.ok()
    }

    /// Reads on a thread, which fills the cache. The file stays open.
    ///
    /// # Errors
    /// Those of open and pread.
    pub(crate) fn read(
        &self,
        name: FileName,
        path: &Path,
        offset: u64,
        bytes: usize,
    ) -> io::Result<AlignedBuffer> {
        let file = self.get_or_open(name, || page_cache::open(path))?;
        direct::read(&file, offset, bytes)
    }

    /// Closes a file, if it is open. A thread's read that has already begun still completes.
    pub(crate) fn close(&self, name: FileName) {
        let mut state = self.lock();
        state.generation.0 += 1;
        let closed = state.files.remove(&name);
        drop(state);
        drop(closed);
    }

    pub(crate) fn get_or_open(
        &self,
        name: FileName,
        open: impl FnOnce() -> io::Result<File>,
    ) -> io::Result<Arc<File>> {
        let mut state = self.lock();
        if let Some(file) = state.use_file(name) {
            return Ok(Arc::clone(file));
        }
        let generation = state.generation;
        drop(state);

        let file = Arc::new(open()?);
        let mut state = self.lock();
        if state.generation != generation || state.files.contains_key(&name) {
            return Ok(file);
        }

        let last_use = state.uses;
        state.files.insert(name, OpenFile { file: Arc::clone(&file), last_use });
        let closed = state.take_excess(self.files_max);
        drop(state);
        drop(closed);
        Ok(file)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("a panic ends the process")
    }
}

impl State {
    fn use_file(&mut self, name: FileName) -> Option<&Arc<File>> {
        self.uses += 1;
        let open = self.files.get_mut(&name)?;
        open.last_use = self.uses;
        Some(&open.file)
    }

    /// Takes the least recently used file, if too many are open.
    fn take_excess(&mut self, files_max: u64) -> Option<OpenFile> {
        if self.files.len() as u64 <= files_max {
            return None;
        }
        let (&oldest, _) = self.files.iter().min_by_key(|(_, open)| open.last_use)?;
        self.files.remove(&oldest)
    }
}
