//! Long answers are compressed for clients that accept gzip. That happens while they are sent, one
//! part in each turn of the connection: a page of 8 MB neither holds up the other clients of its
//! core nor is held twice.

use std::collections::VecDeque;
use std::io::Write;
use std::rc::Rc;
use std::task::{Context, Poll};

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use hyper::body::Body as _;
use hyper::header::{ACCEPT_ENCODING, CONTENT_ENCODING, HeaderMap, HeaderValue, VARY};
use hyper::{Method, Request};
use model::limits::COMPRESSORS_PER_CORE;
use runtime::rt;

use crate::headers::items;
use crate::link::Link;
use crate::reply::{Body, Reply, StreamedBody};

/// Shorter answers are sent as they are: with them most of the time would go into making a
/// compressor.
pub(crate) const COMPRESSED_BYTES_MIN: u64 = 8 * 1024;
/// What is compressed in one turn of a connection: about half a millisecond's work.
pub(crate) const PART_BYTES: usize = 64 * 1024;

const IN_MEMORY: &str = "a vector takes all bytes";

/// The compressors of a core. Each is counted by a clone.
#[derive(Debug, Default)]
pub struct Compressors(Rc<()>);

impl Compressors {
    fn admit(&self) -> Option<Rc<()>> {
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
    let Some(permit) = compressors.admit() else { return reply };
    let pieces = match std::mem::take(reply.body_mut()) {
        Body::Piece(piece) => piece.into_iter().collect(),
        Body::Whole { pieces, .. } => pieces,
        Body::Streamed(_) => unreachable!("it has no length"),
    };
    let body = CompressedBody {
        pieces,
        encoder: Some(GzEncoder::new(Vec::new(), Compression::fast())),
        link: Rc::clone(link),
        _permit: permit,
    };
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
    /// `None` once all is compressed.
    encoder: Option<GzEncoder<Vec<u8>>>,
    link: Rc<Link>,
    _permit: Rc<()>,
}

impl StreamedBody for CompressedBody {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Vec<u8>>> {
        while let Some(encoder) = &mut self.encoder {
            if !self.link.may_work() {
                rt::give_way();
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            let mut room = PART_BYTES;
            while 0 < room
                && let Some(mut piece) = self.pieces.pop_front()
            {
                let part = piece.split_to(piece.len().min(room));
                encoder.write_all(&part).expect(IN_MEMORY);
                room -= part.len();
                if !piece.is_empty() {
                    self.pieces.push_front(piece);
                }
            }
            if self.pieces.is_empty() {
                self.link.request_ends();
                let last = self.encoder.take().map(|encoder| encoder.finish().expect(IN_MEMORY));
                return Poll::Ready(last);
            }
            // Between parts nothing may wait for the socket. The connection is not idle then.
            self.link.look_at(None);
            let part = std::mem::take(encoder.get_mut());
            if !part.is_empty() {
                return Poll::Ready(Some(part));
            }
        }
        Poll::Ready(None)
    }

    fn is_done(&self) -> bool {
        self.encoder.is_none()
    }
}
