//! The HTTP server of the mocks.

use std::collections::HashMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::thread;

pub(crate) struct Request {
    /// Tells the connections apart.
    pub(crate) client_port: u16,
    pub(crate) method: String,
    /// The path and the query.
    pub(crate) target: String,
    /// By their names in lower case.
    pub(crate) headers: HashMap<String, String>,
    pub(crate) body: Vec<u8>,
}

pub(crate) struct Response {
    /// Such as `200 OK`.
    pub(crate) status: &'static str,
    pub(crate) tag: Option<u64>,
    /// The version of an object.
    pub(crate) version: Option<usize>,
    pub(crate) body: Vec<u8>,
}

impl Request {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(String::as_str)
    }
}

impl Response {
    pub(crate) fn new(status: &'static str, body: impl Into<Vec<u8>>) -> Response {
        Response { status, tag: None, version: None, body: body.into() }
    }
}

/// Serves a document until the process ends, and returns its URL.
pub fn publish(document: String) -> String {
    let port = listen(move |_| Response::new("200 OK", document.as_str()));
    format!("http://127.0.0.1:{port}/")
}

/// Serves an unused port of the loopback address until the process ends, and returns the port.
pub(crate) fn listen(respond: impl Fn(&Request) -> Response + Clone + Send + 'static) -> u16 {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port is free");
    let port = listener.local_addr().expect("it is bound").port();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let respond = respond.clone();
            // A client may disconnect at any time.
            thread::spawn(move || drop(serve(&client, respond)));
        }
    });
    port
}

fn serve(mut client: &TcpStream, respond: impl Fn(&Request) -> Response) -> io::Result<()> {
    let mut reader = BufReader::new(client);
    while let Some(request) = read(&mut reader)? {
        let Response { status, tag, version, body } = respond(&request);
        let head = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n", body.len());
        let tag = tag.map_or_else(String::new, |tag| format!("etag: \"{tag}\"\r\n"));
        let version = version.map_or_else(String::new, |it| format!("x-amz-version-id: {it}\r\n"));
        client.write_all(&[format!("{head}{tag}{version}\r\n").as_bytes(), &body].concat())?;
    }
    Ok(())
}

/// The next request of a connection; `None` at its end.
pub(crate) fn read(reader: &mut BufReader<&TcpStream>) -> io::Result<Option<Request>> {
    let mut line = String::new();
    reader.read_line(&mut line)?;
    let mut words = line.split(' ').map(str::to_owned);
    let (Some(method), Some(target)) = (words.next(), words.next()) else { return Ok(None) };
    let mut headers = HashMap::new();
    loop {
        let mut header = String::new();
        reader.read_line(&mut header)?;
        let Some((name, value)) = header.trim_end().split_once(": ") else { break };
        headers.insert(name.to_ascii_lowercase(), value.to_owned());
    }
    let length = headers.get("content-length").map_or(Ok(0), |length| length.parse());
    let mut body = vec![0; length.map_err(io::Error::other)?];
    reader.read_exact(&mut body)?;
    let client_port = reader.get_ref().peer_addr()?.port();
    Ok(Some(Request { client_port, method, target, headers, body }))
}
