//! Finds the life that a reader or writer means. Everything that reads or writes in several steps
//! takes a [`Life`], so none of the steps reaches a later session with the same id.

use hyper::header::{HeaderName, HeaderValue};
use model::api::{Reply, SessionRow};
use model::ask::{Ask, Query};
use model::ids::{Micros, SessionId};
use model::life::Life;

use crate::events_page::AsksShards;
use crate::http::api::unexpected;
use crate::http::reply;
use crate::problem::Problem;

const CREATED_AT: HeaderName = HeaderName::from_static("starcite-created-at");

/// The life that a client names, or else the present one. Shards check a named one with each step.
///
/// # Errors
/// The shard's refusal.
pub(crate) async fn find(
    shards: &impl AsksShards,
    session: SessionId,
    created_at: Option<Micros>,
) -> Result<Life, Problem> {
    match created_at {
        Some(created_at) => Ok(Life { session, created_at }),
        None => Ok(row(shards, Query::Session(session).into()).await?.life()),
    }
}

/// Sends a request whose reply is a session's row.
///
/// # Errors
/// The shard's refusal.
pub(crate) async fn row(shards: &impl AsksShards, ask: Ask) -> Result<Box<SessionRow>, Problem> {
    match shards.ask(ask).await? {
        Reply::Session(row) => Ok(row),
        _ => Err(unexpected()),
    }
}

/// Tells a reader which life its response is about, so that it can name it in the next request.
pub(crate) fn named(mut reply: reply::Reply, life: &Life) -> reply::Reply {
    let time = HeaderValue::from_str(&life.created_at.to_string());
    reply.headers_mut().insert(CREATED_AT, time.expect("a time has no control characters"));
    reply
}
