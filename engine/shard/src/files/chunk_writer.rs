//! Writes a chunk outside a flush: its blocks replace other blocks.

use model::api::Event;

use crate::effect::{DiskOp, FileName};
use crate::files::chunk::{Entry, put_block, put_directory, put_header};
use crate::files::file_writer::FileWriter;
use crate::state::session::Extent;
use crate::wal::LogIdentity;

#[derive(Debug)]
pub(crate) struct ChunkWriter {
    identity: LogIdentity,
    number: u64,
    stream: FileWriter,
    entries: Vec<Entry>,
    stage: Stage,
    scratch: Vec<u8>,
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
    pub(crate) fn new(identity: LogIdentity, number: u64) -> ChunkWriter {
        let mut scratch = Vec::new();
        put_header(&mut scratch, identity, number);
        let mut stream = FileWriter::new(FileName::Chunk(number));
        stream.put(&scratch);
        ChunkWriter { identity, number, stream, entries: Vec::new(), stage: Stage::Open, scratch }
    }

    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    /// The stream of the chunk, if this is its file.
    pub(crate) fn stream(&mut self, file: FileName) -> Option<&mut FileWriter> {
        Some(&mut self.stream).filter(|stream| stream.file() == file)
    }

    pub(crate) fn is_open(&self) -> bool {
        self.stage == Stage::Open
    }

    pub(crate) fn is_durable(&self) -> bool {
        self.stage == Stage::Durable
    }

    /// Whether the writer should wait for the disk before it adds more.
    pub(crate) fn is_full(&self) -> bool {
        self.stream.is_full()
    }

    pub(crate) fn blocks(&self) -> usize {
        self.entries.len()
    }

    /// Writes consecutive events of a session. Returns their extents.
    pub(crate) fn put(&mut self, session: &str, events: &[Event]) -> Vec<Extent> {
        assert!(self.is_open(), "a chunk is written before it ends");
        let mut extents = Vec::new();
        let mut left = events;
        while let Some(first) = left.first().map(|event| event.seq) {
            self.scratch.clear();
            let place = (self.identity, self.number);
            let events = left.iter().map(|event| &event.json);
            let count = put_block(&mut self.scratch, place, (session, first), events);
            let bytes = u32::try_from(self.scratch.len()).expect("a block is bounded by a record");
            let offset = self.stream.position();
            let extent = Extent { first, chunk: self.number, offset, bytes };
            self.stream.put(&self.scratch);
            self.entries.push(Entry { session: session.into(), count, extent });
            extents.push(extent);
            left = &left[count as usize..];
        }
        extents
    }

    /// Writes the directory. No more blocks can be added.
    pub(crate) fn end(&mut self) {
        assert!(self.is_open(), "a chunk ends once");
        self.scratch.clear();
        put_directory(&mut self.scratch, self.stream.position(), &self.entries);
        self.stream.put(&self.scratch);
        self.stage = Stage::Ending;
    }

    /// Gives the next piece to the disk. Once all is written, asks to publish the file.
    pub(crate) fn work(&mut self, ops: &mut Vec<DiskOp>) {
        match self.stage {
            Stage::Open => ops.extend(self.stream.write()),
            Stage::Ending => {
                ops.extend(self.stream.finish());
                if self.stream.is_written() {
                    self.stage = Stage::Publishing;
                    ops.push(DiskOp::FilePublish { file: self.stream.file() });
                }
            }
            Stage::Publishing | Stage::Durable => {}
        }
    }

    /// Notes that a file is durable under its name. Returns whether it is this chunk.
    pub(crate) fn published(&mut self, file: FileName) -> bool {
        if self.stream.file() != file {
            return false;
        }
        assert_eq!(self.stage, Stage::Publishing, "published when asked for");
        self.stage = Stage::Durable;
        true
    }
}
