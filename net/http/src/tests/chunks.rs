//! Compares the chunk decoder with hyper's, on valid bodies, at the limits, and on damaged bodies.
//!
//! Every case has a seed. `STARCITE_FUZZ_TIMES` multiplies their number, and `STARCITE_FUZZ_SEED`
//! runs a single one.

use std::cell::RefCell;
use std::future::pending;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::{env, io};

use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::strategy::ValueTree;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

use crate::chunks::{Decoder, SIZE_LINE_BYTES_MAX, size_line};
use crate::reply::Reply;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    /// The decoder waits for more.
    Open,
    Refused,
    /// So many bytes follow the body.
    Before(usize),
}

/// A client that sends some bytes and then waits.
struct Client<'a>(&'a [u8]);

impl Read for Client<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        mut into: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        let (now, later) = self.0.split_at(self.0.len().min(into.remaining()));
        into.put_slice(now);
        self.0 = later;
        if now.is_empty() { Poll::Pending } else { Poll::Ready(Ok(())) }
    }
}

impl Write for Client<'_> {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, _: &[u8]) -> Poll<io::Result<usize>> {
        unreachable!("the service never responds")
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

fn by_hyper(body: &[u8]) -> (Vec<u8>, End) {
    let request = [b"POST / HTTP/1.1\r\ntransfer-encoding: chunked\r\n\r\n", body].concat();
    let incoming = RefCell::new(None);
    let service = service_fn(|request: hyper::Request<Incoming>| {
        incoming.replace(Some(request.into_body()));
        pending::<io::Result<Reply>>()
    });
    let mut server = Builder::new().half_close(true).serve_connection(Client(&request), service);
    let (mut data, cx) = (Vec::new(), &mut Context::from_waker(Waker::noop()));
    loop {
        assert!(server.poll_without_shutdown(cx).is_pending());
        let frame = Pin::new(&mut incoming.borrow_mut().as_mut().unwrap().frame()).poll(cx);
        match frame {
            Poll::Pending => return (data, End::Open),
            Poll::Ready(Some(Ok(frame))) => data.extend(frame.into_data().unwrap_or_default()),
            Poll::Ready(Some(Err(_))) => return (data, End::Refused),
            Poll::Ready(None) => {
                let parts = server.into_parts();
                return (data, End::Before(parts.read_buf.len() + parts.io.0.len()));
            }
        }
    }
}

fn by_decoder(body: &[u8], read_bytes: usize) -> (Vec<u8>, End) {
    let (mut decoder, mut data, mut left) = (Decoder::default(), Vec::new(), 0);
    for read in body.chunks(read_bytes) {
        match decoder.decode(read, |more| data.extend_from_slice(more)) {
            Ok(rest) => left += rest.len(),
            Err(_) => return (data, End::Refused),
        }
    }
    (data, if decoder.is_done() { End::Before(left) } else { End::Open })
}

/// Checks that both decoders agree, however the bytes are divided into reads.
#[track_caller]
fn check(body: &[u8]) -> End {
    let expected = by_hyper(body);
    for read_bytes in [1, 2, 7, usize::MAX] {
        assert_eq!(by_decoder(body, read_bytes), expected, "{}", body.escape_ascii());
    }
    expected.1
}

fn cases<S: Strategy>(count: u64, strategy: &S, each: impl Fn(S::Value)) {
    let given = |name: &str| env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let seeds = match given("STARCITE_FUZZ_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..count * given("STARCITE_FUZZ_TIMES").unwrap_or(1),
    };
    for seed in seeds {
        let random = TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(4));
        let mut runner = TestRunner::new_with_rng(Config::default(), random);
        let case = strategy.new_tree(&mut runner).unwrap().current();
        let outcome = catch_unwind(AssertUnwindSafe(|| each(case)));
        assert!(outcome.is_ok(), "again with STARCITE_FUZZ_SEED={seed}");
    }
}

/// Mostly bytes that mean something to a decoder.
fn byte() -> impl Strategy<Value = u8> {
    let meaningful = select(&b"\r\n\r\n\t ;:=\"019afFgx+-\0\x7f\xff"[..]);
    (meaningful, any::<u8>(), 0..4).prop_map(|(one, any, kind)| if kind == 0 { any } else { one })
}

fn valid_body() -> impl Strategy<Value = Vec<u8>> {
    let suffix = || select(&["", "", " ", "\t ", ";", ";a=b", " ;a=\"b;c\";d"][..]);
    let chunk = (vec(byte(), 1..20), 0..20_usize, any::<bool>(), suffix());
    let chunk = chunk.prop_map(|(data, width, is_upper, suffix)| {
        let line = format!("{:0width$x}{suffix}\r\n", data.len());
        let line = if is_upper { line.to_uppercase() } else { line };
        [line.as_bytes(), &data, b"\r\n"].concat()
    });
    let trailer = select(&["a: b\r\n", "Empty:\r\n", "content-length: 5 \r\n"][..]);
    (vec(chunk, 0..4), suffix(), vec(trailer, 0..3)).prop_map(|(chunks, suffix, trailers)| {
        [chunks.concat(), format!("0{suffix}\r\n{}\r\n", trailers.concat()).into()].concat()
    })
}

#[test]
fn valid_bodies_end_where_hyper_ends_them() {
    cases(500, &(valid_body(), vec(byte(), 0..9), any::<Index>()), |(body, after, cut)| {
        assert_eq!(check(&[&body[..], &after].concat()), End::Before(after.len()));
        assert_eq!(check(&body[..cut.index(body.len())]), End::Open);
    });
}

#[test]
fn fuzzed_bodies_are_accepted_and_refused_as_by_hyper() {
    let damage = (any::<Index>(), 0..3_usize, vec(byte(), 0..3));
    cases(4_000, &(valid_body(), vec(damage, 1..4)), |(mut body, damages)| {
        for (at, removed, added) in damages {
            let at = at.index(body.len() + 1);
            body.splice(at..body.len().min(at + removed), added);
        }
        check(&body);
    });
}

#[test]
fn every_byte_at_every_place_is_read_as_by_hyper() {
    let body = b"01 ;e\r\nx\r\n0\r\nab: c\r\n\r\n";
    for at in 0..body.len() {
        for byte in 0..=u8::MAX {
            check(&[&body[..at], &[byte], &body[at + 1..]].concat());
        }
    }
}

#[test]
fn the_limits_are_those_of_hyper() {
    let limit = |most: usize, body: fn(usize) -> String| {
        assert_ne!(check(body(most).as_bytes()), End::Refused);
        assert_eq!(check(body(most + 1).as_bytes()), End::Refused);
    };
    limit(16, |digits| format!("{}\r\nx", "f".repeat(digits)));
    limit(16_382, |bytes| format!("1;e\r\nx\r\n0;{}\r\n\r\n", "e".repeat(bytes)));
    limit(16_377, |bytes| format!("0\r\na:{}\r\n\r\n", "b".repeat(bytes)));
    limit(100, |lines| format!("0\r\n{}\r\n", "a:b\r\n".repeat(lines)));
}

#[test]
fn sizes_are_written_in_hexadecimal() {
    for size in (1..5_000).chain([usize::MAX]) {
        let expected = format!("{size:X}\r\n");
        assert_eq!(size_line(size, &mut [0; SIZE_LINE_BYTES_MAX]), expected.as_bytes());
    }
}
