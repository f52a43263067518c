//! Deletes a session whose record a single node cannot read. Only its archive can say whose it is.

use http::Problem;
use model::call;
use model::command::Principal;
use model::error::{Code, Refusal};
use model::ids::{Micros, Seq, SessionId};
use model::reconcile::{Inventory, KnownSession, Reconcile, Remedy};
use node::Gateway;

use crate::audit::{self, Action, Actor, Entry};
use crate::client::Client;
use crate::system;

/// Whether a single node cannot read a session's record. A remedy takes the record's place then.
///
/// # Errors
/// Why the remedy is not possible.
pub async fn discard(
    gateway: &Gateway,
    session: &SessionId,
    remedy: Option<Remedy>,
) -> Result<bool, Refusal> {
    let step = Reconcile::Damaged(session.clone(), remedy);
    let reply = gateway.reconcile(gateway.shard_of(session.as_str()), step).await;
    Ok(call::found(reply.into_result::<Box<Inventory>>())?.is_some())
}

/// Marks the session as deleted, if its record is damaged and the caller reaches it. Returns
/// whether it has.
pub(super) async fn mark_deleted(
    client: &Client<'_>,
    session: &SessionId,
    created_at: Option<Micros>,
) -> Result<bool, Problem> {
    let gateway = &client.shared.gateway;
    if !discard(gateway, session, None).await? {
        return Ok(false);
    }
    let mut known = None;
    if let Some(archive) = &client.shared.archive {
        let unavailable = |why| Problem::because(Code::ArchiveReadUnavailable, why);
        known = archive.session(session.clone()).await.map_err(unavailable)?;
    }
    if created_at.is_some_and(|at| known.as_ref().is_none_or(|known| !at.names(known.created_at))) {
        return Ok(false);
    }
    let creator = known.as_ref().map(|known| &known.creator);
    if !creator.map_or(client.caller.reaches_all(), |creator| client.caller.reaches(creator)) {
        return Ok(false);
    }
    system::require_clock(gateway)?;
    let known = known.unwrap_or_else(|| {
        let created_at = system::now();
        KnownSession { created_at, generation: 0, creator: Principal::service(), last_seq: Seq(0) }
    });
    let change = Entry::new(Action::SessionDelete, Some(session.as_str())).begin(Actor::of(client));
    let marked =
        discard(gateway, session, Some(Remedy::Delete(known))).await.map_err(Problem::from);
    change.end(audit::outcome(&marked));
    marked
}
