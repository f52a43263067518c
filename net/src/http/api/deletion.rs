//! Handlers for deleting a session, with or without its forks, and for the receipt.

use hyper::{Request, StatusCode};
use model::api::{self, List, SessionRow, Visibility};
use model::ask::{Ask, Query};
use model::ending::{Delete, Deletion};
use model::error::Code;
use model::ids::{Micros, SessionId};
use model::limits::LIST_LIMIT_MAX;

use crate::auth::Scope;
use crate::http::api::fork::row;
use crate::http::api::{ClientConnection, input, unexpected};
use crate::http::reply::{self, Reply};
use crate::http::request_body::RequestBody;
use crate::problem::Problem;
use crate::{render, session};

/// Forks that are looked at when a session is deleted with all of them.
const FORKS_MAX: usize = 10_000;

pub(super) async fn delete(
    client: &ClientConnection<'_>,
    session: SessionId,
    request: &Request<RequestBody>,
) -> Result<Reply, Problem> {
    let params = input::query(request)?;
    let created_at = session::created_at(&params)?.map(|time| time.0);
    match params.get("forks").map(|value| (value, value.as_str())) {
        None | Some((_, Some("false"))) => {}
        Some((_, Some("true"))) => {
            // The last ones first, so that a repetition finds those that are left.
            for fork in all_forks_of(client, &session, created_at).await?.into_iter().rev() {
                let (session, created_at) = (fork.id, Some(fork.created_at.0));
                receipt(client, Delete { session, created_at, life: 0, at: 0 }).await?;
            }
        }
        Some((value, _)) => {
            let (value, rule) = (value.to_string(), "`true` or `false`");
            return Err(Problem::field(Code::InvalidParameter, "forks", Some(&value), rule));
        }
    }
    let deletion = receipt(client, Delete { session, created_at, life: 0, at: 0 }).await?;
    Ok(reply::json(StatusCode::OK, render::deleted(&deletion)))
}

/// What became of the last session with this id that was deleted.
pub(super) async fn read(
    client: &ClientConnection<'_>,
    session: SessionId,
) -> Result<Reply, Problem> {
    let deletion = receipt(client, Query::Deletion(session, None)).await?;
    let forks = forks_of(client, &deletion.session, deletion.created_at).await?;
    let forks: Vec<SessionId> = forks.into_iter().map(|fork| fork.id).collect();
    let shared = &client.connection.shared;
    let name = |member| Some(shared.operator.as_ref()?.member_name(&shared.gateway, member));
    Ok(reply::json(StatusCode::OK, render::deletion(&deletion, &forks, name)))
}

async fn receipt(
    client: &ClientConnection<'_>,
    ask: impl Into<Ask>,
) -> Result<Box<Deletion>, Problem> {
    match client.ask(ask).await? {
        api::Reply::Deletion(deletion) => Ok(deletion),
        _ => Err(unexpected()),
    }
}

/// The forks of a session that was created at this time, including those of other clients.
async fn forks_of(
    client: &ClientConnection<'_>,
    session: &SessionId,
    created_at: Micros,
) -> Result<Vec<SessionRow>, Problem> {
    let mut list = List {
        limit: LIST_LIMIT_MAX,
        visibility: Visibility::All,
        forked_from: Some(session.clone()),
        ..List::default()
    };
    let mut forks = Vec::new();
    loop {
        let reply = client.connection.shared.gateway.call(Query::List(list.clone())).await;
        let (rows, more) = match reply {
            api::Reply::Sessions { rows, more, .. } => (rows, more),
            api::Reply::Refused(refusal) => return Err(refusal.into()),
            _ => return Err(Code::RaftUnavailable.into()),
        };
        list.cursor = rows.last().map(|row| row.id.as_str().into());
        let is_fork = |row: &SessionRow| {
            row.forked_from.as_ref().is_some_and(|origin| origin.created_at == created_at)
        };
        forks.extend(rows.into_iter().filter(is_fork));
        if !more || list.cursor.is_none() || FORKS_MAX < forks.len() {
            return Ok(forks);
        }
    }
}

/// A session's forks, their forks, and so on, each after those of which it is a fork. With `created_at` only those of the
/// session that was created then.
///
/// # Errors
/// `ForbiddenSession` if the caller does not reach one of them.
async fn all_forks_of(
    client: &ClientConnection<'_>,
    session: &SessionId,
    created_at: Option<u64>,
) -> Result<Vec<SessionRow>, Problem> {
    let parent = match row(client, Query::Session(session.clone())).await {
        // It is deleted after all its forks, so none is left.
        Err(problem) if problem.code() == Code::SessionNotFound => return Ok(Vec::new()),
        parent => parent?,
    };
    if created_at.is_some_and(|created_at| created_at != parent.created_at.0) {
        return Ok(Vec::new());
    }
    let (mut all, mut looked_at) = (forks_of(client, &parent.id, parent.created_at).await?, 0);
    while let Some(fork) = all.get(looked_at) {
        client.caller.may(Scope::Delete, Some(&fork.id))?;
        if !client.caller.reaches(&fork.creator) {
            let cause = "one of its forks is not the caller's; nothing was deleted";
            return Err(Problem::because(Code::ForbiddenSession, cause));
        }
        if FORKS_MAX < all.len() {
            let cause =
                format_args!("it has more than {FORKS_MAX} forks; delete some of them first");
            return Err(Problem::because(Code::InvalidParameter, cause));
        }
        let more = forks_of(client, &fork.id, fork.created_at).await?;
        all.extend(more);
        looked_at += 1;
    }
    Ok(all)
}
