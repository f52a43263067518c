//! The routes of the older APIs.

use hyper::Method;
use model::context::Kind;
use model::error::Code;
use model::fork::is_keeper;
use model::ids::SessionId;
use model::limits::CONTEXT_ID_BYTES_MAX;

pub(super) use crate::context_routes::ContextOperation;
use crate::context_routes::operations;
use crate::params::percent_decode;
use crate::problem::Problem;

/// The API that a path belongs to; `None` for paths of other APIs.
pub(crate) fn kind(path: &str) -> Option<Kind> {
    let mut segments = path.split('/').filter(|segment| !segment.is_empty());
    match (segments.next(), segments.next()) {
        (Some("v1"), Some("contexts")) => Some(Kind::Context),
        (Some("v1"), Some("conversations")) => Some(Kind::Conversation),
        _ => None,
    }
}

/// Finds the operation and the id. `HEAD` is treated as `GET`.
///
/// # Errors
/// `NotFound`, `MethodNotAllowed`, or `InvalidId`.
pub(super) fn operation(
    kind: Kind,
    method: &Method,
    path: &str,
) -> Result<(ContextOperation, SessionId), Problem> {
    let mut segments = path.split('/').filter(|segment| !segment.is_empty()).skip(2);
    let id = segments.next().ok_or(Code::NotFound)?;
    let below = segments.next().unwrap_or("");
    if segments.next().is_some() {
        return Err(Code::NotFound.into());
    }
    let method = if method == Method::HEAD { &Method::GET } else { method };
    let mut there = operations(kind).filter(|(.., place)| *place == below).peekable();
    there.peek().ok_or(Code::NotFound)?;
    let found = there.find(|(_, name, _)| *name == method.as_str());
    let (operation, ..) = found.ok_or(Code::MethodNotAllowed)?;
    Ok((operation, self::id(id)?))
}

/// The id in a path segment.
fn id(segment: &str) -> Result<SessionId, Problem> {
    let id = percent_decode(segment);
    let id =
        id.filter(|id| id.len() <= CONTEXT_ID_BYTES_MAX && !id.contains('\0') && !is_keeper(id));
    id.and_then(SessionId::new).ok_or_else(|| Code::InvalidId.into())
}
