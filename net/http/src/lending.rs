//! Lends the socket of a connection with HTTP/1.1 to a body, so that a token passes hyper neither
//! on its way in ([`upload`]) nor on its way out ([`events`]).
//!
//! hyper still reads and writes every head, and decides on keep-alive and `100 Continue`. It sees a
//! lent upload as an empty chunked body, and lent events as a pause between two chunks.
//!
//! # Invariants
//! - `whole-body`: an upload is lent only if hyper has read no byte of it.
//! - `in-order`: hyper is passed over only while it has no bytes to write.
//! - `closed-after-error`: after a framing error, hyper reads nothing more.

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
use crate::link::Link;
use crate::socket::{READ_BYTES, Socket};

/// What hyper, the connection's task and a body share.
#[derive(Debug)]
pub(crate) struct Lender {
    socket: Socket,
    link: Rc<Link>,
    /// Bytes after a head or an upload that were read with it.
    unread: RefCell<Bytes>,
    reader: Cell<Reader>,
    decoder: RefCell<Decoder>,
    events: RefCell<Option<events::Events>>,
    /// Whether the last bytes that hyper read had one blank line, at their end.
    is_at_head_end: Cell<bool>,
    /// Whether hyper has flushed since it last got something to write for a lent body.
    is_flushed: Cell<bool>,
    is_body_abandoned: Cell<bool>,
}

/// Who reads the socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reader {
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
            reader: Cell::new(Reader::Hyper),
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
    fn poll_take(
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
    fn before_chunks<'a>(&self, bytes: &'a [u8]) -> &'a [u8] {
        // A request that has come with its whole JSON body needs no search. If the brace ends a
        // part of a chunk instead, hyper keeps that upload.
        let may_be_upload = self.link.awaits_head() && !bytes.ends_with(b"}");
        let end = if may_be_upload { blank_line_end(bytes) } else { None };
        let end = end.filter(|end| bytes.get(*end).is_none_or(u8::is_ascii_hexdigit));
        self.is_at_head_end.set(end.is_some());
        &bytes[..end.unwrap_or(bytes.len())]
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
            Reader::Hyper => lender.poll_take(cx, into.remaining(), |bytes| {
                let given = lender.before_chunks(bytes);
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
