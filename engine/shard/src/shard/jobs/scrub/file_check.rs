//! Reads the parts of a file that hold neither events nor records: a chunk's header, directory and
//! trailer, or a table's index and filter. A start needs them, and no client's read would notice
//! their damage.

use model::limits::BLOCK_BYTES;

use crate::base::codec::Take;
use crate::effect::{FileName, ReadId};
use crate::files::chunk::{TRAILER_BYTES, Trailer, read_header, read_trailer};
use crate::files::file_set::FileSet;
use crate::files::frame_reader::{FrameReader, NextFrame};
use crate::tables::cache::READ_ATTEMPTS;
use crate::tables::table::Table;
use crate::wal::LogIdentity;

#[derive(Debug)]
pub(super) struct FileCheck {
    pub(super) file: FileName,
    /// The ends of a chunk that are unchecked, the next one last.
    ends: Vec<End>,
    in_flight: Option<ReadId>,
    /// Failed attempts to read the next end.
    failures: u8,
    /// The directory, or the index and the filter.
    frames: FrameReader,
}

#[derive(Debug, Clone, Copy)]
enum End {
    Header,
    Trailer(Trailer),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Progress {
    Pending,
    Again,
    Intact,
    Damaged,
}

impl FileCheck {
    pub(super) fn of_chunk(chunk: u64, directory: Trailer) -> FileCheck {
        let (file, ends) = (FileName::Chunk(chunk), vec![End::Trailer(directory), End::Header]);
        let frames = FrameReader::new(file, directory.offset..directory.offset + directory.bytes);
        FileCheck { file, ends, in_flight: None, failures: 0, frames }
    }

    pub(super) fn of_table(table: &Table) -> FileCheck {
        let frames = FrameReader::new(table.file(), table.mark.index.clone());
        FileCheck { file: table.file(), ends: Vec::new(), in_flight: None, failures: 0, frames }
    }

    /// Begins the next read, or checks the next frame.
    pub(super) fn work(&mut self, files: &mut FileSet) -> Progress {
        if READ_ATTEMPTS <= self.failures {
            return Progress::Damaged;
        }
        if let Some(end) = self.ends.last() {
            self.in_flight.get_or_insert_with(|| files.read(self.file, end.offset(), BLOCK_BYTES));
            return Progress::Pending;
        }
        match self.frames.next(files) {
            NextFrame::Pending => Progress::Pending,
            NextFrame::End => Progress::Intact,
            NextFrame::Frame(frame) if is_own(frame, self.file, files.identity()) => {
                Progress::Again
            }
            NextFrame::Frame(_) | NextFrame::Damaged => Progress::Damaged,
        }
    }

    /// Completes a read, if it is of this check. `bytes` is `None` if it has failed.
    pub(super) fn done(&mut self, owner: LogIdentity, read: ReadId, bytes: Option<&[u8]>) -> bool {
        if self.in_flight.take_if(|own| *own == read).is_none() {
            return self.frames.done(read, bytes);
        }
        let chunk = self.file.number();
        let intact = self.ends.pop_if(|end| bytes.is_some_and(|it| end.is_in(it, owner, chunk)));
        self.failures = if intact.is_some() { 0 } else { self.failures + 1 };
        true
    }
}

impl End {
    /// Where its block begins.
    fn offset(self) -> u64 {
        let End::Trailer(directory) = self else { return 0 };
        let unpadded = directory.offset + directory.bytes + TRAILER_BYTES as u64;
        unpadded.next_multiple_of(BLOCK_BYTES as u64) - BLOCK_BYTES as u64
    }

    fn is_in(self, block: &[u8], owner: LogIdentity, chunk: u64) -> bool {
        match self {
            End::Header => read_header(block, owner, chunk).is_ok(),
            End::Trailer(known) => {
                block.last_chunk::<TRAILER_BYTES>().is_some_and(|it| read_trailer(it) == Ok(known))
            }
        }
    }
}

/// Each frame of an index names its table. Those of a directory name no owner.
fn is_own(frame: &[u8], file: FileName, owner: LogIdentity) -> bool {
    let FileName::Table(table) = file else { return true };
    let mut take = Take(frame);
    (take.u64(), take.u32(), take.u64()) == (Some(owner.log_id), Some(owner.shard.0), Some(table))
}
