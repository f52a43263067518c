//! Writes a chunk outside a flush: its blocks replace other blocks.

use model::packed::Block;

use crate::effect::{DiskOp, FileName};
use crate::files::chunk::{BlockEncoder, Format};
use crate::files::file_writer::FileWriter;
use crate::state::session::Extent;
use crate::wal::LogIdentity;

#[derive(Debug)]
pub(crate) struct ChunkWriter {
    chunk: BlockEncoder,
    stage: Stage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Blocks can be added.
    Open,
    /// The last bytes are being written.
    Ending,
    Publishing,
    Durable,
}

impl ChunkWriter {
    pub(crate) fn new(identity: LogIdentity, number: u64, format: Format) -> ChunkWriter {
        ChunkWriter { chunk: BlockEncoder::new(identity, number, format), stage: Stage::Open }
    }

    pub(crate) fn number(&self) -> u64 {
        self.chunk.stream.file().number()
    }

    pub(crate) fn format(&self) -> Format {
        self.chunk.format
    }

    /// The stream of the chunk, if this is its file.
    pub(crate) fn stream(&mut self, file: FileName) -> Option<&mut FileWriter> {
        Some(&mut self.chunk.stream).filter(|stream| stream.file() == file)
    }

    pub(crate) fn is_open(&self) -> bool {
        self.stage == Stage::Open
    }

    pub(crate) fn is_durable(&self) -> bool {
        self.stage == Stage::Durable
    }

    /// Whether the writer should wait for the disk before it adds more.
    pub(crate) fn is_full(&self) -> bool {
        self.chunk.stream.is_full()
    }

    pub(crate) fn blocks(&self) -> usize {
        self.chunk.entries.len()
    }

    /// Writes consecutive blocks of a session. Returns their extents.
    pub(crate) fn put(&mut self, session: &str, blocks: &[Block]) -> Vec<Extent> {
        assert!(self.is_open(), "a chunk is written before it ends");
        self.chunk.put(session, blocks).iter().map(|entry| entry.extent).collect()
    }

    /// Writes the directory. No more blocks can be added.
    pub(crate) fn end(&mut self) {
        assert!(self.is_open(), "a chunk ends once");
        self.chunk.end();
        self.stage = Stage::Ending;
    }

    /// Gives the next piece to the disk. Once all is written, asks to publish the file.
    pub(crate) fn work(&mut self, ops: &mut Vec<DiskOp>) {
        match self.stage {
            Stage::Open => ops.extend(self.chunk.stream.write()),
            Stage::Ending => {
                ops.extend(self.chunk.stream.finish());
                if self.chunk.stream.is_written() {
                    self.stage = Stage::Publishing;
                    ops.push(DiskOp::FilePublish { file: self.chunk.stream.file() });
                }
            }
            Stage::Publishing | Stage::Durable => {}
        }
    }

    /// Notes that a file is durable under its name. Returns whether it is this chunk.
    pub(crate) fn published(&mut self, file: FileName) -> bool {
        if self.chunk.stream.file() != file {
            return false;
        }
        assert_eq!(self.stage, Stage::Publishing, "published when asked for");
        self.stage = Stage::Durable;
        true
    }
}
