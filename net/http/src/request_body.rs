//! The body of a request, whichever version of HTTP brings it.

use std::error::Error;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::HeaderMap;
use hyper::body::{Body, Incoming};
use hyper::header::CONTENT_LENGTH;

use crate::inbox::Inbox;
use crate::lending::Lender;
use crate::lending::upload::LentUpload;

/// hyper's text for every failure of a body. Clients read the same from both decoders.
const UNREADABLE: &str = "error reading a body from connection";

pub type Request = hyper::Request<RequestBody>;

/// The next part of a body; `None` at its end.
type Part<T> = Poll<Option<Result<T, Box<dyn Error + Send + Sync>>>>;

/// The body of a request.
#[derive(Debug, Default)]
pub struct RequestBody(Source);

#[derive(Debug, Default)]
enum Source {
    #[default]
    Empty,
    Hyper(Incoming, Rc<Lender>),
    Socket(Box<LentUpload>),
    Http2 {
        inbox: Inbox,
        announced: u64,
    },
}

impl RequestBody {
    /// The body whose head hyper has just read.
    #[inline]
    pub(crate) fn of_http1(incoming: Incoming, lender: &Rc<Lender>) -> RequestBody {
        RequestBody(match LentUpload::new(lender, incoming) {
            Ok(upload) => {
                lender.on_request(Some(0));
                Source::Socket(Box::new(upload))
            }
            Err(incoming) => {
                lender.on_request(incoming.size_hint().exact());
                Source::Hyper(incoming, Rc::clone(lender))
            }
        })
    }

    /// The body of a stream of HTTP/2.
    pub(crate) fn of_stream(inbox: Inbox, headers: &HeaderMap) -> RequestBody {
        // The protocol's library refuses a length that is no number, and one that the body does not
        // have.
        let announced = headers.get(CONTENT_LENGTH).and_then(|value| value.to_str().ok());
        let announced = announced.and_then(|value| value.parse().ok()).unwrap_or(0);
        RequestBody(Source::Http2 { inbox, announced })
    }

    /// Passes the next part to `take`, in one or more pieces, and returns its length.
    pub fn poll_take(&mut self, cx: &mut Context<'_>, mut take: impl FnMut(&[u8])) -> Part<usize> {
        if let Source::Socket(upload) = &mut self.0 {
            return upload.poll_take(cx, take).map_err(|_| UNREADABLE.into());
        }
        self.poll_part(cx).map_ok(|part| {
            take(&part);
            part.len()
        })
    }

    /// Whether a part that has arrived may need another poll of the connection: hyper hands over
    /// one part in each.
    pub fn is_paced(&self) -> bool {
        matches!(self.0, Source::Hyper(..))
    }

    pub(crate) fn poll_part(&mut self, cx: &mut Context<'_>) -> Part<Bytes> {
        match &mut self.0 {
            Source::Empty => Poll::Ready(None),
            Source::Hyper(body, _) => {
                let frame = Pin::new(body).poll_frame(cx).map_err(Into::into);
                frame.map_ok(|frame| frame.into_data().unwrap_or_default())
            }
            Source::Socket(upload) => {
                let mut part = Vec::new();
                let taken = upload.poll_take(cx, |data| part.extend_from_slice(data));
                taken.map_ok(|_| part.into()).map_err(|_| UNREADABLE.into())
            }
            Source::Http2 { inbox, .. } => inbox.poll_part(cx).map_err(Into::into),
        }
    }

    /// Whether it is known that no part follows.
    pub fn is_done(&self) -> bool {
        match &self.0 {
            Source::Empty => true,
            Source::Hyper(body, _) => body.is_end_stream(),
            Source::Socket(upload) => upload.is_done(),
            Source::Http2 { inbox, .. } => inbox.is_done(),
        }
    }

    /// The length that the client has announced for an unread body, or 0.
    pub(crate) fn announced(&self) -> u64 {
        match &self.0 {
            Source::Hyper(body, _) => body.size_hint().lower(),
            Source::Empty | Source::Socket(_) => 0,
            Source::Http2 { announced, .. } => *announced,
        }
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        if let Source::Hyper(body, lender) = &self.0
            && !body.is_end_stream()
        {
            lender.abandon_body();
        }
    }
}
