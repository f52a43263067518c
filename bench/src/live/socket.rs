//! A non-blocking connection with its buffers, registered with epoll.

use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::OwnedFd;

use net::ClientStream;
use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, EventData, EventFlags};
use rustix::net::{RecvFlags, recv};

use crate::address::Address;

/// The least room for one read.
const READ_BYTES: usize = 16 * 1024;

#[derive(Debug)]
pub(super) struct Socket {
    /// Bytes that were received and are not parsed yet.
    pub(super) input: Vec<u8>,
    /// Bytes that the kernel has not taken yet.
    pub(super) output: Vec<u8>,
    stream: ClientStream,
    key: u64,
    interest: EventFlags,
}

impl Socket {
    /// Connects. This blocks, but during a round only ports of the same machine are connected to.
    pub(super) fn open(
        address: Address,
        epoll: &OwnedFd,
        key: u64,
        interest: EventFlags,
    ) -> Result<Socket, String> {
        let open = || {
            let stream = address.connect()?;
            stream.socket().set_nonblocking(true)?;
            epoll::add(epoll, stream.socket(), EventData::new_u64(key), interest)?;
            io::Result::Ok(stream)
        };
        let stream = open().map_err(|error| format!("{address}: {error}"))?;
        Ok(Socket { input: Vec::new(), output: Vec::new(), stream, key, interest })
    }

    /// Reads once.
    pub(super) fn fill(&mut self) -> Result<(), String> {
        self.input.reserve(READ_BYTES);
        let received = match &mut self.stream {
            ClientStream::Plain(socket) => {
                let room = spare_capacity(&mut self.input);
                recv(socket, room, RecvFlags::empty()).map(|it| it.0).map_err(io::Error::from)
            }
            // epoll does not report the bytes that TLS has already taken from the socket.
            ClientStream::Tls(stream) => stream.read_to_end(&mut self.input),
        };
        match unless_blocked(received)? {
            Some(0) => Err("the server closed a connection".to_owned()),
            _ => Ok(()),
        }
    }

    /// Writes once, and returns whether the output is empty. Otherwise epoll reports when the
    /// socket has room again.
    pub(super) fn flush(&mut self, epoll: &OwnedFd) -> Result<bool, String> {
        if !self.output.is_empty() {
            let bytes = unless_blocked(self.stream.write(&self.output))?;
            self.output.drain(..bytes.unwrap_or(0));
        }
        // TLS may have accepted more than the socket.
        let is_empty = unless_blocked(self.stream.flush())?.is_some() && self.output.is_empty();
        if self.interest.contains(EventFlags::OUT) == is_empty {
            self.interest.toggle(EventFlags::OUT);
            let key = EventData::new_u64(self.key);
            epoll::modify(epoll, self.stream.socket(), key, self.interest).map_err(failed)?;
        }
        Ok(is_empty)
    }
}

fn unless_blocked<T>(result: io::Result<T>) -> Result<Option<T>, String> {
    match result {
        Err(it) if matches!(it.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => Ok(None),
        result => result.map(Some).map_err(failed),
    }
}

fn failed(error: impl std::error::Error) -> String {
    format!("a connection failed: {error}")
}
