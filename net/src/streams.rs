//! Durable Streams at `/v1/stream/PATH` and `/streams/PATH`: sessions for clients of that open
//! protocol. A stream is a session whose id is the path; each message is an event.

mod append;
mod create;
mod head;
mod live;
pub(crate) mod message;
pub(crate) mod offset;
pub(crate) mod openapi;
pub(crate) mod read;
pub(crate) mod routes;

use std::time::Duration;

use http::headers::forwarded_scheme;
use http::{Handled, Problem, Reply, body, reply};
use hyper::StatusCode;
use hyper::header::{
    CACHE_CONTROL, HOST, HeaderMap, HeaderName, HeaderValue, RETRY_AFTER, X_CONTENT_TYPE_OPTIONS,
};
use model::api::{List, SessionRow, Visibility};
use model::call;
use model::error::Code;
use model::ids::{Micros, Seq, SessionId};
use model::limits::{BODY_BYTES_MAX, RECORD_BYTES_MAX};
use model::stream::{JSON, StreamAppend, StreamReply};
use node::Gateway;
use sessions::auth::callers::Pool;
use sessions::deletion::{delete_session, stream_tombstone};
use sessions::system::{now, require_clock};
use sessions::{Client, Shared};

use self::offset::Offsets;

const NEXT_OFFSET: HeaderName = HeaderName::from_static("stream-next-offset");
const UP_TO_DATE: HeaderName = HeaderName::from_static("stream-up-to-date");
const CLOSED: HeaderName = HeaderName::from_static("stream-closed");
const RESOURCE_POLICY: HeaderName = HeaderName::from_static("cross-origin-resource-policy");
const TRUE: HeaderValue = HeaderValue::from_static("true");

/// Where streams are; the second is a name that some clients use.
pub(crate) const ROOTS: [&str; 2] = ["/v1/stream", "/streams"];

/// The path below its root, with the first slash; `None` for the paths of other APIs.
pub(crate) fn below_root(path: &str) -> Option<&str> {
    let below = ROOTS.iter().find_map(|root| path.strip_prefix(root))?;
    (1 < below.len() && below.starts_with('/')).then_some(below)
}

/// Whether the protocol reserves a path for subscriptions.
pub(crate) fn is_reserved(path: &str) -> bool {
    let rest = below_root(path).and_then(|below| below.strip_prefix("/__ds"));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// A refusal as clients of this protocol take it.
pub(crate) fn refusal(problem: &Problem) -> Reply {
    let mut reply = reply::problem(problem);
    // They take 403 for the answer to a producer whose successor has begun, and begin an epoch of
    // their own.
    *reply.status_mut() = match problem.code() {
        // Its beginning is still being copied; that passes.
        Code::SessionImporting => {
            reply.headers_mut().insert(RETRY_AFTER, HeaderValue::from(1));
            StatusCode::SERVICE_UNAVAILABLE
        }
        Code::ForbiddenScope | Code::Forbidden => StatusCode::UNAUTHORIZED,
        Code::CallerSuspended => StatusCode::FORBIDDEN,
        code if code.status() == 403 => StatusCode::NOT_FOUND,
        _ => reply.status(),
    };
    reply
}

/// Adds what every answer of this protocol has.
pub(crate) fn complete(reply: &mut Reply) {
    let headers = reply.headers_mut();
    headers.insert(X_CONTENT_TYPE_OPTIONS, const { HeaderValue::from_static("nosniff") });
    headers.insert(RESOURCE_POLICY, const { HeaderValue::from_static("cross-origin") });
}

/// One stream, as a request reaches it.
struct Stream<'a> {
    client: &'a Client<'a>,
    session: SessionId,
}

/// What is at a stream's path.
enum Found {
    Stream(Box<SessionRow>),
    /// It was deleted, and streams that were made from it need the path.
    Needed,
    /// Its time is over, and its leader has not seen that yet.
    Expired,
    Nothing,
}

impl Found {
    /// What the session's row tells, which is never [`Found::Needed`].
    fn of(gateway: &Gateway, row: Result<Box<SessionRow>, Problem>) -> Result<Found, Problem> {
        match row {
            Ok(row) if row.importing => Err(Code::SessionImporting.into()),
            Ok(row) if !is_over(&row) => Ok(Found::Stream(row)),
            Ok(_) => Ok(require_clock(gateway).map(|()| Found::Expired)?),
            Err(problem) if problem.code() == Code::SessionNotFound => Ok(Found::Nothing),
            Err(problem) => Err(problem),
        }
    }
}

impl Stream<'_> {
    async fn row(&self) -> Result<Box<SessionRow>, Problem> {
        match self.find().await? {
            Found::Stream(row) => Ok(row),
            Found::Needed => Err(Code::StreamGone.into()),
            Found::Expired | Found::Nothing => Err(Code::SessionNotFound.into()),
        }
    }

    async fn find(&self) -> Result<Found, Problem> {
        let row = self.client.ask(call::session(self.session.clone())).await;
        let found = Found::of(&self.client.shared.gateway, row)?;
        match found {
            Found::Expired | Found::Nothing if self.is_needed().await? => Ok(Found::Needed),
            found => Ok(found),
        }
    }

    /// Whether the path had a stream, and there is one that was made from it.
    async fn is_needed(&self) -> Result<bool, Problem> {
        if !self.was_deleted().await? {
            return Ok(false);
        }
        let list = List {
            limit: 1,
            visibility: Visibility::All,
            descendants_of: Some(self.session.clone()),
            ..List::default()
        };
        let _permit = self.client.caller.hold(Pool::Lists)?;
        // The path is taken, also by forks of other clients.
        let forks = self.client.shared.gateway.request(list).await?;
        Ok(forks.rows.iter().any(|row| !is_over(row)))
    }

    /// Whether a stream within the caller's reach had the path.
    async fn was_deleted(&self) -> Result<bool, Problem> {
        match self.client.ask(call::deletion(self.session.clone(), None)).await {
            Ok(_) => Ok(true),
            Err(problem) if problem.code() == Code::SessionNotFound => {
                stream_tombstone::is_reached(self.client, &self.session).await
            }
            Err(problem) => Err(problem),
        }
    }

    /// The refusal of an append to a stream that is not there.
    async fn missing(&self, problem: Problem) -> Problem {
        if problem.code() != Code::SessionNotFound {
            return problem;
        }
        match self.is_needed().await {
            Ok(true) => Code::StreamGone.into(),
            Ok(false) => problem,
            Err(problem) => problem,
        }
    }

    async fn send(&self, append: StreamAppend, closes: bool) -> Result<StreamReply, Problem> {
        let command = call::append_to_stream(append, closes);
        if RECORD_BYTES_MAX < command.bytes() {
            return Err(body::too_large(BODY_BYTES_MAX));
        }
        self.client.ask(command).await
    }

    /// An append without messages: it puts off the stream's expiry.
    fn touch(&self) -> StreamAppend {
        StreamAppend {
            session: self.session.clone(),
            content_type: None,
            messages: Vec::new(),
            common: message::common(&self.client.caller.identity),
            producer: None,
            stream_seq: None,
            number: [0; 16],
            at: 0,
        }
    }

    async fn delete(&self) -> Handled {
        let created_at = Some(self.row().await?.created_at);
        delete_session(self.client, self.session.clone(), created_at).await?;
        Ok(reply::nothing())
    }
}

fn content_type(row: &SessionRow) -> &str {
    row.stream.as_ref().map_or(JSON, |stream| &stream.content_type)
}

/// Whether a stream's time is over. Its leader may see that a little later.
fn is_over(row: &SessionRow) -> bool {
    row.expires_at.is_some_and(|end| end <= now())
}

/// Tells how far a stream goes.
fn tell_end(reply: &mut Reply, offsets: Offsets, last: Seq, closed: bool) {
    let headers = reply.headers_mut();
    headers.insert(NEXT_OFFSET, header(&offsets.text(last)));
    if closed {
        headers.insert(CLOSED, TRUE);
    }
}

/// The scheme and host by which a client has reached this server.
pub(crate) fn origin(headers: &HeaderMap, shared: &Shared) -> String {
    let scheme = forwarded_scheme(headers).unwrap_or(shared.server.scheme());
    let host = headers.get(HOST).and_then(|value| value.to_str().ok());
    format!("{scheme}://{}", host.unwrap_or("localhost"))
}

/// A text of digits and the like.
fn header(text: &str) -> HeaderValue {
    HeaderValue::from_str(text).expect("it has no control characters")
}

fn no_store(reply: &mut Reply) {
    reply.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
}

/// The time between a request and a moment.
fn left(until: Micros) -> Duration {
    Duration::from_micros(until.0.saturating_sub(now().0))
}
