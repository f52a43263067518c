//! Pipes bytes into a session as they come, in one request. If the connection breaks, all of them
//! are sent again: the session skips what it has.

mod content;

use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::thread;
use std::time::{Duration, Instant};

use net::ClientStream;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;

use crate::base::failure::Failure;
use crate::client::remote::{Server, ServerReply, escape};
use crate::client::tail::{read_response, send_head};

pub(crate) use content::{Content, Format};

/// Bytes that are kept to be sent again.
const KEPT_BYTES_MAX: usize = 256 * 1024 * 1024;
/// The number of attempts after a broken connection.
const TRIES: u32 = 8;
/// The pause after the first of them; it doubles each time.
const BACKOFF: Duration = Duration::from_millis(200);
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
}

/// The state of one.
struct Upload<'a> {
    pipe: &'a Pipe<'a>,
    content: Content,
    stream: Option<ClientStream>,
    /// All bytes so far.
    sent: Vec<u8>,
    sent_at: Instant,
}

impl Pipe<'_> {
    /// Sends what a source brings, until it ends or the server answers.
    ///
    /// # Errors
    /// If the source cannot be read, or the server cannot be reached.
    pub(crate) fn send(&self, source: &mut (impl Read + AsFd)) -> Result<ServerReply, Failure> {
        let (content, sent, sent_at) = (Content::new(self.format), Vec::new(), Instant::now());
        let mut upload = Upload { pipe: self, content, stream: None, sent, sent_at };
        let mut part = vec![0; PART_BYTES];
        loop {
            if let Some(answer) = upload.wait(source)? {
                return Ok(answer);
            }
            let read = match source.read(&mut part) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                read => read.map_err(|error| Failure::failed(format!("cannot read: {error}")))?,
            };
            if let Err(cause) = upload.add(&part[..read])? {
                // What came before the error is stored.
                if !upload.sent.is_empty() {
                    upload.finish()?.success()?;
                }
                return Err(Failure::failed(format!("the input is refused: {cause}")));
            }
            if read == 0 {
                return upload.finish();
            }
        }
    }
}

impl Upload<'_> {
    /// Waits until the source has something. Returns the server's answer if that comes first.
    fn wait(&mut self, source: &impl AsFd) -> Result<Option<ServerReply>, Failure> {
        loop {
            let mut watched = vec![PollFd::new(source, PollFlags::IN)];
            if let Some(stream) = &self.stream {
                watched.push(PollFd::new(stream.socket(), PollFlags::IN));
            }
            let pause = self.pipe.alive_every.map(|pause| Timespec {
                tv_sec: i64::try_from(pause.as_secs()).unwrap_or(i64::MAX),
                tv_nsec: pause.subsec_nanos().into(),
            });
            let came = match poll(&mut watched, pause.as_ref()) {
                Err(Errno::INTR) => continue,
                came => came.map_err(|error| Failure::failed(format!("cannot wait: {error}")))?,
            };
            let is_readable = watched.get(1).is_some_and(|socket| !socket.revents().is_empty());
            if is_readable && let Some(stream) = &mut self.stream {
                if matches!(stream.has_answer(), Ok(false)) {
                    continue;
                }
                let answer = self.stream.take().map(read_response);
                match answer {
                    Some(Ok(answer)) if !answer.is_transient() => return Ok(Some(answer)),
                    // The connection broke, or the server stops: another one takes all of it.
                    _ => self.send_again()?,
                }
                continue;
            }
            if came == 0 {
                self.put(self.format().sign_of_life(), false)?;
                continue;
            }
            return Ok(None);
        }
    }

    /// The format of the request. Until that of the source is known, it carries only signs of life.
    fn format(&self) -> Format {
        self.content.format().unwrap_or(Format::Json)
    }

    /// Adds the next part of the source, or its end. What is not complete waits: a sign of life
    /// must not come in between. The inner error is one of the source.
    fn add(&mut self, part: &[u8]) -> Result<Result<(), String>, Failure> {
        let (before, mut body) = (self.format(), Vec::new());
        let outcome = self.content.add(part, &mut body);
        if before.content_type() != self.format().content_type() {
            // Signs of life may have begun a request with another format.
            self.stream = None;
        }
        if !body.is_empty() {
            self.put(&body, true)?;
        } else if outcome.is_ok() && HELD_SIGN <= self.sent_at.elapsed() {
            self.put(self.format().sign_of_life(), false)?;
        }
        Ok(outcome)
    }

    /// Sends bytes. `counts` is set if they belong to the stream.
    fn put(&mut self, bytes: &[u8], counts: bool) -> Result<(), Failure> {
        if counts {
            if KEPT_BYTES_MAX < self.sent.len() + bytes.len() {
                let what = format!("the stream exceeds the limit of {KEPT_BYTES_MAX} bytes");
                return Err(Failure::failed(what));
            }
            self.sent.extend_from_slice(bytes);
        }
        self.sent_at = Instant::now();
        let Some(stream) = &mut self.stream else { return self.send_again() };
        // The server may have answered before it ended the connection.
        let _ = write_chunk(stream, bytes);
        Ok(())
    }

    /// Begins anew with the first byte.
    fn send_again(&mut self) -> Result<(), Failure> {
        let mut pause = BACKOFF;
        for attempt in 1.. {
            match self.open() {
                Ok(stream) => {
                    self.stream = Some(stream);
                    return Ok(());
                }
                Err(error) if attempt == TRIES => {
                    return Err(Failure::failed(format!("the server cannot be reached: {error}")));
                }
                Err(_) => thread::sleep(pause),
            }
            pause *= 2;
        }
        unreachable!("the loop ends by returning")
    }

    fn open(&self) -> io::Result<ClientStream> {
        let Pipe { server, target, kind, kind_default, .. } = self.pipe;
        let kind = match kind {
            Some(kind) => format!("&type={}", escape(kind)),
            None if self.format() == Format::Sse => String::new(),
            None => format!("&type={kind_default}"),
        };
        let content = self.format().content_type();
        let headers = format!("content-type: {content}\r\ntransfer-encoding: chunked\r\n");
        let mut stream = send_head(server, &format!("POST {target}{kind} HTTP/1.1\r\n{headers}"))?;
        write_chunk(&mut stream, &self.sent)?;
        Ok(stream)
    }

    /// Sends the end, and reads the answer.
    fn finish(mut self) -> Result<ServerReply, Failure> {
        let mut pause = BACKOFF;
        for attempt in 1.. {
            if self.stream.is_none() {
                self.send_again()?;
            }
            let mut stream = self.stream.take().expect("it was just opened");
            // If this fails, the answer may be there already.
            let _ = stream.write_all(b"0\r\n\r\n").and_then(|()| stream.flush());
            match read_response(stream) {
                Ok(answer) if !answer.is_transient() || attempt == TRIES => return Ok(answer),
                Err(error) if attempt == TRIES => {
                    return Err(Failure::failed(format!("no response from the server: {error}")));
                }
                _ => thread::sleep(pause),
            }
            pause *= 2;
        }
        unreachable!("the loop ends by returning")
    }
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
