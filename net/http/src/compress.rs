//! Long answers are compressed for clients that accept gzip. That happens while they are sent, one
//! part in each turn of the connection: a page of 8 MB neither holds up the other clients of its
//! core nor is held twice.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::Write;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use flate2::write::DeflateEncoder;
use flate2::{Compression, Crc};
use hyper::body::Body as _;
use hyper::header::{ACCEPT_ENCODING, CONTENT_ENCODING, HeaderMap, HeaderValue, VARY};
use hyper::{Method, Request};
use model::limits::COMPRESSORS_PER_CORE;
use runtime::reactor;

use crate::headers::items;
use crate::link::{Hold, Link};
use crate::reply::{Body, Reply, StreamedBody};

/// Shorter answers are sent as they are: with them most of the time would go into clearing a
/// compressor.
pub(crate) const COMPRESSED_BYTES_MIN: u64 = 8 * 1024;
/// What is compressed in one turn of a connection. Live tokens wait that long.
pub(crate) const PART_BYTES: usize = 8 * 1024;
/// Compressed bytes that are sent together, which spares system calls.
const OUTPUT_BYTES_MIN: usize = 16 * 1024;
/// Compressors that a core keeps for its next responses.
const IDLE_MAX: usize = 8;
/// RFC 1952: deflate, no flags, no time, the fastest level, an unknown system.
const GZIP_HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 4, 255];

const IN_MEMORY: &str = "a vector takes all bytes";

/// flate2 can reuse this encoder, but not the one that writes gzip's header and trailer.
type Encoder = DeflateEncoder<Vec<u8>>;
type Idle = Rc<RefCell<Vec<Encoder>>>;

/// The idle compressors of a core. Each busy one is counted by a clone.
#[derive(Debug)]
pub struct Compressors(Idle);

impl Default for Compressors {
    fn default() -> Compressors {
        Compressors(Rc::new(RefCell::new(vec![new_encoder()])))
    }
}

/// Clears half a megabyte, so it runs at a core's start or in a turn of its own.
fn new_encoder() -> Encoder {
    Encoder::new(Vec::new(), Compression::fast())
}

impl Compressors {
    fn admit(&self) -> Option<Idle> {
        (Rc::strong_count(&self.0) <= COMPRESSORS_PER_CORE).then(|| Rc::clone(&self.0))
    }
}

/// Has an answer compressed if it is long, the client accepts that, and the core has a compressor
/// left.
pub(crate) fn compressed<B>(
    request: &Request<B>,
    mut reply: Reply,
    compressors: &Compressors,
    link: &Rc<Link>,
) -> Reply {
    let Some(bytes) = reply.body().size_hint().exact() else { return reply };
    // Only a body that is sent gets another length.
    if bytes < COMPRESSED_BYTES_MIN
        || request.method() == Method::HEAD
        || !accepts_gzip(request.headers())
    {
        return reply;
    }
    let Some(idle) = compressors.admit() else { return reply };
    let (pieces, hold) = std::mem::take(reply.body_mut()).into_pieces();
    let encoder = idle.borrow_mut().pop();
    // This turn has built the response, so the first part waits for the next one.
    link.may_work();
    let link = Rc::clone(link);
    let body = CompressedBody { pieces, _hold: hold, encoder, crc: Crc::new(), link, idle };
    *reply.body_mut() = Body::Streamed(Box::new(body));
    reply.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    reply.headers_mut().insert(VARY, HeaderValue::from_static("accept-encoding"));
    reply
}

/// Whether a client accepts gzip and does not prefer the answer as it is: RFC 9110, section 12.5.3.
/// One that says nothing may be unable to read it.
fn accepts_gzip(headers: &HeaderMap) -> bool {
    let (mut gzip, mut identity, mut any) = (None, None, None);
    for listed in items(headers, ACCEPT_ENCODING) {
        let mut parts = listed.splitn(2, |byte| *byte == b';').map(<[u8]>::trim_ascii);
        let coding = parts.next().unwrap_or_default().to_ascii_lowercase();
        let weight = parts.next().map_or(1.0, weight);
        let known = match &coding[..] {
            b"gzip" | b"x-gzip" => &mut gzip,
            b"identity" => &mut identity,
            b"*" => &mut any,
            _ => continue,
        };
        // Of two weights the lower one is safe.
        *known = Some(known.map_or(weight, |other: f32| other.min(weight)));
    }
    let gzip = gzip.or(any).unwrap_or(0.0);
    0.0 < gzip && identity.or(any).unwrap_or(0.0) <= gzip
}

/// The weight that a parameter gives; 0 if it cannot be read.
fn weight(parameter: &[u8]) -> f32 {
    let value = parameter.strip_prefix(b"q=").or_else(|| parameter.strip_prefix(b"Q="));
    let weight: Option<f32> = value.and_then(|value| str::from_utf8(value).ok()?.parse().ok());
    weight.filter(|weight| (0.0..=1.0).contains(weight)).unwrap_or(0.0)
}

/// A body that is compressed while it is sent.
struct CompressedBody {
    /// What is not compressed yet.
    pieces: VecDeque<Bytes>,
    _hold: Option<Hold>,
    /// `None` until it is created, and once all is compressed.
    encoder: Option<Encoder>,
    crc: Crc,
    link: Rc<Link>,
    idle: Idle,
}

impl CompressedBody {
    /// Returns the last part, and leaves the compressor to the next response.
    fn finish(&mut self) -> Option<Vec<u8>> {
        let mut encoder = self.encoder.take()?;
        let mut last = encoder.reset(Vec::new()).expect(IN_MEMORY);
        last.extend_from_slice(&self.crc.sum().to_le_bytes());
        last.extend_from_slice(&self.crc.amount().to_le_bytes());
        let mut idle = self.idle.borrow_mut();
        if idle.len() < IDLE_MAX {
            idle.push(encoder);
        }
        Some(last)
    }
}

impl StreamedBody for CompressedBody {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Vec<u8>>> {
        while !self.pieces.is_empty() {
            // Between parts nothing may wait for the socket. The connection is not idle then.
            self.link.look_at(None);
            ready!(self.link.poll_work(cx));
            let Some(encoder) = &mut self.encoder else {
                self.encoder = Some(new_encoder());
                continue;
            };
            if encoder.get_ref().is_empty() {
                encoder.get_mut().reserve(OUTPUT_BYTES_MIN + PART_BYTES);
            }
            if encoder.total_in() == 0 {
                encoder.get_mut().extend_from_slice(&GZIP_HEADER);
            }
            let mut room = PART_BYTES;
            while 0 < room
                && let Some(mut piece) = self.pieces.pop_front()
            {
                let part = piece.split_to(piece.len().min(room));
                encoder.write_all(&part).expect(IN_MEMORY);
                self.crc.update(&part);
                room -= part.len();
                if !piece.is_empty() {
                    self.pieces.push_front(piece);
                }
            }
            if self.pieces.is_empty() {
                self.link.request_ends();
                return Poll::Ready(self.finish());
            }
            reactor::look();
            if OUTPUT_BYTES_MIN <= encoder.get_ref().len() {
                return Poll::Ready(Some(std::mem::take(encoder.get_mut())));
            }
        }
        Poll::Ready(None)
    }

    fn is_done(&self) -> bool {
        self.pieces.is_empty()
    }
}
