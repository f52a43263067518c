//! Frames that stay in memory while they are few, and move to a file otherwise.

use std::ops::Range;

use model::limits::SNAPSHOT_PART_BYTES;

use crate::effect::FileName;
use crate::files::file_set::FileSet;
use crate::files::frame_reader::FrameReader;
use crate::shard::Options;

#[derive(Debug, Default)]
pub(super) struct Spill {
    memory: Vec<u8>,
    /// The file, and their part of it.
    file: Option<(FileName, Range<u64>)>,
}

impl Spill {
    pub(super) fn file(&self) -> Option<FileName> {
        self.file.as_ref().map(|(file, _)| *file)
    }

    pub(super) fn in_memory(&self) -> &[u8] {
        &self.memory
    }

    pub(super) fn put(&mut self, files: &mut FileSet, frames: &[u8]) {
        match &mut self.file {
            Some((file, part)) => {
                files.writer(*file).put(frames);
                part.end += frames.len() as u64;
            }
            None => self.memory.extend_from_slice(frames),
        }
    }

    /// Whether the writer should wait for the disk.
    pub(super) fn is_full(&self, files: &FileSet) -> bool {
        self.file().is_some_and(|file| files.is_full(file))
    }

    /// Whether they should move to a file.
    pub(super) fn is_large(&self, options: &Options) -> bool {
        (options.cache_bytes() / 16).min(SNAPSHOT_PART_BYTES as u64) < self.memory.len() as u64
    }

    /// Appends them to an open file, which takes the further ones too.
    pub(super) fn move_to(&mut self, files: &mut FileSet, file: FileName) {
        let start = files.writer(file).position();
        self.file = Some((file, start..start));
        let frames = std::mem::take(&mut self.memory);
        self.put(files, &frames);
    }

    /// Reads them from the first. Their file must be durable.
    pub(super) fn reader(&self) -> FrameReader {
        match &self.file {
            Some((file, part)) => FrameReader::new(*file, part.clone()),
            None => FrameReader::in_memory(self.memory.clone()),
        }
    }
}
