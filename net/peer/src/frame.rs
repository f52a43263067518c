//! The format of frames between nodes: head, length and checksums. Nothing here knows about
//! secrets, sockets or the meaning of a body.
//!
//! ```text
//!  magic u32 | version u8 | lane u8 | kind u8 | 0 u8 | length u32 | crc32 u32 of the body
//!  | crc32 u32 of all before | body
//! ```
//!
//! Numbers are little-endian. The head has a checksum of its own, so that a length is used only if
//! it arrived intact. The length is compared with the current limit before memory is allocated.

use std::fmt;

/// Begins every frame: `STCP` in the order of the bytes.
const MAGIC: u32 = u32::from_le_bytes(*b"STCP");
/// The first byte of a TLS record: an alert, or a handshake.
const TLS_KINDS: [u8; 2] = [21, 22];
/// The version of the head's layout.
const VERSION: u8 = 1;
pub(crate) const HEAD_BYTES: usize = 20;
/// The room for one read.
const READ_BYTES: usize = 64 * 1024;
/// The capacity that a buffer keeps between frames.
const KEEP_BYTES: usize = 512 * 1024;

/// What a connection carries. Each lane has its own connection, so that bulk data does not delay
/// heartbeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    /// Raft messages and heartbeats.
    Log = 1,
    /// Parts of snapshots.
    Bulk = 2,
    /// Client requests, and their replies.
    Client = 3,
    /// Requests of nodes that do not belong to a cluster yet.
    Founding = 4,
    /// As `Client`, between nodes whose clients need tokens.
    ProvenClient = 5,
}

impl Lane {
    pub(crate) fn from_number(number: u8) -> Option<Lane> {
        let all = [Lane::Log, Lane::Bulk, Lane::Client, Lane::Founding, Lane::ProvenClient];
        all.into_iter().find(|lane| lane.number() == number)
    }

    /// Whether it carries client requests.
    pub(crate) fn is_of_clients(self) -> bool {
        matches!(self, Lane::Client | Lane::ProvenClient)
    }

    /// Its number on the wire.
    pub(crate) fn number(self) -> u8 {
        self as u8
    }

    /// Its name in logs and metrics.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Lane::Log => "log",
            Lane::Bulk => "bulk",
            Lane::Client | Lane::ProvenClient => "client",
            Lane::Founding => "founding",
        }
    }
}

/// The meaning of a body. Releases before 0.5.0 used the number 7.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Sent first, by the dialing side.
    Hello = 1,
    /// The accepting side requests a proof.
    Challenge = 2,
    /// The dialing side proves that it knows the secret, and identifies itself.
    Introduction = 3,
    /// The accepting side does the same, and says whether it accepts the dialing node.
    Welcome = 4,
    /// The dialing side does not accept the other node.
    Refusal = 5,
    /// A heartbeat with an empty body, so that a broken connection is noticed.
    Beat = 6,
    /// A node's state during bootstrap.
    State = 8,
    /// Messages, with a cheaper seal than other frames. Those of shards are compact.
    Turn = 9,
}

impl Kind {
    fn from_number(number: u8) -> Option<Kind> {
        let all = [
            Kind::Hello,
            Kind::Challenge,
            Kind::Introduction,
            Kind::Welcome,
            Kind::Refusal,
            Kind::Beat,
            Kind::State,
            Kind::Turn,
        ];
        all.into_iter().find(|kind| *kind as u8 == number)
    }
}

/// The fields of a head beside length and checksums.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Label {
    pub(crate) lane: Lane,
    pub(crate) kind: Kind,
}

/// A frame that arrived intact.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Frame<'a> {
    pub(crate) label: Label,
    pub(crate) body: &'a [u8],
}

/// Why bytes are not valid frames. The connection they came from is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FrameError {
    /// They do not begin with the magic number.
    Magic,
    /// They are TLS.
    Secured,
    /// The head is damaged.
    Head,
    /// The head has another version.
    Version(u8),
    /// The lane or the kind is unknown, or the padding is not zero.
    Label,
    /// The body exceeds the current limit.
    Length(u32),
    /// The body is damaged.
    Body,
}

impl fmt::Display for FrameError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FrameError::Magic => f.write_str("what it sent is not of this protocol"),
            FrameError::Secured => f.write_str("it speaks TLS, which is not configured here"),
            FrameError::Head => f.write_str("a frame's head failed its checksum"),
            FrameError::Version(version) => write!(f, "frames of version {version} are unknown"),
            FrameError::Label => f.write_str("a frame of an unknown kind"),
            FrameError::Length(length) => write!(f, "a frame of {length} bytes is too large here"),
            FrameError::Body => f.write_str("a frame's body failed its checksum"),
        }
    }
}

/// Appends one frame to a vector: a head, the body that `write` adds, and the checksums.
///
/// # Panics
/// If the length of the body does not fit into the head.
pub(crate) fn put<T>(
    out: &mut Vec<u8>,
    label: Label,
    write: impl FnOnce(&mut Vec<u8>, usize) -> T,
) -> T {
    let start = out.len();
    out.extend_from_slice(&[0; HEAD_BYTES]);
    let body = start + HEAD_BYTES;
    let written = write(out, body);
    assert!(body <= out.len(), "a body only adds");
    let length = u32::try_from(out.len() - body).expect("bodies are bounded far below");
    let checksum = crc32fast::hash(&out[body..]);
    let head = &mut out[start..body];
    head[..4].copy_from_slice(&MAGIC.to_le_bytes());
    head[4..8].copy_from_slice(&[VERSION, label.lane.number(), label.kind as u8, 0]);
    head[8..12].copy_from_slice(&length.to_le_bytes());
    head[12..16].copy_from_slice(&checksum.to_le_bytes());
    let checksum = crc32fast::hash(&head[..16]);
    head[16..].copy_from_slice(&checksum.to_le_bytes());
    written
}

/// The fields of a frame's head.
#[derive(Debug, Clone, Copy)]
struct Head {
    label: Label,
    length: usize,
    checksum: u32,
}

/// Parses a head; `None` if it is incomplete.
fn head(bytes: &[u8], body_max: usize) -> Result<Option<Head>, FrameError> {
    let magic = MAGIC.to_le_bytes();
    let seen = bytes.len().min(magic.len());
    if bytes[..seen] != magic[..seen] {
        let secured = TLS_KINDS.contains(&bytes[0]);
        return Err(if secured { FrameError::Secured } else { FrameError::Magic });
    }
    let Some(head) = bytes.first_chunk::<HEAD_BYTES>() else { return Ok(None) };
    let number =
        |at: usize| u32::from_le_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]]);
    if crc32fast::hash(&head[..16]) != number(16) {
        return Err(FrameError::Head);
    }
    if head[4] != VERSION {
        return Err(FrameError::Version(head[4]));
    }
    let label = match (Lane::from_number(head[5]), Kind::from_number(head[6]), head[7]) {
        (Some(lane), Some(kind), 0) => Label { lane, kind },
        _ => return Err(FrameError::Label),
    };
    let length = usize::try_from(number(8)).expect("a number of 32 bits");
    if body_max < length {
        return Err(FrameError::Length(number(8)));
    }
    Ok(Some(Head { label, length, checksum: number(12) }))
}

/// Splits the first frame off the received bytes: the frame and its length on the wire, or `None`
/// if it is incomplete.
///
/// # Errors
/// See [`FrameError`].
pub(crate) fn split(
    bytes: &[u8],
    body_max: usize,
) -> Result<Option<(Frame<'_>, usize)>, FrameError> {
    let Some(head) = head(bytes, body_max)? else { return Ok(None) };
    let end = HEAD_BYTES + head.length;
    let Some(body) = bytes.get(HEAD_BYTES..end) else { return Ok(None) };
    if crc32fast::hash(body) != head.checksum {
        return Err(FrameError::Body);
    }
    Ok(Some((Frame { label: head.label, body }, end)))
}

/// Buffers the bytes from a connection and splits them into frames.
///
/// Invariant: `start <= end <= buffer.len()`; `buffer[start..end]` was received and is not taken
/// yet.
#[derive(Debug)]
pub(crate) struct Decoder {
    buffer: Vec<u8>,
    start: usize,
    end: usize,
    body_max: usize,
}

impl Decoder {
    /// Accepts bodies of up to `body_max` bytes.
    pub(crate) fn new(body_max: usize) -> Decoder {
        Decoder { buffer: Vec::new(), start: 0, end: 0, body_max }
    }

    /// From the next frame on, accepts bodies of up to `body_max` bytes.
    pub(crate) fn allow(&mut self, body_max: usize) {
        self.body_max = body_max;
    }

    /// Room for the next read. It grows with the bytes received, never with the announced length
    /// alone: a sender that announces a large frame must send half of it before memory for the
    /// other half is allocated.
    pub(crate) fn room(&mut self) -> &mut [u8] {
        if 0 < self.start {
            self.buffer.copy_within(self.start..self.end, 0);
            self.end -= self.start;
            self.start = 0;
        }
        if self.end == 0 && KEEP_BYTES < self.buffer.len() {
            self.buffer = Vec::new();
        }
        let wanted = (2 * self.end).max(READ_BYTES);
        if self.buffer.len() < wanted && self.buffer.len() - self.end < READ_BYTES / 2 {
            let most = HEAD_BYTES + self.body_max + READ_BYTES;
            self.buffer.resize(wanted.min(most).max(self.buffer.len()), 0);
        }
        assert!(self.end < self.buffer.len(), "a whole frame is taken before more is read");
        &mut self.buffer[self.end..]
    }

    /// Records that the first `bytes` of the room are filled.
    pub(crate) fn filled(&mut self, bytes: usize) {
        assert!(bytes <= self.buffer.len() - self.end, "no more than there is room for");
        self.end += bytes;
    }

    /// Takes the next frame, if it is complete.
    ///
    /// # Errors
    /// See [`FrameError`]. Nothing that follows can be parsed.
    pub(crate) fn next(&mut self) -> Result<Option<Frame<'_>>, FrameError> {
        match split(&self.buffer[self.start..self.end], self.body_max)? {
            Some((frame, length)) => {
                self.start += length;
                Ok(Some(frame))
            }
            None => Ok(None),
        }
    }
}
