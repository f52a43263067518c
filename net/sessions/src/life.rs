//! Finds the life that a reader or writer means. Everything that reads or writes in several steps
//! takes a [`Life`], so none of the steps reaches a later session with the same id.

use http::{Problem, reply};
use hyper::header::{HeaderName, HeaderValue};
use model::call;
use model::ids::Micros;
use model::life::Life;

use crate::client::Reader;

const CREATED_AT: HeaderName = HeaderName::from_static("starcite-created-at");

/// The life that a client names, or else the present one. Shards check a named one with each step.
///
/// # Errors
/// The shard's refusal.
pub async fn find(reader: &Reader<'_>, created_at: Option<Micros>) -> Result<Life, Problem> {
    let session = reader.session().clone();
    match created_at {
        Some(created_at) => Ok(Life { session, created_at }),
        None => Ok(reader.ask(call::session(session)).await?.life()),
    }
}

/// Tells a reader which life its response is about, so that it can name it in the next request.
pub fn named(mut reply: reply::Reply, created_at: Micros) -> reply::Reply {
    let time = HeaderValue::from_str(&created_at.to_string());
    reply.headers_mut().insert(CREATED_AT, time.expect("a time has no control characters"));
    reply
}
