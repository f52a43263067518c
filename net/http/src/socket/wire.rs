//! A client's connection below HTTP: a plain TCP stream, or TLS.
//!
//! ```text
//!   socket --> read_tls() --> process_new_packets() --> reader() --> hyper, a WebSocket
//!   socket <-- write_tls() <--------------------------- writer() <-- hyper, a WebSocket
//! ```

use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::IpAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_lite::{AsyncRead, AsyncWrite};
use node::ConnectionState;
use runtime::rt::TcpStream;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustls::{Error, InvalidMessage, Reader, ServerConnection};
use tls::HTTP2;

/// How much is encrypted at once: one TLS record.
const RECORD_BYTES: usize = 16 * 1024;

/// The transport of a client's connection.
#[derive(Debug)]
pub enum Wire {
    Plain(TcpStream),
    /// TLS, after the handshake.
    Tls(Box<TlsWire>),
}

impl Wire {
    /// Takes a connection apart for a move to another core. All bytes that TLS has buffered, in
    /// either direction, move with its session.
    pub(crate) fn into_parts(self) -> (TcpStream, Option<ConnectionState>) {
        match self {
            Wire::Plain(stream) => (stream, None),
            Wire::Tls(wire) => {
                let TlsWire { stream, tls, under_way, has_sent_close_notify, is_drained: _ } =
                    *wire;
                assert!(under_way == 0 && !has_sent_close_notify, "no response has begun");
                (stream, Some(Box::new(tls)))
            }
        }
    }

    /// The inverse of [`Wire::into_parts`].
    pub(crate) fn from_parts(stream: TcpStream, state: Option<ConnectionState>) -> Wire {
        let Some(state) = state else { return Wire::Plain(stream) };
        let tls = state.downcast::<ServerConnection>().expect("only TLS has a state");
        Wire::Tls(Box::new(TlsWire::new(stream, *tls)))
    }

    /// See [`TcpStream::read_ahead`]. The connection can no longer move.
    pub(crate) fn read_ahead(&mut self) {
        match self {
            Wire::Plain(stream) => stream.read_ahead(),
            Wire::Tls(tls) => tls.stream.read_ahead(),
        }
    }

    /// The client's address, unless it has disconnected already.
    pub fn client(&self) -> Option<IpAddr> {
        self.stream().peer_addr().ok().map(|address| address.ip().to_canonical())
    }

    /// Whether the client has closed its sending half or reset the connection.
    pub(crate) fn has_hung_up(&self) -> bool {
        let mut watched = [PollFd::new(self.stream(), PollFlags::RDHUP)];
        poll(&mut watched, Some(&Timespec { tv_sec: 0, tv_nsec: 0 })) == Ok(1)
    }

    pub(super) fn stream(&self) -> &TcpStream {
        match self {
            Wire::Plain(stream) => stream,
            Wire::Tls(tls) => &tls.stream,
        }
    }

    /// The socket, unless its bytes must be encrypted.
    pub(crate) fn plain(&self) -> Option<&TcpStream> {
        match self {
            Wire::Plain(stream) => Some(stream),
            Wire::Tls(_) => None,
        }
    }

    /// The connection's TLS, if it has any.
    pub(super) fn tls(&mut self) -> Option<&mut TlsWire> {
        match self {
            Wire::Plain(_) => None,
            Wire::Tls(tls) => Some(tls),
        }
    }

    /// Whether the client has chosen HTTP/2 in its TLS handshake.
    pub(crate) fn speaks_http2(&self) -> bool {
        match self {
            Wire::Plain(_) => false,
            Wire::Tls(tls) => tls.tls.alpn_protocol() == Some(HTTP2),
        }
    }

    /// Copies some of the next bytes, and keeps them for a read; 0 at the end of the stream.
    pub(crate) fn poll_peek(
        &mut self,
        cx: &mut Context<'_>,
        into: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        match self {
            Wire::Plain(stream) => stream.poll_peek(cx, into),
            Wire::Tls(tls) => {
                tls.poll_plaintext(cx, |reader| reader.into_first_chunk()?.read(into))
            }
        }
    }

    /// Reads the bytes that are available; 0 at the end of the stream.
    pub(crate) fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        into: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        match self {
            Wire::Plain(stream) => Pin::new(stream).poll_read(cx, into),
            Wire::Tls(tls) => tls.poll_plaintext(cx, |mut reader| reader.read(into)),
        }
    }

    /// Writes some bytes. If it is pending, the next call must begin with the same bytes: some of
    /// them may have been sent already.
    pub(crate) fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self {
            Wire::Plain(stream) => Pin::new(stream).poll_write(cx, bytes),
            Wire::Tls(tls) => tls.poll_write(cx, bytes),
        }
    }

    /// Sends `close_notify` if the connection uses TLS.
    pub(crate) fn poll_close_notify(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Wire::Plain(_) => Poll::Ready(Ok(())),
            Wire::Tls(tls) => tls.poll_close_notify(cx),
        }
    }

    /// Closes the sending half.
    pub(crate) fn poll_close(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Wire::Plain(stream) => Pin::new(stream).poll_close(cx),
            Wire::Tls(tls) => Pin::new(&mut tls.stream).poll_close(cx),
        }
    }
}

/// Why a TLS handshake failed.
#[derive(Debug)]
pub(crate) enum Disagreed {
    /// The client does not speak TLS.
    NotTls,
    /// The handshake or the connection failed.
    Broken(io::Error),
}

#[derive(Debug)]
pub struct TlsWire {
    stream: TcpStream,
    tls: ServerConnection,
    /// Bytes of a write that are encrypted and not yet all accepted by the socket.
    under_way: usize,
    has_sent_close_notify: bool,
    /// Whether TLS has no plaintext until the socket brings more. Most polls find nothing.
    is_drained: bool,
}

impl TlsWire {
    /// Begins TLS on a connection on which nothing was sent yet.
    pub(crate) fn new(stream: TcpStream, tls: ServerConnection) -> TlsWire {
        TlsWire { stream, tls, under_way: 0, has_sent_close_notify: false, is_drained: false }
    }

    /// Performs the handshake.
    pub(crate) fn poll_agree(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Disagreed>> {
        loop {
            ready!(self.poll_send(cx)).map_err(Disagreed::Broken)?;
            if !self.tls.is_handshaking() {
                return Poll::Ready(Ok(()));
            }
            if ready!(self.poll_fill(cx)).map_err(Disagreed::Broken)? == 0 {
                let early = io::Error::from(ErrorKind::UnexpectedEof);
                return Poll::Ready(Err(Disagreed::Broken(early)));
            }
            match self.tls.process_new_packets() {
                Ok(_) => {}
                Err(Error::InvalidMessage(InvalidMessage::InvalidContentType)) => {
                    return Poll::Ready(Err(Disagreed::NotTls));
                }
                Err(error) => return Poll::Ready(Err(Disagreed::Broken(self.refuse(cx, error)))),
            }
        }
    }

    /// The socket, for plain text after a failed handshake.
    pub(crate) fn into_stream(self) -> TcpStream {
        self.stream
    }

    /// Begins a write whose records the caller sends, and appends a copy of them to `records`. They
    /// stay queued here until [`TlsWire::mark_sent`]. A write of the same bytes must follow, which
    /// sends the rest, or reports the error.
    pub(super) fn stage(&mut self, bytes: &[u8], records: &mut Vec<u8>) {
        if self.encrypt(bytes).is_ok() {
            self.tls.write_tls(&mut Copier(records)).expect("a copy cannot fail");
        }
    }

    /// Removes the first bytes of the staged records, which the socket has accepted.
    pub(super) fn mark_sent(&mut self, bytes: usize) {
        let removed = self.tls.write_tls(&mut Discarder(bytes));
        assert_eq!(removed.ok(), Some(bytes), "the socket has accepted only staged bytes");
    }

    /// Decrypts records until `read` finds plaintext or the end of the stream.
    #[inline]
    fn poll_plaintext(
        &mut self,
        cx: &mut Context<'_>,
        mut read: impl FnMut(Reader<'_>) -> io::Result<usize>,
    ) -> Poll<io::Result<usize>> {
        loop {
            if !self.is_drained {
                match read(self.tls.reader()) {
                    Err(error) if error.kind() == ErrorKind::WouldBlock => self.is_drained = true,
                    // Many clients close their socket without `close_notify`. HTTP has its own
                    // lengths, so truncation is noticed there.
                    Err(error) if error.kind() == ErrorKind::UnexpectedEof => {
                        return Poll::Ready(Ok(0));
                    }
                    read => return Poll::Ready(read),
                }
            }

            ready!(self.poll_fill(cx))?;
            self.is_drained = false;
            if let Err(error) = self.tls.process_new_packets() {
                return Poll::Ready(Err(self.refuse(cx, error)));
            }
            if self.tls.wants_write() {
                // Responses of the TLS protocol itself; what the socket does not accept leaves with
                // the next write.
                let _ = self.poll_send(cx)?;
            }
        }
    }

    fn poll_write(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.encrypt(bytes)?;
        ready!(self.poll_send(cx))?;
        Poll::Ready(Ok(std::mem::take(&mut self.under_way)))
    }

    /// Encrypts the first bytes of a write, unless an earlier call has done so.
    #[inline]
    fn encrypt(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.under_way == 0 {
            let record = &bytes[..bytes.len().min(RECORD_BYTES)];
            self.under_way = self.tls.writer().write(record)?;
        }
        Ok(())
    }

    fn poll_close_notify(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !std::mem::replace(&mut self.has_sent_close_notify, true) {
            self.tls.send_close_notify();
        }
        self.poll_send(cx)
    }

    /// Reads encrypted bytes from the socket; 0 at the end of the stream.
    fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        pending(self.tls.read_tls(&mut Ends { stream: &self.stream, cx }))
    }

    /// Writes all encrypted bytes that wait for the socket.
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.tls.wants_write() {
            let sent = pending(self.tls.write_tls(&mut Ends { stream: &self.stream, cx }));
            if ready!(sent)? == 0 {
                return Poll::Ready(Err(ErrorKind::WriteZero.into()));
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Sends the client a TLS alert that says what is wrong, if the socket accepts it at once.
    fn refuse(&mut self, cx: &mut Context<'_>, error: Error) -> io::Error {
        let _ = self.poll_send(cx);
        io::Error::new(ErrorKind::InvalidData, error)
    }
}

fn pending<T>(outcome: io::Result<T>) -> Poll<io::Result<T>> {
    match outcome {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Poll::Pending,
        outcome => Poll::Ready(outcome),
    }
}

/// Implements `Read` and `Write` for a socket: a call that would block registers the task's waker.
struct Ends<'a, 'b> {
    stream: &'a TcpStream,
    cx: &'a mut Context<'b>,
}

fn blocking<T>(outcome: Poll<io::Result<T>>) -> io::Result<T> {
    match outcome {
        Poll::Ready(outcome) => outcome,
        Poll::Pending => Err(ErrorKind::WouldBlock.into()),
    }
}

impl Read for Ends<'_, '_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        blocking(Pin::new(&mut &*self.stream).poll_read(self.cx, into))
    }
}

impl Write for Ends<'_, '_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        blocking(Pin::new(&mut &*self.stream).poll_write(self.cx, bytes))
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        blocking(Pin::new(&mut &*self.stream).poll_write_vectored(self.cx, parts))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Copies what it is offered, and accepts nothing. rustls has no other way to show its queue.
struct Copier<'a>(&'a mut Vec<u8>);

impl Write for Copier<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        parts.iter().for_each(|part| self.0.extend_from_slice(part));
        Ok(0)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Accepts up to this many bytes in one write, and drops them.
struct Discarder(usize);

impl Write for Discarder {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        Ok(self.0.min(parts.iter().map(|part| part.len()).sum()))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
