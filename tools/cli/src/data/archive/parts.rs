//! Turns an archived session into checked parts. `restore` sends them and `verify` drops them, so
//! both refuse the same sessions.

use model::history::CutRun;
use model::ids::{Micros, Seq};

use super::messages::Messages;
use crate::data::export_format::{ArchivedSession, Recorded, Replay, SessionState, now};
use crate::data::import::{Part, Splitter};

/// A record that later events follow is applied only if it lets the session live this much longer.
const EXPIRY_MARGIN_MICROS: u64 = 60 * 60 * 1_000_000;

pub(super) struct SessionParts<'a> {
    archived: &'a ArchivedSession<'a>,
    replay: Replay,
    recorded_seq: Option<Seq>,
    earlier_record: Option<Box<[u8]>>,
    /// The run that is open in the record.
    pub(super) open_run: Option<CutRun>,
    /// The record's last event, if the archive lacks that.
    pub(super) lacked_seq: Option<Seq>,
}

impl<'a> SessionParts<'a> {
    /// # Errors
    /// Why the session cannot be restored, here and below.
    pub(super) fn new(
        archived: &'a ArchivedSession<'a>,
        mut recorded: Option<Recorded>,
    ) -> Result<Self, String> {
        let ahead = recorded.take_if(|it| archived.last < it.state.last_seq());
        let lacked_seq = ahead.map(|it| it.state.last_seq());
        let recorded_seq = recorded.as_ref().map(|it| it.state.last_seq());
        let lives_on = |it: &&Recorded| {
            it.state.expires_at().is_none_or(|at| now().0 + EXPIRY_MARGIN_MICROS < at.0)
        };
        let earlier_record =
            recorded.as_ref().filter(lives_on).and_then(|it| it.state.record.clone());
        let open_run = recorded.as_ref().and_then(|it| it.run.clone());
        let replay = begin(archived, recorded)?;
        Ok(SessionParts { archived, replay, recorded_seq, earlier_record, open_run, lacked_seq })
    }

    pub(super) fn state(&self) -> SessionState {
        self.replay.state()
    }

    /// Whether the record ends with the archive's last event.
    pub(super) fn is_current(&self) -> bool {
        self.recorded_seq == Some(self.archived.last)
    }

    /// Passes on the parts for a server with the events up to `known`, until `take` returns false.
    pub(super) fn each<E: From<String>>(
        self,
        known: Seq,
        mut take: impl FnMut(Part) -> Result<bool, E>,
    ) -> Result<(), E> {
        let SessionParts {
            archived, mut replay, recorded_seq, mut earlier_record, open_run, ..
        } = self;
        let mut pass = |part: Part| -> Result<bool, E> {
            part.restored.check(part.created_at)?;
            part.restored.check_ranges()?;
            take(part)
        };
        // The record stands for its events. Of those, the server's last one is sent for comparison.
        let recorded_seq = recorded_seq.unwrap_or(Seq(0));
        let (first, last) = (known.min(recorded_seq).max(Seq(1)), archived.last);
        let mut splitter =
            Splitter::resuming(replay.state(), first, open_run).unchanged_up_to(last);
        for event in archived.events(first, last) {
            let (seq, json) = event?;
            // A record that no event follows goes with the last part, unless the row is newer.
            let record = earlier_record.take_if(|_| recorded_seq < seq);
            let is_full = record.is_some() || splitter.is_full(json.len());
            if is_full && !pass(splitter.cut().followed_by(record))? {
                return Ok(());
            }
            let at = if recorded_seq < seq { replay.add(seq, &json)? } else { Micros(0) };
            splitter.add(&json, at);
        }
        splitter.set_state(replay.state());
        splitter.finish().into_iter().try_for_each(|part| pass(part).map(drop))
    }
}

/// The state after the record's last event, or before the first event if there is no record. Either
/// has the time of the archive's last event, from which a TTL counts.
fn begin(archived: &ArchivedSession<'_>, recorded: Option<Recorded>) -> Result<Replay, String> {
    let last = archived.last;
    let newest = |known: Seq| (known < last).then(|| archived.event(last)).transpose();
    if let Some(Recorded { mut state, .. }) = recorded {
        let later = archived.state(newest(state.last_seq())?.as_deref())?;
        state.rest.last_at = state.rest.last_at.max(later.rest.last_at);
        return archived.continuing(state);
    }
    let newest = newest(Seq(0))?;
    let messages = match archived.context()? {
        Some(context) => Some(Messages::from_state(context, last)),
        None => newest.as_deref().and_then(Messages::from_last),
    };
    let mut state = archived.state(newest.as_deref())?;
    if let Some(partial) = archived.partial_record() {
        state.take_partial(&partial, last);
    }
    Ok(Replay::new(state, messages))
}
