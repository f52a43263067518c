//! A client that appends while a test changes the cluster.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::harness::TIMEOUT;
use crate::harness::http::Request;
use crate::harness::session::{Api, numbered};
use crate::harness::wait::until;

/// Stops the load when it is dropped.
pub(crate) struct Ends<'a>(pub(crate) &'a AtomicBool);

impl Drop for Ends<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Appends numbered events to sessions at any node that accepts them, until it is stopped.
pub(crate) fn load(
    addresses: &[std::net::SocketAddr],
    sessions: &[String],
    stop: &AtomicBool,
    n: &AtomicU64,
) {
    paced_load(addresses, sessions, stop, n, Duration::ZERO);
}

/// The same with a pause after each round, which leaves CPU to the nodes' background work.
pub(crate) fn paced_load(
    addresses: &[std::net::SocketAddr],
    sessions: &[String],
    stop: &AtomicBool,
    n: &AtomicU64,
    pause: Duration,
) {
    while !stop.load(Ordering::Relaxed) {
        let next = n.load(Ordering::Relaxed) + 1;
        for session in sessions {
            let target = format!("/v1/sessions/{session}/append");
            let request = Request::post(&target).json(&numbered("writer", next));
            let start = Instant::now();
            let took = |address: &std::net::SocketAddr| {
                let answer = Api::new(*address).try_call(&request);
                answer.is_ok_and(|answer| {
                    assert!(answer.status < 300 || answer.status == 503, "{answer:?}");
                    answer.status < 300
                })
            };
            while !addresses.iter().any(took) {
                assert!(start.elapsed() < TIMEOUT, "no node accepts an append");
                thread::sleep(Duration::from_millis(5));
            }
        }
        n.store(next, Ordering::Relaxed);
        thread::sleep(pause);
    }
}

/// Waits until this many events were appended to every session.
pub(crate) fn await_events(n: &AtomicU64, more: u64) {
    let wanted = n.load(Ordering::Relaxed) + more;
    until("appends go on", || wanted <= n.load(Ordering::Relaxed));
}
