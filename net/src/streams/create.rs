//! Makes a stream: anew, or from another one.

use std::time::Duration;

use http::{Handled, Problem, Request};
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, LOCATION};
use hyper::{Method, StatusCode};
use model::api::SessionRow;
use model::error::Code;
use model::history::OptionalFields;
use model::ids::{Seq, SessionId};
use model::limits::STREAM_ANCESTORS_MAX;
use model::stream::{StreamFork, StreamSettings};
use runtime::rt;
use sessions::audit::{Action, Actor, Entry};
use sessions::client::Reader;
use sessions::creation::{SessionBeginning, begin, plain_session};
use sessions::events_page::{PageRequest, Place};
use sessions::{Scope, View, audit};

use super::head::{self, describe};
use super::message::{self, Kind, common, events};
use super::offset::{self, Offset, Position};
use super::{Found, Stream, content_type, origin};

const FORKED_FROM: HeaderName = HeaderName::from_static("stream-forked-from");
const FORK_OFFSET: HeaderName = HeaderName::from_static("stream-fork-offset");
const FORK_SUB_OFFSET: HeaderName = HeaderName::from_static("stream-fork-sub-offset");
/// What a stream holds whose request does not say it.
const BYTES: &str = "application/octet-stream";

/// How often the end of a stream is waited for that has expired, and for how long each time.
const ENDS_LOOKED_AT: usize = 40;
const ENDS_PAUSE: Duration = Duration::from_millis(50);

/// What a request says about the beginning of a fork.
struct Beginning {
    source: SessionId,
    /// `None` for the present end of the source.
    offset: Option<Position>,
    /// Messages of a JSON stream, or bytes of the next message, after the offset.
    further: u64,
}

impl Beginning {
    fn read(headers: &HeaderMap) -> Result<Option<Beginning>, Problem> {
        let wrong = |name: &HeaderName, value, rule| {
            Problem::field(Code::InvalidParameter, name.as_str(), value, rule)
        };
        let source = head::text(headers, &FORKED_FROM)?;
        let offset = head::text(headers, &FORK_OFFSET)?;
        let further = head::text(headers, &FORK_SUB_OFFSET)?;
        let Some(path) = source else {
            return match (offset, further) {
                (None, None) => Ok(None),
                _ => Err(wrong(&FORKED_FROM, None, "given with the offset of a fork")),
            };
        };
        let source = super::routes::find(&Method::GET, path)
            .and_then(|route| route.session())
            .map_err(|_| wrong(&FORKED_FROM, Some(path), "the path of a stream"))?;
        let offset = match offset {
            None => None,
            Some(text) => match offset::parse(text) {
                Ok(Offset::After(position)) => Some(position),
                _ => return Err(wrong(&FORK_OFFSET, Some(text), "an offset of the source")),
            },
        };
        let further = match further {
            None => 0,
            Some(text) => head::digits(text).ok_or_else(|| {
                wrong(&FORK_SUB_OFFSET, Some(text), "an integer without sign and leading zeros")
            })?,
        };
        Ok(Some(Beginning { source, offset, further }))
    }
}

/// The source of a fork, and how much of it the fork has.
struct Source {
    row: Box<SessionRow>,
    fork: StreamFork,
    /// The bytes that the fork has of the message after `fork.seq`.
    part: Vec<u8>,
}

impl Stream<'_> {
    /// Answers `PUT`: makes the stream, or confirms that it is there with the same settings.
    pub(super) async fn create(&self, request: Request) -> Handled {
        let headers = request.headers().clone();
        let path = request.uri().path().to_owned();
        let expiry = head::expiry(&headers)?;
        let closed = head::closes(&headers);
        let beginning = Beginning::read(&headers)?;
        let given = head::text(&headers, &CONTENT_TYPE)?.filter(|given| !given.is_empty());
        let body = self.body(&headers, request.into_body()).await?;
        let found = match self.find().await? {
            Found::Needed => return Err(Code::StreamNeeded.into()),
            Found::Stream(row) => Some(row),
            Found::Nothing => None,
            Found::Expired => {
                self.wait_for_end().await?;
                None
            }
        };
        let source = match &beginning {
            Some(beginning) => Some(self.source(beginning).await?),
            None => None,
        };
        let own = source.as_ref().map_or(BYTES, |source| content_type(&source.row));
        let kind = given.unwrap_or(own);
        if source.is_some() && !is_same_type(kind, own) {
            return Err(Code::ContentTypeConflict.into());
        }
        let confirm = |row: &SessionRow| {
            // A fork that names no lifetime has the source's.
            let is_any_lifetime = source.is_some() && expiry.is_none();
            let is_same = is_same_type(content_type(row), kind)
                && row.closed == closed
                && (is_any_lifetime || expiry == head::expiry_of(row))
                && is_same_fork(row, source.as_ref(), &beginning);
            if is_same { Ok(describe(StatusCode::OK, row)) } else { Err(Code::StreamExists.into()) }
        };
        if let Some(row) = found {
            return confirm(&row);
        }
        self.client.caller.may_create(&self.session)?;
        let expiry = expiry.or_else(|| head::expiry_of(&source.as_ref()?.row));
        let mut messages = Vec::new();
        if let Some(source) = source.as_ref().filter(|source| !source.part.is_empty()) {
            messages.push(message::of_bytes(Kind::of(kind), &source.part));
        }
        if !body.is_empty() {
            messages.extend(events(Kind::of(kind), &body)?);
        }
        let common = common(&self.client.caller.identity);
        let messages = messages.iter().map(|event| [event, ",", &common].concat().into()).collect();
        let fork = source.as_ref().map(|source| source.fork.clone());
        let stream = StreamSettings { content_type: kind.into(), fork };
        let extras =
            OptionalFields { closed, expiry, stream: Some(stream), ..OptionalFields::default() };
        let from = source.as_ref().map(|source| (source.row.life(), source.fork.seq));
        let contents = SessionBeginning { from, more: messages, extras };
        let creator = self.client.caller.identity.principal.clone();
        let session = plain_session(&self.client.shared.gateway, creator)?;
        let row = match begin(self.client, &self.session, session, contents).await {
            // Another request was quicker.
            Err(problem) if problem.code() == Code::SessionExists => {
                return match self.find().await? {
                    Found::Stream(row) => confirm(&row),
                    _ => Err(Code::StreamExists.into()),
                };
            }
            row => row?,
        };
        self.client.meters().created();
        let mut reply = describe(StatusCode::CREATED, &row);
        let location = origin(&headers, self.client.shared) + &path;
        if let Ok(location) = HeaderValue::from_bytes(location.as_bytes()) {
            reply.headers_mut().insert(LOCATION, location);
        }
        Ok(reply)
    }

    /// Waits until the path of a stream is free whose time is over: the clocks of most nodes decide
    /// that.
    async fn wait_for_end(&self) -> Result<(), Problem> {
        for _ in 0..ENDS_LOOKED_AT {
            rt::sleep(ENDS_PAUSE).await;
            if !matches!(self.find().await?, Found::Expired) {
                return Ok(());
            }
        }
        Err(Code::StreamExists.into())
    }

    /// Looks at the source of a fork.
    async fn source(&self, beginning: &Beginning) -> Result<Source, Problem> {
        let Beginning { source, offset, further } = beginning;
        let stream = Stream { client: self.client, session: source.clone() };
        let row = match self.client.caller.may(Scope::Read, Some(source)) {
            Ok(()) => stream.row().await.map_err(conflict),
            Err(problem) => Err(problem),
        };
        audit::answered(audit::outcome(&row), || {
            let entry = Entry::new(Action::SessionFork, Some(self.session.as_str()));
            (Actor::of(self.client), Entry { fork_of: Some(source.to_string()), ..entry })
        });
        let row = row?;
        let wrong = |cause: &str| Problem::because(Code::InvalidParameter, cause);
        let offset = offset.map_or(Ok(Some(row.last_seq)), |offset| offset.within(&row))?;
        let offset =
            offset.ok_or_else(|| wrong("`Stream-Fork-Offset` is beyond the end of the source"))?;
        let mut ancestors = vec![source.clone()];
        let before = row.stream.iter().filter_map(|stream| stream.fork.as_ref());
        ancestors.extend(before.flat_map(|fork| fork.ancestors.iter().cloned()));
        ancestors.truncate(STREAM_ANCESTORS_MAX);
        let beyond = "`Stream-Fork-Sub-Offset` is beyond what follows the offset";
        if *further == 0 || Kind::of(content_type(&row)) == Kind::Json {
            let seq = Seq(offset.0.saturating_add(*further));
            if row.last_seq < seq {
                return Err(wrong(beyond));
            }
            let fork = StreamFork { ancestors, seq, part: 0 };
            return Ok(Source { row, fork, part: Vec::new() });
        }
        let page = PageRequest {
            life: row.life(),
            place: Place::After(offset),
            limit: 1,
            view: View::default(),
        };
        let page = page.read(&Reader::new(self.client, row.id.clone())).await?;
        let message = page.events.first().and_then(message::of_event).unwrap_or_default();
        let bytes = usize::try_from(*further).ok().filter(|bytes| *bytes <= message.len());
        let bytes = bytes.ok_or_else(|| wrong(beyond))?;
        let part = message[..bytes].to_vec();
        Ok(Source { row, fork: StreamFork { ancestors, seq: offset, part: *further }, part })
    }
}

/// A path that a deleted stream's forks need can't be used: for `PUT` that is a conflict.
fn conflict(problem: Problem) -> Problem {
    if problem.code() == Code::StreamGone { Code::StreamNeeded.into() } else { problem }
}

fn is_same_type(one: &str, other: &str) -> bool {
    let bare = |text: &str| text.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    bare(one) == bare(other)
}

/// Whether a stream begins as a request wants it. A request that names no offset takes any.
fn is_same_fork(row: &SessionRow, source: Option<&Source>, beginning: &Option<Beginning>) -> bool {
    let own = row.stream.as_ref().and_then(|stream| stream.fork.as_ref());
    match (own, source) {
        (None, None) => true,
        (Some(own), Some(source)) => {
            let is_open = beginning.as_ref().is_some_and(|it| it.offset.is_none());
            own.ancestors.first() == source.fork.ancestors.first()
                && (is_open || (own.seq, own.part) == (source.fork.seq, source.fork.part))
        }
        _ => false,
    }
}
