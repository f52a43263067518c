//! Long answers are compressed for clients that accept it, in turns with the other clients of the
//! core.

use std::cell::Cell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::Read;
use std::pin::Pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::{Duration, Instant};

use bytes::Bytes;
use flate2::read::GzDecoder;
use hyper::body::Body as _;
use hyper::header::{ACCEPT_ENCODING, CONTENT_ENCODING, VARY};
use hyper::{Request, StatusCode};
use model::limits::COMPRESSORS_PER_CORE;
use runtime::rt;

use crate::compress::{COMPRESSED_BYTES_MIN, Compressors, PART_BYTES, compressed};
use crate::link::{Link, Links};
use crate::reply::{self, Reply};

fn link() -> Rc<Link> {
    Links::new(Instant::now(), Duration::from_secs(1)).loose()
}

/// An answer of so many bytes that differ, in pieces of so many.
fn answer(bytes: usize, piece: usize) -> (Vec<u8>, Reply) {
    let text: Vec<u8> = (0..bytes).map(|n| b"{\"texts\": [1.25, true]}"[n / 7 * n % 23]).collect();
    let pieces: VecDeque<Bytes> = text.chunks(piece).map(Bytes::copy_from_slice).collect();
    (text, reply::json(StatusCode::OK, pieces))
}

fn is_compressed(method: &str, accepted: &[&str], bytes: usize) -> bool {
    let mut request = Request::builder().method(method);
    for value in accepted {
        request = request.header(ACCEPT_ENCODING, *value);
    }
    let request = request.body(()).unwrap();
    let (_, plain) = answer(bytes, bytes);
    let reply = compressed(&request, plain, &Compressors::default(), &link());
    let header = |name| reply.headers().get(name).map(|value| value.to_str().unwrap());
    let is_compressed = header(CONTENT_ENCODING) == Some("gzip");
    assert_eq!(header(VARY), is_compressed.then_some("accept-encoding"));
    assert_eq!(reply.body().size_hint().exact(), (!is_compressed).then_some(bytes as u64));
    is_compressed
}

#[test]
fn a_client_says_what_it_accepts() {
    let cases: &[(&[&str], bool)] = &[
        (&[], false),
        (&[""], false),
        (&["gzip"], true),
        (&["GZip"], true),
        (&["x-gzip"], true),
        (&["gzip, deflate, br, zstd"], true),
        (&["br;q=1.0, gzip;q=0.8, *;q=0.1"], true),
        (&["deflate", "gzip"], true),
        (&["br, deflate"], false),
        (&["gzipped"], false),
        (&["*"], true),
        (&["*;q=0"], false),
        (&["gzip;q=0"], false),
        (&["gzip ; q=0.000"], false),
        (&["gzip;Q=0.001"], true),
        (&["gzip;q=0, *"], false),
        (&["gzip, *;q=0"], true),
        (&["identity"], false),
        (&["identity, gzip"], true),
        (&["identity, gzip;q=0.5"], false),
        (&["identity;q=0.5, gzip;q=0.5"], true),
        (&["identity, *;q=0.5"], false),
        (&["identity;q=0"], false),
        (&["gzip", "gzip;q=0"], false),
        (&["gzip;q=2"], false),
        (&["gzip;q=often"], false),
        (&["gzip;level=1"], false),
    ];
    for (accepted, expected) in cases {
        assert_eq!(is_compressed("GET", accepted, 10_000), *expected, "{accepted:?}");
    }
}

#[test]
fn short_answers_and_those_without_a_body_stay_as_they_are() {
    let least = usize::try_from(COMPRESSED_BYTES_MIN).unwrap();
    assert!(is_compressed("GET", &["gzip"], least));
    assert!(!is_compressed("GET", &["gzip"], least - 1));
    assert!(!is_compressed("HEAD", &["gzip"], least));
}

#[test]
fn answers_beyond_a_cores_compressors_stay_as_they_are() {
    let request = Request::builder().header(ACCEPT_ENCODING, "gzip").body(()).unwrap();
    let (compressors, link) = (Compressors::default(), link());
    let ask = || compressed(&request, answer(10_000, 10_000).1, &compressors, &link);
    let is_compressed = |reply: &Reply| reply.headers().contains_key(CONTENT_ENCODING);
    let mut replies: Vec<Reply> = (0..COMPRESSORS_PER_CORE).map(|_| ask()).collect();
    assert!(replies.iter().all(is_compressed));
    assert!(!is_compressed(&ask()));
    replies.pop();
    assert!(is_compressed(&ask()));
}

/// Reads an answer as a connection's task does, beside a task that always has something to do.
/// Returns the text, and in how many turns it came.
async fn read(mut reply: Reply, link: Rc<Link>) -> (Vec<u8>, usize) {
    let turns_of_others = Rc::new(Cell::new(0_u64));
    let others = Rc::clone(&turns_of_others);
    rt::spawn_local(async move {
        while 1 < Rc::strong_count(&others) {
            others.set(others.get() + 1);
            rt::yield_now().await;
        }
    });
    // Those who let others go first have every third turn. This waits for one of them.
    rt::yield_to_all().await;
    let (mut body, mut turns, mut seen) = (Vec::new(), 0, None);
    poll_fn(|cx| {
        link.watch(cx.waker());
        assert!(seen < Some(turns_of_others.get()), "another task runs between two parts");
        seen = Some(turns_of_others.get());
        turns += 1;
        // hyper asks again within a turn after it had to wait.
        for _ in 0..3 {
            while let Poll::Ready(part) = Pin::new(reply.body_mut()).poll_frame(cx) {
                let Some(Ok(frame)) = part else { return Poll::Ready(()) };
                body.extend(frame.into_data().unwrap());
            }
            assert!(!link.is_idle(), "the client waits for its answer");
        }
        Poll::Pending
    })
    .await;
    assert!(reply.body().is_end_stream() && link.is_idle());
    let mut text = Vec::new();
    GzDecoder::new(&body[..]).read_to_end(&mut text).unwrap();
    (text, turns)
}

#[test]
fn a_long_answer_is_compressed_in_parts_between_other_tasks() {
    let least = usize::try_from(COMPRESSED_BYTES_MIN).unwrap();
    let sizes = [least, 2 * PART_BYTES - 1, PART_BYTES + 1, 3 * PART_BYTES, 500_000];
    for bytes in sizes {
        for piece in [97, PART_BYTES, bytes] {
            let (text, turns) = rt::run(None, move || async move {
                let request = Request::builder().header(ACCEPT_ENCODING, "gzip").body(()).unwrap();
                let (text, reply) = answer(bytes, piece);
                let link = link();
                let reply = compressed(&request, reply, &Compressors::default(), &link);
                let (found, turns) = read(reply, link).await;
                assert!(found == text, "{bytes} bytes in pieces of {piece}");
                (text, turns)
            })
            .unwrap();
            assert_eq!(turns, text.len().div_ceil(PART_BYTES), "{bytes} bytes");
        }
    }
}

#[test]
fn a_reused_compressor_keeps_nothing_of_earlier_responses() {
    rt::run(None, || async {
        let request = Request::builder().header(ACCEPT_ENCODING, "gzip").body(()).unwrap();
        let compressors = Compressors::default();
        for bytes in [30_000, 9_000, 50_000] {
            let (text, reply) = answer(bytes, bytes);
            let link = link();
            let reply = compressed(&request, reply, &compressors, &link);
            let concurrent = compressed(&request, answer(bytes, bytes).1, &compressors, &link);
            for reply in [reply, concurrent] {
                assert!(read(reply, Rc::clone(&link)).await.0 == text, "{bytes} bytes");
            }
        }
    })
    .unwrap();
}
