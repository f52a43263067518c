//! Handlers for deleting a session, with or without its forks, and for the receipt.

use http::{Handled, Request, params, reply};
use hyper::StatusCode;
use model::call;
use model::error::Code;
use model::ids::SessionId;
use sessions::deletion::{delete_forks, delete_session, receipt};
use sessions::{Client, input, render, session};

use crate::operator::Operator;

pub(super) async fn delete(client: &Client<'_>, session: SessionId, request: &Request) -> Handled {
    let params = input::query(request)?;
    let created_at = session::created_at(&params)?;
    let parse = |text: &str| match text {
        "true" | "all" => Some(true),
        "false" => Some(false),
        _ => None,
    };
    let rule = "`true`, `false` or `all`";
    if params::parsed(&params, "forks", Code::InvalidParameter, rule, parse)? == Some(true) {
        delete_forks(client, &session, created_at).await?;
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
    let name = |member| Some(operator?.member_name(&client.shared.gateway, member));
    Ok(reply::json(StatusCode::OK, receipt::of_deletion(client, &deletion, name).await?))
}
