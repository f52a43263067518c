//! A client of server-sent events.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::harness::TIMEOUT;
use crate::harness::http::Request;
use crate::harness::server::Server;

/// An open stream, without the chunk headers.
pub(crate) struct Stream {
    reader: BufReader<TcpStream>,
    /// The time in reads since the last data. Keep-alive comments defeat the socket's timeout.
    waited: Duration,
}

impl Stream {
    pub(crate) fn open(server: &Server, target: &str, headers: &[(&str, &str)]) -> Stream {
        let mut stream = TcpStream::connect(server.address()).expect("the server listens");
        stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout can be set");
        let request = Request::get(target).header("accept", "text/event-stream");
        let request =
            headers.iter().fold(request, |request, (name, value)| request.header(name, value));
        stream.write_all(&request.bytes()).expect("the request is taken");
        let mut stream = Stream { reader: BufReader::new(stream), waited: Duration::ZERO };
        assert_eq!(stream.line().as_deref(), Some("HTTP/1.1 200 OK"));
        let head: Vec<String> =
            std::iter::from_fn(|| stream.line().filter(|line| !line.is_empty())).collect();
        let has = |line: &str| head.iter().any(|other| other.eq_ignore_ascii_case(line));
        assert!(has("content-type: text/event-stream; charset=utf-8"), "{head:?}");
        assert!(has("access-control-allow-origin: *"), "{head:?}");
        // Proxies that compress would otherwise buffer the stream.
        assert!(has("cache-control: no-store, no-cache, no-transform"), "{head:?}");
        stream
    }

    /// The next line; `None` at the end of the stream.
    pub(crate) fn line(&mut self) -> Option<String> {
        let (began, mut line) = (Instant::now(), String::new());
        let read = self.reader.read_line(&mut line).expect("the stream goes on");
        let has_data = line.starts_with("data:");
        self.waited = if has_data { Duration::ZERO } else { self.waited + began.elapsed() };
        assert!(self.waited < 3 * TIMEOUT, "the stream has no data and does not end");
        (0 < read).then(|| line.trim_end_matches(['\r', '\n']).to_owned())
    }

    /// The lines up to the end of the body. The connection stays open.
    pub(crate) fn rest(&mut self) -> Vec<String> {
        // An empty chunk ends the body.
        std::iter::from_fn(|| self.line().filter(|line| line != "0")).collect()
    }

    /// The next event: its id and its data.
    pub(crate) fn event(&mut self) -> (u64, Value) {
        let (id, data) = self.event_text();
        (id, serde_json::from_str(&data).expect("data is JSON"))
    }

    /// The same with the exact data. It skips an id alone, which names events that are not shown.
    pub(crate) fn event_text(&mut self) -> (u64, String) {
        let data = self.data();
        let next = self.line().expect("the event goes on");
        let id = next.strip_prefix("id: ").expect("the id follows the data");
        (id.parse().expect("an id is a seq"), data)
    }

    /// The data of the next event, wherever its id stands.
    pub(crate) fn data(&mut self) -> String {
        loop {
            if let Some(data) = self.line().expect("an event was due").strip_prefix("data: ") {
                return data.to_owned();
            }
        }
    }
}
