//! Finds the life that a reader or writer means. Everything that reads or writes in several steps
//! takes a [`Life`], so none of the steps reaches a later session with the same id.

use http::{Problem, reply};
use hyper::header::{HeaderName, HeaderValue};
use model::call;
use model::error::Code;
use model::ids::{Micros, SessionId};
use model::life::Life;
use node::Gateway;

use crate::client::Reader;

const CREATED_AT: HeaderName = HeaderName::from_static("starcite-created-at");

/// The life that a client names, or else the present one. Shards check a named one with each step.
///
/// # Errors
/// The shard's refusal.
pub async fn find(reader: &Reader<'_>, created_at: Option<Micros>) -> Result<Life, Problem> {
    let session = reader.session().clone();
    match resolve(reader.gateway, &session, created_at).await? {
        Some(created_at) => Ok(Life { session, created_at }),
        None => Ok(reader.ask(call::session(session)).await?.life()),
    }
}

/// The exact `created_at` that a client means. A time without microseconds names the life that
/// began in its millisecond. A time that names no life stays as it is.
///
/// # Errors
/// `InvalidParameter` if two lives began in that millisecond, or the shard's refusal.
pub async fn resolve(
    gateway: &Gateway,
    session: &SessionId,
    named: Option<Micros>,
) -> Result<Option<Micros>, Problem> {
    match named.filter(|named| named.is_whole_millisecond()) {
        // The box keeps the futures of all reads small.
        Some(named) => Box::pin(in_millisecond(gateway, session, named)).await.map(Some),
        None => Ok(named),
    }
}

async fn in_millisecond(
    gateway: &Gateway,
    session: &SessionId,
    named: Micros,
) -> Result<Micros, Problem> {
    // Only this query finds contexts and sessions alike.
    let present = call::found(gateway.request(call::redactions(session.clone())).await)?;
    let present = present.map(|receipt| receipt.created_at);
    let deleted = async |created_at| {
        let deletion = gateway.request(call::deletion(session.clone(), created_at)).await;
        call::found(deletion).map(|found| found.map(|deletion| deletion.created_at))
    };
    if present == Some(named) || deleted(Some(named)).await?.is_some() {
        return Ok(named);
    }

    match [present, deleted(None).await?].map(|life| life.filter(|at| named.names(*at))) {
        [Some(present), Some(deleted)] if present != deleted => {
            let cause = "`created_at` lacks its microseconds, and two sessions with this id were \
                         created in that millisecond";
            Err(Problem::because(Code::InvalidParameter, cause))
        }
        [present, deleted] => Ok(present.or(deleted).unwrap_or(named)),
    }
}

/// Tells a reader which life its response is about, so that it can name it in the next request.
pub fn named(mut reply: reply::Reply, created_at: Micros) -> reply::Reply {
    let time = HeaderValue::from_str(&created_at.to_string());
    reply.headers_mut().insert(CREATED_AT, time.expect("a time has no control characters"));
    reply
}
