//! A client that knows whether a request was sent, and has a timeout.

pub(crate) mod balancer;

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use crate::harness::http::socket::retry_interrupted;

/// The timeout for a response.
const ANSWER: Duration = Duration::from_secs(2);
/// The timeout for a connection.
const CONNECT: Duration = Duration::from_millis(500);
/// The header in which a balancer reports its number of attempts.
pub(crate) const ATTEMPTS: &str = "x-attempts";

/// The result of an attempt.
#[derive(Debug, Clone)]
pub(crate) enum CallResult {
    Answer(ServerReply),
    /// No connection could be opened.
    NotSent,
    /// The request was sent, and there was no response in time.
    Lost,
}

#[derive(Debug, Clone)]
pub(crate) struct ServerReply {
    pub(crate) status: u16,
    /// How often the request was sent to a node.
    pub(crate) attempts: u32,
    pub(crate) body: Vec<u8>,
}

/// A client that keeps its connection open.
#[derive(Debug)]
pub(crate) struct Client {
    connection: Option<(SocketAddr, Connection)>,
    timeout: Duration,
}

impl Client {
    pub(crate) fn new() -> Client {
        Client { connection: None, timeout: ANSWER }
    }

    /// One that waits so long for an answer.
    pub(crate) fn with_timeout(timeout: Duration) -> Client {
        Client { connection: None, timeout }
    }

    pub(crate) fn get(&mut self, address: SocketAddr, target: &str) -> CallResult {
        let head = format!("GET {target} HTTP/1.1\r\nhost: starcite\r\n\r\n");
        self.ask(address, head.as_bytes())
    }

    pub(crate) fn post(&mut self, address: SocketAddr, target: &str, body: &str) -> CallResult {
        let head = format!(
            "POST {target} HTTP/1.1\r\nhost: starcite\r\ncontent-type: application/json\r\n\
             content-length: {}\r\n\r\n{body}",
            body.len()
        );
        self.ask(address, head.as_bytes())
    }

    /// Sends the bytes of a request once.
    pub(crate) fn ask(&mut self, address: SocketAddr, request: &[u8]) -> CallResult {
        let deadline = Instant::now() + self.timeout;
        let kept = self.connection.take().filter(|(other, _)| *other == address);
        let connection = match kept {
            Some((_, connection)) => Ok(connection),
            None => Connection::open(address),
        };
        let Ok(mut connection) = connection else { return CallResult::NotSent };
        match connection.call(request, deadline) {
            Ok(answer) => {
                self.connection = Some((address, connection));
                CallResult::Answer(answer)
            }
            Err(_) => CallResult::Lost,
        }
    }
}

/// A connection, for client or server.
#[derive(Debug)]
pub(crate) struct Connection {
    stream: TcpStream,
    pending: Vec<u8>,
}

impl Connection {
    fn open(address: SocketAddr) -> io::Result<Connection> {
        let stream = TcpStream::connect_timeout(&address, CONNECT)?;
        stream.set_write_timeout(Some(ANSWER))?;
        Connection::over(stream)
    }

    pub(crate) fn over(stream: TcpStream) -> io::Result<Connection> {
        stream.set_nodelay(true)?;
        Ok(Connection { stream, pending: Vec::new() })
    }

    fn call(&mut self, request: &[u8], deadline: Instant) -> io::Result<ServerReply> {
        self.send(request)?;
        let (head, body) = self.message(deadline)?;
        let status = head.get(9..12).and_then(|status| status.parse().ok());
        let status = status.ok_or_else(malformed)?;
        let attempts = header(&head, ATTEMPTS).and_then(|count| count.parse().ok()).unwrap_or(1);
        Ok(ServerReply { status, attempts, body })
    }

    pub(crate) fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes)
    }

    /// The next message, head and body.
    pub(crate) fn message(&mut self, deadline: Instant) -> io::Result<(String, Vec<u8>)> {
        let end = loop {
            if let Some(place) = self.pending.windows(4).position(|four| four == b"\r\n\r\n") {
                break place + 4;
            }
            self.more(deadline)?;
        };
        let head: Vec<u8> = self.pending.drain(..end).collect();
        let head = String::from_utf8(head).map_err(|_| malformed())?;
        let length = header(&head, "content-length").map_or(Ok(0), str::parse::<usize>);
        let length = length.map_err(|_| malformed())?;
        while self.pending.len() < length {
            self.more(deadline)?;
        }
        Ok((head, self.pending.drain(..length).collect()))
    }

    fn more(&mut self, deadline: Instant) -> io::Result<()> {
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(io::ErrorKind::TimedOut.into());
        }
        self.stream.set_read_timeout(Some(left))?;
        let mut buffer = [0; 16 * 1024];
        match retry_interrupted(|| self.stream.read(&mut buffer))? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            count => {
                self.pending.extend_from_slice(&buffer[..count]);
                Ok(())
            }
        }
    }
}

fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    let named = |line: &'a str| {
        let (other, value) = line.split_once(':')?;
        other.eq_ignore_ascii_case(name).then_some(value.trim())
    };
    head.lines().find_map(named)
}

fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "this is not HTTP")
}
