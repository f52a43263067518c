//! Imports sessions with their history, one part at a time. Events that a session already has are
//! compared, so an import can be repeated.

mod attach;
pub(super) mod journal;
mod position;
mod restore;
pub(super) mod routes;
mod run_end;

use model::api::{Event, EventsPage};
use model::call;
use model::command::{ArchivedCommand, decode, owned};
use model::error::{Code, Refusal};
use model::history::{Import, Restore, RestoreStep, RunEvent, is_same_event};
use model::ids::{Micros, Seq, SessionId};
use model::limits::PAGE_LIMIT_MAX;
use node::Gateway;

use super::Operator;
pub use position::{FoundSession, Position, PositionQuery};
pub use sessions::shared::archive_lookup::{ArchiveLookup, Lookup, MarkedLife, MarkedRange};

/// The most sessions in one request for their positions, or in one batch of parts.
pub const IMPORT_BATCH_SESSIONS_MAX: usize = 256;
/// How often a part is retried when another import changes the session at the same time.
const TRIES: u32 = 4;

/// Parses the body of a request, which has the form of a command in the Raft log.
///
/// # Errors
/// `InvalidParameter`, with what is wrong.
fn parse(body: &[u8]) -> Result<Restore, Refusal> {
    let invalid = |why: String| Refusal::because(Code::InvalidParameter, why);
    let ArchivedCommand::Restore(restore) = decode(body).map_err(invalid)? else {
        return Err(invalid("it is no command of this release's `starcite import`".to_owned()));
    };
    let restore: Restore = owned(&**restore);

    restore.check().map_err(invalid)?;
    if let Some(restored) = restore.part() {
        restored.check_ranges().map_err(invalid)?;
    }
    Ok(restore)
}

/// What became of a part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Imported {
    New,
    /// All of it was there already.
    Known,
    /// Its session was deleted, and stays so.
    Deleted,
}

/// Adds a part or a record to its session, or ends a run that the import cuts through.
///
/// # Errors
/// `SessionExists` if the session has another history; or why the part cannot be added now.
async fn import(
    gateway: &Gateway,
    operator: &Operator,
    restore: Restore,
    takes_deleted: bool,
) -> Result<Imported, Refusal> {
    let part = restore.part().map(|restored| &restored.part);
    if let Some(Import { session, made: Some(made), .. }) = part
        && !takes_deleted
        && is_deleted(gateway, session, Micros(made.created_at)).await?
    {
        return Ok(Imported::Deleted);
    }
    let Restore { created_at, step, .. } = restore;
    match step {
        RestoreStep::Part(part) => restore::restore_part(gateway, created_at, *part).await,
        RestoreStep::EndRun(cut) => {
            run_end::end_run(gateway, operator.archive_lookup.as_ref(), created_at, cut).await
        }
        RestoreStep::Attach(step) => {
            attach::attach(gateway, operator, created_at, step, takes_deleted).await
        }
    }
}

/// Whether the session that was created then was deleted, and did not come back since.
async fn is_deleted(
    gateway: &Gateway,
    session: &SessionId,
    created_at: Micros,
) -> Result<bool, Refusal> {
    let deletion = gateway.request(call::deletion(session.clone(), Some(created_at))).await;
    if call::found(deletion)?.is_none() {
        return Ok(false);
    }
    let row = call::found(gateway.request(call::session(session.clone())).await)?;
    Ok(row.is_none_or(|row| row.created_at != created_at))
}

/// What a request can see of the session that a part belongs to.
#[derive(Debug, Clone, Copy)]
struct Stored {
    created_at: Micros,
    updated_at: Micros,
    last: Seq,
    /// Whether its import is known to be over. The record of a context does not show that.
    is_complete: bool,
}

impl Stored {
    fn is_made_at(self, created_at: Micros) -> Result<(), Refusal> {
        if self.created_at == created_at {
            return Ok(());
        }
        Err(differs(format_args!("it was made at {}", self.created_at)))
    }
}

/// `None` if no session of the part's kind has its id.
async fn stored(gateway: &Gateway, part: &Import) -> Result<Option<Stored>, Refusal> {
    let id = part.session.clone();
    let found = if let Some(kind) = part.kind {
        let record = gateway.request(call::context_record(kind, id)).await;
        record.map(|it| (it.created_at, it.updated_at, it.last_seq, false))
    } else {
        let row = gateway.request(call::session(id)).await;
        row.map(|it| (it.created_at, it.updated_at, it.last_seq, !it.importing))
    };
    let (created_at, updated_at, last, is_complete) = match found {
        Ok(found) => found,
        Err(refusal) if refusal.code.status() == 404 => return Ok(None),
        Err(refusal) => return Err(refusal),
    };
    Ok(Some(Stored { created_at, updated_at, last, is_complete }))
}

/// Compares the events of a part with those of its session, which ends with `last`.
async fn compare_events(gateway: &Gateway, part: &Import, last: Seq) -> Result<(), Refusal> {
    let id = &part.session;
    let mut wanted = (part.first..=last.0).zip(&part.events).peekable();
    while let Some((next, _)) = wanted.peek() {
        let page = EventsPage { session: id.clone(), cursor: Seq(next - 1), limit: PAGE_LIMIT_MAX };
        let events = gateway.request(call::events(part.kind, page)).await?.events;
        if events.is_empty() {
            return Err(Code::EventGapDetected.into());
        }
        for (place, Event { seq, json, .. }) in events.iter().enumerate() {
            let Some((_, given)) = wanted.next() else { break };
            let own = std::str::from_utf8(json).unwrap_or_default();
            if !is_same_event(own, given) {
                return Err(another_event(*seq, &events[place..]));
            }
        }
    }
    Ok(())
}

/// The refusal for the first of `events`, which differs from the part's.
fn another_event(seq: Seq, events: &[Event]) -> Refusal {
    let is_lost = |event: &Event| {
        let json = std::str::from_utf8(&event.json).unwrap_or_default();
        matches!(RunEvent::read(json), Some(RunEvent::Ended(_)))
            && json.contains("\"status\":\"lost\"")
    };
    // `on_lost` comes before the end.
    if events.iter().take(2).any(is_lost) {
        return differs(format_args!(
            "event {seq} is another one: a run ended there as lost. To replace the session by the \
             longer history, export that to a file, delete the session, and use `import --deleted`"
        ));
    }
    differs(format_args!("event {seq} is another one"))
}

fn differs(how: impl std::fmt::Display) -> Refusal {
    Refusal::because(Code::SessionExists, format_args!("with another history, {how}"))
}
