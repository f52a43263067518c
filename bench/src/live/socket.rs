//! A non-blocking connection with its buffers, registered with epoll.

use std::net::{SocketAddr, TcpStream};
use std::os::fd::OwnedFd;

use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, EventData, EventFlags};
use rustix::io::Errno;
use rustix::net::{RecvFlags, SendFlags, recv, send};

/// The least room for one read.
const READ_BYTES: usize = 16 * 1024;

#[derive(Debug)]
pub(super) struct Socket {
    /// Bytes that were received and are not parsed yet.
    pub(super) input: Vec<u8>,
    /// Bytes that the kernel has not taken yet.
    pub(super) output: Vec<u8>,
    stream: TcpStream,
    key: u64,
    interest: EventFlags,
}

impl Socket {
    /// Connects. This blocks, but a port of the same machine accepts or refuses at once.
    pub(super) fn open(
        address: SocketAddr,
        epoll: &OwnedFd,
        key: u64,
        interest: EventFlags,
    ) -> Result<Socket, String> {
        let open = || {
            let stream = TcpStream::connect(address)?;
            stream.set_nodelay(true)?;
            stream.set_nonblocking(true)?;
            epoll::add(epoll, &stream, EventData::new_u64(key), interest)?;
            std::io::Result::Ok(stream)
        };
        let stream = open().map_err(|error| format!("{address}: {error}"))?;
        Ok(Socket { input: Vec::new(), output: Vec::new(), stream, key, interest })
    }

    /// Reads once.
    pub(super) fn fill(&mut self) -> Result<(), String> {
        self.input.reserve(READ_BYTES);
        match recv(&self.stream, spare_capacity(&mut self.input), RecvFlags::empty()) {
            Ok((0, _)) => Err("the server closed a connection".to_owned()),
            Ok(_) | Err(Errno::AGAIN | Errno::INTR) => Ok(()),
            Err(error) => Err(failed(error)),
        }
    }

    /// Writes once, and returns whether the output is empty. Otherwise epoll reports when the
    /// socket has room again.
    pub(super) fn flush(&mut self, epoll: &OwnedFd) -> Result<bool, String> {
        if self.output.is_empty() {
            return Ok(true);
        }
        match send(&self.stream, &self.output, SendFlags::NOSIGNAL) {
            Ok(bytes) => drop(self.output.drain(..bytes)),
            Err(Errno::AGAIN | Errno::INTR) => {}
            Err(error) => return Err(failed(error)),
        }
        let is_empty = self.output.is_empty();
        if self.interest.contains(EventFlags::OUT) == is_empty {
            self.interest.toggle(EventFlags::OUT);
            let key = EventData::new_u64(self.key);
            epoll::modify(epoll, &self.stream, key, self.interest).map_err(failed)?;
        }
        Ok(is_empty)
    }
}

fn failed(error: Errno) -> String {
    format!("a connection failed: {error}")
}
