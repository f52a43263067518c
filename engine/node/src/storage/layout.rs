//! The file names of a shard.
//!
//! ```text
//! data directory/
//!   log-end-0000                    the newest segment of the shard that has a batch
//!   shard-0000/
//!     log/0000000000000001.log      a segment of the log, named by its number
//!     chunk-0000000000000001        sealed events
//!     checkpoint-0000000000000001   the state at one moment
//!     table-0000000000000001        records of sessions; the checkpoint names its tables
//!     snapshot-0000000000000001     one group's sessions, taken over from another node
//!     reserve.tmp                   allocated space for a full disk
//!     *.tmp                         a file that is not published yet; removed at the next start
//! ```

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use model::ids::ShardId;
use shard::effect::{FileName, SegmentNumber};

/// Prefix of a shard's directory.
pub const SHARD: &str = "shard-";
/// Prefix of the file with the end of a shard's log.
pub const LOG_END: &str = "log-end-";
/// Suffix of a file that is not durable yet.
const TEMPORARY: &str = ".tmp";
/// The reserve of disk space in a shard's directory.
pub const RESERVE: &str = "reserve.tmp";
/// The directory of segments.
const LOG: &str = "log";
/// Suffix of a segment.
const SEGMENT: &str = ".log";
/// Digits of a number in a file name: 64 bits in hexadecimal, so that names sort like numbers.
const DIGITS: usize = 16;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShardDir {
    path: PathBuf,
    log: PathBuf,
    log_end: PathBuf,
}

impl ShardDir {
    /// The directory of a shard below the data directory. Creates nothing.
    pub fn new(data_dir: &Path, shard: ShardId) -> ShardDir {
        let path = data_dir.join(format!("{SHARD}{:04}", shard.0));
        let log = path.join(LOG);
        let log_end = data_dir.join(format!("{LOG_END}{:04}", shard.0));
        ShardDir { path, log, log_end }
    }

    /// Creates the missing directories and makes their names durable.
    ///
    /// # Errors
    /// Those of creating and syncing directories.
    pub fn create(&self) -> io::Result<()> {
        fs::create_dir_all(&self.log)?;
        sync_dir(&self.path)?;
        self.path.parent().map_or(Ok(()), sync_dir)
    }

    /// The directory of chunks, checkpoints and snapshots.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The directory of segments.
    pub fn log(&self) -> &Path {
        &self.log
    }

    /// The file with the end of the log, in the data directory.
    pub fn log_end(&self) -> &Path {
        &self.log_end
    }

    /// The path of that file until it is durable.
    pub fn log_end_temporary(&self) -> PathBuf {
        self.path.join(format!("{LOG_END}new{TEMPORARY}"))
    }

    pub fn reserve(&self) -> PathBuf {
        self.path.join(RESERVE)
    }

    pub fn segment(&self, number: SegmentNumber) -> PathBuf {
        self.path.join(file_name(FileName::Segment(number)))
    }

    /// The path of a segment until it is durable.
    pub fn segment_temporary(&self, number: SegmentNumber) -> PathBuf {
        self.log.join(format!("{:0DIGITS$x}{SEGMENT}{TEMPORARY}", number.0))
    }

    pub fn file(&self, file: FileName) -> PathBuf {
        self.path.join(file_name(file))
    }

    /// The path of a file until it is published.
    pub fn file_temporary(&self, file: FileName) -> PathBuf {
        self.path.join(format!("{}{TEMPORARY}", file_name(file)))
    }
}

fn file_name(file: FileName) -> String {
    match file {
        FileName::Chunk(number) => format!("chunk-{number:0DIGITS$x}"),
        FileName::Checkpoint(number) => format!("checkpoint-{number:0DIGITS$x}"),
        FileName::Table(number) => format!("table-{number:0DIGITS$x}"),
        FileName::Snapshot(number) => format!("snapshot-{number:0DIGITS$x}"),
        FileName::Segment(number) => format!("{LOG}/{:0DIGITS$x}{SEGMENT}", number.0),
    }
}

/// Parses the name of a published file in a shard's directory; `None` for any other name.
pub fn parse_file(name: &str) -> Option<FileName> {
    if let Some(digits) = name.strip_prefix("chunk-") {
        return parse_number(digits).map(FileName::Chunk);
    }
    if let Some(digits) = name.strip_prefix("snapshot-") {
        return parse_number(digits).map(FileName::Snapshot);
    }
    if let Some(digits) = name.strip_prefix("table-") {
        return parse_number(digits).map(FileName::Table);
    }
    name.strip_prefix("checkpoint-").and_then(parse_number).map(FileName::Checkpoint)
}

/// Parses the name of a durable segment in a log directory; `None` for any other name.
pub fn parse_segment(name: &str) -> Option<SegmentNumber> {
    name.strip_suffix(SEGMENT).and_then(parse_number).map(SegmentNumber)
}

/// Whether this is the name of a file that never became durable.
pub fn is_temporary(name: &str) -> bool {
    name.ends_with(TEMPORARY) && name != RESERVE
}

/// Accepts only what `{:016x}` prints, so that each file has one name.
fn parse_number(digits: &str) -> Option<u64> {
    let plain = digits.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
    if digits.len() != DIGITS || !plain {
        return None;
    }
    u64::from_str_radix(digits, 16).ok()
}

/// Creates a file that only its owner can read, or truncates an existing one.
pub(super) fn create(path: &Path) -> io::Result<File> {
    private().create(true).truncate(true).open(path)
}

/// The same, but fails if the file exists.
pub(super) fn create_new(path: &Path) -> io::Result<File> {
    private().create_new(true).open(path)
}

/// Replaces a file's content, durably and atomically.
pub(super) fn replace(path: &Path, temporary: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = create(temporary)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(temporary, path)?;
    path.parent().map_or(Ok(()), sync_dir)
}

fn private() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true).mode(0o600);
    options
}

/// Makes the names in a directory durable.
///
/// # Errors
/// Those of opening and syncing it.
pub fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}
