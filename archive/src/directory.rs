//! A bucket of files: for a single node, or in a directory that all nodes share.
//!
//! Each file is written under a temporary name, synced and then renamed. Writers of the same name
//! exclude each other with a file lock, which shared file systems support across machines. NFS
//! grants such a lock only on a file that is open for writing.
//!
//! New files and folders are private to their owner, because they hold chats.

mod listing;

use std::fs::{self, DirBuilder, File, Metadata, OpenOptions, TryLockError};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, lchown};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use listing::Listings;
use objects::archiver::ARCHIVE_FAILING_AFTER;
use objects::bucket::{Bucket, Listing, Object, Only, Put, Tag};
use objects::formats::keys;
use objects::store::{ArchiveError, ArchiveResult};

use crate::blocking::call_file_system;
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
const FILE_MODE: u32 = 0o600;
const FOLDER_MODE: u32 = 0o700;

/// A directory whose files are objects.
#[derive(Debug, Clone)]
pub struct Directory {
    root: PathBuf,
    /// The user who gets what this process creates, if that may be another one.
    owner: Option<u32>,
    cleaned_at: Arc<Mutex<Option<Instant>>>,
    listings: Arc<Listings>,
}

impl Directory {
    pub(crate) fn new(root: &Path) -> Directory {
        let (owner, cleaned_at, listings) = Default::default();
        Directory { root: root.to_owned(), owner, cleaned_at, listings }
    }

    /// A command may run as root, whose private files would lock the servers out.
    pub(crate) fn for_command(root: &Path) -> Directory {
        let paths = [root.join(keys::ARCHIVE), root.to_owned()];
        let owner = paths.iter().flat_map(fs::metadata).map(|it| it.uid()).find(|user| *user != 0);
        Directory { owner, ..Directory::new(root) }
    }

    /// Runs file operations on a thread where they block no other work.
    async fn blocking<T: Send + 'static>(
        &self,
        key: &str,
        work: impl FnOnce(&Directory, &Path) -> io::Result<T> + Send + 'static,
    ) -> ArchiveResult<T> {
        let (directory, path) = (self.clone(), self.root.join(key));
        let shown = path.clone();
        let done = call_file_system(ARCHIVE_FAILING_AFTER, move || work(&directory, &path)).await;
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
        self.make_dir(&unfinished)?;
        let name = unfinished.join(format!("{:016x}", random()));
        let parent = path.parent().expect("objects lie below the root");
        // The open file keeps its lock until it has its name.
        let written = self.write_new(&name, body).and_then(|file| {
            self.make_dir(parent)?;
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
        // An erasure repeats the search, and reports its error.
        let _ = self.clean_now();
    }

    /// Returns the first error, after it has tried all files.
    fn clean_now(&self) -> io::Result<()> {
        let mut cleaned = Ok(());
        for entry in found(fs::read_dir(self.root.join(UNFINISHED_DIR)))?.into_iter().flatten() {
            let entry = entry?;
            let removed = remove_unlocked(&entry.path()).map_err(|error| {
                let name = entry.file_name();
                io::Error::new(error.kind(), format!("cannot remove {}: {error}", name.display()))
            });
            cleaned = cleaned.and(removed);
        }
        cleaned
    }

    /// Locks out other writers of the same name until the lock is dropped.
    fn lock(&self, path: &Path) -> io::Result<File> {
        let locks = self.root.join(LOCKS_DIR);
        self.make_dir(&locks)?;
        let hash = blake3::hash(
            path.strip_prefix(&self.root).unwrap_or(path).as_os_str().as_encoded_bytes(),
        );
        let name = format!("{:02}", hash.as_bytes()[0] % LOCKS);
        self.open_locked(File::options().create(true).append(true), &locks.join(name))
    }

    fn write_new(&self, path: &Path, body: &[u8]) -> io::Result<File> {
        let mut file = self.open_locked(File::options().write(true).create_new(true), path)?;
        file.write_all(body)?;
        file.sync_all()?;
        Ok(file)
    }

    fn open_locked(&self, options: &mut OpenOptions, path: &Path) -> io::Result<File> {
        let file = options.mode(FILE_MODE).open(path)?;
        self.hand_over(path);
        file.lock()?;
        Ok(file)
    }

    /// Creates a directory and its parents, and syncs each parent.
    fn make_dir(&self, path: &Path) -> io::Result<()> {
        if path.is_dir() {
            return Ok(());
        }
        let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        let parent = parent.unwrap_or(Path::new("."));
        self.make_dir(parent)?;
        match DirBuilder::new().mode(FOLDER_MODE).create(path) {
            Ok(()) => self.hand_over(path),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            Err(error) => return Err(error),
        }
        File::open(parent)?.sync_all()
    }

    fn hand_over(&self, path: &Path) {
        if self.owner.is_some() {
            // Only root may do this. Another user who can write the archive is the servers' own.
            let _ = lchown(path, self.owner, None);
        }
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
        self.blocking(UNFINISHED_DIR, |directory, _| directory.clean_now()).await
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

/// Removes a temporary file, unless its writer still holds the lock.
fn remove_unlocked(path: &Path) -> io::Result<()> {
    let Some(file) = found(File::options().write(true).open(path))? else { return Ok(()) };
    match file.try_lock() {
        Ok(()) => found(fs::remove_file(path)).map(drop),
        Err(TryLockError::WouldBlock) => Ok(()),
        Err(TryLockError::Error(error)) => Err(error),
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
