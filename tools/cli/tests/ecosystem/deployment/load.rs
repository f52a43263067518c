//! Clients that append through a Service. They retry only if a reused connection is closed.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use serde_json::json;

use super::kubernetes::Endpoints;
use crate::harness::http::{Connection, Request, is_closed};
use crate::harness::session::{Api, numbered};

const WRITERS: usize = 6;

/// A client of the pods that the Service has now.
pub(super) fn client(endpoints: &Endpoints) -> Api {
    Api::by_turns(endpoints.read().expect("no thread panics with the lock").clone())
}

/// Runs `work` while clients append. Checks that every append succeeded and is stored once.
pub(super) fn under_load(endpoints: &Endpoints, work: impl FnOnce()) {
    let api = client(endpoints);
    let sessions: Vec<String> = (0..WRITERS).map(|_| api.session("load")).collect();
    drop(api);
    let is_over = AtomicBool::new(false);
    let counts: Vec<u64> = thread::scope(|scope| {
        let is_over = &is_over;
        let start = |(writer, session): (usize, &String)| {
            let session = session.clone();
            scope.spawn(move || write(endpoints, writer, &session, is_over))
        };
        let writers: Vec<_> = sessions.iter().enumerate().map(start).collect();
        {
            let _end = End(is_over);
            work();
        }
        writers.into_iter().map(|writer| writer.join().expect("every append succeeds")).collect()
    });
    let api = client(endpoints);
    for (session, count) in sessions.iter().zip(counts) {
        assert!(0 < count, "{session} has had load");
        let stored: Vec<_> = api.events(session).iter().map(|it| it["payload"].clone()).collect();
        assert_eq!(stored, (1..=count).map(|n| json!({"n": n})).collect::<Vec<_>>(), "{session}");
    }
}

/// Ends the writers, also if the test fails.
struct End<'a>(&'a AtomicBool);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Appends until the load is over, and returns the number of events. Every second writer keeps
/// its connection, which stays with its pod after the Service has dropped that.
fn write(endpoints: &Endpoints, writer: usize, session: &str, is_over: &AtomicBool) -> u64 {
    let (mut count, mut kept, mut turn) = (0, None::<Connection>, writer / 2);
    while !is_over.load(Ordering::Relaxed) {
        count += 1;
        let request = Request::post(&format!("/v1/sessions/{session}/append"));
        let request = request.json(&numbered("writer", count));
        // A stopping server closes idle connections. A pool of connections then opens a new one.
        let reused = kept.as_mut().map(|connection| connection.call(&request));
        let response =
            reused.filter(|it| !it.as_ref().is_err_and(is_closed)).unwrap_or_else(|| {
                // The lock keeps a stalled thread from using an address that is long gone.
                let addresses = endpoints.read().expect("no thread panics with the lock");
                assert!(!addresses.is_empty(), "the Service has a pod");
                turn += 1;
                let connection = kept.insert(Connection::open(addresses[turn % addresses.len()])?);
                connection.send(&request.bytes())?;
                drop(addresses);
                connection.receive("POST")
            });
        let response = response.unwrap_or_else(|error| panic!("append {count}: {error}"));
        assert!((200..300).contains(&response.status), "append {count}: {}", response.text());
        if writer.is_multiple_of(2) || response.header("connection") == Some("close") {
            kept = None;
        }
        thread::sleep(Duration::from_millis(50));
    }
    count
}
