//! Reads the files of a data directory.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use model::api::Event;
use model::error::Fatal;
use model::ids::{Placement, SessionId, ShardId};
use model::limits::SEGMENT_BYTES;
use model::packed::Decompressor;
use node::Manifest;
use node::storage::data_dir;
use node::storage::layout::{ShardDir, parse_file, parse_segment};
use node::storage::open::visit_stored;
use shard::checkpoint;
use shard::chunk::{self, Entry};
use shard::effect::{FileName, SegmentNumber};
use shard::session::{Extent, Session};
use shard::wal::recover::recover;
use shard::wal::{LogIdentity, Record, Recovered, Recovery};

use super::DataDirFlag;
use crate::base::failure::Failure;
use crate::settings;

/// A data directory, opened read-only.
#[derive(Debug)]
pub(super) struct Files {
    path: PathBuf,
    pub(super) manifest: Manifest,
}

impl Files {
    /// Reads the manifest.
    ///
    /// # Errors
    /// If there is none.
    pub(super) fn open(place: &DataDirFlag) -> Result<Files, Failure> {
        let path = settings::data_dir(place.data_dir.clone())?;
        match data_dir::read_manifest(&path)? {
            Some(manifest) => Ok(Files { path, manifest }),
            None => Err(Failure::failed(format!(
                "{} is not a data directory: it has no manifest",
                path.display()
            ))),
        }
    }

    /// All shards, or the requested one.
    ///
    /// # Errors
    /// If the requested shard does not exist.
    pub(super) fn shards(&self, only: Option<u32>) -> Result<Vec<ShardFiles>, Failure> {
        let shards = self.manifest.placement.shards();
        if let Some(shard) = only.filter(|shard| shards <= *shard) {
            return Err(Failure::failed(format!("there is no shard {shard}, only 0..{shards}")));
        }
        let wanted = (0..shards).filter(|shard| only.is_none_or(|only| only == *shard));
        Ok(wanted.map(|shard| self.shard(ShardId(shard))).collect())
    }

    pub(super) fn shard(&self, shard: ShardId) -> ShardFiles {
        ShardFiles {
            identity: self.manifest.identity(shard),
            dir: ShardDir::new(&self.path, shard),
        }
    }
}

/// The files of one shard. Each method fails if a file or a directory cannot be read.
#[derive(Debug)]
pub(super) struct ShardFiles {
    pub(super) identity: LogIdentity,
    dir: ShardDir,
}

/// Segments by number.
pub(super) type Images = BTreeMap<SegmentNumber, Vec<u8>>;

impl ShardFiles {
    /// Reads every segment of the log.
    pub(super) fn segments(&self) -> Result<Images, Failure> {
        let numbers = list(self.dir.log(), parse_segment)?;
        numbers.into_iter().map(|number| Ok((number, read(&self.dir.segment(number))?))).collect()
    }

    /// The checkpoints by number, with their bytes.
    pub(super) fn checkpoints(&self) -> Result<BTreeMap<u64, Vec<u8>>, Failure> {
        let numbers = list(self.dir.path(), |name| match parse_file(name)? {
            FileName::Checkpoint(number) => Some(number),
            _ => None,
        })?;
        let read = |number| Ok((number, read(&self.dir.file(FileName::Checkpoint(number)))?));
        numbers.into_iter().map(read).collect()
    }

    /// Visits the sessions of a checkpoint, or `only` one, wherever it has them. Returns its head.
    pub(super) fn visit_sessions(
        &self,
        (number, bytes): (u64, &[u8]),
        placement: Placement,
        only: Option<&str>,
        mut visit: impl FnMut(SessionId, Session),
    ) -> Result<checkpoint::Head, Failure> {
        let damaged = |what: String| self.damaged(number, &what);
        let (head, mut reader) = checkpoint::Reader::open(bytes, self.identity).map_err(damaged)?;
        while let Some((id, session)) = reader.next_session().map_err(damaged)? {
            if only.is_none_or(|only| only == id.as_str()) {
                visit(id, session);
            }
        }
        if let Some(stored) = &head.stored {
            let visited = visit_stored(&self.dir, (self.identity, placement), stored, only, visit);
            visited.map_err(|error| Failure::new(error.fatal, error.text))?;
        }
        Ok(head)
    }

    /// The numbers of the existing chunks, ascending.
    pub(super) fn chunks(&self) -> Result<Vec<u64>, Failure> {
        let mut numbers = list(self.dir.path(), |name| match parse_file(name)? {
            FileName::Chunk(number) => Some(number),
            _ => None,
        })?;
        numbers.sort_unstable();
        Ok(numbers)
    }

    /// The directory of a chunk.
    ///
    /// # Errors
    /// If the chunk cannot be read or is damaged.
    pub(super) fn directory(&self, number: u64) -> Result<Vec<Entry>, Failure> {
        const TRAILER_BYTES: u64 = chunk::TRAILER_BYTES as u64;
        let path = self.dir.file(FileName::Chunk(number));
        let damaged = |what: &str| corrupt(&format!("{}: {what}", path.display()));
        let length = fs::metadata(&path).map_err(|error| unreadable(&path, &error))?.len();
        let trailer = read_part(&path, length.saturating_sub(TRAILER_BYTES), TRAILER_BYTES)?;
        let trailer = chunk::read_trailer(&trailer).map_err(damaged)?;
        let directory = read_part(&path, trailer.offset, trailer.bytes)?;
        chunk::read_directory(&directory, trailer, number).map_err(damaged)
    }

    /// The events of a block, of either format.
    ///
    /// # Errors
    /// If the chunk cannot be read, or the block is damaged.
    pub(super) fn block(&self, session: &str, extent: Extent) -> Result<Vec<Event>, Failure> {
        let path = self.dir.file(FileName::Chunk(extent.chunk));
        let bytes = read_part(&path, extent.offset, extent.bytes.into())?;
        let block = chunk::read_block(&bytes, self.identity.shard.0, session, extent);
        let block = block.and_then(|block| block.checked(&mut Decompressor::default()));
        let damaged =
            |what| corrupt(&format!("{}: byte {}: {what}", path.display(), extent.offset));
        block.map(|block| block.to_events()).map_err(damaged)
    }

    /// Recovers the log as a start would, but changes nothing.
    ///
    /// # Errors
    /// If the log is damaged.
    pub(super) fn recover(
        &self,
        images: &Images,
        sink: &mut impl FnMut(&Record<'_>),
    ) -> Result<Recovered, Failure> {
        let newest = self.checkpoints()?.pop_last();
        let floor = match newest {
            None => None,
            Some((number, bytes)) => {
                let opened = checkpoint::Reader::open(&bytes, self.identity);
                let (head, _) = opened.map_err(|what| self.damaged(number, &what))?;
                Some(head.floor)
            }
        };
        let recovery = Recovery::new(self.identity, SEGMENT_BYTES, floor);
        recover(recovery, images, sink).map_err(|corruption| corrupt(&corruption))
    }

    pub(super) fn damaged(&self, number: u64, what: &str) -> Failure {
        let path = self.dir.file(FileName::Checkpoint(number));
        corrupt(&format!("{}: {what}", path.display()))
    }
}

fn corrupt(what: &impl std::fmt::Display) -> Failure {
    Failure::new(Fatal::Corruption, what)
}

fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    fs::read(path).map_err(|error| unreadable(path, &error))
}

/// Reads `length` bytes, or fewer at the end of the file.
fn read_part(path: &Path, offset: u64, length: u64) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|mut file| {
        file.seek(SeekFrom::Start(offset))?;
        file.take(length).read_to_end(&mut bytes)
    });
    read.map(|_| bytes).map_err(|error| unreadable(path, &error))
}

fn list<N>(dir: &Path, parse: impl Fn(&str) -> Option<N>) -> Result<Vec<N>, Failure> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir).map_err(|error| unreadable(dir, &error))? {
        let name = entry.map_err(|error| unreadable(dir, &error))?.file_name();
        names.extend(name.to_str().and_then(&parse));
    }
    Ok(names)
}

fn unreadable(path: &Path, error: &io::Error) -> Failure {
    Failure::failed(format!("cannot read {}: {error}", path.display()))
}
