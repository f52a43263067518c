//! Ends a run that a restored history cuts through, unless something else has its end.

use std::fmt;
use std::sync::Arc;

use model::api::{Event, EventsPage};
use model::call;
use model::error::{Code, Refusal};
use model::history::{CutRun, Restore, RestoreStep, RunEvent};
use model::ids::{Micros, Seq, SessionId};
use model::limits::PAGE_LIMIT_MAX;
use node::Gateway;

use super::{ArchiveLookup, Imported, TRIES};

/// Returns `Known` if the run needs no end: it has one, it is active here, or its session is gone.
///
/// # Errors
/// `SessionImporting` if the run must stay open, with the cause; or why it cannot end now.
pub(super) async fn end_run(
    gateway: &Gateway,
    archive: Option<&Arc<dyn ArchiveLookup>>,
    created_at: Micros,
    mut cut: CutRun,
) -> Result<Imported, Refusal> {
    for _ in 0..TRIES {
        let row = match gateway.request(call::session(cut.session.clone())).await {
            Ok(row) if row.created_at == created_at => row,
            Err(refusal) if refusal.code.status() != 404 => return Err(refusal),
            Ok(_) | Err(_) => return Ok(Imported::Known),
        };
        if row.importing || row.last_seq < cut.last_seq {
            return Err(Code::SessionImporting.into());
        }
        if has_run_event(gateway, &cut.session, cut.last_seq, row.last_seq).await? {
            return Ok(Imported::Known);
        }
        cut.last_seq = row.last_seq;
        if let Some(archive) = archive {
            match archive.session(row.id.clone()).await {
                Ok(None) => {}
                Ok(Some(it)) if it.created_at != row.created_at || it.last_seq <= row.last_seq => {}
                Ok(_) => return Err(stays("the archive has later events: run `archive restore`")),
                Err(why) => return Err(stays(format_args!("the archive cannot be read: {why}"))),
            }
        }
        let restore = Restore { created_at, step: RestoreStep::EndRun(cut.clone()), at: 0 };
        let Err(refusal) = gateway.request(restore).await else {
            return Ok(Imported::New);
        };
        match refusal.code {
            Code::SessionExists | Code::SessionNotFound => return Ok(Imported::Known),
            // A client has appended meanwhile.
            Code::SessionImporting => {}
            _ => return Err(refusal),
        }
    }
    Err(stays("clients keep appending to the session"))
}

/// Whether a run begins or ends after `cursor`, up to `last`.
async fn has_run_event(
    gateway: &Gateway,
    session: &SessionId,
    mut cursor: Seq,
    last: Seq,
) -> Result<bool, Refusal> {
    let is_of_run = |event: &Event| {
        std::str::from_utf8(&event.json).is_ok_and(|json| RunEvent::read(json).is_some())
    };
    while cursor < last {
        let page = EventsPage { session: session.clone(), cursor, limit: PAGE_LIMIT_MAX };
        let events = gateway.request(page).await?.events;
        if events.iter().any(is_of_run) {
            return Ok(true);
        }
        cursor = events.last().ok_or(Code::EventGapDetected)?.seq;
    }
    Ok(false)
}

fn stays(cause: impl fmt::Display) -> Refusal {
    Refusal { message: cause.to_string().into(), ..Code::SessionImporting.into() }
}
