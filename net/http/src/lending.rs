//! Lends the socket of a connection with HTTP/1.1 to a body, so that a token passes hyper neither
//! on its way in ([`upload`]) nor on its way out ([`events`]). Between requests, the direct path
//! has the socket.
//!
//! hyper still reads and writes the heads of lent bodies, and decides on keep-alive and
//! `100 Continue`. It sees a lent upload as an empty chunked body, lent events as a pause between
//! two chunks, and direct requests as a silent client.
//!
//! # Invariants
//! - `whole-body`: an upload is lent only if hyper has read no byte of it.
//! - `between-requests`: the direct path reads only while hyper is idle and has no [`backlog`].
//! - `body-first`: a handler reads or drops a body before it responds. hyper then has all of it, or
//!   closes the connection, so the direct path never takes a body for a request.
//! - `in-order`: hyper is passed over only while it has no bytes to write.
//! - `closed-after-error`: after a framing error, hyper reads nothing more.

mod backlog;
pub(crate) mod events;
pub(crate) mod upload;

use std::cell::{Cell, RefCell};
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use hyper::rt::{Read, ReadBufCursor, Write};

use crate::chunks::{Decoder, LAST_CHUNK};
use crate::lending::backlog::Backlog;
use crate::link::Link;
use crate::socket::{READ_BYTES, Socket};

/// What hyper, the connection's task and a body share.
#[derive(Debug)]
pub(crate) struct Lender {
    socket: Socket,
    link: Rc<Link>,
    /// Bytes that were read from the socket, and that their reader has left.
    unread: RefCell<Bytes>,
    reader: Cell<Reader>,
    backlog: Cell<Backlog>,
    decoder: RefCell<Decoder>,
    events: RefCell<Option<events::Events>>,
    /// Whether the last bytes that hyper read had one blank line, at their end.
    is_at_head_end: Cell<bool>,
    /// Whether hyper has flushed since it last wrote, or got something to write for a lent body.
    is_flushed: Cell<bool>,
    is_body_abandoned: Cell<bool>,
}

/// Who reads the socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reader {
    /// The direct path, once hyper has flushed.
    Direct,
    Hyper,
    /// The upload, once hyper asks for the body. Until then hyper may owe a `100 Continue`.
    Promised,
    Upload,
    /// The upload was dropped before its end. hyper keeps the connection if the rest has arrived.
    Abandoned,
    /// The upload is complete, and hyper has yet to learn that.
    Returning,
    /// The upload is malformed or truncated, so all reads fail.
    Broken,
}

/// The socket as hyper sees it.
pub(crate) struct Transport {
    lender: Rc<Lender>,
    socket: Socket,
}

impl Lender {
    pub(crate) fn new(socket: &Socket, link: &Rc<Link>) -> (Rc<Lender>, Transport) {
        let lender = Rc::new(Lender {
            socket: socket.clone(),
            link: Rc::clone(link),
            unread: RefCell::default(),
            reader: Cell::new(Reader::Direct),
            backlog: Cell::new(Backlog::Empty),
            decoder: RefCell::default(),
            events: RefCell::default(),
            is_at_head_end: Cell::new(false),
            is_flushed: Cell::new(true),
            is_body_abandoned: Cell::new(false),
        });
        (Rc::clone(&lender), Transport { lender, socket: socket.clone() })
    }

    /// Whether an upload has the socket, so that hyper has nothing to do.
    pub(crate) fn is_uploading(&self) -> bool {
        self.reader.get() == Reader::Upload && self.is_flushed.get()
    }

    /// Whether the direct path has the socket, so that hyper has nothing to do.
    pub(crate) fn is_direct(&self) -> bool {
        self.reader.get() == Reader::Direct && self.is_flushed.get()
    }

    /// Ends the direct path's use of the socket, until hyper has served a request.
    pub(crate) fn return_to_hyper(&self) {
        assert_eq!(self.reader.replace(Reader::Hyper), Reader::Direct);
        self.backlog.set(Backlog::Unknown);
    }

    /// Makes the last bytes that were taken the next ones again.
    pub(crate) fn put_back(&self, bytes: Bytes) {
        assert!(self.unread.replace(bytes).is_empty(), "no later bytes were read");
    }

    /// Records that hyper has parsed a head, and how many bytes it will read as the body.
    pub(crate) fn on_request(&self, body_bytes: Option<u64>) {
        self.backlog.update(|backlog| backlog.on_request(body_bytes));
    }

    /// Records that hyper gets the response to that request.
    pub(crate) fn on_response(&self) {
        self.backlog.update(Backlog::on_response);
    }

    /// Records that a handler has dropped its request's body before the end.
    pub(crate) fn abandon_body(&self) {
        self.is_body_abandoned.set(true);
    }

    /// Whether a handler has done so since the last call.
    pub(crate) fn take_abandoned(&self) -> bool {
        self.is_body_abandoned.take()
    }

    /// The bytes that follow those in hyper's buffer.
    pub(crate) fn take_unread(&self) -> Bytes {
        self.unread.take()
    }

    /// Passes at most `most` bytes to `take`; none at the end of the stream. `take` returns how
    /// many it has used, and the others come again.
    #[inline]
    pub(crate) fn poll_take(
        &self,
        cx: &mut Context<'_>,
        most: usize,
        take: impl FnOnce(&[u8]) -> usize,
    ) -> Poll<io::Result<()>> {
        let mut unread = self.unread.borrow_mut();
        if unread.is_empty() {
            return self.socket.poll_take(cx, most, |bytes| {
                let rest = &bytes[take(bytes)..];
                if !rest.is_empty() {
                    *unread = Bytes::copy_from_slice(rest);
                }
            });
        }
        let used = take(&unread[..most.min(unread.len())]);
        unread.advance(used);
        if unread.is_empty() {
            // An idle connection keeps no buffer.
            *unread = Bytes::new();
        }
        Poll::Ready(Ok(()))
    }

    /// Reads once, and passes the upload's data to `take`.
    fn poll_decode(&self, cx: &mut Context<'_>, take: impl FnMut(&[u8])) -> Poll<()> {
        let read = self.poll_take(cx, READ_BYTES, |bytes| {
            let mut decoder = self.decoder.borrow_mut();
            let rest = decoder.decode(bytes, take);
            if bytes.is_empty() || rest.is_err() {
                self.reader.set(Reader::Broken);
            } else if decoder.is_done() {
                *decoder = Decoder::default();
                self.reader.set(Reader::Returning);
            }
            bytes.len() - rest.map_or(0, <[u8]>::len)
        });
        read.map(|read| read.unwrap_or_else(|_| self.reader.set(Reader::Broken)))
    }

    /// The beginning of `bytes` that hyper gets now. What may be a head's first chunk is held back.
    fn give_to_hyper<'a>(&self, bytes: &'a [u8]) -> &'a [u8] {
        let backlog = self.backlog.get();
        let may_end_head = self.link.awaits_head() && !backlog.covers(bytes.len());
        let end = if may_end_head { blank_line_end(bytes) } else { None };

        // A request that has come with its whole JSON body stays whole. If the brace ends a part of
        // a chunk instead, hyper keeps that upload.
        let may_be_chunk = |end: &usize| bytes.get(*end).is_none_or(u8::is_ascii_hexdigit);
        let cut = end.filter(|end| may_be_chunk(end) && !bytes.ends_with(b"}"));
        self.is_at_head_end.set(cut.is_some());
        let given = &bytes[..cut.unwrap_or(bytes.len())];
        self.backlog.set(backlog.on_read(given.len(), end));
        given
    }
}

/// The first place at which a head can end, whatever came before `bytes`.
fn blank_line_end(bytes: &[u8]) -> Option<usize> {
    let mut start = 0;
    loop {
        match &bytes[start..] {
            [b'\n', ..] => return Some(start + 1),
            [b'\r', b'\n', ..] => return Some(start + 2),
            line => start += memchr::memchr(b'\n', line)? + 1,
        }
    }
}

impl Read for Transport {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        mut into: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        let lender = &*self.lender;
        if lender.reader.get() == Reader::Abandoned {
            ready!(lender.poll_decode(cx, |_| {}));
        }
        match lender.reader.get() {
            // The connection's task polls the direct path instead.
            Reader::Direct => Poll::Pending,
            Reader::Hyper if lender.backlog.get() == Backlog::Empty => {
                lender.reader.set(Reader::Direct);
                Poll::Pending
            }
            Reader::Hyper => lender.poll_take(cx, into.remaining(), |bytes| {
                let given = lender.give_to_hyper(bytes);
                into.put_slice(given);
                given.len()
            }),
            // The connection's task polls hyper again when the upload or its handler has ended.
            Reader::Promised | Reader::Upload => {
                lender.reader.set(Reader::Upload);
                lender.is_flushed.set(false);
                Poll::Pending
            }
            Reader::Returning => {
                lender.reader.set(Reader::Hyper);
                into.put_slice(LAST_CHUNK);
                Poll::Ready(Ok(()))
            }
            Reader::Abandoned | Reader::Broken => {
                lender.reader.set(Reader::Broken);
                Poll::Ready(Err(io::ErrorKind::InvalidData.into()))
            }
        }
    }
}

impl Write for Transport {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.lender.is_flushed.set(false);
        Pin::new(&mut self.socket).poll_write(cx, bytes)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.lender.is_flushed.set(false);
        Pin::new(&mut self.socket).poll_write_vectored(cx, pieces)
    }

    /// hyper flushes only after it has written all of its bytes.
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.lender.is_flushed.set(true);
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
