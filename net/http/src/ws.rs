//! WebSockets of clients. `frames` encodes text frames piece by piece, so that a stalled socket
//! holds a few kilobytes and shares the rest; `task` moves bytes between the socket, the protocol
//! and the service behind it; `Peer` lets tungstenite parse what the client sends.

mod frames;
mod handshake;
mod task;

use std::io::{self, Read, Write};

use bytes::Bytes;
use model::limits::{
    TAIL_INBOUND_BYTES_MAX, TAIL_INBOUND_BYTES_PER_PING, TAIL_INBOUND_MESSAGES_PER_PING,
};
use tungstenite::error::Error;
use tungstenite::protocol::frame::coding::CloseCode;
use tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};
use tungstenite::{Message, WebSocket};

pub use frames::Frame;
pub use handshake::Handshake;
pub use task::{End, Service};

/// The close frame that the server sends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CloseReason {
    /// The close code. Clients take 1000 for "do not reconnect".
    pub code: u16,
    /// The reason in the close frame.
    pub reason: &'static str,
}

/// The most that a client may send between two pings.
#[derive(Debug, Clone, Copy)]
pub struct Allowance {
    /// Messages of any type.
    pub messages: u32,
    /// Bytes, including frame headers.
    pub bytes: u64,
}

impl Allowance {
    /// For a client whose messages have no meaning.
    pub const READER: Allowance =
        Allowance { messages: TAIL_INBOUND_MESSAGES_PER_PING, bytes: TAIL_INBOUND_BYTES_PER_PING };
}

/// The client's end of a WebSocket.
pub(crate) struct Peer {
    protocol: WebSocket<Pipe>,
    allowance: Allowance,
    messages: u32,
    bytes: u64,
}

/// The state of a WebSocket after bytes from the client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Turn {
    Open,
    /// The client closed it or disconnected.
    Closed,
    /// The client violated the protocol or a limit: the server closes it with this reason.
    Refused(CloseReason),
}

impl Peer {
    /// A client whose WebSocket handshake is done.
    pub(crate) fn new(allowance: Allowance) -> Peer {
        const READ_BYTES: usize = 1024;
        let config = WebSocketConfig::default()
            .read_buffer_size(READ_BYTES)
            .write_buffer_size(0)
            .max_message_size(Some(TAIL_INBOUND_BYTES_MAX))
            .max_frame_size(Some(TAIL_INBOUND_BYTES_MAX));
        let protocol = WebSocket::from_raw_socket(Pipe::default(), Role::Server, Some(config));
        Peer { protocol, allowance, messages: 0, bytes: 0 }
    }

    /// Parses bytes from the client and passes its messages to `text`. No bytes mean that the
    /// client has closed its sending half. Some clients send text in binary frames; a binary frame
    /// that is not text is passed on as an empty text.
    pub(crate) fn read(&mut self, bytes: &[u8], mut text: impl FnMut(&str)) -> Turn {
        let pipe = self.protocol.get_mut();
        pipe.at_end |= bytes.is_empty();
        pipe.inbound.extend_from_slice(bytes);
        self.bytes += bytes.len() as u64;
        loop {
            match self.protocol.read() {
                Ok(message) => {
                    self.messages += 1;
                    if self.allowance.messages < self.messages {
                        break;
                    }
                    match message {
                        Message::Text(message) => text(&message),
                        Message::Binary(bytes) => {
                            text(std::str::from_utf8(&bytes).unwrap_or_default());
                        }
                        _ => {}
                    }
                }
                Err(Error::Io(error)) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => return verdict(&error),
            }
        }
        if self.allowance.messages < self.messages || self.allowance.bytes < self.bytes {
            return Turn::Refused(CloseReason { code: 1008, reason: "too_many_messages" });
        }
        Turn::Open
    }

    /// Sends a ping, and resets the client's allowance.
    pub(crate) fn ping(&mut self) {
        self.messages = 0;
        self.bytes = 0;
        self.say(Message::Ping(Bytes::new()));
    }

    /// Queues a close frame; has no effect if the client closed first.
    pub(crate) fn close(&mut self, close_reason: CloseReason) {
        let frame = CloseFrame {
            code: CloseCode::from(close_reason.code),
            reason: close_reason.reason.into(),
        };
        self.say(Message::Close(Some(frame)));
    }

    /// Control frames, which may be sent between any two frames.
    pub(crate) fn control(&mut self) -> &mut Vec<u8> {
        &mut self.protocol.get_mut().outbound
    }

    /// Writes to memory, which never fails: an error means that the WebSocket is closed.
    fn say(&mut self, message: Message) {
        let said = self.protocol.write(message).and_then(|()| self.protocol.flush());
        if let Err(error) = said {
            tracing::debug!(%error, "a frame came after the end of a WebSocket");
        }
    }
}

/// The state that follows from an error of tungstenite.
fn verdict(error: &Error) -> Turn {
    match error {
        Error::Capacity(_) => Turn::Refused(CloseReason { code: 1009, reason: "message_too_big" }),
        Error::Utf8(_) => Turn::Refused(CloseReason { code: 1007, reason: "invalid_utf8" }),
        Error::Protocol(tungstenite::error::ProtocolError::ResetWithoutClosingHandshake) => {
            Turn::Closed
        }
        Error::Protocol(_) => Turn::Refused(CloseReason { code: 1002, reason: "protocol_error" }),
        _ => Turn::Closed,
    }
}

/// The memory that tungstenite reads from and writes to. `task` moves bytes between it and the
/// socket.
#[derive(Debug, Default)]
struct Pipe {
    inbound: Vec<u8>,
    at_end: bool,
    outbound: Vec<u8>,
}

impl Read for Pipe {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.inbound.is_empty() && !self.at_end {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let read = self.inbound.len().min(into.len());
        into[..read].copy_from_slice(&self.inbound[..read]);
        self.inbound.drain(..read);
        Ok(read)
    }
}

impl Write for Pipe {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.outbound.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
