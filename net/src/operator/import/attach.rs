//! Gives a session its record, or creates a session whose events stay in the archive.

use model::archived::Attach;
use model::error::{Code, Refusal};
use model::history::{Restore, RestoreStep};
use model::ids::Micros;
use node::Gateway;

use super::{Imported, is_deleted};
use crate::operator::Operator;

/// # Errors
/// `SessionExists` or `SessionImporting` if the record does not apply to the session that has the
/// id; or why it cannot be applied now.
pub(super) async fn attach(
    gateway: &Gateway,
    operator: &Operator,
    created_at: Micros,
    attach: Box<Attach>,
    takes_deleted: bool,
) -> Result<Imported, Refusal> {
    let leaves_events = attach.stored.is_some();
    if let Some((archive, _)) = attach.stored {
        // Another owner could erase the only copy of the events.
        if !operator.archive.as_ref().is_some_and(|watch| watch.look().owns(archive)) {
            let cause = format_args!("this cluster does not own archive {archive}");
            return Err(Refusal::because(Code::InvalidParameter, cause));
        }
    } else if !takes_deleted && is_deleted(gateway, &attach.session, created_at).await? {
        // It was deleted after its events had arrived, and the record would create it again.
        return Ok(Imported::Deleted);
    }
    let restore = Restore { created_at, step: RestoreStep::Attach(attach), at: 0 };
    match gateway.request(restore).await {
        Ok(_) => Ok(Imported::New),
        Err(refusal) if leaves_events && refusal.code == Code::SessionNotFound => {
            Ok(Imported::Deleted)
        }
        Err(refusal) => Err(refusal),
    }
}
