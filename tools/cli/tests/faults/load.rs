//! The clients. Some append with `expected_seq`, some number their events and retry until the
//! outcome is known, some read, some tail. Half of them connect to nodes, half to the balancer.

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use histories::dice::{Dice, Salt};
use histories::history::{self, Append, Attempt, AttemptOutcome, Op, Read, Stream};
use histories::time::Time;
use serde_json::Value;
use tungstenite::{Error, HandshakeError, Message, WebSocket};

use crate::client::balancer::balancer;
use crate::client::{CallResult, Client};
use crate::fleet::client_address;
use crate::ground::{rest, size};
use crate::harness::TIMEOUT;
use crate::harness::wait::until;
use crate::record::{Record, SESSIONS, events, page};
use crate::switch::NODES;

/// The end of every event that is appended without a token.
const EVENT_END: &str = r#","tenant_id":"service","metadata":{"starcite_principal":{"tenant_id":"service","actor":"service:service","principal_type":"service","principal_id":"service"}},"refs":{},"idempotency_key":null"#;
/// The longest pause between two requests, in milliseconds.
const PAUSE_MS: u64 = 140;
/// The same for clients that measure interruptions.
const STEADY_PAUSE_MS: u64 = 4;
/// The longest padding of an event, in bytes.
const PADDING_MAX: u64 = 800;
/// Events of a page.
const PAGE: u64 = 64;
/// How often a tail checks whether it is complete, and a paused client whether it may continue.
const POLL: Duration = Duration::from_millis(200);

/// Creates the sessions before the first fault.
pub(crate) fn create(record: &Record) {
    let mut client = Client::new();
    for (session, id) in record.ids.iter().enumerate() {
        record.history(session).create_asked = Some(record.now());
        let body = format!(r#"{{"id":"{id}"}}"#);
        let address = client_address(session % NODES);
        // An earlier attempt may have created it.
        until("a session is made", || match client.post(address, "/v1/sessions", &body) {
            CallResult::Answer(answer) => matches!(answer.status, 201 | 409),
            CallResult::NotSent | CallResult::Lost => false,
        });
        record.history(session).created = Some(record.now());
    }
}

/// Starts the clients that write and read.
pub(crate) fn clients(record: &Arc<Record>) -> Vec<JoinHandle<()>> {
    let mut threads = Vec::new();
    for session in 0..SESSIONS {
        for (role, through) in (0..5).map(|place| (place / 2, place % 2 == 1)) {
            let record = Arc::clone(record);
            let id = u32::try_from(threads.len()).expect("clients are few");
            threads.push(thread::spawn(move || {
                let _ends = EndsWithMe(Arc::clone(&record));
                let mut hand = ClientLoop::new(record, session, id, through);
                match role {
                    0 => hand.contend(),
                    1 => hand.produce(),
                    _ => hand.read(),
                }
            }));
        }
    }
    threads
}

/// Starts one producer with short pauses for each session, and no other clients, so that every
/// interruption is the cluster's. None of them connects to the node `avoided`.
pub(crate) fn steady(record: &Arc<Record>, avoided: Option<usize>) -> Vec<JoinHandle<()>> {
    let client = |session: usize| {
        let record = Arc::clone(record);
        let id = u32::try_from(session).expect("sessions are few");
        thread::spawn(move || {
            let _ends = EndsWithMe(Arc::clone(&record));
            let hand = ClientLoop::new(record, session, id, false);
            let mut hand = ClientLoop { rest_ms: STEADY_PAUSE_MS, avoided, ..hand };
            if avoided.is_some_and(|node| hand.node == Some(node)) {
                hand.turn();
            }
            hand.produce();
        })
    };
    (0..SESSIONS).map(client).collect()
}

/// Starts the tails.
pub(crate) fn tails(record: &Arc<Record>) -> Vec<JoinHandle<()>> {
    let tail = |session: usize| {
        let record = Arc::clone(record);
        thread::spawn(move || {
            let _ends = EndsWithMe(Arc::clone(&record));
            follow(&record, session);
        })
    };
    (0..SESSIONS).map(tail).collect()
}

/// Stops the drill for all threads when one of them panics.
struct EndsWithMe(Arc<Record>);

impl Drop for EndsWithMe {
    fn drop(&mut self) {
        if thread::panicking() {
            self.0.fail();
        }
    }
}

/// A client of one session.
struct ClientLoop {
    record: Arc<Record>,
    session: usize,
    id: u32,
    client: Client,
    dice: Dice,
    /// The node it connects to; `None` for the balancer.
    node: Option<usize>,
    /// A node it never connects to directly.
    avoided: Option<usize>,
    /// The newest `last_seq` it has seen.
    head: u64,
    /// The longest pause between two requests, in milliseconds.
    rest_ms: u64,
}

/// An append before it is sent.
struct PendingAppend {
    op: Op,
    digest: u64,
    body: String,
}

impl ClientLoop {
    fn new(record: Arc<Record>, session: usize, id: u32, through: bool) -> ClientLoop {
        let dice = Dice::new(u64::from(id), Salt(11));
        let node = (!through).then_some(id as usize % NODES);
        let rest_ms = size("DRILL_REST_MS", PAUSE_MS);
        let client = Client::new();
        ClientLoop { record, session, id, client, dice, node, avoided: None, head: 0, rest_ms }
    }

    fn address(&self) -> SocketAddr {
        self.node.map_or_else(balancer, client_address)
    }

    fn rest(&mut self) {
        rest(self.dice.between(self.rest_ms / 8, self.rest_ms));
        while self.record.is_paused() {
            thread::sleep(POLL);
        }
    }

    /// Switches to another node.
    fn turn(&mut self) {
        let next = |node: usize| (node + 1) % NODES;
        self.node = self.node.map(next);
        if self.node.is_some() && self.node == self.avoided {
            self.node = self.node.map(next);
        }
        rest(self.dice.between(2, 10));
    }

    fn append(&mut self, producer: Option<u64>, expected: Option<u64>) -> PendingAppend {
        let op = self.record.op();
        let padding = usize::try_from(self.dice.below(PADDING_MAX)).expect("small");
        let own = history::fragment(op, padding);
        let id = self.id;
        let producer = producer.map_or_else(String::new, |count| {
            format!(r#","producer_id":"p{id}","producer_seq":{count}"#)
        });
        let expected =
            expected.map_or_else(String::new, |expected| format!(r#","expected_seq":{expected}"#));
        let fragment = format!(r#"{own},"actor":"service:service"{producer}{EVENT_END}"#);
        let body = format!("{{{own}{producer}{expected}}}");
        PendingAppend { op, digest: history::digest(&fragment), body }
    }

    /// Sends the append once. Retries of the balancer count as attempts of their own, with an
    /// unknown outcome: a response that reports a duplicate refers to one of them.
    fn attempt(
        &mut self,
        append: &PendingAppend,
        attempts: &mut Vec<Attempt>,
    ) -> Option<AttemptOutcome> {
        let target = format!("/v1/sessions/{}/append", self.record.ids[self.session]);
        let start = self.record.now();
        let reply = self.client.post(self.address(), &target, &append.body);
        let end = self.record.now();
        let outcome = self.record.outcome(self.session, &reply)?;
        let is_known = matches!(outcome, AttemptOutcome::Acked { deduped: true, .. });
        if is_known || matches!(&reply, CallResult::Answer(answer) if 1 < answer.attempts) {
            attempts.push(Attempt { start, end, outcome: AttemptOutcome::Unknown });
        }
        attempts.push(Attempt { start, end, outcome });
        Some(outcome)
    }

    /// Appends with the newest `expected_seq`, without retries, since these appends have no
    /// producer or key.
    fn contend(&mut self) {
        while !self.record.is_stopped() {
            let expected = Some(self.head);
            let append = self.append(None, expected);
            let mut attempts = Vec::new();
            let outcome = self.attempt(&append, &mut attempts);
            let PendingAppend { op, digest, .. } = append;
            self.record
                .append(self.session, Append { op, digest, expected, producer: None, attempts });
            match outcome {
                Some(
                    AttemptOutcome::Acked { last_seq: head, .. }
                    | AttemptOutcome::Conflict { current: head },
                ) => {
                    self.head = head;
                }
                Some(AttemptOutcome::Refused) => {}
                Some(AttemptOutcome::Unknown) | None => {
                    self.turn();
                    self.look();
                }
            }
            self.rest();
        }
    }

    /// Appends as a producer, and retries each event until the outcome is known.
    fn produce(&mut self) {
        for count in 1.. {
            if self.record.is_stopped() {
                return;
            }
            let append = self.append(Some(count), None);
            let mut attempts = Vec::new();
            let start = Instant::now();
            loop {
                match self.attempt(&append, &mut attempts) {
                    Some(AttemptOutcome::Acked { .. }) => break,
                    Some(AttemptOutcome::Refused) => rest(20),
                    Some(AttemptOutcome::Conflict { .. } | AttemptOutcome::Unknown) | None => {
                        self.turn()
                    }
                }
                if self.record.has_failed() {
                    return;
                }
                assert!(
                    start.elapsed() < TIMEOUT,
                    "the outcome of {} stays unknown: {attempts:?}",
                    append.body
                );
            }
            let PendingAppend { op, digest, .. } = append;
            let producer = Some((self.id, count));
            self.record
                .append(self.session, Append { op, digest, expected: None, producer, attempts });
            self.rest();
        }
    }

    /// Reads `last_seq` and pages of events.
    fn read(&mut self) {
        while !self.record.is_stopped() {
            self.look();
            let cursor = self.dice.below(self.head + 1);
            let id = &self.record.ids[self.session];
            let target = format!("/v1/sessions/{id}/events?cursor={cursor}&limit={PAGE}");
            let start = self.record.now();
            let reply = self.client.get(self.address(), &target);
            let times = (start, self.record.now());
            match reply {
                CallResult::Answer(answer) if answer.status == 200 => {
                    let page = page(&answer.body, times, cursor);
                    self.record.history(self.session).pages.push(page);
                }
                CallResult::Answer(answer) if answer.status < 500 => {
                    self.record.wrong(self.session, &answer);
                }
                CallResult::Answer(_) | CallResult::NotSent | CallResult::Lost => {}
            }
            self.turn();
            self.rest();
        }
    }

    /// Reads `last_seq`.
    fn look(&mut self) {
        let target = format!("/v1/sessions/{}", self.record.ids[self.session]);
        let start = self.record.now();
        let reply = self.client.get(self.address(), &target);
        let end = self.record.now();
        let CallResult::Answer(answer) = reply else { return };
        let last_seq = match answer.status {
            200 => {
                let row: Value = serde_json::from_slice(&answer.body).expect("a row is JSON");
                Some(row["last_seq"].as_u64().expect("a row names its head"))
            }
            404 => None,
            500.. => return,
            _ => {
                self.record.wrong(self.session, &answer);
                return;
            }
        };
        self.head = last_seq.unwrap_or(self.head);
        self.record.history(self.session).reads.push(Read { start, end, last_seq });
    }
}

/// Tails a session across reconnects until all events are received.
fn follow(record: &Record, session: usize) {
    let (mut cursor, mut node) = (0, session);
    let mut silent = Instant::now();
    while !record.is_all(session, cursor) {
        node = (node + 1) % NODES;
        let mut stream = Stream { cursor, events: Vec::new() };
        let opened = open(record, session, node, cursor);
        if let Ok(mut socket) = opened {
            while !record.is_all(session, cursor) && take(&mut socket, record, &mut stream) {
                let newest = stream.events.last().map_or(cursor, |(_, event)| event.seq);
                if newest != cursor || !record.is_head_known(session) {
                    silent = Instant::now();
                }
                cursor = newest;
                assert!(silent.elapsed() < TIMEOUT, "a tail of {session} stands at {cursor}");
            }
        } else {
            rest(20);
        }
        if !record.is_head_known(session) {
            silent = Instant::now();
        }
        assert!(silent.elapsed() < TIMEOUT, "no tail of {session} can be opened at {cursor}");
        record.history(session).streams.push(stream);
    }
}

fn open(
    record: &Record,
    session: usize,
    node: usize,
    cursor: u64,
) -> io::Result<WebSocket<TcpStream>> {
    let address = client_address(node);
    let stream = TcpStream::connect_timeout(&address, Duration::from_millis(500))?;
    stream.set_read_timeout(Some(Duration::from_secs(2)))?;
    stream.set_write_timeout(Some(Duration::from_secs(2)))?;
    let id = &record.ids[session];
    let uri = format!("ws://{address}/v1/sessions/{id}/tail?cursor={cursor}&batch_size=16");
    match tungstenite::client::client(uri, stream) {
        Ok((socket, _)) => {
            socket.get_ref().set_read_timeout(Some(POLL))?;
            Ok(socket)
        }
        Err(HandshakeError::Failure(error)) => Err(io::Error::other(error.to_string())),
        Err(HandshakeError::Interrupted(_)) => Err(io::ErrorKind::TimedOut.into()),
    }
}

/// Receives frames; returns whether more may follow.
fn take(socket: &mut WebSocket<TcpStream>, record: &Record, stream: &mut Stream) -> bool {
    match socket.read() {
        Ok(Message::Text(text)) => {
            let now: Time = record.now();
            stream.events.extend(events(&text).into_iter().map(|event| (now, event)));
            true
        }
        Ok(Message::Close(_)) => false,
        Ok(_) => true,
        Err(Error::Io(error)) => {
            matches!(
                error.kind(),
                io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut | io::ErrorKind::Interrupted
            )
        }
        Err(_) => false,
    }
}
