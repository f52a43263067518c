//! Sends and receives frames over a socket of an executor, with timeouts: a connection is closed if
//! the other node sends nothing, or reads nothing, for too long.

use std::future::Future;
use std::pin::pin;
use std::time::Duration;
use std::{fmt, io};

use model::limits::{PEER_HANDSHAKE_BYTES_MAX, PEER_SILENCE_MS};
use runtime::rt;

use super::frame::{Decoder, Frame, FrameError, Kind, Label, Lane, put};
use super::handshake::Failure;
use super::keys::Seal;
use super::stream::Stream;

/// The timeout after which a silent connection is closed.
const SILENCE: Duration = Duration::from_millis(PEER_SILENCE_MS);

/// Why a connection ended, or could not be established.
#[derive(Debug)]
pub(crate) enum Broken {
    /// No address could be connected to.
    Unreachable(io::Error),
    Socket(io::Error),
    /// The other node closed it.
    Closed,
    /// The other node closed it during the handshake.
    Dismissed,
    /// The other node sent nothing for too long.
    Silent,
    /// The other node read nothing for too long.
    Stuck,
    /// The bytes received are not valid frames.
    Frame(FrameError),
    /// The other node violated the protocol.
    Protocol(&'static str),
    /// The TLS handshake failed, for this reason.
    Tls(String),
    /// The other node closed it before the TLS handshake was done.
    NoTls,
    Handshake(Failure),
    /// A newer connection has replaced it.
    Superseded,
    /// The operating system has no random numbers.
    NoRandom(String),
}

impl Broken {
    /// The value of the metric's label.
    pub(crate) fn reason(&self) -> &'static str {
        match self {
            Broken::Unreachable(_) => "unreachable",
            Broken::Silent | Broken::Stuck => "timeout",
            Broken::Socket(_)
            | Broken::Closed
            | Broken::Dismissed
            | Broken::Superseded
            | Broken::NoRandom(_) => "broken",
            Broken::Tls(_) | Broken::NoTls | Broken::Frame(FrameError::Secured) => "tls",
            Broken::Frame(_) | Broken::Protocol(_) | Broken::Handshake(Failure::Malformed) => {
                "malformed"
            }
            Broken::Handshake(Failure::Secret) => "secret",
            Broken::Handshake(Failure::Refused(_) | Failure::FoundedWith(_)) => "refused",
            Broken::Handshake(Failure::Refuses(_)) => "refuses",
        }
    }
}

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Broken::Unreachable(error) => write!(f, "it cannot be reached: {error}"),
            Broken::Socket(error) => write!(f, "the connection broke: {error}"),
            Broken::Closed => f.write_str("it closed the connection"),
            Broken::Dismissed => f.write_str(
                "it closed the connection without a word: it stops, or knows another secret",
            ),
            Broken::Silent => f.write_str("it said nothing for too long"),
            Broken::Stuck => f.write_str("it took nothing for too long"),
            Broken::Tls(why) => f.write_str(why),
            Broken::NoTls => {
                f.write_str("it closed the connection in the midst of TLS: it stops, or wants none")
            }
            Broken::Frame(error) => error.fmt(f),
            Broken::Protocol(what) => f.write_str(what),
            Broken::Handshake(failure) => failure.fmt(f),
            Broken::Superseded => f.write_str("another connection has taken its place"),
            Broken::NoRandom(why) => f.write_str(why),
        }
    }
}

impl From<Failure> for Broken {
    fn from(failure: Failure) -> Broken {
        Broken::Handshake(failure)
    }
}

impl From<FrameError> for Broken {
    fn from(error: FrameError) -> Broken {
        Broken::Frame(error)
    }
}

/// The receiving half of a connection.
#[derive(Debug)]
pub(crate) struct Incoming<'a> {
    stream: &'a Stream,
    decoder: Decoder,
}

impl<'a> Incoming<'a> {
    /// Accepts only small frames until [`Incoming::allow`].
    pub(crate) fn new(stream: &'a Stream) -> Incoming<'a> {
        Incoming { stream, decoder: Decoder::new(PEER_HANDSHAKE_BYTES_MAX) }
    }

    /// Continues with the bytes that [`Incoming::pause`] has returned.
    pub(crate) fn resume(stream: &'a Stream, decoder: Decoder) -> Incoming<'a> {
        Incoming { stream, decoder }
    }

    /// Frees the stream, and returns the bytes that were received and not taken.
    pub(crate) fn pause(self) -> Decoder {
        self.decoder
    }

    /// From now on, accepts bodies of up to `body_max` bytes.
    pub(crate) fn allow(&mut self, body_max: usize) {
        self.decoder.allow(body_max);
    }

    /// The next frame among the bytes that have arrived.
    pub(crate) fn next(&mut self) -> Result<Option<Frame<'_>>, Broken> {
        Ok(self.decoder.next()?)
    }

    /// Waits for more bytes, and returns their number. To be called when there is no frame left.
    pub(crate) async fn more(&mut self) -> Result<usize, Broken> {
        let read = within(SILENCE, self.stream.read(self.decoder.room())).await;
        match read.ok_or(Broken::Silent)?? {
            0 => Err(Broken::Closed),
            bytes => {
                self.decoder.filled(bytes);
                Ok(bytes)
            }
        }
    }

    /// Waits for one frame of a kind, on a certain lane if one is given. Returns lane and body.
    pub(crate) async fn expect(
        &mut self,
        lane: Option<Lane>,
        kind: Kind,
    ) -> Result<(Lane, Vec<u8>), Broken> {
        loop {
            if let Some(Frame { label, body }) = self.next()? {
                if label.kind != kind || lane.is_some_and(|lane| lane != label.lane) {
                    return Err(Failure::Malformed.into());
                }
                return Ok((label.lane, body.to_vec()));
            }
            self.more().await?;
        }
    }
}

/// The sending half of a connection.
#[derive(Debug)]
pub(crate) struct Outgoing<'a> {
    stream: &'a Stream,
    lane: Lane,
    frame: Vec<u8>,
}

/// The capacity that the buffer keeps between frames.
const KEEP_BYTES: usize = 512 * 1024;

impl<'a> Outgoing<'a> {
    /// Sends frames on one lane.
    pub(crate) fn new(stream: &'a Stream, lane: Lane) -> Outgoing<'a> {
        Outgoing { stream, lane, frame: Vec::new() }
    }

    /// Sends a frame of the handshake.
    pub(crate) async fn send(&mut self, kind: Kind, body: &[u8]) -> Result<usize, Broken> {
        self.frame.clear();
        let label = self.label(kind);
        put(&mut self.frame, label, |out, _| out.extend_from_slice(body));
        self.write().await
    }

    /// Sends a sealed frame whose body `write` makes, and returns its length. A body that is too
    /// large is not sent, and 0 is returned.
    pub(crate) async fn send_sealed(
        &mut self,
        seal: &mut Seal,
        kind: Kind,
        body_max: usize,
        write: impl FnOnce(&mut Vec<u8>),
    ) -> Result<usize, Broken> {
        self.frame.clear();
        let label = self.label(kind);
        let fits = put(&mut self.frame, label, |out, start| {
            write(out);
            let fits = out.len() - start + super::keys::SEAL_BYTES <= body_max;
            if fits {
                let mark = seal.mark(label, &out[start..]);
                out.extend_from_slice(&mark);
            }
            fits
        });
        if fits { self.write().await } else { Ok(0) }
    }

    fn label(&self, kind: Kind) -> Label {
        Label { lane: self.lane, kind }
    }

    async fn write(&mut self) -> Result<usize, Broken> {
        let mut rest = &self.frame[..];
        while !rest.is_empty() || self.stream.owes() {
            // No limit on the total time, as long as the other node reads something.
            let taken = within(SILENCE, self.stream.write(rest)).await;
            rest = &rest[taken.ok_or(Broken::Stuck)??..];
        }
        let length = self.frame.len();
        if KEEP_BYTES < self.frame.capacity() {
            self.frame = Vec::new();
        }
        Ok(length)
    }
}

/// Runs a future with a timeout. One that is ready at once needs no timer.
pub(crate) async fn within<T>(time: Duration, future: impl Future<Output = T>) -> Option<T> {
    let mut future = pin!(future);
    match futures_lite::future::poll_once(&mut future).await {
        Some(outcome) => Some(outcome),
        None => rt::timeout(time, future).await,
    }
}
