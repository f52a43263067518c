//! Distinguishes a copy of a data directory from its original. Since the copy was made, the
//! original may have voted and acknowledged events. A copy that continued as the same member would
//! not know of that: it could vote twice in a term, and events that only it and one other node held
//! would be lost.
//!
//! ```text
//! data directory/
//!   backup   only in what `starcite backup` made: names the incarnation of the original
//!   origin   names the inode and the time of birth that this file has in the original
//! ```
//!
//! The mark `backup` becomes invalid with a new incarnation, so in the same write as the manifest,
//! or when it is removed. The file `origin` is copied by other tools too, but the copy has another
//! inode or time of birth. Neither notices a copy of the whole file system.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::thread;
use std::time::{Duration, UNIX_EPOCH};

use crate::status::node_status::Readiness;
use crate::status::stop::Stopper;
use crate::storage::files::remove;
use crate::storage::layout;

/// The file that marks a backup.
pub(crate) const BACKUP: &str = "backup";
/// The file that identifies the original. A directory without it counts as an original.
pub const ORIGIN: &str = "origin";
pub(crate) const ORIGIN_TEMPORARY: &str = "origin.tmp";
/// Interval between checks whether the node is up to date.
const PAUSE: Duration = Duration::from_secs(1);
/// Larger than either file.
const BYTES_MAX: u64 = 256;

/// Whether a data directory is an original or a copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Provenance {
    /// The directory that its node wrote to last, as far as that can be known.
    Original,
    /// Made by `starcite backup`. The node may have continued since.
    Backup,
    /// A copy that was made in another way. It may be the newest one, if the node was moved to
    /// another disk.
    Moved,
}

/// Identifies a file; a copy of the file has another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Place {
    inode: u64,
    /// Time of birth in nanoseconds since 1970; `None` if the file system has none.
    born: Option<u128>,
}

impl Place {
    fn of(file: &File) -> io::Result<Place> {
        let found = file.metadata()?;
        let born = found.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
        Ok(Place { inode: found.ino(), born: born.map(|since| since.as_nanos()) })
    }

    fn encode(self) -> String {
        let born = self.born.map(|born| format!("born {born}\n")).unwrap_or_default();
        format!("inode {}\n{born}", self.inode)
    }

    fn decode(text: &str) -> Option<Place> {
        let mut lines = text.lines();
        let inode = lines.next()?.strip_prefix("inode ")?.parse().ok()?;
        let born = match lines.next() {
            Some(line) => Some(line.strip_prefix("born ")?.parse().ok()?),
            None => None,
        };
        Some(Place { inode, born })
    }

    /// Compares the times of birth if both are known, since some file systems assign new inode
    /// numbers at each mount.
    fn is_same(self, other: Place) -> bool {
        match (self.born, other.born) {
            (Some(one), Some(other)) => one == other,
            _ => self.inode == other.inode,
        }
    }
}

/// Determines the provenance of a directory with this incarnation.
///
/// # Errors
/// If the operating system refuses.
pub(crate) fn find(path: &Path, incarnation: u32) -> io::Result<Provenance> {
    if let Some((_, text)) = read(&path.join(BACKUP))? {
        // An unreadable mark is still a mark.
        let is_over = u32::from_str_radix(text.trim_end(), 16).is_ok_and(|it| it != incarnation);
        if !is_over {
            return Ok(Provenance::Backup);
        }
    }
    let Some((file, text)) = read(&path.join(ORIGIN))? else { return Ok(Provenance::Original) };
    let here = Place::of(&file)?;
    // A truncated file proves nothing.
    let is_here = Place::decode(&text).is_none_or(|named| named.is_same(here));
    Ok(if is_here { Provenance::Original } else { Provenance::Moved })
}

/// Marks a copy of a directory with this incarnation. The mark's content is durable, its name not
/// yet.
pub(crate) fn mark(path: &Path, incarnation: u32) -> io::Result<()> {
    let mut file = layout::create(&path.join(BACKUP))?;
    writeln!(file, "{incarnation:08x}")?;
    file.sync_all()
}

/// Makes the directory the original, durably.
///
/// # Errors
/// If the operating system refuses; the directory may then be the original or not.
pub(crate) fn make_original(path: &Path) -> io::Result<()> {
    let temporary = path.join(ORIGIN_TEMPORARY);
    let mut file = layout::create(&temporary)?;
    let place = Place::of(&file)?;
    file.write_all(place.encode().as_bytes())?;
    file.sync_all()?;
    fs::rename(&temporary, path.join(ORIGIN))?;
    remove(&path.join(BACKUP))?;
    layout::sync_dir(path)
}

/// Declares a copy to be the original once its node has caught up with the others.
///
/// # Errors
/// If no thread can be started.
pub(crate) fn watch(path: &Path, node: Stopper) -> io::Result<()> {
    let path = path.to_owned();
    let look = move || {
        while !node.stopping() {
            thread::sleep(PAUSE);
            if node.readiness() != Readiness::Ready {
                continue;
            }
            match make_original(&path) {
                Ok(()) => tracing::info!("the copied data directory is up to date"),
                Err(error) => {
                    tracing::warn!(%error, "cannot note that the data directory is up to date")
                }
            }
            return;
        }
    };
    thread::Builder::new().name("copied".to_owned()).spawn(look).map(drop)
}

/// Whether the file `origin` exists.
pub(crate) fn is_named(path: &Path) -> bool {
    path.join(ORIGIN).exists()
}

fn read(path: &Path) -> io::Result<Option<(File, String)>> {
    let file = match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    let mut bytes = Vec::new();
    (&file).take(BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(Some((file, String::from_utf8_lossy(&bytes).into_owned())))
}
