//! A bucket of files: for a single node, or in a directory that all nodes share.
//!
//! Each file is written under a temporary name, synced and then renamed. Writers of the same name
//! exclude each other with a file lock, which shared file systems support across machines.

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Once};
use std::time::Duration;

use bytes::Bytes;
use objects::store::Trouble;

use crate::bucket::{Bucket, Listing, Object, Only, Put, Tag};
use crate::retry::{self, random};

/// Names in one page of a list.
const PAGE_NAMES: usize = 1_000;
/// Lock files. The hash of a name selects one of them.
const LOCKS: u8 = 64;
const LOCKS_DIR: &str = "locks";
/// The directory for temporary files.
const UNFINISHED_DIR: &str = "unfinished";

/// A directory whose files are objects.
#[derive(Debug, Clone)]
pub(crate) struct Directory {
    root: PathBuf,
    /// What killed processes have left is deleted before the first write.
    is_cleaned: Arc<Once>,
}

impl Directory {
    pub(crate) fn new(root: &Path) -> Directory {
        Directory { root: root.to_owned(), is_cleaned: Arc::new(Once::new()) }
    }

    /// Runs file operations on a thread where they block no other work.
    async fn blocking<T: Send + 'static>(
        &self,
        key: &str,
        work: impl FnOnce(&Directory, &Path) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Trouble> {
        let (directory, path) = (self.clone(), self.root.join(key));
        let shown = path.clone();
        let done = tokio::task::spawn_blocking(move || work(&directory, &path)).await;
        let done = done.unwrap_or_else(|error| Err(io::Error::other(error)));
        done.map_err(|error| Trouble::Passing(format!("{}: {error}", shown.display())))
    }

    fn write(&self, path: &Path, body: &[u8], only: &Only) -> io::Result<Put> {
        let lock = self.lock(path)?;
        let there = tag(path)?;
        let holds = match only {
            Only::Always => true,
            Only::IfAbsent => there.is_none(),
            Only::IfUnchanged(tag) => there.as_ref() == Some(tag),
        };
        if !holds {
            return Ok(Put::Refused);
        }
        let unfinished = self.root.join(UNFINISHED_DIR);
        make_dir(&unfinished)?;
        self.is_cleaned.call_once(|| remove_left(&unfinished));
        let parent = path.parent().expect("objects lie below the root");
        make_dir(parent)?;
        let name = unfinished.join(format!("{:016x}", random()));
        // The open file keeps its lock until it has its name.
        let written = write_new(&name, body).and_then(|_file| fs::rename(&name, path));
        if let Err(error) = written {
            // The first error is the one to report.
            let _ = fs::remove_file(&name);
            return Err(error);
        }
        File::open(parent)?.sync_all()?;
        let tag = tag(path)?.ok_or(ErrorKind::NotFound)?;
        drop(lock);
        Ok(Put::Done(tag))
    }

    /// Locks out other writers of the same name until the lock is dropped.
    fn lock(&self, path: &Path) -> io::Result<File> {
        let locks = self.root.join(LOCKS_DIR);
        make_dir(&locks)?;
        let hash = blake3::hash(
            path.strip_prefix(&self.root).unwrap_or(path).as_os_str().as_encoded_bytes(),
        );
        let name = format!("{:02}", hash.as_bytes()[0] % LOCKS);
        let file = File::options().create(true).append(true).open(locks.join(name))?;
        file.lock()?;
        Ok(file)
    }
}

impl Bucket for Directory {
    async fn get(&self, key: &str) -> Result<Option<Object>, Trouble> {
        self.blocking(key, |_, path| {
            let mut file = match File::open(path) {
                Ok(file) => file,
                Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
                // The name is too long for a file.
                Err(error) if error.kind() == ErrorKind::InvalidFilename => return Ok(None),
                Err(error) => return Err(error),
            };
            // Files are replaced, never modified, so an open file is consistent.
            let tag = tag_of(&file.metadata()?);
            let mut body = Vec::new();
            file.read_to_end(&mut body)?;
            Ok(Some(Object { body: body.into(), tag }))
        })
        .await
    }

    async fn put(&self, key: &str, body: Bytes, only: &Only) -> Result<Put, Trouble> {
        let only = only.clone();
        self.blocking(key, move |directory, path| directory.write(path, &body, &only)).await
    }

    async fn delete(&self, key: &str) -> Result<(), Trouble> {
        self.blocking(key, |directory, path| match fs::remove_file(path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => {
                // A writer of this object may have been killed.
                remove_left(&directory.root.join(UNFINISHED_DIR));
                // A folder that others still use is not empty, and a writer makes the folders that
                // it needs.
                let _ = path.parent().map(fs::remove_dir);
                Ok(())
            }
        })
        .await
    }

    async fn list(&self, prefix: &str, after: Option<&str>) -> Result<Listing, Trouble> {
        let after = after.map(str::to_owned);
        let prefix = prefix.to_owned();
        self.blocking("", move |directory, _| {
            let mut keys = Vec::new();
            directory.collect(&prefix, &mut keys)?;
            keys.sort_unstable();
            let start = after.map_or(0, |after| keys.partition_point(|key| *key <= after));
            let more = start + PAGE_NAMES < keys.len();
            Ok(Listing { keys: keys.into_iter().skip(start).take(PAGE_NAMES).collect(), more })
        })
        .await
    }

    async fn pause(&self, failed: u32) {
        retry::pause(failed).await;
    }

    fn clock(&self) -> Duration {
        retry::clock()
    }

    fn random(&self) -> u64 {
        retry::random()
    }
}

impl Directory {
    /// All names that begin with a prefix.
    fn collect(&self, prefix: &str, keys: &mut Vec<String>) -> io::Result<()> {
        let (dir, _) = prefix.rsplit_once('/').unwrap_or(("", prefix));
        let entries = match fs::read_dir(self.root.join(dir)) {
            Ok(entries) => entries,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(error),
        };
        for entry in entries {
            let entry = entry?;
            let Ok(name) = entry.file_name().into_string() else { continue };
            let key = if dir.is_empty() { name } else { format!("{dir}/{name}") };
            if !key.starts_with(prefix) {
                continue;
            }
            if entry.file_type()?.is_dir() {
                self.collect(&format!("{key}/"), keys)?;
            } else {
                keys.push(key);
            }
        }
        Ok(())
    }
}

fn write_new(path: &Path, body: &[u8]) -> io::Result<File> {
    let mut file = File::options().write(true).create_new(true).open(path)?;
    file.lock()?;
    file.write_all(body)?;
    file.sync_all()?;
    Ok(file)
}

/// Deletes the temporary files of processes that were killed: their locks are free. A writer that
/// has not locked its file yet fails and tries again.
fn remove_left(unfinished: &Path) {
    for entry in fs::read_dir(unfinished).into_iter().flatten().flatten() {
        if File::open(entry.path()).is_ok_and(|file| file.try_lock().is_ok()) {
            let _ = fs::remove_file(entry.path());
        }
    }
}

/// Creates a directory and its parents, and syncs each parent.
fn make_dir(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    let parent = parent.unwrap_or(Path::new("."));
    make_dir(parent)?;
    match fs::create_dir(path) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
        Ok(()) | Err(_) => File::open(parent)?.sync_all(),
    }
}

/// The tag of the file that has this name now.
fn tag(path: &Path) -> io::Result<Option<Tag>> {
    match fs::metadata(path) {
        Ok(found) => Ok(Some(tag_of(&found))),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// A rewritten file has another inode and time.
fn tag_of(found: &Metadata) -> Tag {
    let (inode, bytes) = (found.ino(), found.len());
    let (seconds, nanos) = (found.mtime(), found.mtime_nsec());
    Tag(format!("{inode}-{bytes}-{seconds}.{nanos:09}").into())
}
