use std::io::Read;
use std::net::SocketAddr;
use std::time::Instant;

use flate2::Compression;
use flate2::read::DeflateEncoder;

use crate::load::{Verdict, Workload};
use crate::options::Producer;
use crate::redis::Entries;
use crate::request::payload;
use crate::request::prose::Prose;
use crate::scenario::append::cluster::Publishers;
use crate::scenario::target;
use crate::workload::Appends;

fn appends(producer: Producer) -> Appends {
    let target = target(SocketAddr::from(([127, 0, 0, 1], 1)).into(), None, 0);
    Appends::new(&target, 1, 0..1, 1, &payload(1_000).unwrap(), 4, producer)
}

/// A client's first requests, if each gets this status.
fn requests(mut workload: impl Workload, status: u16) -> [String; 16] {
    let mut request = Vec::new();
    std::array::from_fn(|_| {
        assert!(workload.next(0, Instant::now(), &mut request));
        workload.answered(0, status, b"");
        String::from_utf8(request.clone()).unwrap()
    })
}

/// The verdict on a response, which must not be complete before its last byte.
fn verdict(mut workload: impl Workload, response: &[u8]) -> Verdict {
    assert!((0..response.len()).all(|bytes| workload.scan(&response[..bytes]) == Ok(None)));
    let reply = workload.scan(response).unwrap().unwrap();
    assert_eq!(reply.bytes, response.len());
    workload.answered(0, reply.status, &response[reply.head_bytes..])
}

#[test]
fn the_requests_of_every_contender_compress_as_prose_does() {
    let payload = payload(1_000).unwrap();
    let all = [
        requests(appends(Producer::Without), 201),
        requests(Entries::new("stream", 0..1, &payload, 1).pipelined(4), 201),
        requests(Publishers::new(1, &payload), 201),
    ];
    for text in all.map(|it| it.concat()) {
        let mut packer = DeflateEncoder::new(text.as_bytes(), Compression::default());
        let packed = packer.read_to_end(&mut Vec::new()).unwrap();
        assert_eq!(text.len() / packed, 2);
        assert!(!text.contains("producer"));
    }
}

#[test]
fn a_retry_keeps_its_text() {
    let [first, retries @ ..] = requests(appends(Producer::With), 503);
    assert!(first.contains("producer_id") && retries.iter().all(|retry| *retry == first));
}

#[test]
fn prose_has_no_end_and_needs_no_escapes() {
    let text = Prose::of_writer(usize::MAX).take(1_100_000);
    assert!(text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b' ' | b',' | b'.')));
}

#[test]
fn a_pipeline_needs_a_success_for_each_entry() {
    let check = |response| verdict(Entries::new("stream", 0..1, "{}", 1).pipelined(2), response);
    assert_eq!(check(b"$3\r\n1-0\r\n$3\r\n1-1\r\n"), Verdict::Done);
    assert_eq!(check(b"-ERR no\r\n$3\r\n1-1\r\n"), Verdict::Refused);
}

#[test]
fn only_an_acknowledgement_of_nats_counts() {
    let check = |response| verdict(Publishers::new(1, "{}"), response);
    assert_eq!(check(b"INFO {}\r\nPING\r\nMSG ack.0 1 9\r\n{\"seq\":7}\r\n"), Verdict::Done);
    assert_eq!(check(b"MSG ack.0 1 20\r\n{\"error\":{},\"seq\":0}\r\n"), Verdict::Wrong);
    assert_eq!(check(b"MSG ack.0 1 26\r\n{\"seq\":7,\"duplicate\":true}\r\n"), Verdict::Wrong);
}

#[test]
fn each_message_of_nats_has_its_own_id() {
    let [_, second, third, ..] = requests(Publishers::with_ids(1, "{}", "p"), 201);
    let head = "HPUB s0.0 ack.0 41 43\r\nNATS/1.0\r\nNats-Msg-Id: p-00000000000";
    assert_eq!([second, third], [2, 3].map(|number| format!("{head}{number}\r\n\r\n{{}}\r\n")));
}
