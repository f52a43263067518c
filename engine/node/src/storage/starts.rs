//! The file `starts`, with which a node counts its own crashes. It holds the count for the next
//! process: a start raises it, and a stop sets it to zero.
//!
//! The count is only advice, so no failure here stops a start, and nothing is synced. The file is
//! overwritten in place, which needs no room on a full disk.

use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use model::ids;
use rustix::fs::OFlags;
use shard::cluster::crashes::Crashes;

const FILE: &str = "starts";
/// Ten digits and a newline.
const BYTES: u64 = 11;

/// The mark of this process. Clones share it.
#[derive(Debug, Clone)]
pub struct StartMark {
    crashes: Crashes,
    /// The file, until the mark is cleared.
    path: Arc<Mutex<Option<PathBuf>>>,
}

impl StartMark {
    /// Marks a start in a data directory that this process has locked.
    pub fn set(data_dir: &Path) -> StartMark {
        let path = data_dir.join(FILE);
        let crashes = read(&path).unwrap_or_default();
        store(&path, crashes.after_crash(ids::Duration::ZERO));
        StartMark { crashes, path: Arc::new(Mutex::new(Some(path))) }
    }

    /// The crashes that precede this process.
    pub fn crashes(&self) -> Crashes {
        self.crashes
    }

    /// To be called when the node begins to serve.
    pub fn forget_crashes_later(&self) {
        if self.crashes == Crashes(0) {
            return;
        }
        let (mark, uptime) = (self.clone(), self.crashes.forgotten_after());
        let forget = move || {
            thread::sleep(Duration::from_micros(uptime.as_micros()));
            mark.record_uptime(uptime);
        };
        if let Err(error) = thread::Builder::new().name("crash-count".to_owned()).spawn(forget) {
            tracing::warn!(%error, "earlier crashes count until the node is stopped");
        }
    }

    pub(crate) fn record_uptime(&self, uptime: ids::Duration) {
        if let Some(path) = &*self.path.lock().unwrap_or_else(PoisonError::into_inner) {
            store(path, self.crashes.after_crash(uptime));
        }
    }

    /// Records that this process ends on purpose.
    pub fn clear(&self) {
        if let Some(path) = self.path.lock().unwrap_or_else(PoisonError::into_inner).take() {
            store(&path, Crashes(0));
        }
    }
}

fn read(path: &Path) -> Option<Crashes> {
    let mut text = String::new();
    open(path, File::options().read(true)).ok()?.take(BYTES + 1).read_to_string(&mut text).ok()?;
    let digits = text.strip_suffix('\n').filter(|_| text.len() as u64 == BYTES)?;
    digits.parse().ok().map(Crashes)
}

fn store(path: &Path, Crashes(count): Crashes) {
    let stored = open(path, File::options().write(true).create(true)).and_then(|file| {
        file.write_all_at(format!("{count:010}\n").as_bytes(), 0)?;
        file.set_len(BYTES)
    });
    if let Err(error) = stored {
        tracing::warn!(file = %path.display(), %error, "cannot store the count of crashes");
    }
}

/// A pipe in the file's place must not block, and the target of a link is not this node's file.
fn open(path: &Path, options: &mut OpenOptions) -> io::Result<File> {
    let flags = OFlags::NONBLOCK | OFlags::NOFOLLOW;
    options.mode(0o600).custom_flags(flags.bits().cast_signed()).open(path)
}
