//! Tells a data directory from its copies, for the ownership of the archive.

use std::fs::{self, File, OpenOptions};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use archive::reconcile::Start;
use archive::{ArchiveSet, Clock, Holder, NodeDirectory, SystemClock};
use model::config::ServeConfig;
use model::ids::ArchiveId;

const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// One empty file for each archive, so that a full disk can hold it too.
#[derive(Debug)]
struct ArchiveFiles {
    directory: PathBuf,
    /// What the files say of their archives, as part of their names.
    state: &'static str,
}

/// Describes the directory that this process has locked.
pub(crate) fn describe(config: &ServeConfig, is_copy: bool, start: &Start) -> NodeDirectory {
    // A number that changes needlessly costs only the wait for a claim.
    let directory = identify(&config.data_dir).unwrap_or_else(|_| SystemClock.random()).max(1);
    let files = |state| Arc::new(ArchiveFiles { directory: config.data_dir.clone(), state });
    NodeDirectory {
        holder: Holder { node: config.cluster.own.tag().0, directory },
        is_copy,
        has_archived: is_copy || start.archives().next().is_some(),
        rejections: files("rejected"),
        searched: Some(files("searched")),
        original_created_at: start.memory.is_copy.then_some(start.created_at),
    }
}

/// Nothing in a directory can tell it from a snapshot of its volume, but the running kernel can. An
/// earlier server with the same number has stopped, since this process holds the directory's lock.
fn identify(path: &Path) -> io::Result<u64> {
    let (found, mut hasher) = (fs::metadata(path)?, DefaultHasher::new());
    (fs::read(BOOT_ID)?, found.dev(), found.ino(), found.created().ok()).hash(&mut hasher);
    Ok(hasher.finish())
}

impl ArchiveFiles {
    fn path(&self, archive: ArchiveId) -> PathBuf {
        self.directory.join(format!("archive-{}-{archive}", self.state))
    }
}

impl ArchiveSet for ArchiveFiles {
    fn contains(&self, archive: ArchiveId) -> bool {
        self.path(archive).exists()
    }

    /// After a failure, the next check of the archive's owner retries a rejection, and the next
    /// start repeats a search.
    fn set(&self, archive: ArchiveId, is_member: bool) {
        let path = self.path(archive);
        let create = || OpenOptions::new().create(true).append(true).mode(0o600).open(&path);
        let changed = if is_member { create().map(drop) } else { fs::remove_file(&path) };
        if let Err(error) = changed.and_then(|()| File::open(&self.directory)?.sync_all()) {
            tracing::error!(%error, file = %path.display(), "cannot record the archive's state");
        }
    }
}
