//! A client: a kept-alive connection with at most one request in flight. The request's bytes are
//! created once and patched, and only status and length of the response are parsed. No memory is
//! allocated for a request.

pub(crate) mod blocking;
pub(crate) mod patience;

use std::fmt;
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};

use net::ClientStream;

use crate::address::Address;

/// The longest response: the receipts of a batch of 1,000 events take half of it.
pub(crate) const REPLY_BYTES_MAX: usize = 128 * 1024;

/// A complete response at the start of the received bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Reply {
    pub(crate) status: u16,
    /// Where the body begins.
    pub(crate) head_bytes: usize,
    /// Where the body ends.
    pub(crate) bytes: usize,
    /// Whether the server closes the connection after it.
    pub(crate) last: bool,
}

/// Why a response is malformed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Malformed {
    /// It does not begin with `HTTP/1.` and a status.
    StatusLine,
    /// The length is missing or malformed.
    Length,
    /// It is longer than any expected response.
    TooLong,
    /// It is followed by more bytes, though there was no other request.
    Behind,
}

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Malformed::StatusLine => "a response does not begin with a status line",
            Malformed::Length => "a response has no length",
            Malformed::TooLong => "a response is too long",
            Malformed::Behind => "a response is followed by unexpected bytes",
        })
    }
}

/// Looks for a complete response at the start of `received`; `None` if it is not complete yet.
///
/// # Errors
/// If it is malformed.
pub(crate) fn scan(received: &[u8]) -> Result<Option<Reply>, Malformed> {
    const START: &[u8] = b"HTTP/1.";
    let known = received.len().min(START.len());
    if received[..known] != START[..known] {
        return Err(Malformed::StatusLine);
    }
    let Some(end) = received.windows(4).position(|four| four == b"\r\n\r\n") else {
        return if received.len() < REPLY_BYTES_MAX { Ok(None) } else { Err(Malformed::TooLong) };
    };
    let mut lines = received[..end].split(|byte| *byte == b'\n');
    let status = status(lines.next().expect("a split has a first part"))?;
    let (mut length, mut last) = (None, false);
    for line in lines {
        let Some(colon) = line.iter().position(|byte| *byte == b':') else { continue };
        let (name, value) = (&line[..colon], line[colon + 1..].trim_ascii());
        if name.eq_ignore_ascii_case(b"content-length") {
            length = Some(decimal(value).ok_or(Malformed::Length)?);
        } else if name.eq_ignore_ascii_case(b"connection") {
            last |= value.eq_ignore_ascii_case(b"close");
        }
    }
    let length = match (length, status) {
        (Some(length), _) => length,
        (None, 204 | 304) => 0,
        (None, _) => return Err(Malformed::Length),
    };
    let head_bytes = end + 4;
    if REPLY_BYTES_MAX - head_bytes < length {
        return Err(Malformed::TooLong);
    }
    let bytes = head_bytes + length;
    if received.len() < bytes {
        return Ok(None);
    }
    Ok(Some(Reply { status, head_bytes, bytes, last }))
}

/// The status of `HTTP/1.1 201 Created`.
fn status(line: &[u8]) -> Result<u16, Malformed> {
    let digits = line.get(9..12).ok_or(Malformed::StatusLine)?;
    let separated = line[8] == b' ' && line.get(12).is_none_or(|byte| byte.is_ascii_whitespace());
    let number = decimal(digits).and_then(|number| u16::try_from(number).ok());
    match number {
        Some(status @ 100..=599) if separated => Ok(status),
        _ => Err(Malformed::StatusLine),
    }
}

fn decimal(digits: &[u8]) -> Option<usize> {
    if digits.is_empty() || 9 < digits.len() || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    Some(digits.iter().fold(0, |number, digit| 10 * number + usize::from(digit - b'0')))
}

/// Why a connection is unusable.
#[derive(Debug)]
pub(crate) enum Lost {
    /// The server closed it.
    Closed,
    /// The socket failed.
    Socket(io::Error),
    /// The server sent a malformed response.
    Malformed(Malformed),
}

impl fmt::Display for Lost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Lost::Closed => f.write_str("the server closed the connection"),
            Lost::Socket(error) => write!(f, "a connection failed: {error}"),
            Lost::Malformed(garbage) => garbage.fmt(f),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Connection {
    stream: ClientStream,
    /// The current or next request.
    request: Vec<u8>,
    /// How many of its bytes were sent.
    sent: usize,
    received: Box<[u8]>,
    /// How many bytes of `received` are filled.
    filled: usize,
}

impl Connection {
    /// Connects, blocking.
    ///
    /// # Errors
    /// Those of connect.
    pub(crate) fn open(address: Address) -> io::Result<Connection> {
        Ok(Connection {
            stream: connect(address)?,
            request: Vec::new(),
            sent: 0,
            received: vec![0; REPLY_BYTES_MAX].into_boxed_slice(),
            filled: 0,
        })
    }

    /// Reconnects. The state of the current request is reset, its bytes are kept.
    ///
    /// # Errors
    /// Those of connect.
    pub(crate) fn reopen(&mut self, address: Address) -> io::Result<()> {
        self.stream = connect(address)?;
        self.sent = 0;
        self.filled = 0;
        Ok(())
    }

    /// The request's bytes, which may be patched while no request is in flight.
    pub(crate) fn request(&mut self) -> &mut Vec<u8> {
        &mut self.request
    }

    /// Begins to send the request. Returns whether all of it was sent; if not, [`Self::resume`]
    /// continues when the socket is writable.
    pub(crate) fn send(&mut self) -> Result<bool, Lost> {
        self.sent = 0;
        self.resume()
    }

    /// Sends the rest of the request; returns whether it is complete.
    pub(crate) fn resume(&mut self) -> Result<bool, Lost> {
        loop {
            // The TLS layer may have accepted more than the socket.
            let is_taken = self.sent == self.request.len();
            let sent = match is_taken {
                true => self.stream.flush().map(|()| 0),
                false => self.stream.write(&self.request[self.sent..]),
            };
            match sent {
                Ok(_) if is_taken => return Ok(true),
                Ok(bytes) => self.sent += bytes,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(Lost::Socket(error)),
            }
        }
    }

    /// Reads once and checks with `scan` whether the response is complete. Its body is
    /// `self.body(..)` until [`Self::forget`].
    pub(crate) fn receive(
        &mut self,
        scan: impl Fn(&[u8]) -> Result<Option<Reply>, Malformed>,
    ) -> Result<Option<Reply>, Lost> {
        match self.stream.read(&mut self.received[self.filled..]) {
            Ok(0) => return Err(Lost::Closed),
            Ok(bytes) => self.filled += bytes,
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(None),
            Err(error) if error.kind() == ErrorKind::Interrupted => return Ok(None),
            Err(error) => return Err(Lost::Socket(error)),
        }
        let reply = scan(&self.received[..self.filled]).map_err(Lost::Malformed)?;
        if reply.is_some_and(|reply| reply.bytes < self.filled) {
            return Err(Lost::Malformed(Malformed::Behind));
        }
        Ok(reply)
    }

    /// The body of the last response.
    pub(crate) fn body(&self, reply: Reply) -> &[u8] {
        &self.received[reply.head_bytes..reply.bytes]
    }

    /// Makes room for the next response.
    pub(crate) fn forget(&mut self) {
        self.filled = 0;
    }
}

impl AsFd for Connection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.stream.socket().as_fd()
    }
}

fn connect(address: Address) -> io::Result<ClientStream> {
    let stream = address.connect()?;
    stream.socket().set_nonblocking(true)?;
    Ok(stream)
}
