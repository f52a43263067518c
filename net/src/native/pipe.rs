//! Appends events from a body that goes on, as soon as they have arrived. One command
//! appends all events that have arrived, so a busy core pays once for each upload and round.

use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use http::params::{flag, parsed};
use http::{Challenge, Handled, Params, Problem, Reply, Request, RequestBody, body, reply};
use hyper::header::CONTENT_TYPE;
use hyper::{HeaderMap, StatusCode};
use model::api::TailMessage;
use model::call;
use model::canonical::fingerprint_of;
use model::command::view::With;
use model::error::Code;
use model::ids::{Seq, SessionId};
use model::life::Life;
use model::limits::{BATCH_EVENTS_MAX, BODY_BYTES_MAX, PIPE_SILENCE_SECONDS};
use model::run::{Line, Lines, LinesReply, RunId, RunRecord};
use node::Tail;
use runtime::rt;
use serde_json::Value;
use sessions::client::{ReadParams, Reader};
use sessions::event::{StreamProducer, StreamWriter};
use sessions::json::{self, JsonFields, string};
use sessions::render::Numbered;
use sessions::session::Start;
use sessions::session::tail::TailRequest;
use sessions::view::RunEvent;
use sessions::{Client, input, life, render, session};

use crate::native::lines::{Format, Piece, Splitter, with_quote};
use crate::native::names::DECLARED;

/// The pause after which a silent worker is told at once that it shall stop. Until then it learns
/// that from the answer to its next event.
const PAUSE: Duration = Duration::from_millis(500);
/// The least time between two renewals of a run by bytes that are no event.
const RENEWAL: Duration = Duration::from_millis(300);

/// The format of a body that goes on; `None` for any other.
pub(super) fn format(headers: &HeaderMap) -> Option<Format> {
    let value = headers.get(CONTENT_TYPE)?.as_bytes();
    let kind = value.split(|byte| *byte == b';').next().unwrap_or_default().trim_ascii();
    let is = |other: &str| kind.eq_ignore_ascii_case(other.as_bytes());
    if is("application/x-ndjson") || is("application/jsonl") {
        Some(Format::Json)
    } else if is("text/event-stream") {
        Some(Format::Events)
    } else {
        None
    }
}

/// The most bytes of parts that are appended together, beside the bound on events.
const JOINED_BYTES: usize = 64 * 1024;
/// The largest first number of an upload. No upload can count from here beyond a `producer_seq`.
pub(super) const PRODUCER_SEQ_MAX: u64 = (1 << 53) - 1;

/// What the query says about all events.
struct Options {
    /// The type as a JSON string. With it, a line is a payload.
    kind: Option<String>,
    /// The source as a JSON string.
    source: Option<String>,
    producer: Option<StreamProducer>,
    /// The producer's number of the first event, if the query names it.
    producer_seq: Option<u64>,
    run: Option<RunId>,
    closes: bool,
}

impl Options {
    fn read(params: &Params) -> Result<Options, Problem> {
        let text = |name: &str| {
            let parse = |text: &str| (!text.is_empty()).then(|| text.to_owned());
            parsed(params, name, Code::InvalidParameter, "a text that is not empty", parse)
        };
        let json = |text: Option<String>| text.map(|text| Value::from(text).to_string());
        let number = |name: &str, max: u64, rule: &str| {
            let parse = |text: &str| text.parse::<u64>().ok().filter(|it| (1..=max).contains(it));
            parsed(params, name, Code::InvalidParameter, rule, parse)
        };
        let run = number("run", RunId::MAX, "the number of a run")?.map(RunId);
        let producer = text("producer_id")?.map(StreamProducer::new);
        let producer_seq =
            number("producer_seq", PRODUCER_SEQ_MAX, "an integer from 1 to 2^53 - 1")?;
        if producer_seq.is_some() && producer.is_none() {
            let cause = "`producer_seq` needs a `producer_id`";
            return Err(Problem::because(Code::InvalidParameter, cause));
        }
        let closes = flag(params, "close")?;
        Ok(Options {
            kind: json(text("type")?),
            source: json(text("source")?),
            producer,
            producer_seq,
            run,
            closes,
        })
    }

    /// How many of the producer's events precede this upload.
    fn preceding(&self) -> u64 {
        self.producer_seq.map_or(0, |first| first - 1)
    }

    fn numbered(&self, streamed: Duration) -> Option<Numbered> {
        let streamed_ms = streamed.as_millis();
        self.producer_seq.map(|producer_seq| Numbered { producer_seq, streamed_ms })
    }
}

/// A body on its way into the log.
struct Upload<'a> {
    client: &'a Client<'a>,
    /// The session that the upload began with. It does not go on in a later one with that id.
    life: Life,
    options: &'a Options,
    writer: StreamWriter<'a>,
    format: Format,
    body: RequestBody,
    splitter: Splitter,
    /// Events that are complete and not appended yet.
    pieces: VecDeque<Piece>,
    /// How many events were taken from these.
    count: u64,
    /// Digest of all events so far.
    digest: [u8; 16],
    /// What the session has of them.
    known: LinesReply,
    renewed_at: Instant,
    /// When the body's first and latest bytes arrived.
    arrivals: Option<(Instant, Instant)>,
    /// When the caller's token expires.
    expires_at: Option<Instant>,
    /// Whether the body was read to its end.
    is_complete: bool,
}

/// What happens next to an upload.
enum Next {
    /// So many bytes went to the splitter.
    Part(usize),
    End,
    Broken(Problem),
    /// Its worker is asked to stop, or the run has ended.
    Stop,
    /// The server stops.
    Draining,
}

/// Appends a body as it arrives.
pub(super) async fn append(
    client: &Client<'_>,
    session: SessionId,
    format: Format,
    request: Request,
) -> Handled {
    // Its first command would be refused too, but only after a part of the body has arrived.
    client.caller.may_append(&session)?;
    body::is_plain(request.headers())?;
    let params = input::query(&request)?;
    let (options, created_at) = (Options::read(&params)?, session::created_at(&params)?);
    let now = client.connection.link.now();
    let known = LinesReply { count: 0, first: Seq(0), last: Seq(0), stops: false };
    let found = life::find(&Reader::new(client, session), created_at).await;
    let life = match found {
        Ok(life) => life,
        Err(problem) => {
            let mut refused = refused(&problem, &known, options.numbered(Duration::ZERO), 0);
            reply::end_connection(&mut refused);
            return Ok(refused);
        }
    };
    let mut upload = Upload {
        client,
        life,
        options: &options,
        writer: StreamWriter::new(&client.caller.identity, options.run, options.producer.as_ref()),
        format,
        body: request.into_body(),
        splitter: Splitter::new(format),
        pieces: VecDeque::new(),
        count: 0,
        digest: [0; 16],
        known,
        renewed_at: now,
        arrivals: None,
        expires_at: client.caller.deadline(),
        is_complete: false,
    };
    let outcome = upload.run().await;
    let after_done = upload.splitter.after_done.as_deref().filter(|_| upload.is_complete);
    let known = &upload.known;
    let streamed = upload.arrivals.map_or(Duration::ZERO, |(first, latest)| latest - first);
    let numbered = options.numbered(streamed);
    let mut answer = match outcome {
        Ok(()) => reply::json(StatusCode::OK, render::piped(known, numbered, after_done)),
        Err(problem) => refused(&problem, known, numbered, upload.count),
    };
    if !upload.is_complete {
        reply::end_connection(&mut answer);
    }
    Ok(answer)
}

/// A refusal that also says how much of the body is stored.
fn refused(problem: &Problem, known: &LinesReply, numbered: Option<Numbered>, count: u64) -> Reply {
    let mut reply = reply::problem(problem);
    *reply.body_mut() = render::pipe_refused(&problem.refusal(), known, numbered, count).into();
    reply
}

impl Upload<'_> {
    async fn run(&mut self) -> Result<(), Problem> {
        let bodies = &self.client.connection.server.bodies;
        let client = self.client.connection.link.client();
        let mut share = bodies.share(client);
        let mut watch = None;
        self.client.connection.link.upload_begins();
        let (mut arrived, mut joined_bytes) = (None, 0);
        loop {
            let next = match arrived.take() {
                Some(next) => next,
                None => self.next(&mut watch).await?,
            };
            match next {
                Next::Part(bytes) => {
                    watch = None;
                    let held = self.splitter.held();
                    if BODY_BYTES_MAX < held {
                        return Err(body::too_large(BODY_BYTES_MAX));
                    }
                    if held == 0 {
                        share = bodies.share(client);
                    } else {
                        share.grow(held.saturating_sub(share.bytes()))?;
                    }
                    joined_bytes += bytes;
                    if joined_bytes < JOINED_BYTES && self.pieces.len() < BATCH_EVENTS_MAX {
                        arrived = self.waiting().await;
                        if let Some(Next::Part(_)) = arrived {
                            continue;
                        }
                    }
                    joined_bytes = 0;
                    self.flush().await?;
                    if self.known.stops {
                        return Ok(());
                    }
                }
                Next::End => {
                    self.splitter.end(&mut self.pieces);
                    self.is_complete = true;
                    return self.end().await;
                }
                Next::Broken(problem) => return Err(problem),
                Next::Stop => {
                    self.send(Vec::new(), 0).await?;
                    if self.known.stops {
                        return Ok(());
                    }
                    // The event was about another run.
                    watch = None;
                }
                Next::Draining => {
                    let cause = "the server stops; send the same stream again";
                    return Err(Problem::because(Code::RaftUnavailable, cause));
                }
            }
        }
    }

    /// Waits for the next part of the body. `watch` follows the session while the body brings
    /// nothing.
    async fn next(&mut self, watch: &mut Option<Tail>) -> Result<Next, Problem> {
        let link = &self.client.connection.link;
        let (begun, expires_at) = (link.now(), self.expires_at);
        let silence = begun + Duration::from_secs(PIPE_SILENCE_SECONDS);
        let end = expires_at.map_or(silence, |end| end.min(silence));
        let check_token = |now: Instant| match expires_at.is_some_and(|end| end <= now) {
            true => Err(Problem::from(Challenge::Invalid("The token has expired".into()))),
            false => Ok(()),
        };
        // A body that always has bytes waiting never reaches the deadline below.
        check_token(begun)?;
        // A retry would send the same bytes again, so an upload waits where a request is refused.
        while self.client.caller.exceeds_bytes() && !self.client.connection.must_end() {
            link.until(link.now() + PAUSE, pin!(std::future::pending::<()>())).await;
            check_token(link.now())?;
        }
        loop {
            let must_watch = self.options.run.is_some() && watch.is_none();
            let due = if must_watch { end.min(link.now() + PAUSE) } else { end };
            let next = {
                let mut next = pin!(self.came(watch));
                link.until(due, next.as_mut()).await
            };
            if let Some(next) = next {
                return Ok(next);
            }
            let now = link.now();
            check_token(now)?;
            if silence <= now {
                return Err(Code::RequestTimeout.into());
            }
            if must_watch {
                match self.watch().await {
                    Ok(Some(tail)) => *watch = Some(tail),
                    Ok(None) => return Ok(Next::Stop),
                    // Then the next event brings the news.
                    Err(_) => {}
                }
            }
        }
    }

    /// Follows the session from now on; `None` if its worker is asked to stop already.
    async fn watch(&self) -> Result<Option<Tail>, Problem> {
        let row = self.client.ask(self.life.call(call::session(self.life.session.clone()))).await?;
        let goes_on = |run: &RunRecord| Some(run.run) == self.options.run && !run.stops;
        if !row.run.as_deref().is_some_and(goes_on) {
            return Ok(None);
        }
        let (start, created_at) = (Start::After(row.last_seq), Some(row.created_at));
        let request = TailRequest { start, created_at, view: ReadParams::default() };
        let opened = Box::pin(request.open(&Reader::new(self.client, row.id))).await?;
        Ok(Some(opened.tail.ok_or(Code::SessionClosed)?))
    }

    fn poll_body(&mut self, cx: &mut Context<'_>) -> Poll<Next> {
        let part = self.body.poll_take(cx, |bytes| self.splitter.push(bytes, &mut self.pieces));
        part.map(|part| match part {
            None => Next::End,
            Some(Ok(bytes)) => {
                self.client.connection.link.transferred(bytes as u64);
                let now = rt::poll_began();
                self.arrivals.get_or_insert((now, now)).1 = now;
                Next::Part(bytes)
            }
            Some(Err(error)) => Next::Broken(body::unreadable(error)),
        })
    }

    /// What has arrived already.
    async fn waiting(&mut self) -> Option<Next> {
        let mut must_wait = self.body.is_paced();
        poll_fn(|cx| match self.poll_body(cx) {
            Poll::Ready(next) => Poll::Ready(Some(next)),
            Poll::Pending if std::mem::take(&mut must_wait) => {
                cx.waker().wake_by_ref();
                Poll::Pending
            }
            Poll::Pending => Poll::Ready(None),
        })
        .await
    }

    async fn came(&mut self, watch: &mut Option<Tail>) -> Next {
        let shared = self.client.shared;
        poll_fn(|cx| {
            if let Some(denial) = self.client.connection.link.denial() {
                return Poll::Ready(Next::Broken(denial.into()));
            }
            if let Poll::Ready(next) = self.poll_body(cx) {
                return Poll::Ready(next);
            }
            if shared.server.draining() {
                return Poll::Ready(Next::Draining);
            }
            let Some(tail) = watch else { return Poll::Pending };
            loop {
                let message = pin!(tail.next()).poll(cx);
                let Poll::Ready(Some(message)) = message else { return Poll::Pending };
                let TailMessage::Events { events, .. } = message else { continue };
                tail.written(events.iter().map(|event| event.json.len() as u64).sum());
                if events.iter().any(|event| RunEvent::by_server(event).is_some()) {
                    return Poll::Ready(Next::Stop);
                }
            }
        })
        .await
    }

    /// Appends the events that are complete.
    async fn flush(&mut self) -> Result<(), Problem> {
        let now = self.client.connection.link.now();
        if self.pieces.is_empty() {
            // Comments and parts of events tell that the worker is alive.
            if self.options.run.is_some() && self.renewed_at + RENEWAL <= now {
                self.send(Vec::new(), 0).await?;
            }
            return Ok(());
        }
        while !self.pieces.is_empty() {
            let mut lines = Vec::with_capacity(self.pieces.len().min(BATCH_EVENTS_MAX));
            let (mut bytes, mut payload_bytes) = (0, 0);
            let mut wrong = None;
            while lines.len() < BATCH_EVENTS_MAX
                && let Some(piece) = self
                    .pieces
                    .pop_front_if(|piece| bytes == 0 || bytes + piece.data.len() <= BODY_BYTES_MAX)
            {
                if let Some(refusal) = piece.refusal {
                    wrong = Some(refusal);
                    break;
                }
                match self.line(&piece) {
                    Ok((line, payload)) => {
                        self.digest = line.fingerprint;
                        (bytes, payload_bytes) =
                            (bytes + line.fragment.len(), payload_bytes + payload);
                        lines.push(line);
                    }
                    Err(problem) => {
                        wrong = Some(with_quote(&problem, &piece.data));
                        break;
                    }
                }
                self.count += 1;
            }
            if !lines.is_empty() {
                self.send(lines, payload_bytes).await?;
            }
            if let Some(problem) = wrong {
                self.count += 1;
                return Err(problem);
            }
            if self.known.stops {
                return Ok(());
            }
        }
        Ok(())
    }

    /// Appends what is left, and closes the session if the client wants that.
    async fn end(&mut self) -> Result<(), Problem> {
        self.flush().await?;
        let (is_known, closes) = (self.options.producer.is_some(), self.options.closes);
        if closes || (is_known && self.count == 0) {
            self.command(Vec::new(), closes).await?;
        }
        // The session has more of this stream than the body.
        if is_known && self.count < self.known.count {
            return Err(Code::ProducerReplayConflict.into());
        }
        Ok(())
    }

    /// The next event as the session takes it, and the size of its payload.
    fn line(&mut self, piece: &Piece) -> Result<(Line, usize), Problem> {
        let Options { kind, source, producer, .. } = self.options;
        let mut named = None;
        let mut members = if kind.is_some() || self.format == Format::Events {
            let (payload, own) = json::parse_payload(&piece.data)?;
            let is_text =
                |kind: &&str| string(kind).is_ok_and(|it| it.is_some_and(|it| !it.is_empty()));
            let kind = kind.as_deref().or_else(|| own.filter(is_text));
            if kind.is_none() {
                named = piece.name.as_deref().filter(|it| !it.is_empty()).map(model::json::quoted);
            }
            let kind = kind.or(named.as_deref()).or(Some("\"message\""));
            JsonFields { kind, payload: Some(payload), ..JsonFields::default() }
        } else {
            let members = JsonFields::parse(&piece.data)?;
            DECLARED.event.check_fields(&members)?;
            members
        };
        members.source = members.source.or(source.as_deref());
        let seq = self.options.preceding() + self.count + 1;
        let (fragment, fingerprint, payload_bytes) = self.writer.line(&members, seq)?;
        let fingerprint = match producer {
            Some(_) => fingerprint_of([self.digest, fingerprint].into_iter()),
            // Such a stream is never recognized.
            None => [0; 16],
        };
        Ok((Line { fragment, fingerprint }, payload_bytes))
    }

    async fn send(&mut self, lines: Vec<Line>, payload_bytes: usize) -> Result<(), Problem> {
        let count = lines.len();
        self.command(lines, false).await?;
        let meters = self.client.meters();
        (0..count).for_each(|_| meters.appended(payload_bytes / count.max(1)));
        Ok(())
    }

    async fn command(&mut self, lines: Vec<Line>, closes: bool) -> Result<(), Problem> {
        let count = lines.len() as u64;
        let producer = self.options.producer.as_ref();
        let lines = Lines {
            session: self.life.session.clone(),
            producer: producer.map(|producer| producer.id().into()),
            first: self.options.preceding() + self.count - count + 1,
            lines,
            number: [0; 16],
            at: 0,
        };
        let command = call::append_lines(lines, With { run: self.options.run, closes, epoch: 0 });
        let asked = rt::poll_began();
        let answer = self.client.start(self.life.call(command)).await;
        self.client.shared.meters.append_answered(&answer, rt::poll_began() - asked);
        let reply = answer?;
        self.renewed_at = self.client.connection.link.now();
        let before = self.known;
        self.known = reply;
        self.known.count = reply.count.saturating_sub(self.options.preceding());
        if self.options.producer.is_none() {
            // The session does not remember such a stream.
            self.known.count += before.count;
            if before.first != Seq(0) {
                self.known.first = before.first;
            }
            if reply.count == 0 {
                self.known.last = before.last;
            }
        }
        Ok(())
    }
}
