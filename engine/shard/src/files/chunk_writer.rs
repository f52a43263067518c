//! Writes the header, the blocks and the directory of one chunk.

use model::api::Event;
use model::ids::Seq;
use model::limits::CHUNK_BLOCK_BYTES;
use model::packed::{Block, Compressor, Pack, Packing};

use crate::base::codec::{Put, put_frame};
use crate::effect::{FileName, SessionFilter};
use crate::files::chunk::{
    ENTRIES_PER_FRAME, Entry, Format, Trailer, put_entries, put_header, put_trailer,
};
use crate::files::file_set::chunks::ChunkMeta;
use crate::files::file_set::{FileSet, Origin};
use crate::files::file_writer::{FileState, FileWriter};
use crate::state::session::Extent;

#[derive(Debug)]
pub(crate) struct ChunkWriter {
    number: u64,
    /// The blocks so far. Those in the directory have lost their names.
    pub(crate) entries: Vec<Entry>,
    block_bytes: u64,
    /// The part of the directory that is written.
    directory: Option<Trailer>,
    /// The sessions in that part.
    filter: Option<SessionFilter>,
    /// The sessions so far. One counts again if other blocks lie between its own.
    sessions: u64,
    shard: u32,
    compressor: Compressor,
    frame: Vec<u8>,
}

impl ChunkWriter {
    pub(crate) fn create(files: &mut FileSet, number: u64, origin: Origin) -> ChunkWriter {
        let (identity, mut frame) = (files.identity(), Vec::new());
        put_header(&mut frame, identity, number);
        files.create(FileName::Chunk(number), origin);
        files.writer(FileName::Chunk(number)).put(&frame);
        let (entries, compressor, shard) = (Vec::new(), Compressor::default(), identity.shard.0);
        ChunkWriter {
            number,
            entries,
            block_bytes: 0,
            directory: None,
            filter: None,
            sessions: 0,
            shard,
            compressor,
            frame,
        }
    }

    pub(crate) fn file(&self) -> FileName {
        FileName::Chunk(self.number)
    }

    pub(crate) fn block_bytes(&self) -> u64 {
        self.block_bytes
    }

    /// Whether blocks can be added.
    pub(crate) fn is_open(&self) -> bool {
        self.directory.is_none()
    }

    /// Writes consecutive blocks of a session, and joins them where it can. They must have been
    /// [checked](Block::checked). Returns the new entries.
    pub(crate) fn put(&mut self, files: &mut FileSet, session: &str, blocks: &[Block]) -> &[Entry] {
        assert!(self.is_open(), "the directory follows the blocks");
        let (known, file) = (self.entries.len(), files.writer(self.file()));
        match blocks {
            [block] if block.whole_pack().is_some() => self.put_as_it_is(file, session, block),
            _ => Packing::repack(blocks).iter().for_each(|it| self.put_as_it_is(file, session, it)),
        }
        &self.entries[known..]
    }

    /// Writes a block whose pack is compressed already.
    pub(crate) fn put_compressed(
        &mut self,
        files: &mut FileSet,
        session: &str,
        first: Seq,
        pack: &Pack,
    ) {
        assert!(self.is_open(), "the directory follows the blocks");
        self.put_block(files.writer(self.file()), (session, first), pack.events(), |out, _| {
            out.put_u32(0);
            out.put(pack.as_bytes());
        });
    }

    fn put_as_it_is(&mut self, file: &mut FileWriter, session: &str, block: &Block) {
        let Some(pack) = block.whole_pack() else {
            return self.put_plain(file, session, &block.to_events());
        };
        self.put_block(file, (session, block.first()), pack.events(), |out, compressor| {
            out.put_u32(0);
            pack.put_compressed(compressor, out);
        });
    }

    fn put_plain(&mut self, file: &mut FileWriter, session: &str, mut events: &[Event]) {
        while let Some(first) = events.first().map(|event| event.seq) {
            let mut bytes = 0;
            let fits = |event: &&Event| {
                bytes += size_of::<u32>() + event.json.len();
                bytes <= CHUNK_BLOCK_BYTES
            };
            let (some, rest) = events.split_at(events.iter().take_while(fits).count().max(1));
            self.put_block(file, (session, first), some.len(), |out, _| {
                out.put_u32(u32::try_from(some.len()).expect("a block is bounded"));
                some.iter().for_each(|event| out.put_bytes(&event.json));
            });
            events = rest;
        }
    }

    fn put_block(
        &mut self,
        file: &mut FileWriter,
        (session, first): (&str, Seq),
        count: usize,
        put_events: impl FnOnce(&mut Vec<u8>, &mut Compressor),
    ) {
        let chunk = self.number;
        self.frame.clear();
        put_frame(&mut self.frame, |out| {
            out.put_u32(self.shard);
            out.put_u64(chunk);
            out.put_bytes(session.as_bytes());
            out.put_u64(first.0);
            put_events(out, &mut self.compressor);
        });
        let short = |number| u32::try_from(number).expect("a block is bounded by a record");
        let (offset, bytes) = (file.position(), short(self.frame.len()));
        file.put(&self.frame);
        self.block_bytes += u64::from(bytes);
        let extent = Extent { first, chunk, offset, bytes };
        self.sessions += u64::from(self.entries.last().is_none_or(|it| *it.session != *session));
        self.entries.push(Entry { session: session.into(), count: short(count), extent });
    }

    /// Writes the next frame of the directory, and has the file published after the last. Returns
    /// whether more can be done at once.
    pub(crate) fn finish(&mut self, files: &mut FileSet) -> bool {
        let file = files.writer(self.file());
        let empty = Trailer { offset: file.position(), bytes: 0, entries: 0 };
        let directory = self.directory.get_or_insert(empty);
        if file.state() != FileState::Open || file.is_full() {
            return false;
        }
        let next = usize::try_from(directory.entries).expect("they are in memory");
        let end = self.entries.len().min(next + ENTRIES_PER_FRAME);
        self.frame.clear();
        if next < end {
            put_entries(&mut self.frame, &self.entries[next..end]);
        }
        let filter = self.filter.get_or_insert_with(|| SessionFilter::with_capacity(self.sessions));
        filter.add(&self.entries[next..end]);
        // A million names would take long to free at once.
        self.entries[next..end].iter_mut().for_each(|entry| entry.session = Box::default());
        (directory.bytes, directory.entries) =
            (directory.bytes + self.frame.len() as u64, end as u64);
        if end < self.entries.len() {
            file.put(&self.frame);
            return true;
        }
        put_trailer(&mut self.frame, file.position(), (directory.offset, end));
        file.put(&self.frame);
        file.finish();
        false
    }

    /// Adds the durable chunk to those that checkpoints name. The file stays open until sessions
    /// refer to its blocks.
    pub(crate) fn adopt(&self, files: &mut FileSet) {
        assert_eq!(files.state(self.file()), FileState::Durable, "a named chunk exists");
        let (format, directory) = (Format::Packed, self.directory.expect("it was published"));
        files
            .chunks
            .add(self.number, ChunkMeta { format, directory, live: Some(self.block_bytes) });
        files.chunks.set_filter(self.number, self.filter.clone().expect("it has a directory"));
    }
}
