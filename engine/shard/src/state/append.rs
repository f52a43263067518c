//! Kinds of appends beside that of one event, and the outcomes of appends.

mod batch;
mod conditional_retry;
pub(crate) mod durable_streams;
mod lines;
pub(crate) mod outcome;
pub(crate) mod runs;

use model::command::view::{AppendView, DedupeRef, Kind, With};
use model::error::Code;

use crate::state::machine::{Applied, Machine, later};
use crate::state::session::{Attempt, Decision};
use crate::state::sessions::Slot;

impl Machine {
    /// Appends events, renews their run, and closes the session if they are its last ones. A retry
    /// of an earlier append closes the session as well.
    pub(crate) fn append(&mut self, append: &AppendView<'_>) -> Applied {
        let (id, with) = (append.session, append.with.unwrap_or_default());
        let Some(slot) = self.find(id, None) else {
            return Code::SessionNotFound.into();
        };
        if self.sessions.get(slot).is_importing() {
            return Code::SessionImporting.into();
        }
        let outcome = match &append.kind {
            Kind::One { expected_seq } => self.append_one(slot, append, *expected_seq, with),
            Kind::Batch(batch) => self.append_batch(slot, append, batch, with),
            Kind::Lines(lines) => self.append_lines(slot, append, lines, with),
            Kind::Stream(stream) => return self.append_stream(slot, append, stream, with.closes),
        };
        if matches!(outcome, Applied::Refused(_)) {
            return self.recognize_conditional_retry(slot, append).unwrap_or(outcome);
        }
        let clock = self.clock;
        if let Some(run) = with.run.and_then(|run| self.change(id, slot).run_mut(run)) {
            run.renew(append.at, clock);
        }
        if with.closes {
            self.close_slot(id, slot, with.run, append.at);
        }
        outcome
    }

    fn append_one(
        &mut self,
        slot: Slot,
        append: &AppendView<'_>,
        expected_seq: Option<u64>,
        with: With,
    ) -> Applied {
        let (id, event, session) = (append.session, &append.events[0], self.sessions.get(slot));
        let attempt = Attempt::of(event, expected_seq, with);
        match session.decide(&attempt) {
            Err(refusal) => Applied::Refused(Box::new(refusal)),
            Ok(Decision::Deduped(seq)) => {
                let appended = session.appended(seq, true);
                self.note_retry(slot, seq, seq);
                Applied::Appended(slot, appended)
            }
            Ok(Decision::Append(seq)) => {
                let at = later(session.last_at, append.at);
                let session = self.change(id, slot);
                session.push(&attempt, at, event.fragment);
                let (appended, group) = (session.appended(seq, false), session.group);
                self.note_events(id, slot);
                if matches!(event.dedupe, DedupeRef::Nothing) {
                    self.note_appended(group, event.fingerprint, seq);
                }
                Applied::Appended(slot, appended)
            }
        }
    }
}
