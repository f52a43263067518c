//! Adapts a connection's socket to hyper and to tails. hyper's traits do not ask for `Send` here,
//! and need no unsafe code.
//!
//! Bytes are read into a buffer that the connections of a core share, and only the bytes that
//! arrived are copied: the buffer that hyper reserves for an idle connection stays untouched
//! memory. Bytes that hyper writes are buffered until the end of its turn. So responses to
//! pipelined requests leave in one write, and a response leaves even if hyper ends with unread
//! bytes from the client, in which case hyper would hold back its own flush.

pub(crate) mod outbox;
pub(crate) mod wire;

use std::cell::{Cell, Ref, RefCell};
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use futures_lite::AsyncWrite;
use hyper::rt::Write;
use runtime::rt::{SendQueue, send_to_many};

use crate::link::{Link, Overdue, SendBuffer};
use crate::socket::wire::Wire;

/// The most bytes of one read.
pub(crate) const READ_BYTES: usize = 16 * 1024;
/// The same for a reader that has such a large buffer of its own, as hyper has for a long body.
const BULK_READ_BYTES: usize = 64 * 1024;
/// The most bytes that are buffered before they are written within hyper's turn.
const GATHER_BYTES: usize = 64 * 1024;
/// The capacity that an idle connection's write buffer keeps.
const KEEP_BYTES: usize = 4 * 1024;

/// A read buffer that the connections of a core share. Each uses it within one call.
#[derive(Debug, Clone)]
pub struct Scratch(Rc<RefCell<Vec<u8>>>);

impl Default for Scratch {
    fn default() -> Scratch {
        Scratch(Rc::new(RefCell::new(vec![0; BULK_READ_BYTES])))
    }
}

/// A socket that reports to its [`Link`] what it waits for. Clones are the same socket: hyper holds
/// one and the connection's task another.
#[derive(Debug, Clone)]
pub struct Socket(Rc<Inner>);

#[derive(Debug)]
struct Inner {
    wire: RefCell<Wire>,
    link: Rc<Link>,
    scratch: Scratch,
    /// Bytes that were read before they were asked for.
    early: RefCell<Vec<u8>>,
    /// The write buffer.
    gathered: RefCell<Vec<u8>>,
    /// Bytes of hyper's next response that were sent before hyper has written them.
    sent_ahead: Cell<usize>,
    /// Whether hyper waits for room in the write buffer.
    is_full: Cell<bool>,
    flusher: Cell<Flusher>,
    /// Whether the client has closed its sending half.
    at_end: Cell<bool>,
}

/// Who writes the buffered bytes to the socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Flusher {
    Either,
    /// The socket is in the core's outbox. The connection may still flush before.
    Outbox,
    /// The connection alone, from now on: its client reads slowly, or its socket has failed.
    Connection,
}

impl Socket {
    pub fn new(wire: Wire, link: Rc<Link>, scratch: Scratch) -> Socket {
        let inner = Rc::new(Inner {
            wire: RefCell::new(wire),
            link,
            scratch,
            early: RefCell::default(),
            gathered: RefCell::default(),
            sent_ahead: Cell::new(0),
            is_full: Cell::new(false),
            flusher: Cell::new(Flusher::Either),
            at_end: Cell::new(false),
        });
        inner.link.set_send_buffer(Rc::<Inner>::downgrade(&inner));
        Socket(inner)
    }

    /// Whether the client has closed its sending half.
    pub(crate) fn at_end(&self) -> bool {
        self.0.at_end.get()
    }

    /// The same even if unread bytes precede the end. This takes a system call.
    pub(crate) fn has_hung_up(&self) -> bool {
        self.0.wire.borrow().has_hung_up()
    }

    /// What waits in the write buffer or in the kernel; `None` if nothing does, or the connection
    /// has ended. This takes system calls.
    pub(crate) fn undelivered(&self) -> Option<SendQueue> {
        self.0.undelivered()
    }

    /// Reads the bytes that are available, at most `most` and at most what the scratch buffer
    /// holds, and passes them to `take`; an empty slice at the end of the stream.
    pub(crate) fn poll_take<T>(
        &self,
        cx: &mut Context<'_>,
        most: usize,
        take: impl FnOnce(&[u8]) -> T,
    ) -> Poll<io::Result<T>> {
        let mut early = self.0.early.borrow_mut();
        if !early.is_empty() {
            self.0.link.has_read();
            let taken = most.min(early.len());
            let outcome = take(&early[..taken]);
            // An idle connection keeps no buffer.
            *early = early.split_off(taken);
            return Poll::Ready(Ok(outcome));
        }
        let mut scratch = self.0.scratch.0.borrow_mut();
        let room = most.min(scratch.len());
        let read = ready!(self.0.wire.borrow_mut().poll_read(cx, &mut scratch[..room]))?;
        if read == 0 {
            self.0.at_end.set(true);
        } else {
            self.0.link.has_read();
        }
        Poll::Ready(Ok(take(&scratch[..read])))
    }

    /// Reads the bytes that are available, and keeps them for [`Socket::poll_take`]. Returns their
    /// number; 0 at the end of the stream.
    pub(crate) fn poll_peek_more(&self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let mut scratch = self.0.scratch.0.borrow_mut();
        let read = ready!(self.0.wire.borrow_mut().poll_read(cx, &mut scratch[..READ_BYTES]))?;
        if 0 < read {
            self.0.link.has_read();
            self.0.early.borrow_mut().extend_from_slice(&scratch[..read]);
        }
        Poll::Ready(Ok(read))
    }

    /// Shows the bytes that were read and not yet taken.
    pub(crate) fn peeked<T>(&self, inspect: impl FnOnce(&[u8]) -> T) -> T {
        inspect(&self.0.early.borrow())
    }

    /// Detects that the client closes its sending half. hyper reads nothing while it sends a
    /// response, which lasts hours for a tail. Bytes that arrive before that are kept for the next
    /// read.
    fn look_ahead(&self, cx: &mut Context<'_>) -> io::Result<()> {
        let mut early = self.0.early.borrow_mut();
        let mut scratch = self.0.scratch.0.borrow_mut();
        while !self.0.link.has_finished() && early.len() < READ_BYTES {
            match self.0.wire.borrow_mut().poll_read(cx, &mut scratch[..READ_BYTES])? {
                Poll::Pending => break,
                Poll::Ready(0) => {
                    self.0.link.client_finished();
                    cx.waker().wake_by_ref();
                }
                Poll::Ready(read) => early.extend_from_slice(&scratch[..read]),
            }
        }
        Ok(())
    }

    /// Writes some bytes and updates the link. If it is pending, the next call must begin with the
    /// same bytes.
    pub(crate) fn poll_put(&self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let put = self.0.wire.borrow_mut().poll_write(cx, bytes);
        match &put {
            Poll::Ready(Ok(0)) => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
            Poll::Ready(Ok(written)) => self.0.link.has_written(*written as u64),
            Poll::Ready(Err(_)) => {}
            Poll::Pending => self.0.link.is_blocked(),
        }
        put
    }

    /// Reports that the socket accepted everything written so far.
    pub(crate) fn flushed(&self) {
        self.0.link.is_flushed();
    }

    /// Writes the buffered bytes. Ready once none are left.
    pub(crate) fn poll_flush_gathered(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.0.link.is_tail() || self.0.link.is_long_poll() {
            self.look_ahead(cx)?;
        }
        let mut gathered = self.0.gathered.borrow_mut();
        if gathered.is_empty() {
            return Poll::Ready(Ok(()));
        }
        let mut written = 0;
        let outcome = loop {
            match self.poll_put(cx, &gathered[written..]) {
                Poll::Ready(Ok(more)) => written += more,
                Poll::Ready(Err(error)) => break Poll::Ready(Err(error)),
                Poll::Pending => break Poll::Pending,
            }
            if written == gathered.len() {
                self.flushed();
                break Poll::Ready(Ok(()));
            }
        };
        gathered.drain(..written);
        if gathered.is_empty() && KEEP_BYTES < gathered.capacity() {
            *gathered = Vec::new();
        }
        outcome
    }

    /// Whether a short response is buffered that the core's outbox can send.
    pub(crate) fn may_postpone_flush(&self) -> bool {
        self.0.flusher.get() == Flusher::Either && self.has_short_response()
    }

    /// Whether a short response or a few events of a tail are buffered, and the connection waits
    /// for nothing else.
    fn has_short_response(&self) -> bool {
        let link = &self.0.link;
        (1..=KEEP_BYTES).contains(&self.0.gathered.borrow().len())
            && (link.is_idle() || (link.is_tail() && !link.waits_for_room()))
            && !self.0.is_full.get()
    }

    pub(crate) fn postpone_flush(&self) {
        self.0.flusher.set(Flusher::Outbox);
    }

    /// Sends the buffered bytes of many sockets together, as far as that is possible. Each must
    /// still be flushed.
    pub(crate) fn send_together<'a>(sockets: impl Iterator<Item = &'a Socket>) {
        let mut plain = Vec::new();
        let mut encrypted = Vec::new();
        for socket in sockets.filter(|it| it.has_short_response()) {
            match Ref::filter_map(socket.0.wire.borrow(), Wire::plain) {
                Ok(stream) => plain.push((stream, socket.0.gathered.borrow_mut())),
                Err(_) => encrypted.push(socket),
            }
        }

        let sends = plain.iter().map(|(stream, gathered)| (&**stream, &gathered[..]));
        let taken = send_to_many(&sends.collect::<Vec<_>>());
        for ((_, gathered), taken) in plain.iter_mut().zip(taken) {
            gathered.drain(..taken);
        }
        if !encrypted.is_empty() {
            Socket::send_encrypted(&encrypted);
        }
    }

    /// The same for sockets with TLS. Their plaintext stays buffered until the flush, which finds
    /// its records sent.
    fn send_encrypted(sockets: &[&Socket]) {
        let mut records = Vec::new();
        let mut staged = Vec::with_capacity(sockets.len());
        for socket in sockets {
            let mut wire = socket.0.wire.borrow_mut();
            let start = records.len();
            wire.tls().expect("it is not plain").stage(&socket.0.gathered.borrow(), &mut records);
            staged.push((wire, start..records.len()));
        }

        let sends = staged.iter().map(|(wire, range)| (wire.stream(), &records[range.clone()]));
        let taken = send_to_many(&sends.collect::<Vec<_>>());
        for ((wire, _), taken) in staged.iter_mut().zip(taken) {
            wire.tls().expect("it is not plain").mark_sent(taken);
        }
    }

    /// Flushes for the outbox. Returns whether that has left nothing for the connection to do.
    pub(crate) fn flush_postponed(&self, cx: &mut Context<'_>) -> bool {
        let is_flushed = matches!(self.poll_flush_gathered(cx), Poll::Ready(Ok(())));
        self.0.flusher.set(if is_flushed { Flusher::Either } else { Flusher::Connection });
        is_flushed && !self.0.is_full.get()
    }

    /// Whether hyper had to wait for room in the buffer since the last call.
    pub(crate) fn take_full(&self) -> bool {
        self.0.is_full.take()
    }

    /// Tells the client that nothing follows, if its protocol can (TLS `close_notify`). Does not
    /// wait for a client that reads too slowly.
    pub(crate) fn poll_close_notify(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let said = self.0.wire.borrow_mut().poll_close_notify(cx);
        if said.is_pending() {
            self.0.link.is_blocked();
            if self.0.link.overdue() == Some(Overdue::Write) {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
        }
        said
    }

    /// Does the same, then closes the sending half.
    pub(crate) fn poll_end(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let _ = ready!(self.poll_close_notify(cx));
        self.0.wire.borrow_mut().poll_close(cx)
    }

    /// Whether the client has chosen HTTP/2 in its TLS handshake.
    pub(crate) fn speaks_http2(&self) -> bool {
        self.0.wire.borrow().speaks_http2()
    }

    /// Buffers the next byte that hyper will write.
    pub(crate) fn send_ahead(&self, byte: u8) {
        self.0.gathered.borrow_mut().push(byte);
        self.0.sent_ahead.set(self.sent_ahead() + 1);
    }

    pub(crate) fn sent_ahead(&self) -> usize {
        self.0.sent_ahead.get()
    }

    /// How many of hyper's next `bytes` were sent already; `None` if none were.
    #[inline]
    fn skip_sent(&self, bytes: usize) -> Option<usize> {
        let skipped = Some(self.sent_ahead().min(bytes)).filter(|skipped| 0 < *skipped)?;
        self.0.sent_ahead.set(self.sent_ahead() - skipped);
        Some(skipped)
    }

    /// Copies slices to the write buffer if it has room for all. Returns whether it had.
    #[inline]
    pub(crate) fn try_gather<const N: usize>(&self, pieces: [&[u8]; N]) -> bool {
        let bytes: usize = pieces.iter().map(|piece| piece.len()).sum();
        let fits = self.0.gathered.borrow().len() + bytes <= GATHER_BYTES;
        if fits {
            self.gather_all(pieces);
        }
        fits
    }

    /// Whether the write buffer is below its bound.
    pub(crate) fn has_room(&self) -> bool {
        self.0.gathered.borrow().len() < GATHER_BYTES
    }

    /// Copies slices to the write buffer. One short response may exceed the buffer's bound, if the
    /// buffer [had room](Socket::has_room) when its request began.
    #[inline]
    pub(crate) fn gather_all<const N: usize>(&self, pieces: [&[u8]; N]) {
        let mut gathered = self.0.gathered.borrow_mut();
        pieces.iter().for_each(|piece| gathered.extend_from_slice(piece));
    }

    /// Copies slices to the write buffer as far as there is room.
    pub(crate) fn gather<'a>(
        &self,
        cx: &mut Context<'_>,
        pieces: impl Iterator<Item = &'a [u8]>,
    ) -> Poll<io::Result<usize>> {
        if !self.has_room() {
            let flushed = self.poll_flush_gathered(cx)?;
            if flushed.is_pending() && !self.has_room() {
                self.0.is_full.set(true);
                return Poll::Pending;
            }
        }
        let mut gathered = self.0.gathered.borrow_mut();
        let before = gathered.len();
        for piece in pieces {
            let room = GATHER_BYTES - gathered.len();
            gathered.extend_from_slice(&piece[..piece.len().min(room)]);
        }
        Poll::Ready(Ok(gathered.len() - before))
    }
}

impl Inner {
    fn undelivered(&self) -> Option<SendQueue> {
        let mut queue = self.wire.borrow().stream().send_queue()?;
        queue.bytes += self.gathered.borrow().len();
        (queue.bytes > 0).then_some(queue)
    }
}

impl SendBuffer for Inner {
    fn undelivered_bytes(&self) -> usize {
        self.undelivered().map_or(0, |queue| queue.bytes)
    }
}

impl Write for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if let Some(skipped) = self.skip_sent(bytes.len()) {
            return Poll::Ready(Ok(skipped));
        }
        self.gather(cx, std::iter::once(bytes))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let bytes: usize = pieces.iter().map(|piece| piece.len()).sum();
        if let Some(skipped) = self.skip_sent(bytes) {
            return Poll::Ready(Ok(skipped));
        }
        // Gathering would only copy them. Errors and a full socket are left to the flush.
        if GATHER_BYTES / 2 <= bytes
            && self.0.gathered.borrow().is_empty()
            && let Some(mut stream) = self.0.wire.borrow().plain()
            && let Poll::Ready(Ok(written @ 1..)) =
                Pin::new(&mut stream).poll_write_vectored(cx, pieces)
        {
            return Poll::Ready(Ok(written));
        }
        self.gather(cx, pieces.iter().map(|piece| &**piece))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        // The connection's task flushes at the end of hyper's turn.
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_end(cx)
    }
}
