//! What has arrived of a body over HTTP/2, and its handler has not read yet.
//!
//! A handler may wait for seconds, for an election or for its caller's rate. Its body must then
//! hold nothing that other streams need. So only the stream's own window bounds it, and the
//! connection joins waiting frames: `h2` keeps about 256 bytes beside each, however short it is.

use std::cell::RefCell;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use h2::RecvStream;

/// The inboxes of one connection.
#[derive(Default)]
pub(crate) struct Inboxes(Vec<Weak<RefCell<Unread>>>);

#[derive(Debug)]
pub(crate) struct Inbox(Rc<RefCell<Unread>>);

#[derive(Debug)]
struct Unread {
    /// The bytes before those in `stream`. They still count against its window.
    joined: Vec<u8>,
    stream: RecvStream,
    /// `h2` wakes only whichever polled last, so the connection polls with the handler's waker.
    handler: Waker,
}

impl Inboxes {
    pub(crate) fn add(&mut self, stream: RecvStream) -> Inbox {
        let unread = Unread { joined: Vec::new(), stream, handler: Waker::noop().clone() };
        let unread = Rc::new(RefCell::new(unread));
        if self.0.len() == self.0.capacity() {
            self.0.retain(|inbox| 0 < inbox.strong_count());
            // The next search comes after as many additions as it has entries to check.
            self.0.reserve(self.0.len());
        }
        self.0.push(Rc::downgrade(&unread));
        Inbox(unread)
    }

    /// Leaves no frame in `h2`. The end or the error of a body stays there for its handler.
    pub(crate) fn join_frames(&self) {
        for inbox in self.0.iter().filter_map(Weak::upgrade) {
            let Unread { joined, stream, handler } = &mut *inbox.borrow_mut();
            let mut cx = Context::from_waker(handler);
            while let Poll::Ready(Some(Ok(frame))) = stream.poll_data(&mut cx) {
                joined.extend_from_slice(&frame);
            }
            joined.shrink_to_fit();
        }
    }
}

impl Inbox {
    /// The next part of the body; `None` at its end.
    pub(crate) fn poll_part(&self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, h2::Error>>> {
        let Unread { joined, stream, handler } = &mut *self.0.borrow_mut();
        handler.clone_from(cx.waker());
        let part = if joined.is_empty() {
            let Some(frame) = ready!(stream.poll_data(cx)?) else { return Poll::Ready(None) };
            frame
        } else {
            std::mem::take(joined).into()
        };
        // The handler holds the bytes now: the client may send as many again.
        stream.flow_control().release_capacity(part.len())?;
        Poll::Ready(Some(Ok(part)))
    }

    pub(crate) fn is_done(&self) -> bool {
        let unread = self.0.borrow();
        unread.joined.is_empty() && unread.stream.is_end_stream()
    }
}
