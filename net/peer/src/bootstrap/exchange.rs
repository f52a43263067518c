//! One request and its response over a blocking connection, for a node whose cores do not run.

use std::net::TcpStream;
use std::time::{Duration, Instant};

use model::limits::PEER_HANDSHAKE_BYTES_MAX;

use super::{random_nonce, text};
use crate::channel::Broken;
use crate::credentials::{Credentials, Names};
use crate::frame::{Decoder, Kind, Label, Lane, put};
use crate::handshake::{Dialer, Failure, LocalNode, PeerSession};
use crate::stream::Blocking;

/// Timeout of one exchange, and of connecting.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(1);

/// The connection of one exchange, which must be over within [`TIMEOUT`].
pub(crate) struct Wire {
    pub(super) stream: Blocking,
    pub(super) lane: Lane,
    decoder: Decoder,
    deadline: Instant,
}

impl Wire {
    /// Performs the handshake, with the node that was dialed or with the one that connected.
    pub(crate) fn new(
        socket: TcpStream,
        credentials: Option<&Credentials>,
        dialed: Option<Names>,
    ) -> Result<Wire, Broken> {
        socket.set_nodelay(true).map_err(Broken::Socket)?;
        socket.set_write_timeout(Some(TIMEOUT)).map_err(Broken::Socket)?;
        let deadline = Instant::now() + TIMEOUT;
        let stream = Blocking::new(socket, credentials, dialed, deadline)?;
        let decoder = Decoder::new(PEER_HANDSHAKE_BYTES_MAX);
        Ok(Wire { stream, lane: Lane::Founding, decoder, deadline })
    }

    /// The dialing side of the authentication. The inner error is the verdict of the welcome.
    pub(crate) fn introduce(
        &mut self,
        local: LocalNode,
    ) -> Result<Result<PeerSession, Failure>, String> {
        let (mut dialer, hello) = Dialer::begin(local, Lane::Founding, 0, random_nonce()?);
        self.send(Kind::Hello, &hello)?;
        let challenge = self.receive(Kind::Challenge)?;
        let introduction = dialer.challenged(&challenge).map_err(text)?;
        self.send(Kind::Introduction, &introduction)?;
        let welcome = self.receive(Kind::Welcome)?;
        Ok(dialer.welcomed(&welcome))
    }

    pub(crate) fn send(&mut self, kind: Kind, body: &[u8]) -> Result<(), String> {
        let mut frame = Vec::new();
        let label = Label { lane: self.lane, kind };
        put(&mut frame, label, |out, _| out.extend_from_slice(body));
        self.stream.write_all(&frame).map_err(|error| error.to_string())
    }

    pub(crate) fn send_sealed(
        &mut self,
        session: &mut PeerSession,
        mut body: Vec<u8>,
    ) -> Result<(), String> {
        let label = Label { lane: self.lane, kind: Kind::State };
        let mark = session.sending.mark(label, &body);
        body.extend_from_slice(&mark);
        self.send(Kind::State, &body)
    }

    pub(crate) fn receive(&mut self, kind: Kind) -> Result<Vec<u8>, String> {
        let wanted = self.lane;
        match self.receive_any(kind)? {
            (lane, body) if lane == wanted => Ok(body),
            _ => Err(text(Failure::Malformed)),
        }
    }

    /// Receives the body of the next frame, which must be of this kind, on any lane.
    pub(crate) fn receive_any(&mut self, kind: Kind) -> Result<(Lane, Vec<u8>), String> {
        loop {
            if let Some(frame) = self.decoder.next().map_err(|error| error.to_string())? {
                if frame.label.kind != kind {
                    return Err(text(Failure::Malformed));
                }
                return Ok((frame.label.lane, frame.body.to_vec()));
            }
            let waits = self.stream.wait_until(self.deadline);
            let read = waits.and_then(|()| self.stream.read(self.decoder.room()));
            self.decoder.filled(read.map_err(|broken| broken.to_string())?);
        }
    }

    pub(crate) fn receive_sealed<T>(
        &mut self,
        session: &mut PeerSession,
        decode: fn(&[u8]) -> Option<T>,
    ) -> Result<T, String> {
        let body = self.receive(Kind::State)?;
        let label = Label { lane: self.lane, kind: Kind::State };
        let state = session.receiving.open(label, &body).and_then(decode);
        state.ok_or_else(|| text(Failure::Malformed))
    }
}
