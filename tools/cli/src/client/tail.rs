//! Follows a session: prints each event once, in order, across any number of lost connections.
//!
//! All events come over a WebSocket, where a hole would be noticed. Some of them, joined ones and
//! payloads come as server-sent events, which name the seq where a client resumes, also after
//! events that it is not shown.

mod stream;

use std::time::Duration;
use std::{io, thread};

use clap::Args;
use model::api::GapReason;
use model::error::Code;
use model::ids::Micros;
use model::json::Json;
use net::ClientStream;
use serde::Deserialize;
use tungstenite::client::IntoClientRequest;
use tungstenite::http::header::AUTHORIZATION;
use tungstenite::{HandshakeError, Message, WebSocket};
use ureq::http::StatusCode;

use crate::base::failure::Failure;
use crate::base::output;
use crate::client::remote::{
    Client, SILENCE, Server, ServerReply, authorization, escape, into_io, reach_server, unclear,
};

pub(crate) use stream::{Block, EventStream, Unopened};

/// The first pause before a reconnect; it doubles up to the longest.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(5);
/// The close code for a cursor that the server cannot continue from.
const GAP: u16 = 4009;
/// The close codes after which no event follows.
const CLOSED: u16 = 1000;
const DELETED: u16 = 4004;
/// The server's last event in a stream whose token has expired.
const TOKEN_EXPIRED: &str = "token_expired";
/// The most events in one frame.
const BATCH: u32 = 256;
/// The most events in a page.
const PAGE: usize = 1000;

#[derive(Debug, Args)]
pub(crate) struct Tail {
    /// The session's id.
    session: String,
    /// The last seq already received; 0 prints all events.
    #[arg(long, default_value_t = 0, value_name = "SEQ")]
    cursor: u64,
    /// The `created_at` of the session that the cursor belongs to. If the id has been used for
    /// another session since, the command fails.
    #[arg(long, value_name = "TIME")]
    created_at: Option<Micros>,
    /// Start this many printed events before the end.
    #[arg(long, value_name = "COUNT", conflicts_with = "cursor")]
    last: Option<u32>,
    /// Print only events of these types, such as `message,tool.*`; `*` matches any suffix.
    #[arg(long, value_name = "TYPES")]
    types: Option<String>,
    /// Omit events of these types, even if `--types` names them.
    #[arg(long, value_name = "TYPES")]
    exclude_types: Option<String>,
    /// Print consecutive stored events that differ only in one text as one event. PATH selects the
    /// text in the payload, such as `text` or `choices.0.delta.content`.
    #[arg(long, value_name = "PATH")]
    join: Option<String>,
    /// Additional members of payloads that `--join` ignores when it compares events.
    #[arg(long, value_name = "NAMES", requires = "join")]
    join_ignore: Option<String>,
    /// Let `--join` continue past events that are not printed.
    #[arg(long, requires = "join")]
    join_across: bool,
    /// Print only payloads, without the events around them.
    #[arg(long)]
    payload: bool,
    /// Print the payloads of the answer that is being written, from its beginning to its end.
    #[arg(long, conflicts_with_all = ["cursor", "last", "payload", "no_follow", "limit"])]
    run: bool,
    /// Stop after the last event that exists now.
    #[arg(long)]
    no_follow: bool,
    /// Stop after this many events.
    #[arg(long, value_name = "COUNT")]
    limit: Option<u64>,
    #[command(flatten)]
    server: Server,
}

/// Why a connection ended.
enum Ended {
    /// All requested events are printed.
    Done,
    /// The server ended the response. The next request shows whether the session has ended.
    Over,
    /// It was lost for this reason; a reconnect may succeed.
    Lost(String),
}

type Socket = WebSocket<ClientStream>;

/// Where events come from.
enum Connection {
    /// All of them, whole.
    Raw(Box<Socket>),
    /// Those that are shown.
    Stream(EventStream),
    /// The session is closed, and has no event after the cursor.
    Over,
}

impl Tail {
    /// Prints events until all requested ones are printed.
    pub(crate) fn run(mut self) -> Result<(), Failure> {
        output::end_with_reader()?;
        match (self.created_at, self.find_life()?) {
            (Some(named), Some(present)) if !named.names(present) => {
                let code = Code::ResumeInvalidated;
                return Err(Failure::failed(format!("{}: {}", code.name(), code.message())));
            }
            (named, present) => self.created_at = named.or(present),
        }
        if self.run {
            return self.follow_run();
        }
        let cursor = match self.last {
            None => self.cursor,
            Some(0) => self.last_seq()?,
            Some(count) => self.newest(count)?.0,
        };
        let last = if self.no_follow { Some(self.newest(1)?.1) } else { None };
        let mut printer = Printer { cursor, last, left: self.limit };
        let mut wait = BACKOFF_MIN;
        let mut connected_once = false;
        while !printer.done() {
            let before = printer.cursor;
            match self.connect(printer.cursor, connected_once)? {
                Ok(connection) => {
                    connected_once = true;
                    let ended = match connection {
                        Connection::Raw(mut socket) => printer.drain(&mut socket)?,
                        Connection::Stream(mut stream) => printer.drain_stream(&mut stream)?,
                        Connection::Over => Ended::Done,
                    };
                    match ended {
                        Ended::Done => return Ok(()),
                        Ended::Over => {}
                        Ended::Lost(why) => self.report(&why),
                    }
                }
                Err(why) => self.report(&why),
            }
            if before < printer.cursor {
                wait = BACKOFF_MIN;
            }
            back_off(&mut wait);
        }
        Ok(())
    }

    /// Prints what the active run writes. A stream that has ended is asked for once more: the
    /// answer is empty if the run is over.
    fn follow_run(&self) -> Result<(), Failure> {
        let host = self.server.authority()?;
        let view = (self.view() + &self.life()).replacen('&', "?", 1);
        let url =
            self.server.v1(&["sessions", &self.session, "runs", "current", "stream"])? + &view;
        let mut last = None;
        let mut wait = BACKOFF_MIN;
        loop {
            match open_stream(&self.server, &url, last) {
                Ok(mut stream) => loop {
                    match stream.next() {
                        Ok(Some(block)) if block.id.is_none() && block.name == TOKEN_EXPIRED => {}
                        Ok(Some(block)) => {
                            block.data.map_or(Ok(()), |data| output::line(&data))?;
                            if block.id.is_some() {
                                (last, wait) = (block.id, BACKOFF_MIN);
                            }
                        }
                        Ok(None) => break,
                        Err(error) => break self.report(&error.to_string()),
                    }
                },
                Err(Unopened::Refused(204, _)) => {
                    if last.is_none() {
                        output::note("no run is active in the session");
                    }
                    return Ok(());
                }
                Err(Unopened::Refused(status, text)) => {
                    let why = format!("the server refused with status {status}: {text}");
                    return Err(Failure::failed(why));
                }
                Err(Unopened::Lost(error)) if last.is_none() => {
                    return Err(Failure::failed(format!("no stream from {host}: {error}")));
                }
                Err(Unopened::Lost(error)) => self.report(&error.to_string()),
            }
            back_off(&mut wait);
        }
    }

    /// When the session was created, so that no later request reads a successor with its id.
    /// `None` if there is no such session: the next request then says what that means.
    fn find_life(&self) -> Result<Option<Micros>, Failure> {
        let (client, url) =
            (Client::new(&self.server)?, self.server.v1(&["sessions", &self.session])?);
        let mut wait = BACKOFF_MIN;
        loop {
            let reply = client.get(&url)?;
            if reply.is(Code::SessionNotFound) {
                return Ok(None);
            }
            if !reply.is_transient() {
                let created_at = reply.created_at();
                return reply.success().map(|_| created_at);
            }
            self.report(&reply.refusal());
            back_off(&mut wait);
        }
    }

    /// The parameter that names the session's life, with `&` before it.
    fn life(&self) -> String {
        self.created_at.map(|at| format!("&created_at={at}")).unwrap_or_default()
    }

    fn report(&self, why: &str) {
        output::note(&format!("lost session {}: {why}; resuming", self.session));
    }

    /// What is shown of the session, as a query says it, with `&` before each parameter.
    fn view(&self) -> String {
        let join_across = self.join_across.then(|| "true".to_owned());
        let named = [
            ("types", &self.types),
            ("exclude_types", &self.exclude_types),
            ("join", &self.join),
            ("join_ignore", &self.join_ignore),
            ("join_across", &join_across),
        ];
        let named = named.iter().filter_map(|(name, value)| {
            value.as_ref().map(|value| format!("&{name}={}", escape(value)))
        });
        named.collect()
    }

    /// Reads a part of the session.
    fn get(&self, parts: &[&str], query: &str) -> Result<String, Failure> {
        let url = self.server.v1(&[&["sessions", &*self.session][..], parts].concat())?;
        Client::new(&self.server)?.get(&format!("{url}{query}"))?.success()
    }

    /// The session's head.
    fn last_seq(&self) -> Result<u64, Failure> {
        let last_seq = number(&self.get(&[], "")?, "last_seq")?;
        last_seq.ok_or_else(|| Failure::failed("the server did not report the session's last seq"))
    }

    /// The cursor before the newest events that are shown, and the seq of the last one; zeros if
    /// there is none.
    fn newest(&self, count: u32) -> Result<(u64, u64), Failure> {
        let view = self.view();
        if view.is_empty() || count == 0 {
            let last_seq = self.last_seq()?;
            return Ok((last_seq.saturating_sub(count.into()), last_seq));
        }
        let (mut missing, mut last) = (count as usize, None);
        let mut place = format!("?last={}", missing.min(PAGE));
        loop {
            let page = self.get(&["events"], &format!("{place}{view}{}", self.life()))?;
            let page: Page<'_> = serde_json::from_str(&page).map_err(unclear)?;
            if let (None, Some(event)) = (last, page.events.last()) {
                last = number(event.text(), "seq")?;
            }
            // A short page may end within a joined event, which the next page then counts.
            let may_be_cut = self.join.is_some() && page.events.len() < missing.min(PAGE);
            missing = missing.saturating_sub(page.events.len().saturating_sub(may_be_cut.into()));
            match page.previous_cursor {
                Some(before) if missing == 0 => return Ok((before - 1, last.unwrap_or_default())),
                None => return Ok((0, last.unwrap_or_default())),
                // A page may end before it has all wanted events.
                Some(before) => place = format!("?before={before}&limit={}", missing.min(PAGE)),
            }
        }
    }

    /// Opens a tail. The inner error is one that may pass; before the first connection only those
    /// of a server that is there may, so that a mistake is seen at once.
    fn connect(&self, cursor: u64, retry: bool) -> Result<Result<Connection, String>, Failure> {
        let (host, session) = (self.server.authority()?, escape(&self.session));

        let query = format!("?cursor={cursor}{}", self.life());
        let view = self.view();
        let opened = if view.is_empty() && !self.payload {
            let url = format!("ws://{host}/v1/sessions/{session}/tail{query}&batch_size={BATCH}");
            open(&self.server, &url)
        } else {
            let payload = if self.payload { "&view=payload" } else { "" };
            let url = self.server.v1(&["sessions", &self.session, "tail"])?;
            let url = format!("{url}{query}{view}{payload}");
            open_stream(&self.server, &url, None).map(Connection::Stream)
        };
        match opened {
            Ok(connection) => Ok(Ok(connection)),
            Err(Unopened::Refused(204, _)) => Ok(Ok(Connection::Over)),
            Err(Unopened::Refused(status, text)) => {
                let why = format!("the server refused with status {status}: {text}");
                let reply = ServerReply { status, text };
                if reply.is_transient() { Ok(Err(why)) } else { Err(Failure::failed(why)) }
            }
            Err(Unopened::Lost(error)) if retry => Ok(Err(error.to_string())),
            Err(Unopened::Lost(error)) => {
                Err(Failure::failed(format!("no tail from {host}: {error}")))
            }
        }
    }
}

/// What is read of a page of events.
#[derive(Debug, Deserialize)]
struct Page<'a> {
    #[serde(borrow)]
    events: Vec<Json<'a>>,
    previous_cursor: Option<u64>,
}

/// Connects and shakes hands, both within a time limit. In TLS that is still `ws` to the
/// WebSocket's library.
fn open(server: &Server, url: &str) -> Result<Connection, Unopened> {
    let mut request = url.into_client_request().map_err(unopened)?;
    let authorization = authorization().map_err(into_io)?;
    request.headers_mut().extend(authorization.map(|value| (AUTHORIZATION, value)));
    let stream = reach_server(server)?;
    let (socket, _) = tungstenite::client(request, stream).map_err(|error| match error {
        HandshakeError::Failure(error) => unopened(error),
        HandshakeError::Interrupted(_) => io::Error::from(io::ErrorKind::TimedOut).into(),
    })?;
    socket.get_ref().socket().set_read_timeout(Some(SILENCE))?;
    Ok(Connection::Raw(Box::new(socket)))
}

fn unopened(error: tungstenite::Error) -> Unopened {
    match error {
        tungstenite::Error::Http(response) => {
            let body = response.body().as_deref().unwrap_or_default();
            let text = String::from_utf8_lossy(body).into_owned();
            Unopened::Refused(response.status().as_u16(), text)
        }
        tungstenite::Error::Io(error) => error.into(),
        error => io::Error::other(error).into(),
    }
}

/// Opens a stream of server-sent events, after the event with the id `last`.
fn open_stream(server: &Server, url: &str, last: Option<u64>) -> Result<EventStream, Unopened> {
    let client = Client::new(server).map_err(into_io)?;
    let (head, mut body) = client.follow(url, last)?.into_parts();
    if head.status != StatusCode::OK {
        let text = body.read_to_vec().map_err(ureq::Error::into_io)?;
        let text = String::from_utf8_lossy(&text).into_owned();
        return Err(Unopened::Refused(head.status.as_u16(), text));
    }
    Ok(EventStream::new(body.into_reader()))
}

fn back_off(wait: &mut Duration) {
    thread::sleep(*wait);
    *wait = BACKOFF_MAX.min(*wait * 2);
}

/// A number among the members of an object. Other members are skipped: clients choose their names
/// inside an event.
fn number(object: &str, name: &str) -> Result<Option<u64>, Failure> {
    let object = Json::parse(object).map_err(unclear)?;
    let members = object.as_object().ok_or_else(|| unclear("it is not an object"))?;
    Ok(members.get(name).and_then(|value| value.as_u64()))
}

/// Prints each event once.
pub(crate) struct Printer {
    /// The last seq printed.
    pub(crate) cursor: u64,
    /// The last seq to print, if there is a limit.
    pub(crate) last: Option<u64>,
    /// The number of events left to print, if it is limited.
    pub(crate) left: Option<u64>,
}

impl Printer {
    pub(crate) fn done(&self) -> bool {
        self.left == Some(0) || self.last.is_some_and(|last| last <= self.cursor)
    }

    fn drain(&mut self, socket: &mut Socket) -> Result<Ended, Failure> {
        loop {
            let text = match socket.read() {
                Ok(Message::Text(text)) => text,
                Ok(Message::Close(Some(frame))) if u16::from(frame.code) == GAP => {
                    return Err(self.gap(frame.reason.as_str()));
                }
                Ok(Message::Close(Some(frame))) if u16::from(frame.code) == DELETED => {
                    return Err(Failure::failed("the session was deleted"));
                }
                Ok(Message::Close(Some(frame)))
                    if u16::from(frame.code) == CLOSED
                        && frame.reason == Code::SessionClosed.name() =>
                {
                    return Ok(Ended::Done);
                }
                Ok(Message::Close(frame)) => {
                    let why = frame.map_or_else(String::new, |frame| frame.to_string());
                    return Ok(Ended::Lost(format!("the server closed the tail {why}")));
                }
                // The library answers pings.
                Ok(_) => continue,
                Err(tungstenite::Error::Io(error)) => return Ok(lost(error)),
                Err(error) => return Ok(Ended::Lost(error.to_string())),
            };
            if self.frame(text.as_str(), &mut |line| output::line(line))? {
                return Ok(Ended::Done);
            }
        }
    }

    fn gap(&self, why: &str) -> Failure {
        let cursor = self.cursor;
        Failure::failed(format!("no event of the session follows cursor {cursor}: {why}"))
    }

    fn drain_stream(&mut self, stream: &mut EventStream) -> Result<Ended, Failure> {
        let mut why = None;
        loop {
            let block = match stream.next() {
                Ok(Some(block)) => block,
                Ok(None) => return Ok(why.map_or(Ended::Over, Ended::Lost)),
                Err(error) => return Ok(lost(error)),
            };
            if self.block(&block, &mut |line| output::line(line))? {
                return Ok(Ended::Done);
            }
            // What is refused for now is a comment with a code and a text: browsers give up at any
            // status but 200.
            if block.comment.contains(": ") {
                why = Some(block.comment);
            }
        }
    }

    /// Prints the event of a block, if it has one; says whether there are enough.
    pub(crate) fn block(
        &mut self,
        block: &Block,
        show: &mut impl FnMut(&str) -> Result<(), Failure>,
    ) -> Result<bool, Failure> {
        let gaps = [GapReason::ResumeInvalidated, GapReason::CursorExpired];
        if gaps.iter().any(|reason| reason.name() == block.name) {
            return Err(self.gap(&block.name));
        }
        if block.name == "closed" {
            let is_deleted =
                block.data.as_ref().is_some_and(|data| data.contains("session_deleted"));
            return if is_deleted {
                Err(Failure::failed("the session was deleted"))
            } else {
                Ok(true)
            };
        }
        let Some(id) = block.id.filter(|id| self.cursor < *id) else { return Ok(false) };
        if let Some(event) = &block.data {
            show(event)?;
            self.left = self.left.map(|left| left - 1);
        }
        self.cursor = id;
        Ok(self.done())
    }

    /// Prints the events of a frame, an object or an array; says whether they are enough.
    pub(crate) fn frame(
        &mut self,
        text: &str,
        show: &mut impl FnMut(&str) -> Result<(), Failure>,
    ) -> Result<bool, Failure> {
        let json = Json::parse(text).map_err(unclear)?;
        for event in json.as_array().unwrap_or_else(|| vec![json]) {
            self.event(event.text(), show)?;
            if self.done() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Prints an event unchanged. Duplicates are skipped. A gap would mean lost events, so it ends
    /// the command.
    fn event(
        &mut self,
        text: &str,
        show: &mut impl FnMut(&str) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let seq = number(text, "seq")?;
        let seq = seq.ok_or_else(|| Failure::failed("the server sent an event without a seq"))?;
        if seq <= self.cursor {
            return Ok(());
        }
        if seq != self.cursor + 1 {
            let cursor = self.cursor;
            return Err(Failure::failed(format!("gap: event {seq} arrived after {cursor}")));
        }
        // Line breaks in strings are escaped, so these are between members.
        let ends = ['\n', '\r'];
        if text.contains(ends) { show(&text.replace(ends, " ")) } else { show(text) }?;
        self.cursor = seq;
        self.left = self.left.map(|left| left - 1);
        Ok(())
    }
}

/// Why a connection that was open is no more.
fn lost(error: io::Error) -> Ended {
    let is_silent = error.kind() == io::ErrorKind::WouldBlock;
    let error = ureq::Error::from(error);
    if is_silent || matches!(error, ureq::Error::Timeout(_)) {
        return Ended::Lost(format!("no data for {} s", SILENCE.as_secs()));
    }
    Ended::Lost(error.into_io().to_string())
}
