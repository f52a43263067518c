use std::num::NonZeroU32;
use std::time::Duration;

use crate::client::blocking::response;
use crate::live::protocol::{Kind, Protocol, Reading};
use crate::live::tally::Tally;
use crate::live::timetable::Timetable;
use crate::redis;

const NINE: &str = r#"{"type":"text-delta","id":"t0","delta":" reader","n":9}"#;
const TEN: &str = r#"{"type":"text-delta","id":"t0","delta":" sees","n":10}"#;

fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// 50 tokens a second, 20 ms of warm-up, and 80 ms that are measured.
fn timetable(answers: u32) -> Timetable {
    let number = |number| NonZeroU32::new(number).unwrap();
    Timetable::new(number(answers), number(50), millis(20), millis(80))
}

fn protocol(kind: Kind) -> Protocol {
    Protocol { kind, names: vec!["a".to_owned()], bearer: None }
}

fn pipe() -> Kind {
    Kind::Pipe { has_producer: false }
}

#[test]
fn a_token_is_offered_exactly_from_its_time_on() {
    for answers in [1, 3, 20, 77] {
        let timetable = timetable(answers);
        assert_eq!(timetable.tokens, 5 * u64::from(answers));
        for (now, answer) in (0..120).flat_map(|now| (0..answers).map(move |it| (now, it))) {
            let (now, answer) = (millis(now), answer as usize);
            let is_due =
                |token: &u64| timetable.time_of(answer, *token).is_some_and(|it| it <= now);
            let due = 1 + (1..10).filter(is_due).count() as u64;
            assert_eq!(timetable.tokens_of(answer, timetable.due_at(now)), due);
        }
    }
    let phases = [0, 1, 2, 3].map(|answer| timetable(4).time_of(answer, 2).unwrap());
    assert_eq!(phases, [20, 25, 30, 35].map(millis));
}

#[test]
fn a_lost_doubled_or_reordered_token_is_a_fault() {
    let fault = |tokens: &[u64]| {
        let mut tally = Tally::new(timetable(1));
        tokens.iter().for_each(|token| tally.arrive(0, *token, millis(100)));
        tally.fault
    };
    assert_eq!(fault(&[0, 1, 2, 3, 4, 5]), None);
    for tokens in [&[1][..], &[0, 2], &[0, 1, 1, 2], &[0, 2, 1]] {
        assert!(fault(tokens).is_some(), "{tokens:?}");
    }
}

#[test]
fn delays_count_from_the_due_time_and_include_undelivered_tokens() {
    let mut tally = Tally::new(timetable(1));
    for (token, now) in [(0, 900), (1, 1), (2, 70), (3, 70)] {
        tally.arrive(0, token, millis(now));
    }
    assert_eq!((tally.is_complete(), tally.gap_max), (false, millis(69)));
    tally.finish(millis(1_060));
    assert_eq!((tally.delays.count(), tally.undelivered, tally.gap_max), (4, 2, millis(990)));
    let p50 = tally.delays.percentile("p50").unwrap();
    assert!((50_000.0..50_100.0).contains(&p50), "{p50}");
}

#[test]
fn a_pause_that_begins_in_the_warm_up_counts() {
    let mut tally = Tally::new(timetable(1));
    for (token, now) in [(0, 0), (1, 700), (2, 700)] {
        tally.arrive(0, token, millis(now));
    }
    assert_eq!((tally.delays.count(), tally.gap_max), (1, millis(700)));
}

#[test]
fn overdue_tokens_are_framed_one_by_one() {
    let written = |kind| {
        let mut out = Vec::new();
        protocol(kind).write(0, 9..11, 4, &mut out);
        String::from_utf8(out).unwrap()
    };
    assert_eq!(written(pipe()), format!("38\r\n{NINE}\n\r\n37\r\n{TEN}\n\r\n"));
    let add = |id, token| redis::command(&["XADD", "a", id, "d", token]);
    assert_eq!(written(Kind::Redis), add("0-10", NINE) + &add("0-11", TEN));
    let published = format!("PUB a ack.a 55\r\n{NINE}\r\nPUB a ack.a 54\r\n{TEN}\r\n");
    assert_eq!(written(Kind::Nats), published);
    let end = format!("producer-seq: 4\r\ncontent-length: 112\r\n\r\n[{NINE},{TEN}]");
    assert!(written(Kind::DurableStreams).ends_with(&end));
}

#[test]
fn a_reader_finds_the_tokens_wherever_a_response_is_divided() {
    let head = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n";
    let entry = |id, token| format!("*2\r\n$4\r\n{id}\r\n{}", redis::command(&["d", token]));
    let entries = entry("0-10", NINE) + &entry("0-11", TEN);
    let messages = format!("MSG a 1 55\r\n{NINE}\r\nPING\r\nMSG a 1 54\r\n{TEN}\r\n");
    let cases = [
        (pipe(), format!("{head}89\r\nid: 10\ndata: {NINE}\n\nid: 11\ndata: {TEN}\n\n\r\n")),
        (Kind::DurableStreams, format!("{head}83\r\nevent: data\ndata:[{NINE},{TEN}]\n\n\r\n")),
        (Kind::Redis, format!("*1\r\n*2\r\n$1\r\na\r\n*2\r\n{entries}")),
        (Kind::Nats, format!("INFO {{}}\r\n{messages}")),
    ];
    for (kind, response) in cases {
        let end = if let Kind::Redis = kind { Reading::Tokens(0) } else { Reading::Stream };
        let protocol = protocol(kind);
        for size in 1..=response.len() {
            let (mut reading, mut input, mut tokens) = (Reading::Head, Vec::new(), Vec::new());
            for part in response.as_bytes().chunks(size) {
                assert_ne!(reading, Reading::Tokens(0), "the response is not complete");
                input.extend(part);
                let used = protocol.read(&mut reading, &input, |token| tokens.push(token));
                input.drain(..used.unwrap());
            }
            assert_eq!((tokens, reading, input), (vec![9, 10], end, vec![]), "{response}");
        }
    }
}

#[test]
fn a_refusal_or_a_changed_token_ends_a_reader() {
    let changed = format!("HTTP/1.1 200 OK\r\n\r\n{}\n", NINE.replace("reader", "writer"));
    let cases = [
        (pipe(), "HTTP/1.1 404 Not Found\r\n", "404"),
        (pipe(), &changed, "writer"),
        (Kind::Redis, "-ERR max number of clients reached\r\n", "max number"),
    ];
    for (kind, input, cause) in cases {
        let error = protocol(kind).read(&mut Reading::Head, input.as_bytes(), drop).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn a_writer_tells_receipts_from_refusals() {
    let check = |kind, input: &str| protocol(kind).check_receipts(input.as_bytes());
    let (stored, refused) = ("HTTP/1.1 204 No Content\r\n\r\n", "content-length: 2\r\n\r\nno");
    assert_eq!(check(Kind::DurableStreams, stored), Ok(stored.len()));
    assert_eq!(check(Kind::DurableStreams, "HTTP/1.1 204"), Ok(0));
    assert_eq!(check(Kind::Redis, "$3\r\n0-1\r\n$3\r\n0"), Ok(13));
    assert_eq!(check(Kind::Nats, "MSG ack.a 1 9\r\n{\"seq\":1}\r\n"), Ok(26));
    assert!(check(Kind::DurableStreams, &format!("HTTP/1.1 503 No\r\n{refused}")).is_err());
    assert!(check(pipe(), stored).is_err(), "the server has ended the body");
    assert!(check(Kind::Redis, "$3\r\n0-1\r\n-MISCONF the disk is full\r\n").is_err());
    assert!(check(Kind::Nats, "MSG ack.a 1 12\r\n{\"error\":{}}\r\n").is_err());
}

#[test]
fn a_blocking_client_reads_whole_responses_only() {
    let sized = "HTTP/1.1 201 Created\r\nContent-Length: 3\r\n\r\nabc";
    let chunked = "HTTP/1.1 201 Created\r\ntransfer-encoding: chunked\r\n\r\n\
                   1\r\na\r\n2\r\nbc\r\n0\r\n\r\n";
    for text in [sized, chunked] {
        assert_eq!(response(&mut text.as_bytes()).unwrap(), (201, b"abc".to_vec()));
        for length in 0..text.len() {
            assert!(response(&mut &text.as_bytes()[..length]).is_err(), "after {length} bytes");
        }
    }
}
