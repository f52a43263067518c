//! Visits the sessions that the directories of some chunks name, each once and some in each turn.
//! If a directory is damaged, it visits all sessions instead.

use super::{Next, Parts};
use crate::effect::{FileName, ReadId};
use crate::files::chunk::take_entries;
use crate::files::frame_reader::{FrameReader, NextFrame};
use crate::state::residency::loading::Reach;
use crate::state::residency::walk::Walk;
use crate::state::sessions::Slot;

/// The default one is over.
#[derive(Debug, Default)]
pub(super) struct Visit {
    /// The chunks whose directories have yet to be read.
    unread: Vec<u64>,
    reading: Option<Directory>,
    reach: Reach,
    walk: Walk,
}

#[derive(Debug)]
struct Directory {
    chunk: u64,
    frames: FrameReader,
    entries_left: u64,
}

impl Visit {
    pub(super) fn new(chunks: impl Iterator<Item = u64>, reach: Reach) -> Visit {
        let walk = Walk::listed().with(reach).past_damage();
        Visit { unread: chunks.collect(), reading: None, reach, walk }
    }

    pub(super) fn is_over(&self) -> bool {
        self.unread.is_empty() && self.reading.is_none() && self.walk.is_over()
    }

    /// Whether it has omitted a session whose record cannot be read.
    pub(super) fn has_losses(&self) -> bool {
        !self.walk.losses.is_empty()
    }

    /// The next sessions. They stay in memory until the turn ends. There are none while directories
    /// or pages are read.
    pub(super) fn next(&mut self, parts: &mut Parts) -> (Vec<Slot>, Next) {
        if self.reading.is_none() {
            self.reading = self.unread.pop().map(|chunk| {
                let directory = parts.files.chunks.get(chunk).expect("it was chosen").directory;
                let part = directory.offset..directory.offset + directory.bytes;
                let frames = FrameReader::new(FileName::Chunk(chunk), part);
                Directory { chunk, frames, entries_left: directory.entries }
            });
        }
        if self.reading.is_some() {
            return (Vec::new(), Next::again_if(self.read_directory(parts)));
        }
        let walk = self.walk.in_steps_of(parts.slice_records);
        let slots = parts.machine.walk(parts.pages, walk);
        slots.map_or((Vec::new(), Next::Idle), |slots| (slots, Next::Again))
    }

    /// Takes the next frame of a directory. Returns whether more can be done at once.
    fn read_directory(&mut self, parts: &mut Parts) -> bool {
        let Some(directory) = &mut self.reading else { return true };
        let mut entries = Vec::new();
        let left = match directory.frames.next(parts.files) {
            NextFrame::Pending => return false,
            NextFrame::Frame(frame) => take_entries(frame, directory.chunk, &mut entries)
                .and_then(|()| directory.entries_left.checked_sub(entries.len() as u64)),
            NextFrame::End if directory.entries_left == 0 => {
                self.reading = None;
                return true;
            }
            NextFrame::End | NextFrame::Damaged => None,
        };
        let Some(left) = left else {
            *self = Visit { walk: Walk::all().with(self.reach).past_damage(), ..Visit::default() };
            return true;
        };
        directory.entries_left = left;
        entries.dedup_by(|entry, before| entry.session == before.session);
        entries.iter().for_each(|entry| self.walk.add(parts.options.placement, &entry.session));
        true
    }

    /// Completes a read, if it is of a directory.
    pub(super) fn read_done(&mut self, read: ReadId, piece: Option<&[u8]>) -> bool {
        self.reading.as_mut().is_some_and(|directory| directory.frames.done(read, piece))
    }
}
