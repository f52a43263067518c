//! Restores a part of a session: compares what the session has, and adds what it lacks.

use model::call;
use model::error::{Code, Refusal};
use model::history::{Import, Restore, RestoreStep, RestoredPart};
use model::ids::{ArchiveId, Micros};
use node::Gateway;

use super::{Imported, TRIES, compare_events, differs, stored};

/// Creates a session, or continues one of the same life and tenant whose events are the same so
/// far.
///
/// # Errors
/// `SessionExists` if the session has another history; or why the part cannot be added now.
pub(super) async fn restore_part(
    gateway: &Gateway,
    created_at: Micros,
    mut restored: RestoredPart,
) -> Result<Imported, Refusal> {
    // Set once the state machine has refused the part: whether the session was visible before.
    let mut collision = None;
    for _ in 0..TRIES {
        let part = &mut restored.part;
        let found = stored(gateway, part).await?;
        match found {
            None if collision.is_some() => return Err(differs("it is of another kind")),
            None => {}
            Some(stored) => {
                stored.is_made_at(created_at)?;
                compare_events(gateway, part, stored.last).await?;
                let next = stored.last.next().0;
                if next < part.first {
                    return Err(differs(format_args!("it ends with event {}", stored.last)));
                }
                let is_newer = part.made.is_some() && stored.updated_at < restored.updated_at;
                let adds = next < part.next() || (next == part.next() && is_newer);
                if !adds && stored.is_complete {
                    return Ok(Imported::Known);
                }
                if part.next() < next {
                    return skip_earlier_part(gateway, part).await;
                }
                part.events.drain(..usize::try_from(next - part.first).expect("it has so many"));
                part.first = next;
                if collision == Some(true) {
                    // The state machine has decided what a context's record does not show.
                    let other_tenant = || differs("it belongs to another tenant");
                    return if adds { Err(other_tenant()) } else { Ok(Imported::Known) };
                }
            }
        }
        let step = RestoreStep::Part(Box::new(restored.clone()));
        let restore = Restore { created_at, step, at: 0 };
        let Err(refusal) = gateway.request(restore).await else { return Ok(Imported::New) };
        match refusal.code {
            Code::SessionExists => collision = Some(found.is_some()),
            // Another import has added events meanwhile.
            Code::SessionImporting => {}
            _ => return Err(refusal),
        }
    }
    Err(Code::SessionImporting.into())
}

/// Skips a part whose session has the same events, and later ones.
///
/// # Errors
/// `SessionImporting` if the part follows the last event of its source, while the import of a
/// longer source is still open. The part cannot complete that import.
async fn skip_earlier_part(gateway: &Gateway, part: &Import) -> Result<Imported, Refusal> {
    let is_opening = part.first == 1 && part.made.is_some();
    let is_after_events = part.is_last || (part.events.is_empty() && !is_opening);
    if is_after_events {
        // Only an archiver's record shows whether the import of a context is open.
        let record = gateway.request(call::record(ArchiveId(0), part.session.clone())).await?;
        if record.row.importing {
            return Err(Code::SessionImporting.into());
        }
    }
    Ok(Imported::Known)
}
