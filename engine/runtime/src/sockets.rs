//! TCP sockets of one core. They are non-blocking: an operation is tried first, and if it would
//! block, the task waits for the `reactor`.

use std::cell::Cell;
use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice, Write};
use std::net::{self, Shutdown, SocketAddr};
use std::num::NonZeroU32;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_lite::{AsyncRead, AsyncWrite};
use rustix::io::Errno;
use rustix::net::sockopt::{set_socket_reuseaddr, set_socket_reuseport};
use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, accept_with, bind, connect,
    getpeername, listen, recv, send, socket_with,
};
use socket2::SockRef;

use crate::reactor::source::Operation;
use crate::reactor::{Reactor, Registration};
use crate::run_queue;

/// Length of the kernel's accept queue.
const BACKLOG: i32 = 1024;
/// Connections that a listener accepts before the core's other tasks run. A busy core has few turns
/// in a second, so one for each turn would let the kernel's queue overflow.
const ACCEPTS_PER_TURN: u32 = 32;

/// The index of a network device that does not exist.
const NO_DEVICE: NonZeroU32 = NonZeroU32::new(i32::MAX.cast_unsigned()).expect("it is not zero");

/// A listening TCP socket of one core. Sockets of several cores may share an address; the kernel
/// distributes connections among them.
#[derive(Debug)]
pub struct TcpListener {
    registration: Registration,
    listener: net::TcpListener,
    accepts: Cell<u32>,
}

impl TcpListener {
    /// Listens; port 0 picks a free one. Must be called on an executor.
    ///
    /// # Errors
    /// Those of socket, bind and listen.
    pub fn bind(address: SocketAddr) -> io::Result<TcpListener> {
        let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
        let socket = listening(address, flags)?;
        let registration = Reactor::here().watch_listener(&socket)?;
        Ok(TcpListener { listener: socket.into(), registration, accepts: Cell::new(0) })
    }

    /// Accepts the next connection.
    ///
    /// # Errors
    /// Those of accept; most of them are temporary.
    pub async fn accept(&self) -> io::Result<TcpStream> {
        // Many new connections must not delay those that are already served.
        self.accepts.update(|count| (count + 1) % ACCEPTS_PER_TURN);
        if self.accepts.get() == 0 {
            futures_lite::future::yield_now().await;
        }
        let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
        let accept = || Ok(accept_with(&self.listener, flags)?);
        let accepted = poll_fn(|cx| self.registration.poll_read(cx, accept)).await?;
        TcpStream::new(accepted.into())
    }

    /// Accepts a connection from the kernel's queue, if there is one.
    pub fn accept_waiting(&self) -> Option<TcpStream> {
        let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
        let accepted = accept_with(&self.listener, flags).ok()?;
        TcpStream::new(accepted.into()).ok()
    }

    /// Stops new connections: the kernel refuses them at once, as if no socket listened, when all
    /// sockets that share the address have done this. Connections whose handshake has begun are
    /// still accepted. Closing the socket instead would reset them, though their clients may have
    /// sent a request already.
    ///
    /// It works because the kernel checks a listener's device only for the first packet of a
    /// connection. Later packets belong to the connection, whatever device its listener is bound to
    /// by then.
    ///
    /// # Errors
    /// If the kernel refuses to bind the socket to a device.
    pub fn begin_no_more(&self) -> io::Result<()> {
        // The option for IPv4 works for IPv6 as well.
        SockRef::from(&self.listener).bind_device_by_index_v4(Some(NO_DEVICE))
    }

    /// The address that it listens at.
    ///
    /// # Errors
    /// Those of getsockname.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

/// Listens for a node whose cores do not run yet. The socket blocks, and the cores' own sockets may
/// take over the address at once.
///
/// # Errors
/// Those of socket, bind and listen.
pub fn listen_blocking(address: SocketAddr) -> io::Result<net::TcpListener> {
    Ok(listening(address, SocketFlags::CLOEXEC)?.into())
}

/// Whether this process could listen at an address. Closed connections and listeners of the same
/// user do not count as obstacles.
///
/// # Errors
/// Those of socket and bind.
pub fn try_bind(address: SocketAddr) -> io::Result<()> {
    bound(address, SocketFlags::CLOEXEC).map(drop)
}

fn bound(address: SocketAddr, flags: SocketFlags) -> io::Result<OwnedFd> {
    let socket = socket_with(family(address), SocketType::STREAM, flags, None)?;
    // Closed connections hold an address for a minute. `SO_REUSEPORT` ignores our own,
    // `SO_REUSEADDR` those of other programs.
    set_socket_reuseaddr(&socket, true)?;
    set_socket_reuseport(&socket, true)?;
    bind(&socket, &address)?;
    Ok(socket)
}

fn listening(address: SocketAddr, flags: SocketFlags) -> io::Result<OwnedFd> {
    let socket = bound(address, flags)?;
    listen(&socket, BACKLOG)?;
    Ok(socket)
}

fn family(address: SocketAddr) -> AddressFamily {
    match address {
        SocketAddr::V4(_) => AddressFamily::INET,
        SocketAddr::V6(_) => AddressFamily::INET6,
    }
}

/// A connection. One task may read it and one may write it at a time.
#[derive(Debug)]
pub struct TcpStream {
    /// Declared first, so that it is dropped before the socket is closed.
    registration: Registration,
    stream: net::TcpStream,
    reads_ahead: bool,
}

/// Sends bytes to many connections of this core, with few system calls and without waiting. Returns
/// how many bytes each has taken. The caller writes the rest as usual, and so learns of errors.
pub fn send_to_many(sends: &[(&TcpStream, &[u8])]) -> Vec<usize> {
    Reactor::here().send(sends)
}

/// Whether [`send_to_many`] sends anything on this core.
pub fn sends_in_batches() -> bool {
    Reactor::here().has_ring()
}

impl TcpStream {
    /// Takes over a connected, non-blocking socket, from the kernel or another core.
    pub fn new(stream: net::TcpStream) -> io::Result<TcpStream> {
        let registration = Reactor::here().watch(&stream)?;
        Ok(TcpStream { stream, registration, reads_ahead: false })
    }

    /// Lets the core receive from this connection together with others, before its task asks. The
    /// connection can then no longer be peeked at, or given to another core.
    pub fn read_ahead(&mut self) {
        self.reads_ahead = true;
    }

    /// Gives the connection up, so that another core can take it over.
    pub fn release(self) -> io::Result<net::TcpStream> {
        assert!(!self.reads_ahead, "this core may hold bytes of the connection");
        self.registration.end(&self.stream)?;
        Ok(self.stream)
    }

    /// Returns the next bytes without removing them; 0 at the end of the stream.
    pub fn poll_peek(&self, cx: &Context<'_>, into: &mut [u8]) -> Poll<io::Result<usize>> {
        assert!(!self.reads_ahead, "this core may hold the next bytes");
        self.registration.poll_read(cx, || self.stream.peek(into))
    }

    /// Connects to a listening socket. Must be called on an executor.
    ///
    /// # Errors
    /// Those of socket and connect. Without an answer from the peer, the kernel may need minutes to
    /// time out.
    pub async fn connect(address: SocketAddr) -> io::Result<TcpStream> {
        let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
        let socket = socket_with(family(address), SocketType::STREAM, flags, None)?;
        match connect(&socket, &address) {
            Ok(()) | Err(Errno::INPROGRESS) => {}
            Err(error) => return Err(error.into()),
        }
        let stream = TcpStream::new(socket.into())?;
        let connected = || match stream.stream.take_error()? {
            Some(error) => Err(error),
            None => match stream.stream.peer_addr() {
                Err(error) if error.kind() == ErrorKind::NotConnected => {
                    Err(ErrorKind::WouldBlock.into())
                }
                outcome => outcome.map(drop),
            },
        };
        poll_fn(|cx| stream.registration.poll_write(cx, &stream, connected)).await?;
        Ok(stream)
    }

    /// The peer's address.
    ///
    /// # Errors
    /// Those of getpeername.
    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.stream.peer_addr()
    }

    /// Sets `TCP_NODELAY`: whether small writes are sent at once.
    ///
    /// # Errors
    /// Those of setsockopt.
    pub fn set_nodelay(&self, nodelay: bool) -> io::Result<()> {
        self.stream.set_nodelay(nodelay)
    }

    /// What the kernel has accepted and not yet delivered; `None` once the connection has ended.
    pub fn send_queue(&self) -> Option<SendQueue> {
        let count = |request| {
            let mut bytes: libc::c_int = 0;
            #[expect(unsafe_code, reason = "no safe interface has these requests")]
            // SAFETY: The descriptor is open, and both requests write one `int` to the pointer.
            let status = unsafe { libc::ioctl(self.as_fd().as_raw_fd(), request, &raw mut bytes) };
            usize::try_from(bytes).ok().filter(|_| status == 0)
        };
        // The counts keep their values after a reset.
        getpeername(self).ok()?;
        let bytes = count(libc::TIOCOUTQ)?;
        let unsent = count(libc::SIOCOUTQNSD)?;
        Some(SendQueue { bytes, in_flight: bytes.saturating_sub(unsent) })
    }
}

/// Bytes that the other side has not acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SendQueue {
    pub bytes: usize,
    /// Those of them that are sent.
    pub in_flight: usize,
}

impl AsFd for TcpStream {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.stream.as_fd()
    }
}

/// Implemented for a reference, so that one task may read while another writes.
impl AsyncRead for &TcpStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let receive = |into: &mut [u8]| Ok(recv(&self.stream, into, RecvFlags::empty())?.0);
        let operation = || match self.reads_ahead {
            false => Operation::Poll,
            true if run_queue::is_intake() => Operation::Receive,
            true => Operation::Multishot,
        };
        self.registration.poll_receive(cx, into, receive, operation)
    }
}

impl AsyncWrite for &TcpStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let write = || Ok(send(&self.stream, bytes, SendFlags::NOSIGNAL)?);
        self.registration.poll_write(cx, &self.stream, write)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let write = || (&self.stream).write_vectored(parts);
        self.registration.poll_write(cx, &self.stream, write)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.stream.shutdown(Shutdown::Write))
    }
}

impl AsyncRead for TcpStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut &*self).poll_read(cx, into)
    }
}

impl AsyncWrite for TcpStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut &*self).poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut &*self).poll_flush(cx)
    }

    fn poll_close(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut &*self).poll_close(cx)
    }
}
