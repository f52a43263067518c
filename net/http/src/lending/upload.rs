//! A chunked request body that reads the socket itself.

use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use hyper::body::{Body, Incoming};

use crate::chunks::Malformed;
use crate::lending::{Lender, Reader};

/// Reads in a row after which other tasks run. A client can send without end what causes no wait.
const READS_MAX: u8 = 16;

#[derive(Debug)]
pub(crate) struct LentUpload {
    lender: Rc<Lender>,
    /// hyper's view of the body. Polling it causes `100 Continue`, and dropping it ends the body.
    incoming: Incoming,
    reads: u8,
    is_done: bool,
}

impl LentUpload {
    /// Borrows the socket for the body whose head hyper has just read.
    ///
    /// # Errors
    /// Returns the body if it has a length, or if hyper may have read some of it.
    #[inline]
    pub(crate) fn new(lender: &Rc<Lender>, incoming: Incoming) -> Result<LentUpload, Incoming> {
        if !lender.is_at_head_end.take() || incoming.size_hint().exact().is_some() {
            return Err(incoming);
        }
        assert_eq!(lender.reader.replace(Reader::Promised), Reader::Hyper);
        Ok(LentUpload { lender: Rc::clone(lender), incoming, reads: 0, is_done: false })
    }

    /// Passes the data of one read to `take`, and returns its length; `None` at the body's end.
    pub(crate) fn poll_take(
        &mut self,
        cx: &mut Context<'_>,
        mut take: impl FnMut(&[u8]),
    ) -> Poll<Option<Result<usize, Malformed>>> {
        while !self.is_done {
            match self.lender.reader.get() {
                Reader::Upload => {}
                // This wakes the task, and hyper then asks for the body.
                Reader::Promised => {
                    let frame = Pin::new(&mut self.incoming).poll_frame(cx);
                    return frame.map(|_| Some(Err(Malformed)));
                }
                Reader::Broken => return Poll::Ready(Some(Err(Malformed))),
                Reader::Direct | Reader::Hyper | Reader::Abandoned | Reader::Returning => {
                    unreachable!("an upload has the socket until its end")
                }
            }
            let (reads, mut bytes) = (std::mem::take(&mut self.reads), 0);
            if reads == READS_MAX {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            ready!(self.lender.poll_decode(cx, |data| {
                bytes += data.len();
                take(data);
            }));
            self.reads = reads + 1;
            self.is_done = self.lender.reader.get() == Reader::Returning;
            if 0 < bytes {
                return Poll::Ready(Some(Ok(bytes)));
            }
        }
        Poll::Ready(None)
    }

    pub(crate) fn is_done(&self) -> bool {
        self.is_done
    }
}

impl Drop for LentUpload {
    fn drop(&mut self) {
        if !self.is_done && self.lender.reader.get() != Reader::Broken {
            self.lender.reader.set(Reader::Abandoned);
            self.lender.abandon_body();
        }
    }
}
