//! Reads the data directory of a server that is not running, or a copy of one. Changes nothing in
//! it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use model::api::Event;
use model::ids::{ArchiveId, GroupId, Micros, ShardId};
use model::intent::{Intent, is_private};
use model::packed::{Block, Decompressor};
use shard::cluster::Cluster;
use shard::effect::FileName;
use shard::offline::StoredSessions;
use shard::recovery::Files;
use shard::session::Extent;
use shard::shard::Options;
use shard::{Loss, NodeId, chunk, offline};

use crate::status::start_progress::StartProgress;
use crate::storage::data_dir::{self, lock::Lock};
use crate::storage::layout::{self, ShardDir};
use crate::storage::manifest::Manifest;
use crate::storage::open::{DiskFiles, OpenError, corrupt, failed, list};
use crate::storage::settings_file;

/// A data directory without a running server.
#[derive(Debug)]
pub struct OfflineDir {
    path: PathBuf,
    manifest: Manifest,
    /// While it is held, no server can start on the directory. A copy has no lock file.
    _lock: Option<Lock>,
}

impl OfflineDir {
    /// Locks a directory.
    ///
    /// # Errors
    /// If it is not a data directory, if a server is running on it, or if it cannot be read.
    pub fn open(path: &Path) -> Result<OfflineDir, OpenError> {
        let lock = Lock::existing(path)?;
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

    /// The cached copies of the operators' commands, or why one cannot be read.
    pub fn cached_intents(&self) -> [Result<Intent, String>; 2] {
        settings_file::copies(&self.path)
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

/// The outcome of reading a shard or a directory whole.
#[derive(Debug, Default)]
pub struct Checked {
    /// The archives that alone hold some events.
    pub archives: BTreeSet<ArchiveId>,
    /// One line for each damaged place.
    pub damage: BTreeSet<String>,
    pub sessions: u64,
    /// Counts evicted events, and shared events for each fork.
    pub events: u64,
    /// The time of the newest event, or change or deletion of a session.
    pub changed_at: Option<Micros>,
}

impl Checked {
    pub(crate) fn add(&mut self, shard: Checked) {
        self.archives.extend(shard.archives);
        self.damage.extend(shard.damage);
        self.sessions += shard.sessions;
        self.events += shard.events;
        self.changed_at = self.changed_at.max(shard.changed_at);
    }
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

    /// Reads everything that a server would need of the shard.
    ///
    /// # Errors
    /// Files without which no session can be read.
    pub fn check(&mut self) -> Result<Checked, OpenError> {
        let mut checked = Checked::default();
        for (place, part) in self.parts()?.into_iter().enumerate() {
            let sessions = self.sessions(part)?;
            checked.archives.extend(sessions.archives());
            checked.damage.extend(sessions.file_damage().iter().map(|it| it.text.clone()));
            for session in sessions.iter().filter(|it| !is_private(it.id.as_str())) {
                checked.sessions += 1;
                checked.events += session.last_seq().0;
                checked.changed_at = checked.changed_at.max(Some(session.changed_at()));
            }
            let deleted_at = sessions.deletions().map(|it| it.deleted_at).max();
            checked.changed_at = checked.changed_at.max(deleted_at);
            let pages = if place == 0 { sessions.damaged_pages(&self.files) } else { Vec::new() };
            let pages = pages.into_iter().map(|damage| Loss { session: None, damage });
            checked.damage.extend(sessions.losses().chain(pages).map(|loss| self.describe(&loss)));
            let mut blocks: Vec<_> = sessions.blocks().collect();
            blocks.sort_unstable_by_key(|(_, extent)| (extent.chunk, extent.offset));
            for (id, extent) in blocks {
                checked
                    .damage
                    .extend(self.checked_block(id.as_str(), extent).err().map(|it| it.text));
            }
        }
        Ok(checked)
    }

    /// Names the file of a loss, and its session if that is known.
    pub fn describe(&self, Loss { session, damage }: &Loss) -> String {
        let path = self.files.dir.file(damage.file);
        let whose = session.as_ref().map(|id| format!("session {id}, ")).unwrap_or_default();
        format!("{}: {whose}byte {}: the page is damaged", path.display(), damage.offset)
    }

    /// The sessions of some groups as of the end of the log.
    ///
    /// # Errors
    /// Files that cannot be read or decoded.
    pub fn sessions(&self, groups: BTreeSet<GroupId>) -> Result<StoredSessions, OpenError> {
        offline::read(self.options.clone(), &self.files, groups)
    }

    /// Reads the events of a block.
    ///
    /// # Errors
    /// If the chunk is missing or damaged.
    pub fn block(&mut self, session: &str, extent: Extent) -> Result<Vec<Event>, OpenError> {
        self.checked_block(session, extent).map(|block| block.to_events())
    }

    fn checked_block(&mut self, session: &str, extent: Extent) -> Result<Block, OpenError> {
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
        block.map_err(|what| {
            let place = format!("session {session}, byte {}: {what}", extent.offset);
            corrupt(&path, &place)
        })
    }
}
