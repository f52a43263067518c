//! Handlers for deleting a session, with or without its forks, and for the receipt.

use http::{Handled, Problem, Request, reply};
use hyper::StatusCode;
use model::call;
use model::error::Code;
use model::ids::SessionId;
use model::life::Life;
use sessions::auth::callers::Pool;
use sessions::deletion::{Reach, delete_forks, delete_session, keeping_forks};
use sessions::{Client, input, render, session};

use crate::operator::Operator;

pub(super) async fn delete(client: &Client<'_>, session: SessionId, request: &Request) -> Handled {
    let params = input::query(request)?;
    let created_at = session::created_at(&params)?;
    let reach = match params.get("forks").map(|value| (value, value.as_str())) {
        None | Some((_, Some("false"))) => None,
        Some((_, Some("true"))) => Some(Reach::Connected),
        Some((_, Some("all"))) => Some(Reach::All),
        Some((value, _)) => {
            let (value, rule) = (value.to_string(), "`true`, `false` or `all`");
            return Err(Problem::field(Code::InvalidParameter, "forks", Some(&value), rule));
        }
    };
    if let Some(reach) = reach {
        delete_forks(client, &session, created_at, reach).await?;
    }
    let deletion = delete_session(client, session, created_at).await?;
    Ok(reply::json(StatusCode::OK, render::deleted(&deletion)))
}

/// What became of the last session with this id that was deleted.
pub(super) async fn read(
    client: &Client<'_>,
    session: SessionId,
    operator: Option<&Operator>,
) -> Handled {
    let deletion = client.ask(call::deletion(session, None)).await?;
    let shared = client.shared;
    let origin = Life { session: deletion.session.clone(), created_at: deletion.created_at };
    let _permit = client.caller.hold(Pool::Lists)?;
    let forks = keeping_forks::find(&shared.gateway, origin).await?.forks;
    let forks: Vec<SessionId> = forks.into_iter().map(|fork| fork.life.session).collect();
    let name = |member| Some(operator?.member_name(&shared.gateway, member));
    Ok(reply::json(StatusCode::OK, render::deletion(&deletion, &forks, name)))
}
