//! Reads a shard's files for [`shard::recovery`] before its core serves. The IO blocks, so it runs
//! on a plain thread. This module does not interpret the bytes.

use std::borrow::Cow;
use std::fs::{self, File};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::{fmt, io};

use model::error::Fatal;
use model::ids::{Placement, SessionId, ShardId};
use model::limits::{
    EVENT_STORE_BYTES_PER_SHARD_MIN, SEGMENT_BYTES, SESSION_STORE_BYTES_PER_SHARD_MIN,
};
use runtime::direct;
use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;
use shard::NodeId;
use shard::checkpoint::StoredIn;
use shard::cluster::Cluster;
use shard::effect::{FileName, SegmentNumber};
use shard::recovery::{self, Files, RecoveryReport};
use shard::session::Session;
use shard::shard::{Options, Shard};
use shard::wal::LogIdentity;

use crate::status::start_progress::StartProgress;
use crate::storage::files::no_space;
use crate::storage::layout::{self, ShardDir};
use crate::storage::log_end;
use crate::storage::manifest::Manifest;
use crate::storage::reserve;

/// Why a data directory or one of its shards cannot be used.
#[derive(Debug, PartialEq, Eq)]
pub struct OpenError {
    /// The exit status.
    pub fatal: Fatal,
    /// The file and what is wrong with it.
    pub text: String,
    /// Whether stored bytes are wrong, missing or unreadable.
    pub is_damage: bool,
}

impl OpenError {
    pub fn new(fatal: Fatal, text: String) -> OpenError {
        OpenError { fatal, text, is_damage: fatal == Fatal::Corruption }
    }
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Opens a shard from its directory, and reports progress. `fresh` says that this is the shard's
/// first start; an empty one is created then.
///
/// # Errors
/// Files that cannot be read, are missing, or cannot be decoded.
pub fn open(
    data_dir: &Path,
    options: Options,
    fresh: bool,
    progress: &StartProgress,
) -> Result<(Shard, RecoveryReport), OpenError> {
    let hot_bytes_max = options.hot_bytes_max.max(EVENT_STORE_BYTES_PER_SHARD_MIN);
    let session_bytes_max = options.session_bytes_max.max(SESSION_STORE_BYTES_PER_SHARD_MIN);
    let options = Options { hot_bytes_max, session_bytes_max, ..options };
    let dir = ShardDir::new(data_dir, options.shard);
    if fresh {
        dir.create().map_err(|error| failed(dir.path(), &error))?;
    } else if !dir.log().try_exists().map_err(|error| unreadable(dir.log(), &error))? {
        let text = format!(
            "{} is missing, though the data directory was in use: restore it from a backup; \
             starting without it would forget acknowledged events",
            dir.log().display()
        );
        return Err(OpenError::new(Fatal::Corruption, text));
    }
    drop_cached_log(&dir)?;
    let mut files = DiskFiles { dir, progress: progress.clone() };
    let identity = options.identity();
    let (shard, report) = recovery::open(options, &mut files, |_| {})?;
    let path = files.dir.log_end();
    match log_end::update(&files.dir, identity, report.last_segment) {
        Ok(()) => {}
        // The existing data can still be served. The next start creates the file.
        Err(error) if no_space(&error) => {
            tracing::warn!(file = %path.display(), %error, "cannot store the end of the log");
        }
        Err(error) => return Err(failed(path, &error)),
    }
    Ok((shard, report))
}

/// Reads a shard of a stopped server and changes no file.
pub(crate) fn read_only(
    data_dir: &Path,
    manifest: &Manifest,
    shard: ShardId,
) -> Result<recovery::Read, OpenError> {
    let log_id = manifest.identity(shard).log_id;
    let cluster = Cluster::alone(NodeId(manifest.member().0));
    // No memory for events is needed, since the commands stay in the log.
    let options = Options::new(manifest.placement, shard, log_id, 1, 0, cluster);
    let files =
        DiskFiles { dir: ShardDir::new(data_dir, shard), progress: StartProgress::default() };
    recovery::read(options, &files, |_| true, |_| {})
}

/// Visits `only` one session in the tables of a checkpoint, or verifies the tables and visits all.
/// Changes no file.
///
/// # Errors
/// Tables that cannot be read or are damaged.
pub fn visit_stored(
    dir: &ShardDir,
    shard: (LogIdentity, Placement),
    stored: &StoredIn,
    only: Option<&str>,
    visit: impl FnMut(SessionId, Session),
) -> Result<(), OpenError> {
    let files = DiskFiles { dir: dir.clone(), progress: StartProgress::default() };
    if only.is_none() {
        recovery::verify_pages(&files, shard.0, stored)?;
    }
    recovery::visit_stored(&files, shard, stored, only, visit)
}

/// Makes recovery read the log from the disk. The last process may have ended at a failed sync.
fn drop_cached_log(dir: &ShardDir) -> Result<(), OpenError> {
    let end = Some(dir.log_end().to_owned()).filter(|path| path.exists());
    let segments = list(dir.log(), layout::parse_segment)?.0;
    let mut paths = segments.into_iter().map(|number| dir.segment(number)).chain(end);
    paths.try_for_each(|path| direct::drop_cached(&path).map_err(|error| failed(&path, &error)))
}

/// Adds up how many bytes [`open`] will read for some shards: their logs and newest checkpoints.
/// Errors are left to `open`.
pub fn expect(data_dir: &Path, shards: impl Iterator<Item = ShardId>, progress: &StartProgress) {
    for shard in shards {
        let files = DiskFiles { dir: ShardDir::new(data_dir, shard), progress: progress.clone() };
        let names = files.names().unwrap_or_default();
        let newest = recovery::newest_checkpoint(&names);
        let is_read =
            |name: &&FileName| matches!(name, FileName::Segment(_)) || newest == Some(**name);
        let lengths = names.iter().filter(is_read).map(|name| files.length(*name).unwrap_or(0));
        progress.expect(lengths.sum());
    }
}

#[derive(Debug)]
pub(crate) struct DiskFiles {
    pub(crate) dir: ShardDir,
    /// Counts the bytes that are read.
    pub(crate) progress: StartProgress,
}

impl DiskFiles {
    /// Gives the room of removed files to the reserve, from which an unfinished flush may have
    /// taken it. No shard runs yet, so no new segment can take it first.
    fn refill_reserve(&self, removed_bytes: u64) -> Result<(), OpenError> {
        // Without a bound, it would grow with each start that crashes during a flush.
        let segments = list(self.dir.log(), layout::parse_segment)?.0.len() as u64;
        let bytes_max = (segments + 1) * SEGMENT_BYTES;
        let present = self.reserve_bytes()?;
        let bytes = bytes_max.min(present + removed_bytes);
        if present < bytes {
            reserve::resize(&self.dir, bytes)
                .map_err(|error| failed(&self.dir.reserve(), &error))?;
        }
        Ok(())
    }
}

impl Files for DiskFiles {
    type Error = OpenError;

    fn names(&self) -> Result<Vec<FileName>, OpenError> {
        let mut names = list(self.dir.path(), layout::parse_file)?.0;
        let segments = list(self.dir.log(), layout::parse_segment)?.0;
        names.extend(segments.into_iter().map(FileName::Segment));
        Ok(names)
    }

    fn length(&self, file: FileName) -> Result<u64, OpenError> {
        let path = self.dir.file(file);
        let metadata = fs::metadata(&path).map_err(|error| failed(&path, &error))?;
        Ok(metadata.len())
    }

    fn read(&self, file: FileName, part: Range<u64>) -> Result<Cow<'_, [u8]>, OpenError> {
        let path = self.dir.file(file);
        let Ok(count) = usize::try_from(part.end - part.start) else {
            return Err(self.damaged(file, "too long"));
        };
        let mut bytes = vec![0; count];
        let read = File::open(&path).and_then(|file| file.read_exact_at(&mut bytes, part.start));
        read.map_err(|error| unreadable(&path, &error))?;
        self.progress.read(bytes.len() as u64);
        Ok(Cow::Owned(bytes))
    }

    fn log_end(&self) -> Result<Vec<u8>, OpenError> {
        log_end::read(&self.dir).map_err(|error| unreadable(self.dir.log_end(), &error))
    }

    fn sync_log(&self) -> Result<(), OpenError> {
        for segment in list(self.dir.log(), layout::parse_segment)?.0 {
            let path = self.dir.segment(segment);
            let synced = File::open(&path).and_then(|file| file.sync_data());
            synced.map_err(|error| failed(&path, &error))?;
        }
        Ok(())
    }

    fn remove(&mut self, segments: &[SegmentNumber], others: &[FileName]) -> Result<(), OpenError> {
        let (path, log) = (self.dir.path(), self.dir.log());
        for number in segments {
            remove(log, &[self.dir.segment(*number)])?;
        }
        remove(log, &list(log, layout::parse_segment)?.1)?;
        let mut paths = list(path, layout::parse_file)?.1;
        paths.extend(others.iter().map(|name| self.dir.file(*name)));
        let found = paths.iter().filter_map(|file| fs::metadata(file).ok());
        let removed_bytes: u64 = found.map(|metadata| metadata.blocks() * 512).sum();
        remove(path, &paths)?;
        self.refill_reserve(removed_bytes)
    }

    fn trim(&mut self, segment: SegmentNumber, offset: u64) -> Result<(), OpenError> {
        let path = self.dir.segment(segment);
        let trimmed = File::options().write(true).open(&path).and_then(|file| {
            let hole = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
            match fallocate(&file, hole, offset, file.metadata()?.len() - offset) {
                // The space stays taken until a checkpoint releases the segment.
                Ok(()) | Err(Errno::OPNOTSUPP | Errno::NOSPC | Errno::DQUOT) => Ok(()),
                Err(error) => Err(error.into()),
            }
        });
        trimmed.map_err(|error| failed(&path, &error))
    }

    fn reserve_bytes(&self) -> Result<u64, OpenError> {
        reserve::size(&self.dir).map_err(|error| failed(&self.dir.reserve(), &error))
    }

    fn damaged(&self, file: FileName, what: &str) -> OpenError {
        corrupt(&self.dir.file(file), what)
    }
}

fn remove(dir: &Path, paths: &[PathBuf]) -> Result<(), OpenError> {
    for path in paths {
        fs::remove_file(path).map_err(|error| failed(path, &error))?;
    }
    if paths.is_empty() {
        return Ok(());
    }
    layout::sync_dir(dir).map_err(|error| failed(dir, &error))
}

/// The published files of a directory, and the paths of files that were never published. All other
/// files are ignored, since they are not ours.
pub(crate) fn list<N>(
    dir: &Path,
    parse: impl Fn(&str) -> Option<N>,
) -> Result<(Vec<N>, Vec<PathBuf>), OpenError> {
    let entries = fs::read_dir(dir).map_err(|error| failed(dir, &error))?;
    let (mut named, mut temporary) = (Vec::new(), Vec::new());
    for entry in entries {
        let entry = entry.map_err(|error| failed(dir, &error))?;
        let name = entry.file_name();
        let Some(name) = name.to_str() else { continue };
        named.extend(parse(name));
        if layout::is_temporary(name) {
            temporary.push(entry.path());
        }
    }
    Ok((named, temporary))
}

pub(crate) fn failed(path: &Path, error: &io::Error) -> OpenError {
    let text = format!("{}: {error}", path.display());
    let fatal = match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof => Fatal::Corruption,
        _ => Fatal::Machine,
    };
    OpenError::new(fatal, text)
}

/// A bad sector gives `EIO`, and so does a flipped bit on a file system with checksums.
fn unreadable(path: &Path, error: &io::Error) -> OpenError {
    let mut failure = failed(path, error);
    failure.is_damage |= Errno::from_io_error(error) == Some(Errno::IO);
    failure
}

pub(crate) fn corrupt(path: &Path, what: &str) -> OpenError {
    OpenError::new(Fatal::Corruption, format!("{}: {what}", path.display()))
}
