//! A kept-alive connection for one request after the other, with responses of any size.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::time::Duration;

use net::ClientStream;
use serde_json::Value;

use crate::address::Address;
use crate::request::Target;

const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(crate) struct Client {
    stream: BufReader<ClientStream>,
    address: Address,
}

impl Client {
    /// # Errors
    /// If the server accepts no connection.
    pub(crate) fn connect(address: Address) -> Result<Client, String> {
        let failed = |error| format!("{address}: {error}");
        let stream = address.connect().map_err(failed)?;
        stream.socket().set_read_timeout(Some(TIMEOUT)).map_err(failed)?;
        Ok(Client { stream: BufReader::with_capacity(64 * 1024, stream), address })
    }

    /// Sends a part of a request. [`Client::send`] sends the last part.
    ///
    /// # Errors
    /// If the connection is broken.
    pub(crate) fn write(&mut self, part: &[u8]) -> Result<(), String> {
        self.stream.get_mut().write_all(part).map_err(|error| format!("{}: {error}", self.address))
    }

    /// Sends a request, and returns the body of the response.
    ///
    /// # Errors
    /// If there is no response, or its status is not a success.
    pub(crate) fn send(&mut self, request: &[u8]) -> Result<Vec<u8>, String> {
        let line = request.split(|byte| *byte == b'\r').next().unwrap_or_default();
        let failed = |why| format!("{}: {why}", String::from_utf8_lossy(line));
        match self.exchange(request).map_err(failed)? {
            (200..300, body) => Ok(body),
            (status, body) => Err(failed(format!("{status} {}", String::from_utf8_lossy(&body)))),
        }
    }

    /// Sends a request, and returns the status and the body of the response.
    ///
    /// # Errors
    /// If there is no response.
    pub(crate) fn exchange(&mut self, request: &[u8]) -> Result<(u16, Vec<u8>), String> {
        let sent = self.stream.get_mut().write_all(request);
        let response = sent.and_then(|()| response(&mut self.stream));
        response.map_err(|error| format!("{}: {error}", self.address))
    }

    /// Like [`Client::send`], for a response in JSON.
    ///
    /// # Errors
    /// Those of `send`, and if the response is not JSON.
    pub(crate) fn json(&mut self, request: &[u8]) -> Result<Value, String> {
        serde_json::from_slice(&self.send(request)?).map_err(|error| error.to_string())
    }

    /// Starts a run that outlasts any measurement, and returns its number.
    ///
    /// # Errors
    /// Those of `json`.
    pub(crate) fn start_run(&mut self, target: &Target, session: usize) -> Result<u64, String> {
        let path = format!("POST /v1/sessions/{}/runs", target.session(session));
        let run =
            self.json(&target.request(&path, r#"{"worker":"agent-1","ttl_seconds":3600}"#))?;
        run["run"].as_u64().ok_or_else(|| format!("a run has no number: {run}"))
    }
}

/// Reads the status and the body of a response.
///
/// # Errors
/// If it is incomplete or malformed.
pub(crate) fn response(stream: &mut impl BufRead) -> io::Result<(u16, Vec<u8>)> {
    let status = line(stream)?;
    let status = status.split(' ').nth(1).and_then(|status| status.parse().ok());
    let status = status.ok_or_else(|| io::Error::other("a response has no status"))?;
    let (mut length, mut is_chunked, mut body) = (0, false, Vec::new());
    while let Some((name, value)) = line(stream)?.split_once(':') {
        if name.eq_ignore_ascii_case("content-length") {
            length = value.trim().parse().map_err(io::Error::other)?;
        }
        is_chunked |= name.eq_ignore_ascii_case("transfer-encoding");
    }
    read(stream, length, &mut body)?;
    while is_chunked {
        let length = u64::from_str_radix(&line(stream)?, 16).map_err(io::Error::other)?;
        read(stream, length, &mut body)?;
        line(stream)?;
        is_chunked = 0 < length;
    }
    Ok((status, body))
}

fn line(stream: &mut impl BufRead) -> io::Result<String> {
    let mut line = String::new();
    stream.read_line(&mut line)?;
    line.strip_suffix("\r\n").map(str::to_owned).ok_or(io::ErrorKind::UnexpectedEof.into())
}

fn read(stream: &mut impl BufRead, length: u64, body: &mut Vec<u8>) -> io::Result<()> {
    let bytes = stream.take(length).read_to_end(body)?;
    if bytes as u64 == length { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}
