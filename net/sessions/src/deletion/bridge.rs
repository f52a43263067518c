//! Keeps the path from a session to the forks of a deleted fork.
//!
//! A fork names only its own origin. Before a fork with forks is deleted, a hidden session without
//! events takes its place among the forks of its origin. The id of this bridge names the deleted
//! life. The request that deletes the last fork that a bridge leads to deletes the bridge too.
//!
//! No request is there when a fork expires. Such a fork gets its bridge as soon as it has both an
//! expiry and a fork.
//!
//! A bridge stays if the last fork that it leads to expires. Exports of 0.7.0 have no bridges, and
//! neither has a fork whose expiry was set before 0.8.0. The receipts of earlier ancestors then
//! miss the copied forks behind such a fork.

use http::Problem;
use model::api::SessionRow;
use model::ending::Delete;
use model::error::Code;
use model::fork::{BRIDGE_PREFIX, ForkOrigin};
use model::history::{ImportedSession, OptionalFields};
use model::ids::{Micros, Seq, SessionId};
use model::life::Life;

use super::keeping_forks;
use crate::client::Client;
use crate::creation::{SessionBeginning, begin, holder, plain_session};

/// The deleted life that a session is the bridge of.
pub(super) fn bridged(bridge: &SessionId) -> Option<Life> {
    let (created_at, session) = bridge.as_str().strip_prefix(BRIDGE_PREFIX)?.split_once('/')?;
    Some(Life { session: SessionId::new(session)?, created_at: Micros(created_at.parse().ok()?) })
}

fn id(life: &Life) -> SessionId {
    let id = format!("{BRIDGE_PREFIX}{}/{}", life.created_at.0, life.session);
    SessionId::new(id).expect("it has a prefix")
}

/// Prepares a session for a new fork.
///
/// # Errors
/// If the bridge cannot be created, here and below.
pub async fn before_fork(client: &Client<'_>, source: &SessionRow) -> Result<(), Problem> {
    if source.expires_at.is_some() { create(client, source).await } else { Ok(()) }
}

/// Prepares a session for an expiry, if the caller reaches it.
pub async fn before_expiry(client: &Client<'_>, session: &SessionId) -> Result<(), Problem> {
    match holder(client, session).await? {
        Some(row) if client.caller.reaches(&row.creator) => build(client, &row).await,
        Some(_) | None => Ok(()),
    }
}

/// Creates the bridge of a fork that is going to be deleted, unless it has no forks.
pub(super) async fn build(client: &Client<'_>, fork: &SessionRow) -> Result<(), Problem> {
    let gateway = &client.shared.gateway;
    if fork.forked_from.is_some() && keeping_forks::may_exist(gateway, fork.life()).await {
        create(client, fork).await?;
    }
    Ok(())
}

/// Does nothing for a session that is no fork.
async fn create(client: &Client<'_>, fork: &SessionRow) -> Result<(), Problem> {
    let gateway = &client.shared.gateway;
    let Some(origin) = fork.forked_from.as_deref() else {
        return Ok(());
    };
    let made = ImportedSession { hidden: true, ..plain_session(gateway, fork.creator.clone())? };
    let forked_from = Some(ForkOrigin { seq: Seq(0), ..origin.clone() });
    let extras = OptionalFields { forked_from, ..OptionalFields::default() };
    let beginning = SessionBeginning { from: None, more: Vec::new(), extras };
    match begin(&client.as_server(), &id(&fork.life()), made, beginning).await {
        Err(problem) if problem.code() != Code::SessionExists => Err(problem),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Deletes the bridges that led only to a fork that is deleted now, and one that it got in advance.
pub(super) async fn prune(client: &Client<'_>, fork: &SessionRow) -> Result<(), Problem> {
    remove_if_unused(client, fork.life()).await?;
    let mut origin = fork.forked_from.clone();
    while let Some(life) = origin.map(|origin| origin.life())
        && let Some(bridge) = remove_if_unused(client, life).await?
    {
        origin = bridge.forked_from;
    }
    Ok(())
}

/// Deletes the bridge of a fork that has no forks, and returns it.
async fn remove_if_unused(
    client: &Client<'_>,
    fork: Life,
) -> Result<Option<Box<SessionRow>>, Problem> {
    let Some(bridge) = holder(client, &id(&fork)).await? else { return Ok(None) };
    if keeping_forks::may_exist(&client.shared.gateway, fork).await {
        return Ok(None);
    }
    let (session, created_at) = (bridge.id.clone(), Some(bridge.created_at.0));
    client.as_server().ask(Delete { session, created_at, life: 0, at: 0 }).await?;
    Ok(Some(bridge))
}
