//! The bytes that writers and readers of live answers exchange with each kind of server.
//!
//! Every server gets the same JSON for a token, with the token's number after a marker. A reader
//! searches complete lines for the marker, and parses nothing else. A server that divided a marker
//! between two HTTP chunks would appear to lose the token.

use std::fmt;
use std::io::Write as _;
use std::ops::Range;
use std::sync::LazyLock;

use memchr::memmem::{self, Finder};
use memchr::{memchr_iter, memrchr};

use crate::live::nats;
use crate::request::Target;
use crate::{client, redis};

const TOKEN_START: &str = r#"{"type":"text-delta","id":"t0","delta":""#;
pub(super) const WORDS: [&str; 8] =
    [" A", " reader", " sees", " each", " word", " without", " delay", "."];
const MARKER: &str = r#"","n":"#;
static FINDER: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(MARKER));

/// The protocol, and the name of each answer's session, stream or subject.
#[derive(Debug)]
pub(crate) struct Protocol {
    pub(crate) kind: Kind,
    pub(crate) names: Vec<String>,
    /// The bearer token of streamed appends and of readers.
    pub(crate) bearer: Option<String>,
}

#[derive(Debug)]
pub(crate) enum Kind {
    /// A streamed append. With a producer, the writer can resume.
    Pipe {
        has_producer: bool,
    },
    /// A streamed append into each answer's run.
    Run {
        runs: Vec<u64>,
    },
    /// A client library writes into each answer's run, and the generator only reads.
    Library,
    DurableStreams,
    /// Token N has the id `0-(N+1)`, so that a reader knows its cursor without parsing ids.
    Redis,
    Nats,
}

/// When the server responds to a writer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Receipts {
    OnFailure,
    /// The writer waits for the response before its next write.
    ForEachWrite,
    /// The writer does not wait.
    ForEachToken,
}

/// What a reader expects next.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Reading {
    /// The start of a response.
    #[default]
    Head,
    /// So many tokens, after which the reader needs another request.
    Tokens(usize),
    /// Tokens until the connection ends.
    Stream,
}

impl Protocol {
    pub(crate) fn of_sessions(kind: Kind, target: &Target, answers: usize) -> Protocol {
        let names = (0..answers).map(|answer| target.session(answer)).collect();
        Protocol { kind, names, bearer: target.token.clone() }
    }

    pub(crate) fn receipts(&self) -> Receipts {
        match self.kind {
            Kind::Pipe { .. } | Kind::Run { .. } | Kind::Library => Receipts::OnFailure,
            Kind::DurableStreams => Receipts::ForEachWrite,
            Kind::Redis | Kind::Nats => Receipts::ForEachToken,
        }
    }

    /// Whether writers and readers continue on a new connection after a failure.
    pub(crate) fn resumes(&self) -> bool {
        match self.kind {
            Kind::Pipe { has_producer } => has_producer,
            Kind::Run { .. } | Kind::Library | Kind::DurableStreams => true,
            Kind::Redis | Kind::Nats => false,
        }
    }

    /// The path and the query of a streamed append.
    pub(super) fn pipe_path(&self, answer: usize) -> String {
        let query = match &self.kind {
            Kind::Pipe { has_producer: true } => "&producer_id=answer".to_owned(),
            Kind::Run { runs } => format!("&producer_id=answer&run={}", runs[answer]),
            _ => String::new(),
        };
        format!("/v1/sessions/{}/append?type=token{query}", self.names[answer])
    }

    /// The first bytes of a writer's connection.
    pub(crate) fn begin(&self, answer: usize, out: &mut Vec<u8>) {
        let name = &self.names[answer];
        match &self.kind {
            Kind::Pipe { .. } | Kind::Run { .. } => {}
            Kind::Nats => return put(out, format_args!("{}SUB ack.{name} 1\r\n", nats::CONNECT)),
            Kind::Library | Kind::DurableStreams | Kind::Redis => return,
        }
        put(out, format_args!("POST {} HTTP/1.1\r\n", self.pipe_path(answer)));
        out.extend(b"host: bench\r\ncontent-type: application/x-ndjson\r\n");
        self.authorize(out);
        out.extend(b"transfer-encoding: chunked\r\n\r\n");
    }

    /// Tokens of a writer that has completed so many `requests`. Each token is a separate chunk or
    /// command, as if it had been written on time.
    pub(crate) fn write(
        &self,
        answer: usize,
        tokens: Range<u64>,
        requests: u64,
        out: &mut Vec<u8>,
    ) {
        let name = &self.names[answer];
        let first = tokens.start;
        if let Kind::DurableStreams = self.kind {
            let bytes = 1 + tokens.clone().map(|token| Token(token).bytes() + 1).sum::<usize>();
            put(out, format_args!("POST /v1/stream/{name} HTTP/1.1\r\nhost: bench\r\n"));
            out.extend(b"content-type: application/json\r\nproducer-id: answer\r\n");
            put(out, format_args!("producer-epoch: 0\r\nproducer-seq: {requests}\r\n"));
            put(out, format_args!("content-length: {bytes}\r\n\r\n"));
        }
        for token in tokens.map(Token) {
            let bytes = token.bytes();
            match self.kind {
                Kind::Pipe { .. } | Kind::Run { .. } => {
                    put(out, format_args!("{:x}\r\n{token}\n\r\n", bytes + 1));
                }
                Kind::Library => unreachable!("the generator has no writers"),
                Kind::DurableStreams => {
                    put(out, format_args!("{}{token}", if token.0 == first { '[' } else { ',' }));
                }
                Kind::Redis => {
                    put(out, format_args!("*5\r\n$4\r\nXADD\r\n${}\r\n{name}\r\n", name.len()));
                    redis_id(token.0 + 1, out);
                    put(out, format_args!("$1\r\nd\r\n${bytes}\r\n{token}\r\n"));
                }
                Kind::Nats => {
                    put(out, format_args!("PUB {name} ack.{name} {bytes}\r\n{token}\r\n"))
                }
            }
        }
        if let Kind::DurableStreams = self.kind {
            out.push(b']');
        }
    }

    /// Checks what a writer has received, and returns how many bytes were complete receipts.
    ///
    /// # Errors
    /// If the server has refused a write.
    pub(crate) fn check_receipts(&self, input: &[u8]) -> Result<usize, String> {
        if self.receipts() == Receipts::ForEachToken {
            let lines = complete_lines(input);
            // Both protocols begin an error with a minus. JetStream reports its own in JSON.
            let is_refusal = |line: &&[u8]| line.starts_with(b"-") || line.starts_with(b"{\"error");
            let refusal = lines.split(|byte| *byte == b'\n').find(is_refusal);
            return refusal.map_or(Ok(lines.len()), |line| Err(unexpected("writer", line)));
        }
        match client::scan(input).map_err(|malformed| malformed.to_string())? {
            None => Ok(0),
            Some(reply) if reply.status < 300 && self.receipts() == Receipts::ForEachWrite => {
                Ok(reply.bytes)
            }
            Some(reply) => {
                let who = format!("writer with status {}", reply.status);
                Err(unexpected(&who, &input[reply.head_bytes..reply.bytes]))
            }
        }
    }

    /// The request of a reader that has `received` tokens.
    pub(crate) fn follow(&self, answer: usize, received: u64, out: &mut Vec<u8>) {
        let name = &self.names[answer];
        let path = match self.kind {
            Kind::Pipe { .. } => format!("sessions/{name}/tail?cursor={received}&view=payload"),
            Kind::Run { .. } | Kind::Library if received == 0 => {
                format!("sessions/{name}/runs/current/stream")
            }
            // The run's start is the session's first event.
            Kind::Run { .. } | Kind::Library => {
                format!("sessions/{name}/runs/current/stream?lastEventId={}", received + 1)
            }
            Kind::DurableStreams => {
                format!("stream/{name}?live=sse&offset={:016}_{received:016}", 0)
            }
            Kind::Redis => {
                out.extend(b"*6\r\n$5\r\nXREAD\r\n$5\r\nBLOCK\r\n$1\r\n0\r\n$7\r\nSTREAMS\r\n");
                put(out, format_args!("${}\r\n{name}\r\n", name.len()));
                return redis_id(received, out);
            }
            Kind::Nats => return put(out, format_args!("{}SUB to.{name} 1\r\n", nats::CONNECT)),
        };
        // With `close`, the end of the response is the end of the connection.
        put(out, format_args!("GET /v1/{path} HTTP/1.1\r\nhost: bench\r\nconnection: close\r\n"));
        self.authorize(out);
        out.extend(b"accept: text/event-stream\r\n\r\n");
    }

    /// Passes the number of each token in `input` to `arrived`. Returns how many bytes were used.
    ///
    /// # Errors
    /// If the server has refused the reader, or has changed a token.
    pub(crate) fn read(
        &self,
        reading: &mut Reading,
        input: &[u8],
        mut arrived: impl FnMut(u64),
    ) -> Result<usize, String> {
        let lines = complete_lines(input);
        if *reading == Reading::Head {
            *reading = self.head(lines)?;
        }
        if *reading == Reading::Head {
            return Ok(0);
        }
        for at in FINDER.find_iter(lines) {
            let rest = &lines[at + MARKER.len()..];
            let digits = rest.iter().take(18).take_while(|byte| byte.is_ascii_digit());
            let token = digits.fold(0, |number, digit| 10 * number + u64::from(digit - b'0'));
            if !lines[..at].ends_with(Token(token).word().as_bytes()) {
                return Err(unexpected("reader", lines));
            }
            arrived(token);
            if let Reading::Tokens(left) = reading {
                *left = left.checked_sub(1).ok_or_else(|| unexpected("reader", lines))?;
            }
        }
        Ok(lines.len())
    }

    fn authorize(&self, out: &mut Vec<u8>) {
        if let Some(bearer) = &self.bearer {
            put(out, format_args!("authorization: Bearer {bearer}\r\n"));
        }
    }

    /// What follows the start of a response; [`Reading::Head`] while the start is incomplete.
    fn head(&self, lines: &[u8]) -> Result<Reading, String> {
        match self.kind {
            Kind::Nats => Ok(Reading::Stream),
            _ if lines.is_empty() => Ok(Reading::Head),
            // Four lines name the stream, and the fifth has the number of entries.
            Kind::Redis if lines.starts_with(b"*1\r\n") => {
                let mut ends = memchr_iter(b'\n', lines).skip(3);
                let (Some(fourth), Some(fifth)) = (ends.next(), ends.next()) else {
                    return Ok(Reading::Head);
                };
                let entries = redis::entries(&lines[fourth + 1..=fifth]);
                entries.map(Reading::Tokens).ok_or_else(|| unexpected("reader", lines))
            }
            _ if !lines.starts_with(b"HTTP/1.1 200 ") => Err(unexpected("reader", lines)),
            _ => Ok(memmem::find(lines, b"\r\n\r\n").map_or(Reading::Head, |_| Reading::Stream)),
        }
    }
}

/// The JSON of a token, by its number in its answer.
#[derive(Debug, Clone, Copy)]
pub(super) struct Token(pub(super) u64);

impl Token {
    fn word(self) -> &'static str {
        WORDS[usize::try_from(self.0 % WORDS.len() as u64).expect("it is an index")]
    }

    fn bytes(self) -> usize {
        TOKEN_START.len() + self.word().len() + MARKER.len() + digits(self.0) + 1
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{TOKEN_START}{}{MARKER}{}}}", self.word(), self.0)
    }
}

fn redis_id(number: u64, out: &mut Vec<u8>) {
    put(out, format_args!("${}\r\n0-{number}\r\n", 2 + digits(number)));
}

fn digits(number: u64) -> usize {
    number.checked_ilog10().unwrap_or(0) as usize + 1
}

fn complete_lines(input: &[u8]) -> &[u8] {
    &input[..memrchr(b'\n', input).map_or(0, |end| end + 1)]
}

fn put(out: &mut Vec<u8>, text: fmt::Arguments<'_>) {
    out.write_fmt(text).expect("a vector takes everything");
}

fn unexpected(who: &str, bytes: &[u8]) -> String {
    let start = String::from_utf8_lossy(&bytes[..bytes.len().min(200)]);
    format!("the server responded to a {who}: {}", start.trim_end().replace("\r\n", " "))
}
