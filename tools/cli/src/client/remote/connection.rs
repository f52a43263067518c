//! Connections that ureq cannot provide: a WebSocket, and an upload whose response may arrive
//! before its end.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};

use net::ClientStream;
use ureq::http::HeaderValue;
use ureq::http::uri::Authority;

use super::proxy::pass_on;
use super::{Server, ServerReply, TIMEOUT};
use crate::base::failure::Failure;

/// Begins a request on a new connection. `start` has the request line and the caller's headers.
pub(crate) fn send_head(
    server: &Server,
    start: &str,
    authorization: Option<&HeaderValue>,
) -> io::Result<ClientStream> {
    let host = server.authority().map_err(into_io)?;
    let mut head = format!("{start}host: {host}\r\nconnection: close\r\n").into_bytes();
    if let Some(value) = authorization {
        head.extend([b"authorization: ", value.as_bytes(), b"\r\n"].concat());
    }
    head.extend_from_slice(b"\r\n");
    let mut stream = reach_server(server)?;
    stream.write_all(&head)?;
    stream.flush()?;
    Ok(stream)
}

/// Reads a response after which the server ends the connection.
///
/// # Errors
/// If there is none.
pub(crate) fn read_response(stream: impl Read) -> io::Result<ServerReply> {
    let mut stream = BufReader::new(stream);
    let first = line(&mut stream)?;
    let status = first.split(' ').nth(1).and_then(|status| status.parse().ok());
    let status = status.ok_or_else(|| io::Error::other("the server's response is not HTTP"))?;

    let mut is_chunked = false;
    while let Some((name, value)) = line(&mut stream)?.split_once(':') {
        is_chunked |= name.eq_ignore_ascii_case("transfer-encoding")
            && value.trim().eq_ignore_ascii_case("chunked");
    }

    let mut body = Vec::new();
    if is_chunked {
        read_chunks(&mut stream, &mut body)?;
    } else {
        stream.read_to_end(&mut body)?;
    }
    Ok(ServerReply { status, text: String::from_utf8_lossy(&body).into_owned() })
}

/// Connects to the server that a command names, through the proxy if there is one.
pub(crate) fn reach_server(server: &Server) -> io::Result<ClientStream> {
    let address: Authority =
        server.authority().map_err(into_io)?.parse().map_err(io::Error::other)?;
    let (proxy, tls) = (server.proxy().map_err(into_io)?, server.tls().map_err(into_io)?);
    let host = address.host();
    let port = address.port_u16().unwrap_or(if tls.is_some() { 443 } else { 80 });
    let (next_host, next_port) =
        proxy.as_ref().map_or((host, port), |proxy| (proxy.host(), proxy.port()));
    let stream = connect(next_host, next_port)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    let stream = match proxy {
        Some(proxy) => pass_on(stream, &proxy, host, port)?,
        None => stream,
    };
    Ok(match tls {
        Some(tls) => ClientStream::Tls(Box::new(tls.agree(host, stream)?)),
        None => ClientStream::Plain(stream),
    })
}

/// A failure within a connection.
pub(crate) fn into_io(failure: Failure) -> io::Error {
    io::Error::other(failure.to_string())
}

/// Connects to the first of a host's addresses that accepts.
fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let mut outcome = Err(io::ErrorKind::AddrNotAvailable.into());
    for address in (host, port).to_socket_addrs()? {
        outcome = TcpStream::connect_timeout(&address, TIMEOUT);
        if outcome.is_ok() {
            break;
        }
    }
    outcome
}

/// Reads up to the last chunk, or to the end of the connection.
fn read_chunks(stream: &mut impl BufRead, body: &mut Vec<u8>) -> io::Result<()> {
    loop {
        let length = line(stream)?;
        if length.trim_start_matches('0').is_empty() {
            return Ok(());
        }
        let bytes = u64::from_str_radix(&length, 16).map_err(io::Error::other)?;
        stream.take(bytes).read_to_end(body)?;
        line(stream)?;
    }
}

/// A line without its end; empty after the last one.
fn line(from: &mut impl BufRead) -> io::Result<String> {
    from.lines().next().transpose().map(Option::unwrap_or_default)
}
