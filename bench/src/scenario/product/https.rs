//! An HTTP/1.1 connection with or without TLS, whose bodies are written and read piece by piece.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;

use flate2::read::GzDecoder;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::scenario::product::store::{Failure, Result};
use crate::server::credentials::HOST;

pub(super) struct Connection(BufReader<Box<dyn Socket>>);

trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

impl Connection {
    pub(super) async fn open(node: SocketAddr, tls: &TlsConnector) -> Result<Connection> {
        let socket = TcpStream::connect(node).await?;
        socket.set_nodelay(true)?;
        let socket = Box::pin(tls.connect(HOST.try_into()?, socket)).await?;
        Ok(Connection(BufReader::new(Box::new(socket))))
    }

    pub(super) async fn open_plain(node: SocketAddr) -> Result<Connection> {
        let socket = TcpStream::connect(node).await?;
        socket.set_nodelay(true)?;
        Ok(Connection(BufReader::new(Box::new(socket))))
    }

    pub(super) async fn send(&mut self, text: &str) -> Result<()> {
        self.0.write_all(text.as_bytes()).await?;
        Ok(self.0.flush().await?)
    }

    /// Reads the status and the whole body of a response.
    pub(super) async fn response(&mut self) -> Result<(u16, String)> {
        let ((status, head), mut body) = (self.head().await?, Vec::new());
        match head.lines().find_map(|line| line.strip_prefix("content-length: ")) {
            Some(length) => self.read(length.parse()?, &mut body).await?,
            None => while self.chunk(&mut body).await? {},
        }
        if head.contains("content-encoding: gzip") {
            let text = io::read_to_string(GzDecoder::new(&body[..]));
            return Ok((status, text.map_err(|error| format!("a response is no gzip: {error}"))?));
        }
        Ok((status, String::from_utf8(body)?))
    }

    /// Reads the status and the head of a response.
    pub(super) async fn head(&mut self) -> Result<(u16, String)> {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            head += &self.line().await?;
        }
        Ok((head.split(' ').nth(1).ok_or("a response has no status")?.parse()?, head))
    }

    /// Adds the next chunk to `body`. Returns whether the body continues.
    pub(super) async fn chunk(&mut self, body: &mut Vec<u8>) -> Result<bool> {
        let length = usize::from_str_radix(self.line().await?.trim_end(), 16)?;
        self.read(length, body).await?;
        self.line().await?;
        Ok(0 < length)
    }

    async fn read(&mut self, length: usize, body: &mut Vec<u8>) -> Result<()> {
        let start = body.len();
        body.resize(start + length, 0);
        self.0.read_exact(&mut body[start..]).await?;
        Ok(())
    }

    async fn line(&mut self) -> Result<String> {
        let mut line = String::new();
        match self.0.read_line(&mut line).await? {
            0 => {
                Err(io::Error::new(ErrorKind::UnexpectedEof, "the server closed the connection")
                    .into())
            }
            _ => Ok(line),
        }
    }
}

/// Whether the server has closed a connection. One that has crashed refuses the next.
pub(super) fn is_closed(failure: &Failure) -> bool {
    let kinds = [ErrorKind::BrokenPipe, ErrorKind::ConnectionReset, ErrorKind::UnexpectedEof];
    failure.downcast_ref::<io::Error>().is_some_and(|error| kinds.contains(&error.kind()))
}
