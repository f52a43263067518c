//! Empties a damaged directory, which continues as a new member of its cluster.
//!
//! The old member must never start without its log, so the new incarnation is durable before the
//! log is removed. After a crash, the new member finds damage again, or what a backup could hold.
//! The logs get their new ids last, since files of another log are never discarded.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use model::error::Fatal;
use model::ids::ShardId;
use shard::effect::FileName;
use shard::recovery;

use super::provenance::{self, Provenance};
use super::{DataDir, LOCK, random_id, refused, write_manifest};
use crate::StartProgress;
use crate::storage::files::remove;
use crate::storage::layout::{self, RESERVE, ShardDir};
use crate::storage::open::{self, DiskFiles, OpenError};

/// An empty file. It keeps the operator's warning through the crashes that a failing disk causes.
const REPLACED: &str = "replaced";

impl DataDir {
    /// Checks that the directory is not a copy, and that no shard's directory has another log. No
    /// consent of other nodes covers that.
    ///
    /// # Errors
    /// A copy, or the first file of another log.
    pub fn check_identity(&self) -> Result<(), OpenError> {
        if !self.is_original().map_err(|error| open::failed(&self.path, &error))? {
            let path = self.path.display();
            let text = format!("a copy has replaced {path} during the start: restart the server");
            return Err(OpenError::new(Fatal::Failed, text));
        }
        (0..self.manifest.placement.shards()).map(ShardId).try_for_each(|shard| {
            let dir = ShardDir::new(&self.path, shard);
            let files = DiskFiles { dir, progress: StartProgress::default() };
            recovery::check_owner(&files, self.manifest.identity(shard))
        })
    }

    /// An unfinished copy may lack its mark, but it also lacks the file that this process locked.
    fn is_original(&self) -> io::Result<bool> {
        let found = match fs::metadata(self.path.join(LOCK)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
            found => found?,
        };
        let locked = self.lock.metadata()?;
        Ok((found.dev(), found.ino()) == (locked.dev(), locked.ino())
            && provenance::find(&self.path, self.manifest.incarnation)? == Provenance::Original)
    }

    /// Removes the files of all shards, and becomes a new member. No shard may be open.
    ///
    /// # Errors
    /// If the operating system refuses.
    pub fn discard_shards(&mut self) -> Result<(), OpenError> {
        let path = self.path.clone();
        let failed = |error| refused("remove the damaged files of", &path, &error);
        let successor = self.draw_successor().map_err(failed)?;
        let shards = 0..successor.placement.shards();
        let dirs: Vec<ShardDir> = shards.map(|it| ShardDir::new(&path, ShardId(it))).collect();
        dirs.iter().try_for_each(make_room).map_err(failed)?;
        layout::create(&path.join(REPLACED)).map_err(failed)?;
        self.succeed(successor)?;
        dirs.iter().try_for_each(empty).and_then(|()| layout::sync_dir(&path)).map_err(failed)?;
        for log in &mut self.manifest.logs {
            *log = random_id().map_err(failed)?;
        }
        write_manifest(&path, &self.manifest).map_err(failed)
    }

    /// Whether shards were discarded since the last [`DataDir::forget_replacement`].
    pub fn was_replaced(&self) -> bool {
        self.path.join(REPLACED).exists()
    }

    /// # Errors
    /// If the operating system refuses.
    pub fn forget_replacement(&self) -> Result<(), OpenError> {
        let path = self.path.join(REPLACED);
        let removed = if self.was_replaced() { fs::remove_file(&path) } else { Ok(()) };
        removed.map_err(|error| refused("remove", &path, &error))
    }
}

/// Frees space for the manifest on a full disk. A start notices if it needs one of these files.
fn make_room(dir: &ShardDir) -> io::Result<()> {
    remove_matching(dir.path(), |name| {
        let file = layout::parse_file(name);
        name == RESERVE || matches!(file, Some(FileName::Chunk(_) | FileName::Table(_)))
    })
}

/// The start that follows removes temporary files.
fn empty(dir: &ShardDir) -> io::Result<()> {
    remove_matching(dir.log(), |name| layout::parse_segment(name).is_some())?;
    remove_matching(dir.path(), |name| layout::parse_file(name).is_some())?;
    remove(dir.log_end())
}

fn remove_matching(dir: &Path, matches: impl Fn(&str) -> bool) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_name().to_str().is_some_and(&matches) {
            fs::remove_file(entry.path())?;
        }
    }
    layout::sync_dir(dir)
}
