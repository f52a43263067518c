//! Deletes a session, and the forks that keep its events. [`redaction`] erases single events.

pub mod bridge;
pub mod damaged;
pub mod keeping_forks;
pub mod receipt;
pub mod redaction;
pub mod stream_tombstone;

use http::Problem;
use model::call;
use model::ending::{Delete, Deletion};
use model::error::Code;
use model::ids::{Micros, SessionId};
use model::life::Life;

use crate::audit::{self, Action, Actor, Entry};
use crate::auth::Scope;
use crate::client::Client;
use crate::creation::holder;
use crate::deletion::keeping_forks::{FORKS_MAX, KeepingFork};
use crate::life::resolve;

/// Deletes all forks that the receipt of a session would name.
pub async fn delete_forks(
    client: &Client<'_>,
    session: &SessionId,
    created_at: Option<Micros>,
) -> Result<(), Problem> {
    // The last ones first, so that a repetition finds those that are left.
    let forks = forks_to_delete(client, session, created_at).await?;
    for KeepingFork { life, .. } in forks.into_iter().rev() {
        delete_one(client, life.session, Some(life.created_at), Some(session)).await?;
    }
    Ok(())
}

/// Deletes one session, for any API. A failure of its bridge does not keep it from being deleted:
/// a node that is full must still take deletions.
///
/// # Errors
/// The shard's refusal.
pub async fn delete_session(
    client: &Client<'_>,
    session: SessionId,
    created_at: Option<Micros>,
) -> Result<Box<Deletion>, Problem> {
    delete_one(client, session, created_at, None).await
}

/// `with` is the session that the request names, if this one is deleted as its fork.
async fn delete_one(
    client: &Client<'_>,
    session: SessionId,
    created_at: Option<Micros>,
    with: Option<&SessionId>,
) -> Result<Box<Deletion>, Problem> {
    let row = match holder(client, &session).await {
        Err(problem) if problem.code() == Code::ArchiveReadUnavailable => {
            if !damaged::mark_deleted(client, &session, created_at).await? {
                return Err(problem);
            }
            None
        }
        row => row?,
    };
    let created_at = resolve(&client.shared.gateway, &session, created_at).await?;
    let row = row.filter(|row| {
        created_at.is_none_or(|at| at == row.created_at) && client.caller.reaches(&row.creator)
    });
    if let Some(stream) = row.as_ref().filter(|row| row.stream.is_some())
        && let Err(problem) = stream_tombstone::write(client, stream).await
    {
        let (session, cause) = (session.as_str(), problem.code().name());
        tracing::warn!(session, cause, "a restore will forget that this stream had forks");
    }
    let fork = row.filter(|row| row.forked_from.is_some());
    if let Some(fork) = &fork
        && let Err(problem) = bridge::build(client, fork).await
    {
        let (session, cause) = (session.as_str(), problem.code().name());
        tracing::warn!(session, cause, "receipts of this fork's origin may miss its copied forks");
    }
    let created_at = created_at.map(|time| time.0);
    let entry = Entry::new(Action::SessionDelete, Some(session.as_str()));
    let mut change =
        Entry { deleted_with: with.map(SessionId::to_string), ..entry }.begin(Actor::of(client));
    let deletion = client.ask(Delete { session, created_at, life: 0, at: 0 }).await;
    if let Ok(deletion) = &deletion {
        change.entry.tenant = Some(deletion.creator.tenant_id.to_string());
        change.entry.created_at = Some(deletion.created_at.to_string());
    }
    change.end(audit::outcome(&deletion));
    let deletion = deletion?;
    if let Some(fork) = &fork {
        // A bridge that stays holds no text.
        let _ = bridge::prune(client, fork).await;
    }
    Ok(deletion)
}

/// The forks that keep events of a session, each after the one through which it was found. With
/// `created_at` only those of the session that was created then.
///
/// # Errors
/// `ForbiddenSession` if the caller does not reach one of them.
async fn forks_to_delete(
    client: &Client<'_>,
    session: &SessionId,
    created_at: Option<Micros>,
) -> Result<Vec<KeepingFork>, Problem> {
    let Some(origin) = life(client, session, created_at).await? else { return Ok(Vec::new()) };
    let found = keeping_forks::find(&client.shared.gateway, origin).await?;
    check_rights(client, &found.forks, found.has_more, "deleted")?;
    Ok(found.forks)
}

/// Checks that the caller may erase text of these forks, and that the search has found all forks.
fn check_rights<'a>(
    client: &Client<'_>,
    forks: impl IntoIterator<Item = &'a KeepingFork>,
    has_more: bool,
    verb: &str,
) -> Result<(), Problem> {
    for fork in forks {
        client.caller.may(Scope::Delete, Some(&fork.life.session))?;
        if !client.caller.reaches(&fork.creator) {
            let cause = format_args!("one of its forks is not the caller's; nothing was {verb}");
            return Err(Problem::because(Code::ForbiddenSession, cause));
        }
    }
    if has_more {
        let cause = format_args!("it has more than {FORKS_MAX} forks; delete some of them first");
        return Err(Problem::because(Code::InvalidParameter, cause));
    }
    Ok(())
}

/// The session that a deletion is about. It may have expired or been deleted before its forks.
async fn life(
    client: &Client<'_>,
    session: &SessionId,
    created_at: Option<Micros>,
) -> Result<Option<Life>, Problem> {
    let created_at = resolve(&client.shared.gateway, session, created_at).await?;
    match client.ask(call::session(session.clone())).await {
        Ok(row) if created_at.is_none_or(|at| at == row.created_at) => return Ok(Some(row.life())),
        Err(problem) if problem.code() != Code::SessionNotFound => return Err(problem),
        Ok(_) | Err(_) => {}
    }
    match client.ask(call::deletion(session.clone(), created_at)).await {
        Ok(deletion) => {
            Ok(Some(Life { session: deletion.session, created_at: deletion.created_at }))
        }
        Err(problem) if problem.code() == Code::SessionNotFound => Ok(None),
        Err(problem) => Err(problem),
    }
}
