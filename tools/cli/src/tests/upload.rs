use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::sync::mpsc;
use std::time::Duration;
use std::{iter, thread};

use crate::client::pipe::{Format, Pipe, Retries};
use crate::client::remote::{Server, ServerReply, read_response};

/// Returns the chunks of a request's body, and responds if the body is complete.
fn receive(mut stream: &TcpStream) -> Vec<u8> {
    let mut reader = BufReader::new(stream);
    while reader.by_ref().lines().next().is_some_and(|line| !line.unwrap().is_empty()) {}

    let mut body = Vec::new();
    loop {
        let mut lines = reader.by_ref().lines().map_while(Result::ok);
        let Some(length) = lines.find(|line| !line.is_empty()) else { return body };
        let length = u64::from_str_radix(&length, 16).expect("a chunk begins with its length");
        if length == 0 {
            reader.read_line(&mut String::new()).unwrap();
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").unwrap();
            return body;
        }
        reader.by_ref().take(length).read_to_end(&mut body).unwrap();
    }
}

#[test]
fn a_connection_gets_no_part_after_one_that_it_did_not_take() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let server = Server::at(format!("http://{}", listener.local_addr().unwrap()));
    let (report, bodies) = mpsc::channel();
    thread::spawn(move || {
        let stalled = listener.accept().unwrap().0;
        report.send(receive(&listener.accept().unwrap().0)).unwrap();
        report.send(receive(&stalled)).unwrap();
        for stream in listener.incoming() {
            report.send(receive(&stream.unwrap())).unwrap();
        }
    });

    // This is more than the buffers of a connection hold.
    let lines = (0..12_000).map(|n| format!("{{\"n\":\"{n:01000}\"}}\n"));
    let input = lines.collect::<String>().into_bytes();
    let (mut source, mut writer) = UnixStream::pair().unwrap();
    let written = input.clone();
    thread::spawn(move || writer.write_all(&written));
    let pipe = Pipe {
        server: &server,
        target: "/v1/sessions/s/append?producer_id=p".to_owned(),
        format: Some(Format::Json),
        kind: None,
        kind_default: "token",
        alive_every: None,
        write_timeout: Duration::from_millis(300),
    };
    assert_eq!(pipe.send(&mut source).unwrap().status, 200);

    let (mut has_whole, mut has_beginning) = (false, false);
    while !(has_whole && has_beginning) {
        let body = bodies.recv_timeout(Duration::from_mins(1)).unwrap();
        assert!(input.starts_with(&body), "a body of {} bytes has a hole", body.len());
        has_whole |= body.len() == input.len();
        has_beginning |= body.len() < input.len();
    }
}

#[test]
fn only_a_lasting_attempt_renews_the_retries() {
    let mut retries = Retries::default();
    for _ in 0..2 {
        let pauses = iter::from_fn(|| {
            retries.note_duration(Duration::from_secs(4));
            retries.next_pause()
        });
        assert_eq!(pauses.take(100).sum::<Duration>(), Duration::from_secs(25));
        retries.note_duration(Duration::from_secs(5));
    }
}

#[test]
fn a_timeout_is_transient_if_it_comes_from_a_proxy() {
    for (status, text, is_transient) in [
        (408, "<h1>408 Request Time-out</h1>", true),
        (408, r#"{"error":"request_timeout"}"#, false),
        (499, "Client Closed Request", true),
        (502, "", true),
        (413, "", false),
    ] {
        let reply = ServerReply { status, text: text.to_owned() };
        assert_eq!(reply.is_transient(), is_transient, "{reply:?}");
    }
}

#[test]
fn a_response_is_read_whatever_its_chunks_are() {
    let read = |response: &str| {
        read_response(response.as_bytes()).map(|reply| (reply.status, reply.text)).ok()
    };
    let body = "{\"error\":\r\n\"session_closed\"}";
    let chunk =
        |bytes: &[u8]| format!("{:x}\r\n{}\r\n", bytes.len(), str::from_utf8(bytes).unwrap());
    for chunk_bytes in [1, 16, body.len()] {
        let chunks: String = body.as_bytes().chunks(chunk_bytes).map(chunk).collect();
        let response =
            format!("HTTP/1.1 409 X\r\nTransfer-Encoding: chunked\r\n\r\n{chunks}0\r\n\r\n");
        assert_eq!(read(&response), Some((409, body.to_owned())), "{chunk_bytes}");
    }

    let whole = "HTTP/1.1 404 Not Found\r\ncontent-length: 2\r\n\r\n{}";
    assert_eq!(read(whole), Some((404, "{}".to_owned())));
    assert_eq!(read("SSH-2.0\r\n"), None);
}
