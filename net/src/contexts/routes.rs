//! The routes of the older APIs: one table, for routing and for the OpenAPI description.

use http::Problem;
use http::params::percent_decode;
use hyper::Method;
use model::context::Kind;
use model::error::Code;
use model::fork::is_keeper;
use model::ids::SessionId;
use model::limits::CONTEXT_ID_BYTES_MAX;
use sessions::route::segments;

/// An operation on one context or conversation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ContextOperation {
    /// `PUT /v1/contexts/:id`
    Put,
    /// `GET /v1/contexts/:id`
    Get,
    /// `DELETE /v1/contexts/:id`
    Delete,
    /// `PATCH /v1/contexts/:id/metadata`
    SetMetadata,
    /// `POST /v1/contexts/:id/messages`
    Append,
    /// `GET /v1/contexts/:id/messages`
    Messages,
    /// `GET /v1/contexts/:id/tail`
    Tail,
    /// `GET /v1/contexts/:id/context`
    Window,
    /// `POST /v1/contexts/:id/compact`
    Compact,
    /// `GET /v1/contexts/:id/stream`, a WebSocket
    Stream,
}

/// Each operation with its method and its path after the id; `true` if conversations have it too.
const OPERATIONS: &[(ContextOperation, &str, &str, bool)] = &[
    (ContextOperation::Put, "PUT", "", true),
    (ContextOperation::Get, "GET", "", true),
    (ContextOperation::Delete, "DELETE", "", true),
    (ContextOperation::SetMetadata, "PATCH", "metadata", false),
    (ContextOperation::Append, "POST", "messages", true),
    (ContextOperation::Messages, "GET", "messages", true),
    (ContextOperation::Tail, "GET", "tail", true),
    (ContextOperation::Window, "GET", "context", false),
    (ContextOperation::Compact, "POST", "compact", false),
    (ContextOperation::Stream, "GET", "stream", false),
];

/// The operations of an API, with their methods and paths after the id.
pub(crate) fn operations(
    kind: Kind,
) -> impl Iterator<Item = (ContextOperation, &'static str, &'static str)> {
    let served =
        OPERATIONS.iter().filter(move |(.., is_shared)| *is_shared || kind == Kind::Context);
    served.map(|(operation, method, place, _)| (*operation, *method, *place))
}

/// The API that a path belongs to; `None` for paths of other APIs.
pub(crate) fn kind(path: &str) -> Option<Kind> {
    let mut segments = segments(path);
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
    let mut segments = segments(path).skip(2);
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
