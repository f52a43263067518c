//! Reads a stream: at once, as soon as there is something new, or as events.

pub(crate) mod steps;

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use http::params::percent_decode;
use http::reply::{self, conditional};
use http::{Handled, Problem, Reply, Request};
use hyper::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, HeaderName, HeaderValue, VARY};
use model::api::{Event, SessionRow};
use model::error::Code;
use model::limits::STREAM_POLL_SECONDS;
use node::{Confirmation, Tail};
use serde::{Deserialize, Serialize};
use sessions::client::{Outcome, Reader};
use sessions::events_page::Pacer;
use steps::{StreamRequest, Summary};

use super::live::MessageStream;
use super::message::{Kind, joined, of_event};
use super::offset::{self, Offset, Offsets, Position, next_cursor};
use super::{CLOSED, Stream, TRUE, UP_TO_DATE, content_type, header, left, no_store, tell_end};

const CURSOR: HeaderName = HeaderName::from_static("stream-cursor");

/// How a client wants to learn of new messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Live {
    No,
    LongPoll,
    Events,
}

/// What the query of a read says.
struct Query {
    offset: Option<Offset>,
    live: Live,
    cursor: Option<String>,
}

impl Query {
    fn read(query: &str) -> Result<Query, Problem> {
        let mut read = Query { offset: None, live: Live::No, cursor: None };
        for pair in query.split('&') {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let value = percent_decode(value).unwrap_or_default();
            match name {
                "offset" if read.offset.is_some() => {
                    let cause = "`offset` is given twice";
                    return Err(Problem::because(Code::InvalidCursor, cause));
                }
                "offset" => read.offset = Some(offset::parse(&value)?),
                "live" => {
                    read.live = match &*value {
                        "long-poll" => Live::LongPoll,
                        "sse" => Live::Events,
                        other => {
                            let rule = "`long-poll` or `sse`";
                            let (code, name) = (Code::InvalidParameter, "live");
                            return Err(Problem::field(code, name, Some(other), rule));
                        }
                    }
                }
                "cursor" => read.cursor = Some(value.into_owned()),
                _ => {}
            }
        }
        if read.live != Live::No && read.offset.is_none() {
            let rule = "given with `live`";
            return Err(Problem::field(Code::InvalidCursor, "offset", None, rule));
        }
        Ok(read)
    }
}

impl Stream<'_> {
    pub(super) async fn read(&self, request: &Request) -> Handled {
        let query = Query::read(request.uri().query().unwrap_or_default())?;
        let offset = query.offset.unwrap_or(Offset::After(Position::default()));
        let reader = Reader::new(self.client, self.session.clone());
        let fetched = self.fetch(&reader, StreamRequest { offset, live: query.live }).await;
        // A stream must not expire while its reader retries.
        if let Err(problem) = &fetched
            && matches!(problem.code(), Code::EventStoreBackpressure | Code::ArchiveReadUnavailable)
            && let Ok(row) = self.row().await
        {
            self.put_off_expiry(&row).await;
        }
        let (row, found) = fetched?;
        self.put_off_expiry(&row).await;
        let cursor = query.cursor.as_deref();
        let reply = match query.live {
            Live::Events => {
                let Summary { from, text_end, .. } = found.summary;
                let kind = Kind::of(content_type(&row));
                let stream =
                    MessageStream::new(self.client, found.tail, kind, (from, &row), cursor);
                return Ok(stream.resumed(text_end).answer(self.client));
            }
            Live::LongPoll => self.poll(row, found, cursor).await?,
            Live::No if query.offset == Some(Offset::Now) => {
                let mut reply = whole(&row, &[]).await;
                no_store(&mut reply);
                self.tell_up_to_date(&mut reply, &row);
                reply
            }
            Live::No => self.page(&row, &found).await,
        };
        Ok(conditional::evaluate(request.headers(), reply))
    }

    async fn fetch(
        &self,
        reader: &Reader<'_>,
        request: StreamRequest,
    ) -> Result<(Box<SessionRow>, Outcome<Summary>), Problem> {
        let mut found = request.read(reader).await?;
        match found.row.take() {
            Some(row) => Ok((row, found)),
            None if self.is_needed().await? => Err(Code::StreamGone.into()),
            None => Err(Code::SessionNotFound.into()),
        }
    }

    /// A read puts off the end of a stream that expires when it is idle. The session is told now
    /// and then.
    async fn put_off_expiry(&self, row: &SessionRow) {
        let (Some(ttl), Some(end)) = (row.ttl_seconds, row.expires_at) else { return };
        if left(end) < Duration::from_secs(ttl.into()) * 9 / 10 {
            // If it fails, the next read puts it off.
            let _ = self.send(self.touch(), false).await;
        }
    }

    /// What follows an offset, up to the size of a page.
    async fn page(&self, row: &SessionRow, page: &Outcome<Summary>) -> Reply {
        let Summary { from, last_seq, .. } = page.summary;
        let last = page.events.last().map_or(from, |event| event.seq);
        let is_end = last == last_seq;
        // It may have got more since the row was read, but not if it was closed.
        let closed = is_end && row.closed;
        let mut reply = whole(row, &page.events).await;
        tell_end(&mut reply, Offsets::of(row.created_at), last, closed);
        let headers = reply.headers_mut();
        if is_end {
            headers.insert(UP_TO_DATE, TRUE);
        }
        let redacted = match row.redacted.within(from.next(), last).events() {
            0 => String::new(),
            count => format!("-{count}"),
        };
        let tag = format!("\"{}-{from}-{last}-{closed}{redacted}\"", row.created_at.0);
        headers.insert(ETAG, header(&tag));
        let audience = if self.client.shared.needs_credentials() {
            // A browser's own cache must not give one user's response to the next user.
            headers.insert(VARY, HeaderValue::from_static("authorization"));
            "private"
        } else {
            "public"
        };
        let caching = format!("{audience}, max-age=60, stale-while-revalidate=300");
        headers.insert(CACHE_CONTROL, header(&caching));
        reply
    }

    /// Answers as soon as something follows the offset.
    async fn poll(
        &self,
        mut row: Box<SessionRow>,
        mut found: Outcome<Summary>,
        cursor: Option<&str>,
    ) -> Handled {
        let (life, from) = (row.life(), found.summary.from);
        if from == row.last_seq
            && !row.closed
            && let Some(later) = self.wait(found.tail.take()).await?
        {
            let offset = Offset::After(Offsets::of(life.created_at).position(from));
            (row, found) = self.fetch(&later, StreamRequest { offset, live: Live::No }).await?;
            if row.life() != life {
                return Err(Code::ResumeInvalidated.into());
            }
        }
        let mut reply = if from < row.last_seq {
            self.page(&row, &found).await
        } else {
            let mut reply = reply::nothing();
            self.tell_up_to_date(&mut reply, &row);
            no_store(&mut reply);
            reply
        };
        if !reply.headers().contains_key(&CLOSED) {
            reply.headers_mut().insert(CURSOR, HeaderValue::from(next_cursor(cursor)));
        }
        Ok(reply)
    }

    /// Waits until something follows the offset, or the stream has ended. If that may be, returns
    /// the reader for it. There is no tail if the stream was closed meanwhile.
    async fn wait(&self, tail: Option<Tail>) -> Result<Option<Reader<'_>>, Problem> {
        let mut later = Reader::new(self.client, self.session.clone());
        let Some(mut tail) = tail else { return Ok(Some(later)) };
        let link = &self.client.connection.link;
        let deadline = link.now() + Duration::from_secs(STREAM_POLL_SECONDS);
        let has_news = link.until(deadline, pin!(tail.next())).await.is_some();
        later.confirmation = Confirmation::after(self.session.clone(), &tail);
        link.denial().map_or(Ok(has_news.then_some(later)), |denial| Err(denial.into()))
    }

    fn tell_up_to_date(&self, reply: &mut Reply, row: &SessionRow) {
        tell_end(reply, Offsets::of(row.created_at), row.last_seq, row.closed);
        reply.headers_mut().insert(UP_TO_DATE, TRUE);
    }
}

async fn whole(row: &SessionRow, events: &[Event]) -> Reply {
    let mut messages = Vec::with_capacity(events.len());
    let mut pacer = Pacer::default();
    for event in events {
        pacer.count(event.json.len()).await;
        messages.extend(of_event(event));
    }
    let mut reply = Reply::new(Bytes::from(joined(Kind::of(content_type(row)), &messages)).into());
    if let Ok(kind) = HeaderValue::from_bytes(content_type(row).as_bytes()) {
        reply.headers_mut().insert(CONTENT_TYPE, kind);
    }
    reply
}
