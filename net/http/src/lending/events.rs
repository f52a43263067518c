//! A stream of events that writes its chunks to the socket itself, while its client keeps up. Long
//! parts, parts without room and the end go through hyper, which also applies the backpressure.

use std::rc::Rc;
use std::task::{Context, Poll, ready};

use crate::chunks::{SIZE_LINE_BYTES_MAX, size_line};
use crate::lending::Lender;
use crate::reply::StreamedBody;

/// hyper sends longer parts, such as those of a replay, without a copy.
const PART_BYTES_MAX: usize = 4 * 1024;

#[derive(Debug)]
pub(super) struct Events {
    body: Box<dyn StreamedBody>,
    writer: Writer,
}

/// Who polls the body next.
#[derive(Debug)]
enum Writer {
    Hyper,
    /// The connection's task, once hyper has flushed.
    Connection,
    /// hyper, after it has taken this part, or the end.
    Returning(Option<Vec<u8>>),
}

/// hyper's view of the body.
struct HyperBody(Rc<Lender>);

impl Lender {
    /// Lets a response borrow the socket if it turns out to be a tail. Its client must speak
    /// HTTP/1.1, since hyper sends no chunks to others.
    pub(crate) fn offer(self: &Rc<Lender>, body: &mut Box<dyn StreamedBody>) {
        let body = std::mem::replace(body, Box::new(HyperBody(Rc::clone(self))));
        let earlier = self.events.replace(Some(Events { body, writer: Writer::Hyper }));
        assert!(earlier.is_none(), "hyper sends one response at a time");
    }

    /// Writes the events that have come, if they have the socket. Ready if hyper must be polled.
    pub(crate) fn poll_events(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut events = self.events.borrow_mut();
        let Some(Events { body, writer: writer @ Writer::Connection }) = &mut *events else {
            return Poll::Ready(());
        };
        while self.is_flushed.get() {
            let part = ready!(body.poll_next(cx));
            if !part.as_ref().is_some_and(|part| self.try_write(part)) {
                *writer = Writer::Returning(part);
                break;
            }
        }
        Poll::Ready(())
    }

    fn try_write(&self, part: &[u8]) -> bool {
        let mut line = [0; SIZE_LINE_BYTES_MAX];
        (1..=PART_BYTES_MAX).contains(&part.len())
            && self.socket.try_gather([size_line(part.len(), &mut line), part, b"\r\n"])
    }
}

impl StreamedBody for HyperBody {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Vec<u8>>> {
        let lender = &self.0;
        let mut events = lender.events.borrow_mut();
        let Events { body, writer } = events.as_mut().expect("they live as long as this body");
        // Otherwise hyper has just taken the head or a part.
        let has_waited = matches!(writer, Writer::Connection);
        let part = match std::mem::replace(writer, Writer::Hyper) {
            Writer::Returning(part) => Poll::Ready(part),
            Writer::Hyper | Writer::Connection => body.poll_next(cx),
        };
        if part.is_pending() && lender.link.is_tail() {
            *writer = Writer::Connection;
            lender.is_flushed.set(has_waited && lender.is_flushed.get());
        }
        part
    }

    fn is_done(&self) -> bool {
        self.0.events.borrow().as_ref().is_none_or(|events| events.body.is_done())
    }

    fn is_cut(&self) -> bool {
        self.0.events.borrow().as_ref().is_some_and(|events| events.body.is_cut())
    }
}

impl Drop for HyperBody {
    fn drop(&mut self) {
        self.0.events.take();
    }
}
