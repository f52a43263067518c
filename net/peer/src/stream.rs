//! A connection to another node, plain or with TLS: one type for executors, and one for threads
//! that may block.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::{self, Shutdown};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use futures_lite::{AsyncRead, AsyncWrite};
use runtime::rt::{self, TcpStream};

use super::channel::Broken;
use super::records::{Came, Records, text};
use crate::credentials::{Credentials, Names};

/// How long the other end may take to read why the TLS handshake failed. If a socket is closed with
/// unread bytes, the kernel discards what it has sent.
const PARTING: Duration = Duration::from_millis(500);
/// The most bytes that are read and discarded during that time.
const PARTING_BYTES: usize = 64 * 1024;

/// A connection of an executor. At most one task may read it and one write it at a time.
#[derive(Debug)]
pub(crate) enum Stream {
    Plain(TcpStream),
    Tls(Box<TlsStream>),
}

/// A TLS connection after the handshake.
#[derive(Debug)]
pub(crate) struct TlsStream {
    socket: TcpStream,
    records: RefCell<Records>,
}

impl Stream {
    /// Performs the TLS handshake with a node that was dialed, if TLS is configured.
    ///
    /// # Errors
    /// Why the handshake failed.
    pub(crate) async fn dialed(
        socket: TcpStream,
        credentials: Option<&Credentials>,
        names: Names,
    ) -> Result<Stream, Broken> {
        Stream::agreed(socket, credentials.map(|own| own.dialing(names))).await
    }

    /// Performs the TLS handshake with a node that has connected, if TLS is configured.
    ///
    /// # Errors
    /// Why the handshake failed.
    pub(crate) async fn accepted(
        socket: TcpStream,
        credentials: Option<&Credentials>,
    ) -> Result<Stream, Broken> {
        Stream::agreed(socket, credentials.map(Credentials::accepting)).await
    }

    async fn agreed(socket: TcpStream, records: Option<Records>) -> Result<Stream, Broken> {
        let Some(records) = records else { return Ok(Stream::Plain(socket)) };
        let stream = TlsStream { socket, records: RefCell::new(records) };
        match poll_fn(|cx| stream.poll_agree(cx)).await {
            Ok(()) => Ok(Stream::Tls(Box::new(stream))),
            Err(broken) => {
                if matches!(broken, Broken::Tls(_)) {
                    let _ = rt::timeout(PARTING, stream.part()).await;
                }
                Err(broken)
            }
        }
    }

    /// See [`TcpStream::read_ahead`]. The connection can then no longer change cores.
    pub(crate) fn read_ahead(&mut self) {
        match self {
            Stream::Plain(socket) => socket.read_ahead(),
            Stream::Tls(tls) => tls.socket.read_ahead(),
        }
    }

    /// Gives the connection up, so that another core can take it over.
    ///
    /// # Errors
    /// If this core's reactor cannot forget the socket.
    pub(crate) fn release(self) -> io::Result<Released> {
        let (socket, records) = match self {
            Stream::Plain(socket) => (socket, None),
            Stream::Tls(tls) => (tls.socket, Some(Box::new(tls.records.into_inner()))),
        };
        Ok(Released { socket: socket.release()?, records })
    }

    /// Whether the other end's certificate allows it to be the node with these names.
    pub(crate) fn may_be(&self, names: &Names) -> bool {
        match self {
            Stream::Plain(_) => true,
            Stream::Tls(tls) => tls.records.borrow().is_named(names.each()),
        }
    }

    /// Reads available bytes, at least one; 0 at the end of the stream.
    ///
    /// # Errors
    /// Those of the socket and of TLS.
    pub(crate) async fn read(&self, into: &mut [u8]) -> Result<usize, Broken> {
        poll_fn(|cx| match self {
            Stream::Plain(socket) => {
                Pin::new(&mut &*socket).poll_read(cx, into).map_err(Broken::Socket)
            }
            Stream::Tls(tls) => tls.poll_read(cx, into),
        })
        .await
    }

    /// Writes some bytes, and returns how many of them were taken. That may be 0 if earlier bytes
    /// were sent first.
    ///
    /// # Errors
    /// Those of the socket; accepting nothing is one.
    pub(crate) async fn write(&self, bytes: &[u8]) -> Result<usize, Broken> {
        poll_fn(|cx| match self {
            Stream::Plain(socket) => match ready!(Pin::new(&mut &*socket).poll_write(cx, bytes)) {
                Ok(0) => Poll::Ready(Err(Broken::Closed)),
                written => Poll::Ready(written.map_err(Broken::Socket)),
            },
            Stream::Tls(tls) => tls.poll_write(cx, bytes),
        })
        .await
    }

    /// Whether bytes that were taken have not been sent yet.
    pub(crate) fn owes(&self) -> bool {
        match self {
            Stream::Plain(_) => false,
            Stream::Tls(tls) => tls.records.borrow().owes(),
        }
    }
}

/// A connection on its way to another core.
#[derive(Debug)]
pub(crate) struct Released {
    socket: net::TcpStream,
    records: Option<Box<Records>>,
}

impl Released {
    /// Takes the connection over on this core.
    ///
    /// # Errors
    /// If this core's reactor cannot watch the socket.
    pub(crate) fn take_over(self) -> io::Result<Stream> {
        let socket = TcpStream::new(self.socket)?;
        Ok(match self.records {
            None => Stream::Plain(socket),
            Some(records) => {
                Stream::Tls(Box::new(TlsStream { socket, records: RefCell::new(*records) }))
            }
        })
    }
}

impl TlsStream {
    fn poll_agree(&self, cx: &mut Context<'_>) -> Poll<Result<(), Broken>> {
        let mut records = self.records.borrow_mut();
        loop {
            while records.owes() {
                match records.send(&mut Sink { socket: &self.socket, cx }) {
                    Err(error) if error.kind() == ErrorKind::WouldBlock => return Poll::Pending,
                    sent => sent.map_err(Broken::Socket)?,
                }
            }
            if !records.is_handshaking() {
                return Poll::Ready(Ok(()));
            }
            ready!(self.poll_digest(cx, &mut records))?;
        }
    }

    /// Closes the sending half, and reads until the other end closes.
    async fn part(&self) {
        let mut socket = &self.socket;
        if poll_fn(|cx| Pin::new(&mut socket).poll_close(cx)).await.is_err() {
            return;
        }
        let (mut piece, mut thrown) = ([0; 4096], 0);
        while thrown < PARTING_BYTES {
            match poll_fn(|cx| Pin::new(&mut socket).poll_read(cx, &mut piece)).await {
                Ok(0) | Err(_) => return,
                Ok(bytes) => thrown += bytes,
            }
        }
    }

    /// Decrypts received bytes, or waits for more.
    fn poll_digest(&self, cx: &mut Context<'_>, records: &mut Records) -> Poll<Result<(), Broken>> {
        match records.digest() {
            Ok(true) => return Poll::Ready(Ok(())),
            Ok(false) => {}
            Err(error) => {
                // The other end gets an alert with the reason, if its socket accepts it at once.
                let _ = records.send(&mut Sink { socket: &self.socket, cx });
                return Poll::Ready(Err(Broken::Tls(text(&error))));
            }
        }
        let read = Pin::new(&mut &self.socket).poll_read(cx, records.room());
        match ready!(read).map_err(Broken::Socket)? {
            0 if records.is_handshaking() => Poll::Ready(Err(Broken::NoTls)),
            0 => Poll::Ready(Err(Broken::Closed)),
            bytes => {
                records.filled(bytes);
                Poll::Ready(Ok(()))
            }
        }
    }

    fn poll_read(&self, cx: &mut Context<'_>, into: &mut [u8]) -> Poll<Result<usize, Broken>> {
        let mut records = self.records.borrow_mut();
        loop {
            match records.read(into) {
                Came::Bytes(bytes) => return Poll::Ready(Ok(bytes)),
                Came::End => return Poll::Ready(Ok(0)),
                Came::Nothing => ready!(self.poll_digest(cx, &mut records))?,
            }
        }
    }

    fn poll_write(&self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<Result<usize, Broken>> {
        let mut records = self.records.borrow_mut();
        let taken = records.write(bytes);
        match records.send(&mut Sink { socket: &self.socket, cx }) {
            Ok(()) => Poll::Ready(Ok(taken)),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                if 0 < taken {
                    Poll::Ready(Ok(taken))
                } else {
                    Poll::Pending
                }
            }
            Err(error) => Poll::Ready(Err(Broken::Socket(error))),
        }
    }
}

/// Implements `Write` for a socket: a call that would block registers the task's waker.
struct Sink<'a, 'b> {
    socket: &'a TcpStream,
    cx: &'a mut Context<'b>,
}

impl Write for Sink<'_, '_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        match Pin::new(&mut &*self.socket).poll_write_vectored(self.cx, parts) {
            Poll::Ready(written) => written,
            Poll::Pending => Err(ErrorKind::WouldBlock.into()),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A connection of a thread that may block, with the socket's own timeouts.
#[derive(Debug)]
pub(crate) struct Blocking {
    socket: net::TcpStream,
    records: Option<Box<Records>>,
}

impl Blocking {
    /// Performs the TLS handshake, if TLS is configured, with the node that was dialed or with the
    /// one that connected.
    ///
    /// # Errors
    /// Why the handshake failed, or was not done by the deadline.
    pub(crate) fn new(
        socket: net::TcpStream,
        credentials: Option<&Credentials>,
        dialed: Option<Names>,
        deadline: Instant,
    ) -> Result<Blocking, Broken> {
        let records = |own: &Credentials| match dialed {
            Some(names) => own.dialing(names),
            None => own.accepting(),
        };
        let records = credentials.map(|own| Box::new(records(own)));
        let mut stream = Blocking { socket, records };
        while let Some(records) = &stream.records
            && (records.is_handshaking() || records.owes())
        {
            stream.wait_until(deadline)?;
            if let Err(broken) = stream.agree() {
                if matches!(broken, Broken::Tls(_)) {
                    stream.part();
                }
                return Err(broken);
            }
        }
        Ok(stream)
    }

    /// Closes the sending half, and reads until the other end closes.
    fn part(&mut self) {
        let deadline = Instant::now() + PARTING;
        if self.socket.shutdown(Shutdown::Write).is_err() {
            return;
        }
        let (mut piece, mut thrown) = ([0; 4096], 0);
        while thrown < PARTING_BYTES && self.wait_until(deadline).is_ok() {
            match self.socket.read(&mut piece) {
                Ok(0) | Err(_) => return,
                Ok(bytes) => thrown += bytes,
            }
        }
    }

    fn agree(&mut self) -> Result<(), Broken> {
        let records = self.records.as_mut().expect("there is something to agree on");
        if records.owes() {
            return records.send(&mut self.socket).map_err(Broken::Socket);
        }
        digest(&mut self.socket, records)
    }

    /// Whether the other end's certificate allows it to be the node with these names.
    pub(crate) fn may_be(&self, names: &Names) -> bool {
        self.records.as_ref().is_none_or(|records| records.is_named(names.each()))
    }

    /// Reads available bytes, at least one.
    ///
    /// # Errors
    /// Those of the socket and of TLS, and [`Broken::Silent`] after the deadline.
    pub(crate) fn read(&mut self, into: &mut [u8]) -> Result<usize, Broken> {
        let Some(records) = &mut self.records else {
            return match self.socket.read(into) {
                Ok(0) => Err(Broken::Closed),
                Ok(bytes) => Ok(bytes),
                Err(error) if error.kind() == ErrorKind::WouldBlock => Err(Broken::Silent),
                Err(error) => Err(Broken::Socket(error)),
            };
        };
        loop {
            match records.read(into) {
                Came::Bytes(bytes) => return Ok(bytes),
                Came::End => return Err(Broken::Closed),
                Came::Nothing => digest(&mut self.socket, records)?,
            }
        }
    }

    /// # Errors
    /// The same as for reading.
    pub(crate) fn write_all(&mut self, bytes: &[u8]) -> Result<(), Broken> {
        let Some(records) = &mut self.records else {
            return self.socket.write_all(bytes).map_err(Broken::Socket);
        };
        let mut rest = bytes;
        while !rest.is_empty() || records.owes() {
            rest = &rest[records.write(rest)..];
            records.send(&mut self.socket).map_err(Broken::Socket)?;
        }
        Ok(())
    }

    /// Sets the socket's read timeout to the time left until the deadline.
    ///
    /// # Errors
    /// [`Broken::Silent`] if the deadline has passed, and those of setsockopt.
    pub(crate) fn wait_until(&self, deadline: Instant) -> Result<(), Broken> {
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(Broken::Silent);
        }
        self.socket.set_read_timeout(Some(left)).map_err(Broken::Socket)
    }
}

/// Decrypts received bytes, or waits for more.
fn digest(socket: &mut net::TcpStream, records: &mut Records) -> Result<(), Broken> {
    match records.digest() {
        Ok(true) => return Ok(()),
        Ok(false) => {}
        Err(error) => {
            // The other end gets an alert with the reason, if possible.
            let _ = records.send(socket);
            return Err(Broken::Tls(text(&error)));
        }
    }
    match socket.read(records.room()) {
        Ok(0) if records.is_handshaking() => Err(Broken::NoTls),
        Ok(0) => Err(Broken::Closed),
        Ok(bytes) => {
            records.filled(bytes);
            Ok(())
        }
        Err(error) => match error.kind() {
            ErrorKind::Interrupted => Ok(()),
            ErrorKind::WouldBlock => Err(Broken::Silent),
            _ => Err(Broken::Socket(error)),
        },
    }
}
