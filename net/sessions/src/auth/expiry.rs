//! Changes of an expiry by users and agents that lack `session:delete`. Setting or shortening an
//! expiry amounts to deleting, so they may do it only to sessions that they created. They may
//! extend any expiry that they reach, or remove it.
//!
//! The decision needs the session's row. The shard then refuses the change unless the session still
//! has the life, the creator and, for an extension, the version that the decision was based on.

use model::api::SessionRow;
use model::command::legacy::PatchView;
use model::command::{Command, PatchRemoving};
use model::error::{Code, Refusal};
use model::expiry::Expiry;
use model::fence::Fence;
use model::ids::Micros;
use model::request::Query;
use node::Gateway;

use super::{Caller, created_by};
use crate::system;

/// How often an extension is tried while other requests change the session.
const ATTEMPTS_MAX: usize = 16;

pub(super) fn is_set_by(command: &Command) -> bool {
    command.patch().is_some_and(|change| change.expiry.flatten().is_some())
}

/// Sends a patch that names an expiry, if the caller may make it.
pub(super) async fn change(
    caller: &Caller,
    gateway: &Gateway,
    fence: &Fence,
    change: &Command,
) -> Result<Box<SessionRow>, Refusal> {
    let PatchView { patch, keys, expiry } = change.patch().expect("it is a patch");
    let expected = patch.expected_version;
    for _ in 0..ATTEMPTS_MAX {
        let query = Query::Session(change.session().clone());
        let row: Box<SessionRow> =
            caller.reach(gateway, fence, query.into()).await.into_result()?;
        let mut checked = PatchRemoving { patch: patch.clone(), keys: keys.to_vec(), expiry };
        if row.creator != caller.identity.principal {
            if shortens(&row, expiry.flatten(), system::now()) {
                let cause = "setting or shortening the expiry of a session that another principal \
                             created needs session:delete";
                return Err(Refusal::because(Code::ForbiddenScope, cause));
            }
            if let Some(expected) = expected.filter(|expected| *expected != row.version) {
                return Err(Refusal::expected_version(expected, row.version));
            }
            checked.patch.expected_version = Some(row.version);
        }
        let narrowed = created_by(&row.creator);
        match caller.reach(gateway, &narrowed, row.life().ask(checked)).await.into_result() {
            Err(refusal) if refusal.code == Code::ExpectedVersionConflict && expected.is_none() => {
            }
            reply => return reply,
        }
    }
    Err(Refusal::because(Code::RaftUnavailable, "other requests keep changing the session"))
}

/// Whether the session can end earlier with this expiry than with its present one.
fn shortens(row: &SessionRow, expiry: Option<Expiry>, now: Micros) -> bool {
    let Some(expiry) = expiry else { return false };
    // The expiry of a session that is being copied only removes a copy that is never completed.
    let Some(end) = row.expires_at.filter(|_| !row.importing) else { return true };
    match (row.ttl_seconds, expiry) {
        (Some(present), Expiry::After(seconds)) => seconds < present,
        // Events can postpone the present end beyond any fixed time.
        (Some(_), Expiry::At(_)) => true,
        (None, Expiry::After(seconds)) => now.0 + u64::from(seconds) * 1_000_000 < end.0,
        (None, Expiry::At(time)) => time < end,
    }
}
