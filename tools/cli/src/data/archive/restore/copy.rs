//! Copies a session's events from the archive to the server, followed by its record.

use std::sync::atomic::Ordering;

use archive::Attachment;
use model::api::SessionRow;
use model::history::RunEvent;
use model::ids::Seq;
use model::limits::ARCHIVE_OBJECT_EVENTS;
use net::FoundSession;

use super::Restoring;
use crate::base::failure::Failure;
use crate::base::output;
use crate::data::archive::parts::SessionParts;
use crate::data::export_format::{ArchivedSession, SessionState};
use crate::data::import::Sender;
use crate::data::shortfall::Shortfall;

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
        let (id, created_at) = (session.row.id.clone(), session.row.created_at);
        // The row of a session in `v1` or PostgreSQL may not count its events.
        let last_seq = session.packed.as_ref().map(|_| session.row.last_seq);
        match self.try_copy(session, sender) {
            Ok(()) => Ok(()),
            Err(Stop::Unreadable(why)) => {
                let last_seq = last_seq.or_else(|| Some(self.source.browser.bounds(&id).ok()??.1));
                sender.sent.shortfalls.push(Shortfall::new(&id, created_at, last_seq, &why));
                self.skip_damaged(&id, &why)
            }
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
        let recorded = archived.recorded().unwrap_or_else(|why| {
            output::note(&format!("session {} is restored without its record: {why}", row.id));
            None
        });
        let parts = SessionParts::new(&archived, recorded)?;
        let (state, is_current) = (parts.state(), parts.is_current());
        if self.skips_expired(sender, (row, archived.generation), state.expires_at()) {
            return Ok(());
        }
        self.check_fork(row, last);
        if let Some(seq) = parts.lacked_seq {
            self.short.fetch_add(1, Ordering::Relaxed);
            let why = format!("the archive has only {last} of its {seq} events");
            sender.sent.shortfalls.push(Shortfall::new(&row.id, row.created_at, Some(seq), &why));
        }
        let found = self.target.find(&row.id, row.created_at)?;
        if found.is_some_and(|found| is_whole(&found, &state, last))
            && (is_current || !may_end_in_run(&archived)?)
        {
            sender.count_whole(false, row.created_at, parts.open_run.filter(|_| is_current));
            return Ok(());
        }
        parts.each(Seq(found.map_or(0, |found| found.last_seq)), |part| Ok(sender.send(part)?))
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
