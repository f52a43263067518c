//! The connection of a client program to a server: plain TCP, or TLS.

use std::io::{self, Read, Write};
use std::net::TcpStream;

use crate::client::ClientTlsStream;

/// A connection to a server.
#[derive(Debug)]
pub enum ClientStream {
    Plain(TcpStream),
    Tls(Box<ClientTlsStream<TcpStream>>),
}

impl ClientStream {
    pub fn socket(&self) -> &TcpStream {
        match self {
            ClientStream::Plain(socket) => socket,
            ClientStream::Tls(stream) => &stream.sock,
        }
    }

    /// Whether a readable socket has brought an answer, or the end of the connection. With TLS it
    /// may also have brought messages of that protocol alone.
    ///
    /// # Errors
    /// Those of the connection.
    pub fn has_answer(&mut self) -> io::Result<bool> {
        let ClientStream::Tls(stream) = self else { return Ok(true) };
        stream.sock.set_nonblocking(true)?;
        let read = stream.conn.read_tls(&mut stream.sock);
        stream.sock.set_nonblocking(false)?;
        match read {
            Ok(0) => return Ok(true),
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
            Err(error) => return Err(error),
        }
        let state = stream.conn.process_new_packets().map_err(io::Error::other)?;
        Ok(0 < state.plaintext_bytes_to_read() || state.peer_has_closed())
    }
}

impl Read for ClientStream {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self {
            ClientStream::Plain(socket) => socket.read(into),
            ClientStream::Tls(stream) => stream.read(into),
        }
    }
}

impl Write for ClientStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            ClientStream::Plain(socket) => socket.write(bytes),
            ClientStream::Tls(stream) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            ClientStream::Plain(socket) => socket.flush(),
            ClientStream::Tls(stream) => stream.flush(),
        }
    }
}
