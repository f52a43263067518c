//! A bucket of files: for a single node, or in a directory that all nodes share.
//!
//! Each file is written under a temporary name, synced and then renamed. Writers of the same name
//! exclude each other with a file lock, which shared file systems support across machines.

mod listing;

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use listing::Listings;
use objects::bucket::{Bucket, Listing, Object, Only, Put, Tag};
use objects::store::{ArchiveError, ArchiveResult};

use crate::retry::{self, random};

/// Lock files. The hash of a name selects one of them.
const LOCKS: u8 = 64;
const LOCKS_DIR: &str = "locks";
/// The directory for temporary files.
const UNFINISHED_DIR: &str = "unfinished";
/// The shortest time between two searches for the temporary files of killed processes.
const CLEAN_INTERVAL: Duration = Duration::from_secs(1);
/// Attempts of a write whose folder or temporary file is removed under it.
const TRIES: u32 = 64;

/// A directory whose files are objects.
#[derive(Debug, Clone)]
pub struct Directory {
    root: PathBuf,
    cleaned_at: Arc<Mutex<Option<Instant>>>,
    listings: Arc<Listings>,
}

impl Directory {
    pub(crate) fn new(root: &Path) -> Directory {
        Directory { root: root.to_owned(), cleaned_at: Arc::default(), listings: Arc::default() }
    }

    /// Runs file operations on a thread where they block no other work.
    async fn blocking<T: Send + 'static>(
        &self,
        key: &str,
        work: impl FnOnce(&Directory, &Path) -> io::Result<T> + Send + 'static,
    ) -> ArchiveResult<T> {
        let (directory, path) = (self.clone(), self.root.join(key));
        let shown = path.clone();
        let done = tokio::task::spawn_blocking(move || work(&directory, &path)).await;
        let done = done.unwrap_or_else(|error| Err(io::Error::other(error)));
        done.map_err(|error| ArchiveError::Transient(format!("{}: {error}", shown.display())))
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
        self.clean();
        let mut failed = 0;
        let tag = loop {
            match self.replace(path, body) {
                Err(error) if error.kind() == ErrorKind::NotFound && failed < TRIES => failed += 1,
                done => break done?,
            }
        };
        drop(lock);
        Ok(Put::Done(tag))
    }

    /// Fails with `NotFound` if a deletion removes the empty folder first, or if a cleaner removes
    /// the temporary file before it is locked.
    fn replace(&self, path: &Path, body: &[u8]) -> io::Result<Tag> {
        let unfinished = self.root.join(UNFINISHED_DIR);
        make_dir(&unfinished)?;
        let name = unfinished.join(format!("{:016x}", random()));
        let parent = path.parent().expect("objects lie below the root");
        // The open file keeps its lock until it has its name.
        let written = write_new(&name, body).and_then(|file| {
            make_dir(parent)?;
            fs::rename(&name, path)?;
            File::open(parent)?.sync_all()?;
            Ok(tag_of(&file.metadata()?))
        });
        if written.is_err() {
            // The first error is the one to report.
            let _ = fs::remove_file(&name);
        }
        written
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        // A writer of this object may have been killed.
        self.clean();
        // The folder is opened first, because another deletion may remove it once it is empty.
        let parent = path.parent().expect("objects lie below the root");
        let Some(folder) = found(File::open(parent))? else { return Ok(()) };
        found(fs::remove_file(path))?;
        folder.sync_all()?;
        // A folder that others still use is not empty, and a writer creates the folders it needs.
        let mut folders = parent.ancestors().take_while(|folder| *folder != self.root);
        let _ = folders.try_for_each(fs::remove_dir);
        Ok(())
    }

    /// Deletes the temporary files of processes that were killed: their locks are free.
    fn clean(&self) {
        let mut cleaned_at = self.cleaned_at.lock().expect("a panic would have ended the process");
        if cleaned_at.is_some_and(|at| at.elapsed() < CLEAN_INTERVAL) {
            return;
        }
        *cleaned_at = Some(Instant::now());
        self.clean_now();
    }

    fn clean_now(&self) {
        for entry in fs::read_dir(self.root.join(UNFINISHED_DIR)).into_iter().flatten().flatten() {
            let Ok(file) = File::open(entry.path()) else { continue };
            if file.try_lock().is_ok() {
                let _ = fs::remove_file(entry.path());
            }
        }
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
    async fn get(&self, key: &str) -> ArchiveResult<Option<Object>> {
        self.blocking(key, |_, path| {
            let Some(mut file) = found(File::open(path))? else { return Ok(None) };
            // Files are replaced, never modified, so an open file is consistent.
            let tag = tag_of(&file.metadata()?);
            let mut body = Vec::new();
            file.read_to_end(&mut body)?;
            Ok(Some(Object { body: body.into(), tag }))
        })
        .await
    }

    async fn put(&self, key: &str, body: Bytes, only: &Only) -> ArchiveResult<Put> {
        let only = only.clone();
        self.blocking(key, move |directory, path| directory.write(path, &body, &only)).await
    }

    async fn delete(&self, key: &str) -> ArchiveResult<()> {
        self.blocking(key, Directory::remove).await
    }

    async fn list(&self, prefix: &str, after: Option<&str>) -> ArchiveResult<Listing> {
        let after = after.map(str::to_owned);
        let prefix = prefix.to_owned();
        self.blocking("", move |directory, _| {
            directory.listings.page(&directory.root, &prefix, after.as_deref())
        })
        .await
    }

    async fn remove_unfinished(&self) -> ArchiveResult<()> {
        self.blocking(UNFINISHED_DIR, |directory, _| {
            directory.clean_now();
            Ok(())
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

/// `None` if there is no such file. That includes names that are too long for a file.
fn found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidFilename) => {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

fn write_new(path: &Path, body: &[u8]) -> io::Result<File> {
    let mut file = File::options().write(true).create_new(true).open(path)?;
    file.lock()?;
    file.write_all(body)?;
    file.sync_all()?;
    Ok(file)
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
    Ok(found(fs::metadata(path))?.as_ref().map(tag_of))
}

/// A rewritten file has another inode and time.
fn tag_of(found: &Metadata) -> Tag {
    let (inode, bytes) = (found.ino(), found.len());
    let (seconds, nanos) = (found.mtime(), found.mtime_nsec());
    Tag(format!("{inode}-{bytes}-{seconds}.{nanos:09}").into())
}
