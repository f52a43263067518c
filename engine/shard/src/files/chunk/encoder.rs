//! Writes the header and the blocks of one chunk, and collects its directory.

use model::api::Event;
use model::ids::Seq;
use model::limits::CHUNK_BLOCK_BYTES;
use model::packed::{Block, Compressor, Packing};

use crate::base::codec::{Put, put_frame};
use crate::effect::FileName;
use crate::files::chunk::{Entry, Format, HEADER_MAGIC, put_directory};
use crate::files::file_writer::FileWriter;
use crate::state::session::Extent;
use crate::wal::LogIdentity;

#[derive(Debug)]
pub(crate) struct BlockEncoder {
    pub(crate) stream: FileWriter,
    /// The blocks so far.
    pub(crate) entries: Vec<Entry>,
    pub(crate) format: Format,
    shard: u32,
    compressor: Compressor,
    frame: Vec<u8>,
}

impl BlockEncoder {
    pub(crate) fn new(identity: LogIdentity, chunk: u64, format: Format) -> BlockEncoder {
        let mut frame = Vec::new();
        put_frame(&mut frame, |out| {
            out.put(HEADER_MAGIC);
            out.put_u16(format as u16);
            out.put_u64(identity.log_id);
            out.put_u32(identity.shard.0);
            out.put_u64(chunk);
        });
        let mut stream = FileWriter::new(FileName::Chunk(chunk));
        stream.put(&frame);
        let (entries, compressor) = Default::default();
        BlockEncoder { stream, entries, format, shard: identity.shard.0, compressor, frame }
    }

    /// Writes consecutive blocks of a session, and joins them where it can. They must have been
    /// [checked](Block::checked). Returns the new entries.
    pub(crate) fn put(&mut self, session: &str, blocks: &[Block]) -> &[Entry] {
        let known = self.entries.len();
        match (self.format, blocks) {
            (Format::Plain, _) => {
                blocks.iter().for_each(|block| self.put_plain(session, &block.to_events()));
            }
            (Format::Packed, [block]) if block.whole_pack().is_some() => {
                self.put_as_it_is(session, block);
            }
            (Format::Packed, _) => {
                Packing::repack(blocks).iter().for_each(|block| self.put_as_it_is(session, block));
            }
        }
        &self.entries[known..]
    }

    fn put_as_it_is(&mut self, session: &str, block: &Block) {
        let Some(pack) = block.whole_pack() else {
            return self.put_plain(session, &block.to_events());
        };
        self.put_block((session, block.first()), pack.events(), |out, compressor| {
            out.put_u32(0);
            pack.put_compressed(compressor, out);
        });
    }

    fn put_plain(&mut self, session: &str, mut events: &[Event]) {
        while let Some(first) = events.first().map(|event| event.seq) {
            let mut bytes = 0;
            let fits = |event: &&Event| {
                bytes += size_of::<u32>() + event.json.len();
                bytes <= CHUNK_BLOCK_BYTES
            };
            let (some, rest) = events.split_at(events.iter().take_while(fits).count().max(1));
            self.put_block((session, first), some.len(), |out, _| {
                out.put_u32(u32::try_from(some.len()).expect("a block is bounded"));
                some.iter().for_each(|event| out.put_bytes(&event.json));
            });
            events = rest;
        }
    }

    fn put_block(
        &mut self,
        (session, first): (&str, Seq),
        count: usize,
        put_events: impl FnOnce(&mut Vec<u8>, &mut Compressor),
    ) {
        let chunk = self.stream.file().number();
        self.frame.clear();
        put_frame(&mut self.frame, |out| {
            out.put_u32(self.shard);
            out.put_u64(chunk);
            out.put_bytes(session.as_bytes());
            out.put_u64(first.0);
            put_events(out, &mut self.compressor);
        });
        let short = |number| u32::try_from(number).expect("a block is bounded by a record");
        let (offset, bytes) = (self.stream.position(), short(self.frame.len()));
        self.stream.put(&self.frame);
        let extent = Extent { first, chunk, offset, bytes };
        self.entries.push(Entry { session: session.into(), count: short(count), extent });
    }

    /// Writes the whole directory and the trailer.
    pub(crate) fn end(&mut self) {
        self.frame.clear();
        put_directory(&mut self.frame, self.stream.position(), &self.entries);
        self.stream.put(&self.frame);
    }
}
