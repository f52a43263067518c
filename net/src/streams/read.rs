//! Reads a stream: at once, as soon as there is something new, or as events.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use http::params::percent_decode;
use http::{Handled, Problem, Reply, Request, reply};
use hyper::StatusCode;
use hyper::header::{
    CACHE_CONTROL, CONTENT_TYPE, ETAG, HeaderName, HeaderValue, IF_NONE_MATCH, VARY,
};
use model::api::{Event, SessionRow, TailStart};
use model::error::Code;
use model::ids::Seq;
use model::life::Life;
use model::limits::{PAGE_LIMIT_MAX, STREAM_POLL_SECONDS};
use node::{Confirmation, Tail};
use sessions::View;
use sessions::events_page::{Pacer, PageRequest, Place};

use super::live::MessageStream;
use super::message::{Kind, joined, of_event};
use super::offset::{self, Offset, Offsets, Position, next_cursor};
use super::{CLOSED, Stream, TRUE, UP_TO_DATE, content_type, header, left, no_store, tell_end};

const CURSOR: HeaderName = HeaderName::from_static("stream-cursor");

/// How a client wants to learn of new messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Live {
    No,
    LongPoll,
    Events,
}

type Reading<'a> = sessions::client::Reading<'a, sessions::Client<'a>>;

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
        let reading = &Reading::new(self.client, &self.session);
        let offset = query.offset.unwrap_or(Offset::After(Position::default()));
        let after = if let Offset::After(position) = offset { Some(position.seq) } else { None };
        let (tail, blocks) = match (query.live, after) {
            (Live::No, _) => (None, after.map(Place::After)),
            (Live::LongPoll, _) => (Some(TailStart::Last(0)), after.map(Place::After)),
            // A stream of text needs the end of the previous message.
            (Live::Events, None) => (Some(TailStart::Last(0)), Some(Place::Newest)),
            (Live::Events, Some(Seq(0))) => (Some(TailStart::After(Seq(0))), None),
            (Live::Events, Some(seq)) => {
                (Some(TailStart::After(seq)), Some(Place::Before(seq.next())))
            }
        };
        if let Some(tail) = tail {
            reading.confirmation.expect_tail(tail);
        }
        let row = reading.row_with_blocks(self.row_from(reading), blocks, 0).await?;
        self.put_off_expiry(&row).await;
        let from = match offset {
            Offset::After(position) => position.within(&row)?.ok_or_else(|| {
                let text = Offsets::of(row.created_at).text(position.seq);
                let rule = "at most the end of the stream";
                Problem::field(Code::InvalidCursor, "offset", Some(&text), rule)
            })?,
            Offset::Now => row.last_seq,
        };
        match query.live {
            Live::Events => self.events(reading, row, from, query.cursor.as_deref()).await,
            Live::LongPoll => self.poll(reading, row, from, query.cursor.as_deref()).await,
            Live::No if query.offset == Some(Offset::Now) => {
                let mut reply = whole(&row, &[]).await;
                no_store(&mut reply);
                self.tell_up_to_date(&mut reply, &row);
                Ok(reply)
            }
            Live::No => {
                let mut reply = self.page(reading, &row, from).await?;
                let tag = reply.headers().get(ETAG);
                if tag.is_some() && request.headers().get(IF_NONE_MATCH) == tag {
                    *reply.status_mut() = StatusCode::NOT_MODIFIED;
                    *reply.body_mut() = reply::Body::default();
                    reply.headers_mut().remove(CONTENT_TYPE);
                }
                Ok(reply)
            }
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
    async fn page(&self, reading: &Reading<'_>, row: &SessionRow, from: Seq) -> Handled {
        let request = PageRequest {
            life: row.life(),
            place: Place::After(from),
            limit: PAGE_LIMIT_MAX,
            view: View::default(),
        };
        let page = request.read(reading).await?;
        let last = page.events.last().map_or(from, |event| event.seq);
        let is_end = last == page.last_seq;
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
        Ok(reply)
    }

    /// Answers as soon as something follows the offset.
    async fn poll(
        &self,
        reading: &Reading<'_>,
        mut row: Box<SessionRow>,
        from: Seq,
        cursor: Option<&str>,
    ) -> Handled {
        let life = row.life();
        let later = match from == row.last_seq && !row.closed {
            true => self.wait(reading, &life, from).await?,
            false => None,
        };
        let later = later.map(|confirmation| Reading::continued(self.client, confirmation));
        if let Some(later) = &later {
            row = self.row_from(later).await?;
            if row.life() != life {
                return Err(Code::ResumeInvalidated.into());
            }
        }
        let mut reply = if from < row.last_seq {
            self.page(later.as_ref().unwrap_or(reading), &row, from).await?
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
    /// the confirmation for reading it.
    async fn wait(
        &self,
        reading: &Reading<'_>,
        life: &Life,
        from: Seq,
    ) -> Result<Option<Confirmation>, Problem> {
        let link = &self.client.connection.link;
        let Some(mut tail) = Self::follow(reading, life, from).await? else {
            return Ok(Some(Confirmation::new(life.session.clone())));
        };
        let deadline = link.now() + Duration::from_secs(STREAM_POLL_SECONDS);
        let has_news = link.until(deadline, pin!(tail.next())).await.is_some();
        let later = has_news.then(|| Confirmation::after(life.session.clone(), &tail));
        link.denial().map_or(Ok(later), |denial| Err(denial.into()))
    }

    /// Follows the stream; `None` if it is closed, and has nothing after the offset.
    async fn follow(
        reading: &Reading<'_>,
        life: &Life,
        from: Seq,
    ) -> Result<Option<Tail>, Problem> {
        match reading.follow(&View::default(), life, from).await {
            Err(problem) if problem.code() == Code::SessionClosed => Ok(None),
            tail => tail.map(Some),
        }
    }

    fn tell_up_to_date(&self, reply: &mut Reply, row: &SessionRow) {
        tell_end(reply, Offsets::of(row.created_at), row.last_seq, row.closed);
        reply.headers_mut().insert(UP_TO_DATE, TRUE);
    }

    /// Sends messages as events from now on.
    async fn events(
        &self,
        reading: &Reading<'_>,
        row: Box<SessionRow>,
        from: Seq,
        cursor: Option<&str>,
    ) -> Handled {
        let tail = Self::follow(reading, &row.life(), from).await?;
        let kind = Kind::of(content_type(&row));
        let stream = MessageStream::new(self.client, tail, kind, (from, &row), cursor);
        Ok(stream.resumed(reading, &row.life()).await.answer(self.client))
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
    if let Ok(kind) = HeaderValue::from_str(content_type(row)) {
        reply.headers_mut().insert(CONTENT_TYPE, kind);
    }
    reply
}
