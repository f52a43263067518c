//! Has a thread compress a session's packs ahead of the flush, if they would hold the core for
//! several slices. The chunk gets the same bytes either way.

use std::collections::VecDeque;

use model::ids::Seq;
use model::limits::COMPRESSED_AHEAD_BYTES;
use model::packed::Pack;

use crate::files::file_set::FileSet;
use crate::state::residency::changes::Run;
use crate::state::session::Session;

/// The core does the work of so many slices itself. A response of the thread takes as many turns.
const INLINE_SLICES: usize = 2;

/// At most two requests' packs: those that are ready, and those that follow them.
#[derive(Debug, Default)]
pub(super) struct Compression {
    /// The first blocks of the present run.
    ready: VecDeque<Pack>,
    is_requested: bool,
}

impl Compression {
    /// Whether the thread has yet to respond.
    pub(super) fn is_running(&self, files: &FileSet) -> bool {
        self.is_requested && files.compressed.is_none()
    }

    /// Whether the next block is with the thread.
    pub(super) fn is_awaited(&self, files: &FileSet) -> bool {
        self.ready.is_empty() && self.is_running(files)
    }

    /// The first block of a run, compressed. `None` if it [is awaited](Compression::is_awaited), or
    /// if the core must compress it.
    pub(super) fn take(
        &mut self,
        files: &mut FileSet,
        run: &Run,
        session: &Session,
    ) -> Option<Pack> {
        if self.ready.is_empty() && !self.is_running(files) {
            self.ready = files.compressed.take().unwrap_or_default().into();
            let ready_events: usize = self.ready.iter().map(Pack::events).sum();
            self.request(files, Seq(run.first.0 + ready_events as u64), run.last, session);
        }
        self.ready.pop_front()
    }

    fn request(&mut self, files: &mut FileSet, mut next: Seq, last: Seq, session: &Session) {
        let mut packs = Vec::new();
        let mut bytes = 0;
        while next <= last && bytes < COMPRESSED_AHEAD_BYTES {
            let block = session.hot_block(next);
            let Some(pack) = block.whole_pack() else { break };
            next = block.last().next();
            bytes += pack.as_bytes().len();
            packs.push(pack.clone());
        }

        self.is_requested = INLINE_SLICES * files.slice_bytes < bytes;
        if self.is_requested {
            files.compress(packs);
        }
    }
}
