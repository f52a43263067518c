//! The file in which a node keeps what it knows of its archive. The archiver defines the content.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use crate::storage::layout;

pub const FILE: &str = "archive-counter";
const FILE_TEMPORARY: &str = "archive-counter.tmp";
const BYTES_MAX: u64 = 4096;

/// The content; `None` if there is no file.
///
/// # Errors
/// If the operating system refuses.
pub fn read(data_dir: &Path) -> io::Result<Option<Vec<u8>>> {
    let mut bytes = Vec::new();
    match File::open(data_dir.join(FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        file => file?.take(BYTES_MAX).read_to_end(&mut bytes).map(|_| Some(bytes)),
    }
}

/// Replaces the content, durably. Blocks.
///
/// # Errors
/// If the operating system refuses; the old content is kept then.
pub fn write(data_dir: &Path, content: &str) -> io::Result<()> {
    layout::replace(&data_dir.join(FILE), &data_dir.join(FILE_TEMPORARY), content.as_bytes())
}

/// Copies the file, so that a backup knows its archive. An unreadable file must not stop a backup.
pub(crate) fn copy(from: &Path, to: &Path) -> io::Result<()> {
    read(from).ok().flatten().map_or(Ok(()), |bytes| write(to, &String::from_utf8_lossy(&bytes)))
}
