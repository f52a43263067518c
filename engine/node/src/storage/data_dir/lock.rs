//! The lock that gives a data directory to one process at a time.

use std::fs::{File, Metadata, OpenOptions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use model::error::Fatal;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;

use super::{LOCK, refused};
use crate::storage::files::no_space;
use crate::storage::open::OpenError;

/// The locked file of a directory. Dropping it releases the lock.
#[derive(Debug)]
pub(crate) struct Lock(File);

impl Lock {
    /// Locks a directory, and writes this process's id to its lock file.
    pub(super) fn create(path: &Path) -> Result<Lock, OpenError> {
        let place = path.join(LOCK);
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false).mode(0o600);
        let file = options.open(&place).map_err(|error| refused("open", &place, &error))?;
        let mut lock = Lock::acquire(path, file, FlockOperation::NonBlockingLockExclusive)?;
        match lock.0.set_len(0).and_then(|()| writeln!(lock.0, "{}", std::process::id())) {
            // Only people read the process id, and a server on a full disk must still serve reads.
            Err(error) if !no_space(&error) => Err(refused("write", &place, &error)),
            Ok(()) | Err(_) => Ok(lock),
        }
    }

    /// Locks a directory without writing to it. Returns `None` if it has no lock file, as a copy.
    ///
    /// # Errors
    /// If another process holds the lock, or the operating system refuses.
    pub(crate) fn existing(path: &Path) -> Result<Option<Lock>, OpenError> {
        let place = path.join(LOCK);
        // NFS grants an exclusive lock only on a file that is open for writing. A process that may
        // only read takes a shared lock, which keeps a server out too.
        let (opened, operation) = match OpenOptions::new().read(true).write(true).open(&place) {
            Ok(file) => (Ok(file), FlockOperation::NonBlockingLockExclusive),
            Err(_) => (File::open(&place), FlockOperation::NonBlockingLockShared),
        };
        match opened {
            Ok(file) => Lock::acquire(path, file, operation).map(Some),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(refused("open", &place, &error)),
        }
    }

    fn acquire(path: &Path, file: File, operation: FlockOperation) -> Result<Lock, OpenError> {
        match flock(&file, operation) {
            Ok(()) => Ok(Lock(file)),
            Err(Errno::WOULDBLOCK) => {
                let mut holder = String::new();
                // Shown to people only, since the other process may be writing it at this moment.
                let _ = file.take(32).read_to_string(&mut holder);
                let holder = if holder.is_empty() { "unknown" } else { holder.trim_end() };
                let message = format!(
                    "{} is in use by process {holder}; stop it, or choose another `--data-dir`",
                    path.display()
                );
                Err(OpenError::new(Fatal::DataDirectoryInUse, message))
            }
            Err(error) => Err(refused("lock", &path.join(LOCK), &error.into())),
        }
    }

    pub(super) fn metadata(&self) -> io::Result<Metadata> {
        self.0.metadata()
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        // Closing is not enough: a program that another thread is starting shares the open file
        // until its `exec`. If this call fails, the last close still releases the lock.
        let _ = flock(&self.0, FlockOperation::Unlock);
    }
}

#[cfg(test)]
mod tests {
    use rustix::fs::{OFlags, fcntl_getfl};
    use services::TempDir;

    use super::Lock;

    #[test]
    fn a_child_that_has_inherited_the_file_does_not_keep_the_lock() {
        let directory = TempDir::new();
        let lock = Lock::create(directory.path()).unwrap();
        let _inherited = lock.0.try_clone().unwrap();
        assert!(Lock::existing(directory.path()).is_err());
        drop(lock);
        assert!(Lock::existing(directory.path()).unwrap().is_some());
    }

    #[test]
    fn an_exclusive_lock_is_on_a_file_that_is_open_for_writing_as_nfs_demands() {
        let directory = TempDir::new();
        drop(Lock::create(directory.path()).unwrap());
        let lock = Lock::existing(directory.path()).unwrap().unwrap();
        assert!(fcntl_getfl(&lock.0).unwrap().contains(OFlags::RDWR));
        assert!(Lock::existing(directory.path()).is_err());
    }
}
