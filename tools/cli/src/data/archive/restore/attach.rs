//! Attaches sessions of a packed archive. The server gets each record and the events that only
//! packs hold. The events of the session's own objects stay in the archive.

use std::sync::atomic::Ordering;

use archive::{Attachment, Packed};
use model::archived::Attach;
use model::ids::{ArchiveId, Micros};
use net::PositionQuery;

use super::Restoring;
use super::copy::is_whole;
use crate::base::failure::Failure;
use crate::data::export_format::{PIECE_BYTES, PIECE_EVENTS, Recorded};
use crate::data::import::Sender;
use crate::operate::ops::Imported;

/// Bytes of one request, unless a single record is longer.
const REQUEST_BYTES: usize = 4 * PIECE_BYTES;

/// The commands of one request.
#[derive(Debug, Default)]
struct Request {
    commands: Vec<(Micros, Attach)>,
    sessions: Vec<Sent>,
    bytes: usize,
}

#[derive(Debug)]
struct Sent {
    session: Attachment,
    /// Whether the command has all events that only packs hold.
    is_complete: bool,
    has_run: bool,
}

impl Restoring<'_> {
    /// Attaches the sessions that the server lacks. Returns those that need a copy of some events.
    pub(super) fn attach(
        &self,
        archive: ArchiveId,
        batch: Vec<Attachment>,
        sender: &mut Sender<'_>,
    ) -> Result<Vec<Attachment>, Failure> {
        let query = |it: &Attachment| PositionQuery {
            session: it.row.id.as_str().to_owned(),
            created_at: None,
        };
        let positions =
            self.target.readable_positions(&batch.iter().map(query).collect::<Vec<_>>())?;
        let (mut request, mut rest) = (Request::default(), Vec::new());
        for (session, position) in batch.into_iter().zip(positions) {
            let recorded = session.packed.as_ref().and_then(|it| Recorded::read(&it.record).ok());
            // The copy reports a record that cannot be read.
            let (Some(packed), Some(Recorded { state, run })) = (&session.packed, recorded) else {
                rest.push(session);
                continue;
            };
            let row = &session.row;
            if self.skips_expired(sender, (row, session.generation), state.expires_at()) {
                continue;
            }
            self.check_fork(row, row.last_seq);
            if position.found.is_some_and(|found| is_whole(&found, &state, row.last_seq)) {
                sender.count_whole(false, row.created_at, run);
                continue;
            }
            let events = position.found.is_none().then(|| first_events(packed)).flatten();
            let Some(events) = events else {
                rest.push(session);
                continue;
            };
            let bytes = packed.record.len() + events.iter().map(|it| it.len()).sum::<usize>();
            if REQUEST_BYTES < request.bytes + bytes {
                self.send(std::mem::take(&mut request), sender, &mut rest)?;
            }
            let is_complete = events.len() == packed.tail.len();
            let command = Attach {
                session: row.id.clone(),
                record: packed.record.clone(),
                generation: session.generation,
                stored: Some((archive, packed.stored)),
                first: packed.stored.seq.next().0,
                events,
                run_wait_seconds: self.run_wait_seconds,
            };
            request.bytes += bytes;
            request.commands.push((row.created_at, command));
            request.sessions.push(Sent { session, is_complete, has_run: run.is_some() });
        }
        self.send(request, sender, &mut rest)?;
        Ok(rest)
    }

    fn send(
        &self,
        request: Request,
        sender: &mut Sender<'_>,
        rest: &mut Vec<Attachment>,
    ) -> Result<(), Failure> {
        let outcomes = self.target.attach(request.commands)?;
        for (sent, outcome) in request.sessions.into_iter().zip(outcomes) {
            match outcome {
                Ok(Imported::New) if sent.is_complete => {
                    sender.count_attached(sent.session.row.last_seq.0);
                    self.attached_runs.fetch_add(u64::from(sent.has_run), Ordering::Relaxed);
                }
                Ok(Imported::Deleted) if !self.target.takes_deleted => sender.count_over(),
                // The copy adds the remaining events, compares a session that has appeared
                // meanwhile, and gives a deleted session events that its erasure will not remove.
                Ok(_) | Err(_) => rest.push(sent.session),
            }
        }
        Ok(())
    }
}

/// The events of packs that fit into one command with the record; `None` if one is no text.
fn first_events(packed: &Packed) -> Option<Vec<Box<str>>> {
    let mut bytes = packed.record.len();
    let fitting = packed.tail.iter().take(PIECE_EVENTS).take_while(|event| {
        bytes += event.json.len();
        bytes <= PIECE_BYTES
    });
    fitting.map(|event| std::str::from_utf8(&event.json).ok().map(Into::into)).collect()
}
