//! Opens a tunnel through a proxy, for the connections that no HTTP client opens.

use std::io::{self, Read, Write};
use std::net::TcpStream;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ureq::Proxy;

/// The longest response of a proxy, in bytes.
const ANSWER_BYTES_MAX: usize = 8 * 1024;

/// Sends `CONNECT` to a proxy, on an open connection.
///
/// # Errors
/// If the connection fails, or the proxy refuses.
pub(super) fn pass_on(
    mut stream: TcpStream,
    proxy: &Proxy,
    host: &str,
    port: u16,
) -> io::Result<TcpStream> {
    let mut ask = format!("CONNECT {host}:{port} HTTP/1.1\r\nHost: {host}:{port}\r\n");
    if proxy.username().is_some() || proxy.password().is_some() {
        let [name, password] = [proxy.username(), proxy.password()].map(Option::unwrap_or_default);
        let credentials = BASE64_STANDARD.encode(format!("{name}:{password}"));
        ask.push_str(&format!("Proxy-Authorization: Basic {credentials}\r\n"));
    }
    stream.write_all(format!("{ask}\r\n").as_bytes())?;
    let mut answer = Vec::new();
    // The bytes after the response come from the server.
    while !answer.ends_with(b"\r\n\r\n") && answer.len() < ANSWER_BYTES_MAX {
        let mut byte = [0];
        stream.read_exact(&mut byte)?;
        answer.extend(byte);
    }
    let answer = String::from_utf8_lossy(&answer);
    let status = answer.lines().next().unwrap_or_default();
    match status.split(' ').nth(1) {
        Some(code) if code.starts_with('2') => Ok(stream),
        _ => Err(io::Error::other(format!("the proxy {} responded with `{status}`", proxy.host()))),
    }
}
