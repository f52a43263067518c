//! Copies a session's events from the archive to the server, followed by its record.

use std::sync::atomic::Ordering;

use archive::Attachment;
use model::api::SessionRow;
use model::history::RunEvent;
use model::ids::{Micros, Seq};
use model::limits::ARCHIVE_OBJECT_EVENTS;
use net::FoundSession;

use super::Restoring;
use crate::base::failure::Failure;
use crate::base::output;
use crate::data::archive::messages::Messages;
use crate::data::export_format::{ArchivedSession, Recorded, Replay, SessionState, now};
use crate::data::import::{Sender, Splitter};

/// A record that later events follow is applied only if it lets the session live this much longer.
const EXPIRY_MARGIN_MICROS: u64 = 60 * 60 * 1_000_000;

/// Why a copy ends early.
#[derive(Debug)]
enum Stop {
    /// The archive cannot give back this session.
    Unreadable(String),
    Failed(Failure),
}

impl From<String> for Stop {
    fn from(why: String) -> Stop {
        Stop::Unreadable(why)
    }
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Stop {
        Stop::Failed(failure)
    }
}

impl Restoring<'_> {
    pub(super) fn copy(&self, session: Attachment, sender: &mut Sender<'_>) -> Result<(), Failure> {
        let id = session.row.id.clone();
        match self.try_copy(session, sender) {
            Ok(()) => Ok(()),
            Err(Stop::Unreadable(why)) => self.skip_damaged(&id, &why),
            Err(Stop::Failed(failure)) => Err(failure),
        }
    }

    /// Notes a fork of which the archive has only the events up to `last`.
    pub(super) fn check_fork(&self, row: &SessionRow, last: Seq) {
        if row.forked_from.as_ref().is_some_and(|origin| last < origin.seq) {
            self.has_partial_fork.store(true, Ordering::Relaxed);
        }
    }

    fn try_copy(&self, session: Attachment, sender: &mut Sender<'_>) -> Result<(), Stop> {
        let archived = ArchivedSession::open(&self.source.browser, session)?;
        let (row, last) = (&archived.row, archived.last);
        let mut recorded = archived.recorded().unwrap_or_else(|why| {
            output::note(&format!("session {} is restored without its record: {why}", row.id));
            None
        });
        let is_short = recorded.take_if(|it| last < it.state.last_seq()).is_some();
        let recorded_seq = recorded.as_ref().map(|it| it.state.last_seq());
        let is_current = recorded_seq == Some(last);
        let lives_on = |it: &&Recorded| {
            it.state.expires_at().is_none_or(|at| now().0 + EXPIRY_MARGIN_MICROS < at.0)
        };
        let earlier_record = recorded.as_ref().filter(lives_on);
        let mut earlier_record = earlier_record.and_then(|it| it.state.record.clone());
        let open_run = recorded.as_ref().and_then(|it| it.run.clone());
        let mut replay = begin(&archived, recorded)?;
        let state = replay.state();
        if sender.skips_expired(&row.id, state.expires_at()) {
            return Ok(());
        }
        self.check_fork(row, last);
        self.short.fetch_add(u64::from(is_short), Ordering::Relaxed);
        let found = self.target.find(&row.id, row.created_at)?;
        if found.is_some_and(|found| is_whole(&found, &state, last))
            && (is_current || !may_end_in_run(&archived)?)
        {
            sender.count_whole(false, row.created_at, open_run.filter(|_| is_current));
            return Ok(());
        }
        // The record stands for its events. Of those, the server's last one is sent for comparison.
        let recorded_seq = recorded_seq.unwrap_or(Seq(0));
        let first = Seq(found.map_or(0, |found| found.last_seq)).min(recorded_seq).max(Seq(1));
        let mut splitter = Splitter::resuming(state, first, open_run).unchanged_up_to(last);
        for event in archived.events(first, last) {
            let (seq, json) = event?;
            // A record that no event follows goes with the last part, unless the row is newer.
            let record = earlier_record.take_if(|_| recorded_seq < seq);
            let is_full = record.is_some() || splitter.is_full(json.len());
            if is_full && !sender.send(splitter.cut().followed_by(record))? {
                return Ok(());
            }
            let at = if recorded_seq < seq { replay.add(seq, &json)? } else { Micros(0) };
            splitter.add(&json, at);
        }
        splitter.set_state(replay.state());
        for part in splitter.finish() {
            sender.send(part)?;
        }
        Ok(())
    }
}

/// Whether the server has a session up to `last`, and no older row. Each event has its time, so the
/// time of the last event stands for the history.
pub(super) fn is_whole(found: &FoundSession, state: &SessionState, last: Seq) -> bool {
    let (made, last_at) = (state.made(), (Seq(0) < last).then_some(state.rest.last_at));
    !found.is_importing
        && (found.created_at, found.last_seq, found.last_event_at)
            == (made.created_at, last.0, last_at)
        && made.updated_at <= found.updated_at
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
    Ok(Replay::new(archived.state(newest.as_deref())?, messages))
}

/// Whether the newest events belong to a run that does not end among them. An interrupted restore
/// has not ended that run.
fn may_end_in_run(archived: &ArchivedSession<'_>) -> Result<bool, String> {
    let first = Seq(archived.last.0.saturating_sub(ARCHIVE_OBJECT_EVENTS)).next();
    archived.events(first, archived.last).try_fold(false, |is_open, event| {
        let (_, json) = event?;
        Ok(match RunEvent::read(&json) {
            Some(event) => matches!(event, RunEvent::Started { .. }),
            None => is_open || json.contains("\"starcite_run\""),
        })
    })
}
