//! Keeps a copy of the operators' commands beside the data. So a node that starts with an old
//! configuration knows at once which nodes to connect to and what operators want of it. The
//! replicated log of the commands stays authoritative: the copy may be outdated or lost.
//!
//! ```text
//! starcite intent 1
//! {"seq":3,"draining":{"b":2},...}
//! crc32 1b2c3d4e
//! ```

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

use model::ids::Seq;
use model::intent::Intent;

use crate::storage::layout;

const FILE: &str = "intent";
const FILE_TEMPORARY: &str = "intent.tmp";
/// The copy in a backup, for `export`. A server ignores it, since it lacks later revocations.
const FILE_IN_BACKUP: &str = "intent.backup";
const TITLE: &str = "starcite intent 1\n";
/// Larger than the settings of the maximum number of groups.
const BYTES_MAX: u64 = 32 * 1024 * 1024;

/// Writes the copy on a thread of its own, since a core must not wait for a disk. Cheap to clone.
#[derive(Debug, Clone)]
pub struct SettingsFile(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// The commands to write next. Newer ones replace it.
    next: Mutex<Option<Intent>>,
    /// The last command whose write has ended.
    written: AtomicU64,
    was_intact: bool,
    /// Wakes the thread, which ends when this sender is dropped.
    bell: SyncSender<()>,
}

impl SettingsFile {
    /// Starts the thread that writes to this data directory.
    ///
    /// # Errors
    /// If no thread can be started.
    pub fn start(data_dir: &Path) -> io::Result<SettingsFile> {
        let (bell, rung) = sync_channel(1);
        let was_intact = data_dir.join(FILE).exists() && kept_intent(data_dir).is_ok();
        let shelf = Arc::new(Shared {
            next: Mutex::default(),
            written: AtomicU64::new(0),
            was_intact,
            bell,
        });
        let (data_dir, weak) = (data_dir.to_owned(), Arc::downgrade(&shelf));
        let work = move || {
            while rung.recv().is_ok() {
                let Some(shelf) = weak.upgrade() else { return };
                let next = shelf.next.lock().unwrap_or_else(PoisonError::into_inner).take();
                let Some(intent) = next else { continue };
                if let Err(error) = keep_intent(&data_dir, &intent) {
                    tracing::warn!(%error, "cannot save operator settings");
                }
                shelf.written.store(intent.seq().0, Ordering::Release);
            }
        };
        thread::Builder::new().name("keeper".to_owned()).spawn(work)?;
        Ok(SettingsFile(shelf))
    }

    /// Whether the node started with a usable copy.
    pub fn was_intact(&self) -> bool {
        self.0.was_intact
    }

    /// Whether the write of a new command has ended. A failure is in the log.
    pub fn has_written(&self, seq: Seq) -> bool {
        seq.0 <= self.0.written.load(Ordering::Acquire)
    }

    /// Writes the commands soon. Does not block.
    pub fn keep(&self, intent: &Intent) {
        *self.0.next.lock().unwrap_or_else(PoisonError::into_inner) = Some(intent.clone());
        match self.0.bell.try_send(()) {
            Ok(()) | Err(TrySendError::Full(())) => {}
            Err(TrySendError::Disconnected(())) => {
                tracing::warn!("operator settings writer has stopped")
            }
        }
    }
}

/// Replaces the copy, durably. Blocks.
///
/// # Errors
/// If the operating system refuses; the old copy is kept then.
pub(crate) fn keep_intent(data_dir: &Path, intent: &Intent) -> io::Result<()> {
    write(data_dir, FILE, intent)
}

/// Gives a backup the suspensions and revocations. Its node may lack the group that has them.
pub(crate) fn back_up(from: &Path, to: &Path) -> io::Result<()> {
    let intent = kept_intent(from).ok().filter(|intent| !intent.restrictions().is_empty());
    intent.map_or(Ok(()), |intent| write(to, FILE_IN_BACKUP, &intent))
}

/// The copies that a data directory or a backup can have.
pub(crate) fn copies(dir: &Path) -> [Result<Intent, String>; 2] {
    [FILE, FILE_IN_BACKUP].map(|name| read(dir, name))
}

fn write(data_dir: &Path, name: &str, intent: &Intent) -> io::Result<()> {
    let mut text = format!("{TITLE}{}\n", intent.encode());
    text.push_str(&format!("crc32 {:08x}\n", crc32fast::hash(text.as_bytes())));
    layout::replace(&data_dir.join(name), &data_dir.join(FILE_TEMPORARY), text.as_bytes())
}

/// Reads the copy; without one, there are no commands.
///
/// # Errors
/// Why the copy cannot be used, for the log. The node then learns the commands from other nodes.
pub fn kept_intent(data_dir: &Path) -> Result<Intent, String> {
    read(data_dir, FILE)
}

fn read(data_dir: &Path, name: &str) -> Result<Intent, String> {
    let (path, mut text) = (data_dir.join(name), String::new());
    let read = File::open(&path).and_then(|file| file.take(BYTES_MAX).read_to_string(&mut text));
    match read {
        Ok(_) => decode(&text).ok_or_else(|| format!("{} is damaged", path.display())),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Intent::default()),
        Err(error) => Err(format!("cannot read {}: {error}", path.display())),
    }
}

fn decode(text: &str) -> Option<Intent> {
    let (sealed, checksum) = text.strip_suffix('\n')?.split_once("\ncrc32 ")?;
    let line = sealed.strip_prefix(TITLE)?;
    let hash = crc32fast::hash(format!("{sealed}\n").as_bytes());
    (format!("{hash:08x}") == checksum).then(|| Intent::decode(line))?
}
