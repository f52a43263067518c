//! Sends requests from one thread, over as many connections as their rate needs. A thread for each
//! client would take the CPU that the nodes need.

use std::fmt;
use std::io::{self, ErrorKind, Read, Write};
use std::mem::MaybeUninit;
use std::net::{SocketAddr, TcpStream};
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use rustix::event::Timespec;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use socket2::{Domain, Socket, Type};

use crate::harness::TIMEOUT;

/// A text in requests that is replaced by a new number in each.
pub(super) const NUMBER: &str = "############";
/// Requests that are due beyond this number of open ones are not sent.
const CONNECTIONS_MAX: usize = 1_000;
const TICK: Timespec = Timespec { tv_sec: 0, tv_nsec: 1_000_000 };

/// Requests and nodes, both of which are used in turn.
pub(super) struct Load {
    pub(super) requests: Vec<Vec<u8>>,
    pub(super) addresses: Vec<SocketAddr>,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Pace {
    /// Each client sends its next request after a response.
    Clients(usize),
    /// Requests are sent on schedule, however many are open.
    PerSecond(f64),
}

#[derive(Debug, Default)]
pub(super) struct Tally {
    pub(super) served: u64,
    /// How long each 429 took.
    refusals: Vec<Duration>,
    unavailable: u64,
    unsent: u64,
    /// Other statuses, and broken connections.
    pub(super) unexpected: u64,
    /// Until the last response.
    time: Duration,
}

/// A connection, and its open request.
struct Client {
    stream: TcpStream,
    request: Option<Exchange>,
}

struct Exchange {
    request: Vec<u8>,
    sent_bytes: usize,
    start: Instant,
    head: Vec<u8>,
    /// Known once the head is complete.
    missing_bytes: Option<usize>,
}

struct Run<'a> {
    load: &'a Load,
    epoll: OwnedFd,
    /// `None` once a connection is closed.
    clients: Vec<Option<Client>>,
    idle: Vec<usize>,
    open: usize,
    begun: usize,
    buffer: Vec<u8>,
    tally: Tally,
}

impl Load {
    /// Sends requests for some time, and waits for all responses.
    pub(super) fn run(&self, pace: Pace, time: Duration) -> Tally {
        let mut run = Run {
            load: self,
            epoll: epoll::create(CreateFlags::CLOEXEC).unwrap(),
            clients: Vec::new(),
            idle: Vec::new(),
            open: 0,
            begun: 0,
            buffer: vec![0; 256 * 1024],
            tally: Tally::default(),
        };
        let (start, mut scheduled) = (Instant::now(), 0.0);
        while start.elapsed() < time || run.open > 0 {
            assert!(start.elapsed() < time + TIMEOUT, "{} requests have no response", run.open);
            match pace {
                _ if start.elapsed() >= time => {}
                Pace::Clients(clients) => (run.open..clients).for_each(|_| run.begin()),
                Pace::PerSecond(rate) => {
                    let due = start.elapsed().as_secs_f64() * rate;
                    while scheduled < due {
                        scheduled += 1.0;
                        run.begin();
                    }
                }
            }
            run.poll();
        }
        run.tally.refusals.sort();
        Tally { time: start.elapsed(), ..run.tally }
    }
}

impl Run<'_> {
    fn begin(&mut self) {
        if self.open == CONNECTIONS_MAX {
            self.tally.unsent += 1;
            return;
        }
        let index = self.idle.pop().unwrap_or_else(|| self.connect());
        let request = numbered(&self.load.requests[self.begun % self.load.requests.len()]);
        let client = self.clients[index].as_mut().expect("an idle connection is open");
        let (start, head) = (Instant::now(), Vec::new());
        client.request =
            Some(Exchange { request, sent_bytes: 0, start, head, missing_bytes: None });
        self.begun += 1;
        self.open += 1;
        self.advance(index);
    }

    fn connect(&mut self) -> usize {
        let index = self.clients.len();
        let socket = Socket::new(Domain::IPV4, Type::STREAM.nonblocking(), None).unwrap();
        // The first write reports a failure.
        let _ = socket.connect(&self.load.addresses[index % self.load.addresses.len()].into());
        let flags = EventFlags::IN | EventFlags::OUT | EventFlags::ET;
        epoll::add(&self.epoll, &socket, EventData::new_u64(index as u64), flags).unwrap();
        self.clients.push(Some(Client { stream: socket.into(), request: None }));
        index
    }

    fn poll(&mut self) {
        let mut events = [MaybeUninit::uninit(); 256];
        // A signal may interrupt the wait.
        let Ok((ready, _)) = epoll::wait(&self.epoll, &mut events, Some(&TICK)) else { return };
        for event in ready {
            self.advance(usize::try_from({ event.data }.u64()).unwrap());
        }
    }

    fn advance(&mut self, index: usize) {
        let Some(Client { stream, request: open @ Some(_) }) = &mut self.clients[index] else {
            return;
        };
        let exchange = open.as_mut().expect("it is open");
        let outcome = exchange.advance(stream, &mut self.buffer);
        if outcome.as_ref().is_err_and(|error| error.kind() == ErrorKind::WouldBlock) {
            return;
        }

        let Exchange { head, start, .. } = open.take().expect("it is open");
        match head.get(9..12).filter(|_| outcome.is_ok()) {
            Some(b"200" | b"201") => self.tally.served += 1,
            Some(b"429") => self.tally.refusals.push(start.elapsed()),
            Some(b"503") => self.tally.unavailable += 1,
            _ => self.tally.unexpected += 1,
        }
        self.open -= 1;
        if outcome.is_err() || memchr::memmem::find(&head, b"connection: close").is_some() {
            self.clients[index] = None;
        } else {
            self.idle.push(index);
        }
    }
}

fn numbered(template: &[u8]) -> Vec<u8> {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    let number = format!("{:01$}", COUNT.fetch_add(1, Ordering::Relaxed), NUMBER.len());
    let mut request = template.to_vec();
    for start in memchr::memmem::find_iter(template, NUMBER) {
        request[start..start + NUMBER.len()].copy_from_slice(number.as_bytes());
    }
    request
}

impl Exchange {
    /// Sends the request and reads the response, as far as the socket allows.
    fn advance(&mut self, mut stream: &TcpStream, buffer: &mut [u8]) -> io::Result<()> {
        while self.sent_bytes < self.request.len() {
            self.sent_bytes += stream.write(&self.request[self.sent_bytes..])?;
        }
        while self.missing_bytes != Some(0) {
            let count = stream.read(buffer)?;
            if count == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            match &mut self.missing_bytes {
                Some(missing) => *missing -= count,
                None => self.read_head(&buffer[..count]),
            }
        }
        Ok(())
    }

    fn read_head(&mut self, bytes: &[u8]) {
        const LENGTH: &[u8] = b"content-length: ";
        self.head.extend_from_slice(bytes);
        let Some(end) = memchr::memmem::find(&self.head, b"\r\n\r\n") else { return };
        let start = memchr::memmem::find(&self.head, LENGTH).expect("it has a length");
        let digits = self.head[start + LENGTH.len()..].iter().take_while(|it| it.is_ascii_digit());
        let length = digits.fold(0, |length, digit| 10 * length + usize::from(digit - b'0'));
        self.missing_bytes = Some(end + 4 + length - self.head.len());
        self.head.truncate(end);
    }
}

impl Tally {
    pub(super) fn is_all_unavailable(&self) -> bool {
        self.served == 0 && self.refusals.is_empty() && self.unexpected == 0
    }

    /// The served requests in a second.
    pub(super) fn rate(&self) -> f64 {
        self.served as f64 / self.time.as_secs_f64()
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Tally { refusals, unavailable, unsent, unexpected, .. } = self;
        write!(f, "{:.0} served a second, {} refused", self.rate(), refusals.len())?;
        if let Some(median) = refusals.get(refusals.len() / 2) {
            write!(f, " after {median:.1?}")?;
        }
        write!(f, ", {unavailable} unavailable, {unexpected} failed, {unsent} not sent")
    }
}
