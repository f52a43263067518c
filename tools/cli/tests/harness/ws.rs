//! Raw tails over WebSocket.

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use serde_json::Value;
use tungstenite::protocol::WebSocketConfig;
use tungstenite::{Error, HandshakeError, Message, WebSocket};

use crate::harness::TIMEOUT;
use crate::harness::http::socket::Socket;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Frame {
    Text(String),
    /// A ping, which is answered automatically.
    Ping,
    /// A close frame; the code is 1005 if it had none.
    Closed(u16, String),
    /// The connection ended without a close frame.
    Gone,
    /// A timeout.
    Silence,
}

#[derive(Debug)]
pub(crate) struct Tail {
    socket: WebSocket<Socket>,
    /// The time in reads that have only returned pings. Those defeat the socket's timeout.
    waited: Duration,
}

impl Tail {
    /// Opens a tail; `query` is the part after the question mark.
    pub(crate) fn open(address: SocketAddr, session: &str, query: &str) -> io::Result<Tail> {
        let stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
        Tail::over(stream, session, query)
    }

    /// Opens a tail on a connection.
    pub(crate) fn over(stream: TcpStream, session: &str, query: &str) -> io::Result<Tail> {
        Tail::at(stream, &format!("/v1/sessions/{session}/tail?{query}"))
    }

    /// Opens any WebSocket on a connection.
    pub(crate) fn at(stream: TcpStream, target: &str) -> io::Result<Tail> {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        let address = stream.peer_addr()?;
        let uri = format!("ws://{address}{target}");
        let config = WebSocketConfig::default().max_message_size(None).max_frame_size(None);
        match tungstenite::client::client_with_config(uri, Socket(stream), Some(config)) {
            Ok((socket, _)) => Ok(Tail { socket, waited: Duration::ZERO }),
            Err(HandshakeError::Failure(Error::Io(error))) => Err(error),
            Err(error) => Err(io::Error::other(error.to_string())),
        }
    }

    /// The next frame.
    pub(crate) fn next(&mut self) -> Frame {
        match self.message() {
            Ok(Message::Text(text)) => Frame::Text(text.as_str().to_owned()),
            Ok(Message::Ping(_)) => Frame::Ping,
            Ok(Message::Close(None)) => Frame::Closed(1005, String::new()),
            Ok(Message::Close(Some(frame))) => {
                Frame::Closed(frame.code.into(), frame.reason.as_str().to_owned())
            }
            Ok(other) => panic!("a tail sends no {other:?}"),
            Err(Error::Io(error)) if is_timeout(&error) => Frame::Silence,
            Err(Error::Io(_) | Error::ConnectionClosed | Error::AlreadyClosed) => Frame::Gone,
            Err(Error::Protocol(
                tungstenite::error::ProtocolError::ResetWithoutClosingHandshake,
            )) => Frame::Gone,
            Err(error) => panic!("the server breaks the protocol: {error}"),
        }
    }

    /// The next text frame.
    pub(crate) fn text(&mut self) -> String {
        let start = Instant::now();
        loop {
            match self.next() {
                Frame::Text(text) => return text,
                // Pings do not extend the timeout.
                Frame::Ping if start.elapsed() < TIMEOUT => {}
                other => panic!("a text frame was due, not {other:?}"),
            }
        }
    }

    /// The next text frame as JSON.
    pub(crate) fn json(&mut self) -> Value {
        serde_json::from_str(&self.text()).expect("a frame is JSON")
    }

    /// The next `count` events, in any number of frames.
    pub(crate) fn events(&mut self, count: usize) -> Vec<Value> {
        let mut events = Vec::new();
        while events.len() < count {
            match self.json() {
                Value::Array(batch) => events.extend(batch),
                event => events.push(event),
            }
        }
        assert_eq!(events.len(), count, "no more than expected");
        events
    }

    /// The seqs of the next `count` events.
    pub(crate) fn seqs(&mut self, count: usize) -> Vec<u64> {
        self.events(count).iter().map(|event| event["seq"].as_u64().expect("a seq")).collect()
    }

    /// The close frame; other frames before it are skipped.
    pub(crate) fn closed(&mut self) -> (u16, String) {
        loop {
            match self.next() {
                Frame::Closed(code, reason) => return (code, reason),
                Frame::Text(_) | Frame::Ping => {}
                other => panic!("a close frame was due, not {other:?}"),
            }
        }
    }

    pub(crate) fn send(&mut self, message: Message) -> Result<(), Error> {
        self.socket.send(message)
    }

    pub(crate) fn set_timeout(&self, timeout: Duration) {
        self.socket.get_ref().0.set_read_timeout(Some(timeout)).expect("a timeout can be set");
    }

    /// The next message, including pongs.
    pub(crate) fn message(&mut self) -> Result<Message, Error> {
        let began = Instant::now();
        let message = self.socket.read();
        let is_ping = message.as_ref().is_ok_and(Message::is_ping);
        self.waited = if is_ping { self.waited + began.elapsed() } else { Duration::ZERO };
        assert!(self.waited < 3 * TIMEOUT, "the socket has only pings and does not end");
        message
    }
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut)
}
