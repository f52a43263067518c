//! Server-sent events, as a command reads them: with a time limit for each read, which HTTP's usual
//! clients lack.

use std::io::{self, BufRead, BufReader, Read};

use net::ClientStream;

use crate::client::remote::ServerReply;

#[derive(Debug)]
pub(crate) struct EventStream<S>(BufReader<Body<S>>);

/// What stands between two empty lines of a stream.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Block {
    /// The name; empty for a session's events.
    pub(crate) name: String,
    /// The last seq that the client has, with this block.
    pub(crate) id: Option<u64>,
    pub(crate) data: Option<String>,
    pub(crate) comment: String,
}

/// Why there is no stream.
#[derive(Debug)]
pub(crate) enum Unopened {
    /// The server refused, with this status and text.
    Refused(u16, String),
    /// There was no answer.
    Lost(io::Error),
}

impl From<io::Error> for Unopened {
    fn from(error: io::Error) -> Unopened {
        Unopened::Lost(error)
    }
}

impl EventStream<ClientStream> {
    pub(crate) fn socket(&self) -> &std::net::TcpStream {
        self.0.get_ref().stream.get_ref().socket()
    }
}

/// The head of an answer: its status, and the body that follows.
fn head<S: Read>(stream: S) -> io::Result<(u16, Body<S>)> {
    let mut stream = BufReader::new(stream);
    let first = line(&mut stream)?.unwrap_or_default();
    let status = first.split(' ').nth(1).and_then(|status| status.parse().ok());
    let status: u16 =
        status.ok_or_else(|| io::Error::other("the server's response is not HTTP"))?;
    let mut in_chunks = false;
    while let Some(header) = line(&mut stream)?.filter(|line| !line.is_empty()) {
        let (name, value) = header.split_once(':').unwrap_or_default();
        in_chunks |= name.eq_ignore_ascii_case("transfer-encoding")
            && value.trim().eq_ignore_ascii_case("chunked");
    }
    Ok((status, Body { stream, left: if in_chunks { 0 } else { u64::MAX } }))
}

/// Reads an answer after which the server ends the connection.
///
/// # Errors
/// If there is none.
pub(crate) fn read_response(stream: ClientStream) -> io::Result<ServerReply> {
    let (status, mut body) = head(stream)?;
    let mut text = Vec::new();
    body.read_to_end(&mut text)?;
    Ok(ServerReply { status, text: String::from_utf8_lossy(&text).into_owned() })
}

impl<S: Read> EventStream<S> {
    /// Reads the head of an answer.
    ///
    /// # Errors
    /// Why it is no stream.
    pub(crate) fn read_head(stream: S) -> Result<EventStream<S>, Unopened> {
        let (status, mut body) = head(stream)?;
        if status == 200 {
            return Ok(EventStream(BufReader::new(body)));
        }
        let mut text = Vec::new();
        body.read_to_end(&mut text)?;
        Err(Unopened::Refused(status, String::from_utf8_lossy(&text).into_owned()))
    }

    /// What comes next; `None` at the end.
    ///
    /// # Errors
    /// Those of the connection.
    pub(crate) fn next(&mut self) -> io::Result<Option<Block>> {
        let mut block = Block::default();
        while let Some(line) = line(&mut self.0)? {
            if line.is_empty() {
                return Ok(Some(block));
            }
            let (name, value) = line.split_once(':').unwrap_or((&line, ""));
            let value = value.strip_prefix(' ').unwrap_or(value);
            match name {
                "" => value.clone_into(&mut block.comment),
                "event" => value.clone_into(&mut block.name),
                "id" => block.id = value.parse().ok(),
                "data" => block.data = Some(value.to_owned()),
                _ => {}
            }
        }
        Ok(None)
    }
}

/// A line without its end; `None` after the last one.
fn line(from: &mut impl BufRead) -> io::Result<Option<String>> {
    let mut line = String::new();
    let bytes = from.read_line(&mut line)?;
    line.truncate(line.trim_end_matches(['\r', '\n']).len());
    Ok((0 < bytes).then_some(line))
}

/// The body of an answer, without the lengths of its chunks.
#[derive(Debug)]
struct Body<S> {
    stream: BufReader<S>,
    /// Bytes until the next length.
    left: u64,
}

impl<S: Read> Read for Body<S> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.left == 0 {
            let Some(length) = line(&mut self.stream)? else { return Ok(0) };
            // The line break after the chunk before.
            if length.is_empty() {
                continue;
            }
            self.left = u64::from_str_radix(&length, 16).map_err(io::Error::other)?;
            if self.left == 0 {
                return Ok(0);
            }
        }
        let read = self.stream.by_ref().take(self.left).read(into)?;
        self.left -= read as u64;
        Ok(read)
    }
}
