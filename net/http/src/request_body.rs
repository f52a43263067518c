//! The body of a request, whichever version of HTTP brings it.

use std::error::Error;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use h2::RecvStream;
use hyper::HeaderMap;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::header::CONTENT_LENGTH;

/// Frames of HTTP/2 that have arrived are joined up to this many bytes: events that come together
/// are appended with one write of the log.
const JOINED_BYTES: usize = 16 * 1024;

pub type Request = hyper::Request<RequestBody>;

/// The body of a request.
#[derive(Debug)]
pub enum RequestBody {
    Http1(Incoming),
    Http2 {
        stream: RecvStream,
        /// The length that the client has announced, or 0.
        announced: u64,
    },
}

impl RequestBody {
    /// The body of a stream of HTTP/2.
    pub(crate) fn of_stream(stream: RecvStream, headers: &HeaderMap) -> RequestBody {
        // The protocol's library refuses a length that is no number, and one that the body does not
        // have.
        let announced = headers.get(CONTENT_LENGTH).and_then(|value| value.to_str().ok());
        let announced = announced.and_then(|value| value.parse().ok()).unwrap_or(0);
        RequestBody::Http2 { stream, announced }
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = Box<dyn Error + Send + Sync>;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let stream = match &mut *self {
            RequestBody::Http1(body) => {
                let frame = ready!(Pin::new(body).poll_frame(cx));
                return Poll::Ready(frame.map(|frame| frame.map_err(Into::into)));
            }
            RequestBody::Http2 { stream, .. } => stream,
        };
        let Some(data) = ready!(stream.poll_data(cx)) else { return Poll::Ready(None) };
        let mut data = data?;
        // An end or an error is there again when the next frame is asked for.
        while data.len() < JOINED_BYTES
            && let Poll::Ready(Some(Ok(more))) = stream.poll_data(cx)
        {
            let mut joined = BytesMut::from(data);
            joined.extend_from_slice(&more);
            data = joined.freeze();
        }
        // The handler holds the bytes now: the client may send as many again.
        stream.flow_control().release_capacity(data.len())?;
        Poll::Ready(Some(Ok(Frame::data(data))))
    }

    fn is_end_stream(&self) -> bool {
        match self {
            RequestBody::Http1(body) => body.is_end_stream(),
            RequestBody::Http2 { stream, .. } => stream.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            RequestBody::Http1(body) => body.size_hint(),
            RequestBody::Http2 { announced, .. } => {
                let mut hint = SizeHint::new();
                hint.set_lower(*announced);
                hint
            }
        }
    }
}
