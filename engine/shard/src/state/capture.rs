//! Copies the state of sessions for a running flush before they change, so that its checkpoint
//! shows one moment.

use std::collections::VecDeque;

use model::ids::{Seq, SessionId};

use crate::state::encoding::put_session;
use crate::state::session::Session;
use crate::state::sessions::Slot;

/// State that a running flush has captured and not yet written.
#[derive(Debug, Default)]
pub(crate) struct Capture {
    /// The number of the running flush; 0 if none runs.
    pub(crate) number: u64,
    /// Frames for the checkpoint.
    pub(crate) frames: Vec<u8>,
    pub(crate) sessions: u64,
    pub(crate) runs: VecDeque<Run>,
}

/// Events `[first, last]` of a session, in memory.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) id: SessionId,
    pub(crate) slot: Slot,
    pub(crate) first: Seq,
    pub(crate) last: Seq,
}

impl Capture {
    /// Captures a session's state, once per flush.
    pub(crate) fn take(&mut self, id: &str, slot: Slot, session: &mut Session) {
        if self.number == 0 || session.captured == self.number {
            return;
        }
        session.captured = self.number;
        put_session(&mut self.frames, id, session, &session.extents);
        self.sessions += 1;
        if session.hot_first() <= session.last_seq {
            session.seal();
            let id = SessionId::new(id).expect("a stored id is not empty");
            let (first, last) = (session.hot_first(), session.last_seq);
            self.runs.push_back(Run { id, slot, first, last });
        }
    }
}
