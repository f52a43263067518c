//! Reads the data directory of a server that is not running, or a copy of one. Changes nothing in
//! it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use model::api::Event;
use model::error::Fatal;
use model::ids::{ArchiveId, GroupId, ShardId};
use model::packed::Decompressor;
use shard::cluster::Cluster;
use shard::effect::FileName;
use shard::offline::StoredSessions;
use shard::recovery::Files;
use shard::session::Extent;
use shard::shard::Options;
use shard::{NodeId, chunk, recovery};

use crate::status::start_progress::StartProgress;
use crate::storage::data_dir::{self, DataDirError};
use crate::storage::layout::{self, ShardDir};
use crate::storage::manifest::Manifest;
use crate::storage::open::{DiskFiles, OpenError, corrupt, failed, list};

/// A data directory without a running server.
#[derive(Debug)]
pub struct OfflineDir {
    path: PathBuf,
    manifest: Manifest,
    /// While this file is open, no server can start on the directory. A copy has no lock file.
    _lock: Option<File>,
}

impl OfflineDir {
    /// Locks a directory.
    ///
    /// # Errors
    /// If it is not a data directory, if a server is running on it, or if it cannot be read.
    pub fn open(path: &Path) -> Result<OfflineDir, DataDirError> {
        let lock = data_dir::hold_existing(path)?;
        let manifest = data_dir::read_manifest(path)?;
        let manifest = manifest.ok_or_else(|| data_dir::no_manifest(path))?;
        Ok(OfflineDir { path: path.to_owned(), manifest, _lock: lock })
    }

    /// Opens a copy that is being made, which no other process uses.
    pub(crate) fn unlocked(path: &Path, manifest: Manifest) -> OfflineDir {
        OfflineDir { path: path.to_owned(), manifest, _lock: None }
    }

    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    pub fn shard(&self, shard: ShardId) -> OfflineShard {
        let Manifest { placement, .. } = self.manifest;
        let log_id = self.manifest.identity(shard).log_id;
        // Reading does not depend on the other nodes.
        let cluster = Cluster::alone(NodeId(1));
        let options = Options::new(placement, shard, log_id, 1, u64::MAX, cluster);
        let files =
            DiskFiles { dir: ShardDir::new(&self.path, shard), progress: StartProgress::default() };
        OfflineShard {
            files,
            options,
            chunks: BTreeMap::new(),
            decompressor: Decompressor::default(),
        }
    }
}

#[derive(Debug)]
pub struct OfflineShard {
    files: DiskFiles,
    options: Options,
    chunks: BTreeMap<u64, File>,
    decompressor: Decompressor,
}

/// Chunks kept open at once.
const CHUNKS_OPEN_MAX: usize = 64;
/// Number of segments whose records are in memory at once, if the groups share them evenly.
const SEGMENTS_AT_ONCE: usize = 4;
/// The same for the bytes of tables.
const TABLE_BYTES_AT_ONCE: u64 = 256 * 1024 * 1024;

impl OfflineShard {
    /// Divides the shard's groups into parts whose log records and sessions fit into memory.
    ///
    /// # Errors
    /// If the log's directory cannot be read.
    pub fn parts(&self) -> Result<Vec<BTreeSet<GroupId>>, OpenError> {
        let groups: Vec<GroupId> = self.options.placement.groups_of(self.options.shard).collect();
        let segments = list(self.files.dir.log(), layout::parse_segment)?.0.len();
        let tables = list(self.files.dir.path(), layout::parse_file)?.0.into_iter();
        let tables = tables.filter(|name| matches!(name, FileName::Table(_)));
        let bytes = tables.map(|name| self.files.length(name)).sum::<Result<u64, _>>()?;
        let for_tables = usize::try_from(bytes / TABLE_BYTES_AT_ONCE).unwrap_or(usize::MAX);
        let parts = segments.div_ceil(SEGMENTS_AT_ONCE).max(for_tables).max(1);
        let parts = groups.chunks(groups.len().div_ceil(parts));
        Ok(parts.map(|part| part.iter().copied().collect()).collect())
    }

    /// Reads everything except the events in sealed chunks. Returns the archives that alone hold
    /// events of the shard. `reads_redacted` adds the blocks of sessions with redactions.
    ///
    /// # Errors
    /// Files that cannot be read or decoded.
    pub fn check(&mut self, reads_redacted: bool) -> Result<BTreeSet<ArchiveId>, OpenError> {
        let mut archives = BTreeSet::new();
        for part in self.parts()? {
            let sessions = self.sessions(part)?;
            archives.extend(sessions.archives());
            for (id, extent) in sessions.blocks_of_redacted().filter(|_| reads_redacted) {
                self.block(id.as_str(), extent)?;
            }
        }
        Ok(archives)
    }

    /// The sessions of some groups as of the end of the log.
    ///
    /// # Errors
    /// Files that cannot be read or decoded.
    pub fn sessions(&self, groups: BTreeSet<GroupId>) -> Result<StoredSessions, OpenError> {
        let wanted = |group| groups.contains(&group);
        let mut read = recovery::read(self.options.clone(), &self.files, wanted, |_| {})?;
        recovery::load_groups(&mut read.opening, &self.files, &groups)?;
        let sessions = read.opening.into_sessions(groups);
        sessions.map_err(|what| corrupt(self.files.dir.log(), &what))
    }

    /// Reads the events of a block.
    ///
    /// # Errors
    /// If the chunk is missing or damaged.
    pub fn block(&mut self, session: &str, extent: Extent) -> Result<Vec<Event>, OpenError> {
        let path = self.files.dir.file(FileName::Chunk(extent.chunk));
        if !self.chunks.contains_key(&extent.chunk) {
            if CHUNKS_OPEN_MAX <= self.chunks.len() {
                self.chunks.pop_first();
            }
            let file = File::open(&path).map_err(|error| failed(&path, &error))?;
            self.chunks.insert(extent.chunk, file);
        }
        let mut bytes = vec![0; extent.bytes as usize];
        let read = self.chunks[&extent.chunk].read_exact_at(&mut bytes, extent.offset);
        read.map_err(|error| failed(&path, &error))?;
        let block = chunk::read_block(&bytes, self.options.shard.0, session, extent);
        let block = block.and_then(|block| block.checked(&mut self.decompressor));
        block.map(|block| block.to_events()).map_err(|what| {
            let place = format!("session {session}, byte {}: {what}", extent.offset);
            OpenError { fatal: Fatal::Corruption, ..corrupt(&path, &place) }
        })
    }
}
