//! Pipes bytes into a session as they come, in one request. If the connection breaks or the token
//! expires, all of them are sent again: the session skips what it has.

mod content;
mod retries;

use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::thread;
use std::time::{Duration, Instant};

use net::ClientStream;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use ureq::http::HeaderValue;

use crate::base::failure::Failure;
use crate::client::remote::{Server, ServerReply, authorization, escape, read_response, send_head};

pub(crate) use content::{Content, Format};
pub(crate) use retries::Retries;

/// Bytes that are kept to be sent again.
const KEPT_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Bytes that are read at once.
const PART_BYTES: usize = 16 * 1024;
/// While a source brings bytes that cannot be sent yet, the server hears of it this often.
const HELD_SIGN: Duration = Duration::from_millis(300);

impl Format {
    fn content_type(self) -> &'static str {
        match self {
            Format::Json | Format::Text => "application/x-ndjson",
            Format::Sse => "text/event-stream",
        }
    }

    /// Bytes that are no event, but tell that the worker is alive.
    fn sign_of_life(self) -> &'static [u8] {
        match self {
            Format::Json | Format::Text => b"\n",
            Format::Sse => b":\n",
        }
    }
}

/// A stream on its way into a session.
#[derive(Debug)]
pub(crate) struct Pipe<'a> {
    pub(crate) server: &'a Server,
    /// The path and the query, which names a producer.
    pub(crate) target: String,
    /// `None` if the beginning of the source decides.
    pub(crate) format: Option<Format>,
    /// The type of its events. Server-sent events may have their own.
    pub(crate) kind: Option<&'a str>,
    /// The type of all others if none is given.
    pub(crate) kind_default: &'a str,
    /// How often the server hears that the worker is alive, if it must.
    pub(crate) alive_every: Option<Duration>,
    /// How long a connection may accept no byte before another one replaces it.
    pub(crate) write_timeout: Duration,
}

/// The state of one.
struct Upload<'a> {
    pipe: &'a Pipe<'a>,
    content: Content,
    /// The open request. Every write to it has succeeded, so its body has no hole.
    attempt: Option<Attempt>,
    /// The token of the latest request.
    authorization: Option<HeaderValue>,
    retries: Retries,
    /// All bytes so far.
    sent: Vec<u8>,
    sent_at: Instant,
}

/// A request whose body has not ended.
struct Attempt {
    stream: ClientStream,
    /// When it had taken all earlier bytes.
    caught_up_at: Instant,
}

/// Why an upload ends before its source.
enum Stop {
    Response(ServerReply),
    Failure(Failure),
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Stop {
        Stop::Failure(failure)
    }
}

impl Pipe<'_> {
    /// Sends what a source brings, until it ends or the server answers.
    ///
    /// # Errors
    /// If the source cannot be read, or the server cannot be reached.
    pub(crate) fn send(&self, source: &mut (impl Read + AsFd)) -> Result<ServerReply, Failure> {
        let mut upload = Upload {
            pipe: self,
            content: Content::new(self.format),
            attempt: None,
            authorization: None,
            retries: Retries::default(),
            sent: Vec::new(),
            sent_at: Instant::now(),
        };
        match upload.run(source) {
            Ok(reply) | Err(Stop::Response(reply)) => Ok(reply),
            Err(Stop::Failure(failure)) => Err(failure),
        }
    }
}

impl Upload<'_> {
    fn run(&mut self, source: &mut (impl Read + AsFd)) -> Result<ServerReply, Stop> {
        let mut part = vec![0; PART_BYTES];
        loop {
            self.wait(source)?;
            let read = match source.read(&mut part) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                read => read.map_err(|error| Failure::failed(format!("cannot read: {error}")))?,
            };
            if let Err(cause) = self.add(&part[..read])? {
                // What came before the error is stored.
                if !self.sent.is_empty() {
                    self.finish()?.success()?;
                }
                return Err(Failure::failed(format!("the input is refused: {cause}")).into());
            }
            if read == 0 {
                return self.finish();
            }
        }
    }

    /// Waits until the source has something, unless the server's response comes first.
    fn wait(&mut self, source: &impl AsFd) -> Result<(), Stop> {
        loop {
            let mut watched = vec![PollFd::new(source, PollFlags::IN)];
            if let Some(attempt) = &self.attempt {
                watched.push(PollFd::new(attempt.stream.socket(), PollFlags::IN));
            }
            // A new connection does not put off the next sign of life.
            let pause = self.pipe.alive_every.map(|it| it.saturating_sub(self.sent_at.elapsed()));
            let pause = pause.map(|pause| Timespec {
                tv_sec: i64::try_from(pause.as_secs()).unwrap_or(i64::MAX),
                tv_nsec: pause.subsec_nanos().into(),
            });
            let came = match poll(&mut watched, pause.as_ref()) {
                Err(Errno::INTR) => continue,
                came => came.map_err(|error| Failure::failed(format!("cannot wait: {error}")))?,
            };

            let is_readable = watched.get(1).is_some_and(|socket| !socket.revents().is_empty());
            if is_readable {
                let has_ended = |it: &mut Attempt| !matches!(it.stream.has_answer(), Ok(false));
                if let Some(Attempt { stream, caught_up_at }) = self.attempt.take_if(has_ended) {
                    self.retries.note_duration(caught_up_at.elapsed());
                    self.back_off(read_response(stream))?;
                    self.attempt = Some(self.connect()?);
                }
            } else if came == 0 {
                self.put(self.format().sign_of_life(), false)?;
            } else {
                return Ok(());
            }
        }
    }

    /// The format of the request. Until that of the source is known, it carries only signs of life.
    fn format(&self) -> Format {
        self.content.format().unwrap_or(Format::Json)
    }

    /// Adds the next part of the source, or its end. What is not complete waits: a sign of life
    /// must not come in between. The inner error is one of the source.
    fn add(&mut self, part: &[u8]) -> Result<Result<(), String>, Stop> {
        let (before, mut body) = (self.format(), Vec::new());
        let outcome = self.content.add(part, &mut body);
        if before.content_type() != self.format().content_type() {
            // Signs of life may have begun a request with another format.
            self.attempt = None;
        }
        if !body.is_empty() {
            self.put(&body, true)?;
        } else if outcome.is_ok() && HELD_SIGN <= self.sent_at.elapsed() {
            self.put(self.format().sign_of_life(), false)?;
        }
        Ok(outcome)
    }

    /// Sends bytes. `counts` is set if they belong to the stream.
    fn put(&mut self, bytes: &[u8], counts: bool) -> Result<(), Stop> {
        if counts {
            if KEPT_BYTES_MAX < self.sent.len() + bytes.len() {
                let what = format!("the stream exceeds the limit of {KEPT_BYTES_MAX} bytes");
                return Err(Failure::failed(what).into());
            }
            self.sent.extend_from_slice(bytes);
        }
        self.sent_at = Instant::now();

        if let Some(mut attempt) = self.attempt.take() {
            let duration = attempt.caught_up_at.elapsed();
            let Err(error) = write_chunk(&mut attempt.stream, bytes) else {
                self.attempt = Some(attempt);
                return Ok(());
            };
            self.retries.note_duration(duration);
            self.back_off(response_after(error, attempt.stream))?;
        }
        self.attempt = Some(self.connect()?);
        Ok(())
    }

    /// Begins a request with all bytes so far.
    fn connect(&mut self) -> Result<Attempt, Stop> {
        loop {
            self.authorization = authorization()?;
            let outcome = match self.open() {
                Ok(mut stream) => match write_chunk(&mut stream, &self.sent) {
                    Ok(()) => return Ok(Attempt { stream, caught_up_at: Instant::now() }),
                    Err(error) => response_after(error, stream),
                },
                Err(error) => Err(error),
            };
            self.back_off(outcome)?;
        }
    }

    fn open(&self) -> io::Result<ClientStream> {
        let Pipe { server, target, kind, kind_default, write_timeout, .. } = self.pipe;
        let kind = match kind {
            Some(kind) => format!("&type={}", escape(kind)),
            None if self.format() == Format::Sse => String::new(),
            None => format!("&type={kind_default}"),
        };
        let content = self.format().content_type();
        let headers = format!("content-type: {content}\r\ntransfer-encoding: chunked\r\n");
        let start = format!("POST {target}{kind} HTTP/1.1\r\n{headers}");
        let stream = send_head(server, &start, self.authorization.as_ref())?;
        stream.socket().set_write_timeout(Some(*write_timeout))?;
        Ok(stream)
    }

    /// Sends the end, and reads the answer.
    fn finish(&mut self) -> Result<ServerReply, Stop> {
        if let Some(attempt) = &self.attempt {
            self.retries.note_duration(attempt.caught_up_at.elapsed());
        }
        loop {
            let mut stream = match self.attempt.take() {
                Some(attempt) => attempt.stream,
                None => self.connect()?.stream,
            };
            // If this fails, the answer may be there already.
            let _ = stream.write_all(b"0\r\n\r\n").and_then(|()| stream.flush());
            match read_response(stream) {
                Ok(reply) if self.is_final(&reply) => return Ok(reply),
                outcome => self.back_off(outcome)?,
            }
        }
    }

    /// Pauses before the next attempt, unless this outcome of the last one ends the upload.
    fn back_off(&mut self, outcome: io::Result<ServerReply>) -> Result<(), Stop> {
        let cause = match outcome {
            Ok(reply) if self.is_final(&reply) => return Err(Stop::Response(reply)),
            Ok(reply) => reply.refusal(),
            Err(error) => format!("the server cannot be reached: {error}"),
        };
        let pause = self.retries.next_pause().ok_or_else(|| Failure::failed(cause))?;
        thread::sleep(pause);
        Ok(())
    }

    /// Whether a response ends the upload. A refused token does not if its file has another one.
    fn is_final(&self, reply: &ServerReply) -> bool {
        let has_new_token = || authorization().is_ok_and(|token| token != self.authorization);
        if reply.status == 401 { !has_new_token() } else { !reply.is_transient() }
    }
}

/// The outcome of a request after a failed write. The server may have responded before it closed
/// the connection.
fn response_after(error: io::Error, stream: ClientStream) -> io::Result<ServerReply> {
    if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) {
        return Err(io::ErrorKind::TimedOut.into());
    }
    read_response(stream).map_err(|_| error)
}

fn write_chunk(stream: &mut ClientStream, bytes: &[u8]) -> io::Result<()> {
    if bytes.is_empty() {
        return Ok(());
    }
    let mut chunk = format!("{:x}\r\n", bytes.len()).into_bytes();
    chunk.extend_from_slice(bytes);
    chunk.extend_from_slice(b"\r\n");
    stream.write_all(&chunk)?;
    stream.flush()
}
