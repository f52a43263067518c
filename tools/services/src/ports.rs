//! Reserves ports for servers that bind them later.
//!
//! A port is unbound before its server starts and while that is down, and servers may share a port
//! by `SO_REUSEPORT`. So a process claims a TCP port by holding the UDP port of the same number.

use std::collections::VecDeque;
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, PoisonError};

/// The range ends below the ports that the kernel assigns by itself.
const FIRST: u32 = 20_000;
const COUNT: u32 = 12_700;
/// More than a process uses at once, and far below the usual limit on open files.
const CLAIMS_MAX: usize = 256;

/// An unused port of the loopback address. No process gets it again until this one ends, or has
/// reserved 256 more.
///
/// # Panics
/// If none is free.
pub fn free_port() -> u16 {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    static CLAIMS: Mutex<VecDeque<UdpSocket>> = Mutex::new(VecDeque::new());
    let base = std::process::id() % (COUNT / 100) * 100;
    for _ in 0..COUNT {
        let step = NEXT.fetch_add(1, Ordering::Relaxed);
        let port = u16::try_from(FIRST + (base + step) % COUNT).expect("below 32768");
        if let Ok(claim) = UdpSocket::bind((Ipv4Addr::LOCALHOST, port))
            && let Ok(probe) = TcpListener::bind((Ipv4Addr::LOCALHOST, port))
        {
            stop_listening(probe);
            let mut claims = CLAIMS.lock().unwrap_or_else(PoisonError::into_inner);
            claims.push_front(claim);
            claims.truncate(CLAIMS_MAX);
            return port;
        }
    }
    panic!("no port from {FIRST} to {} is free", FIRST + COUNT);
}

/// The loopback address with a [`free_port`].
pub fn free_address() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, free_port()).into()
}

/// Frees a listener's port at once. Dropping it is not enough: a program that another test is
/// starting shares the socket until its `exec`.
///
/// # Panics
/// If the operating system refuses.
pub fn stop_listening(listener: TcpListener) {
    let socket = TcpStream::from(OwnedFd::from(listener));
    socket.shutdown(Shutdown::Both).expect("Linux can shut a listener down");
}
