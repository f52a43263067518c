//! Reads the frames in a part of a file, one piece at a time.

use std::ops::Range;

use model::limits::BLOCK_BYTES;

use crate::base::codec::{FRAME_HEAD_BYTES, Take};
use crate::effect::{FileName, ReadId};
use crate::files::file_set::FileSet;
use crate::tables::cache::READ_ATTEMPTS;

const PIECE_BYTES: u64 = 128 * 1024;

#[derive(Debug)]
pub(crate) struct FrameReader {
    file: FileName,
    /// The part that has yet to be read.
    unread: Range<u64>,
    bytes: Vec<u8>,
    /// Where the next frame begins in `bytes`.
    taken: usize,
    in_flight: Option<ReadId>,
    /// Failed attempts to read the next frame.
    failures: u8,
}

#[derive(Debug)]
pub(crate) enum NextFrame<'a> {
    /// Its content.
    Frame(&'a [u8]),
    End,
    Pending,
    /// The next call begins new attempts.
    Damaged,
}

impl FrameReader {
    pub(crate) fn new(file: FileName, part: Range<u64>) -> FrameReader {
        FrameReader {
            file,
            unread: part,
            bytes: Vec::new(),
            taken: 0,
            in_flight: None,
            failures: 0,
        }
    }

    /// Reads intact frames from memory in place of a file.
    pub(crate) fn in_memory(frames: Vec<u8>) -> FrameReader {
        // No part of this file is ever read.
        FrameReader { bytes: frames, ..FrameReader::new(FileName::Snapshot(0), 0..0) }
    }

    pub(crate) fn bytes_left(&self) -> u64 {
        (self.bytes.len() - self.taken) as u64 + (self.unread.end - self.unread.start)
    }

    pub(crate) fn next(&mut self, files: &mut FileSet) -> NextFrame<'_> {
        if self.in_flight.is_some() {
            return NextFrame::Pending;
        }
        let mut rest = Take(&self.bytes[self.taken..]);
        let (present, length) = (rest.0.len() as u64, rest.frame_length().unwrap_or(0));
        let needed = (FRAME_HEAD_BYTES + length) as u64;
        if present == 0 && self.unread.is_empty() {
            return NextFrame::End;
        }
        if rest.frame().is_some() {
            (self.taken, self.failures) = (self.taken + FRAME_HEAD_BYTES + length, 0);
            return NextFrame::Frame(&self.bytes[self.taken - length..self.taken]);
        }
        if needed <= present || present + (self.unread.end - self.unread.start) < needed {
            self.unread.start -= present;
            (self.taken, self.failures) = (self.bytes.len(), self.failures + 1);
        }
        if READ_ATTEMPTS <= self.failures {
            self.failures = 0;
            return NextFrame::Damaged;
        }
        let block = BLOCK_BYTES as u64;
        let start = self.unread.start / block * block;
        let end = self.unread.end.next_multiple_of(block).min(start + PIECE_BYTES);
        let bytes = usize::try_from(end - start).expect("a piece is small");
        self.in_flight = Some(files.read(self.file, start, bytes));
        NextFrame::Pending
    }

    /// Completes a read, if it is the reader's. `piece` is `None` if it has failed.
    pub(crate) fn done(&mut self, read: ReadId, piece: Option<&[u8]>) -> bool {
        if self.in_flight.take_if(|own| *own == read).is_none() {
            return false;
        }
        let Some(piece) = piece else {
            self.failures += 1;
            return true;
        };
        let skipped = usize::try_from(self.unread.start % BLOCK_BYTES as u64).expect("it is small");
        let left = usize::try_from(self.unread.end - self.unread.start).unwrap_or(usize::MAX);
        let new = &piece[skipped..];
        let new = &new[..new.len().min(left)];
        self.bytes.drain(..std::mem::take(&mut self.taken));
        self.bytes.extend_from_slice(new);
        self.unread.start += new.len() as u64;
        true
    }
}
