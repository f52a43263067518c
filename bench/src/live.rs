//! The generator of live answers: a writer and a reader for each answer, all in one thread.
//!
//! The generator shares the machine with the server, so a token costs it one write and one read,
//! and no allocation. A generator that falls behind sends all overdue tokens of an answer in one
//! write. A token's delay counts from the time that it was due, whenever it was written.

pub(crate) mod http2;
pub(crate) mod library;
pub(crate) mod nats;
mod probes;
pub(crate) mod protocol;
mod socket;
pub(crate) mod tally;
pub(crate) mod timetable;

use std::collections::VecDeque;
use std::num::NonZeroU64;
use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, Event, EventFlags};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::address::Address;
use crate::live::probes::Liveness;
use crate::live::protocol::{Kind, Protocol, Reading, Receipts};
use crate::live::socket::Socket;
use crate::live::tally::Tally;
use crate::live::timetable::Timetable;

/// The most tokens in one write, which bounds a writer's buffer.
const WRITE_TOKENS_MAX: u64 = 512;
/// A writer whose receipts change nothing reads them once in so many tokens, to save system calls.
const RECEIPTS_TOKENS: u64 = 64;
/// The pause before a broken connection is opened again at the next node.
const RETRY: Duration = Duration::from_millis(50);
/// The timeout for the first token of all answers.
const OPEN_TIMEOUT: Duration = Duration::from_secs(60);

/// Live answers that have begun.
pub(crate) trait Load {
    /// Writes and reads until a time of the timetable, or until all tokens have arrived.
    ///
    /// # Errors
    /// If the generator cannot continue.
    fn run_until(&mut self, end: Duration) -> Result<(), String>;

    /// The results so far.
    fn tally(&self) -> &Tally;

    /// Closes all connections, and returns the results.
    fn finish(self: Box<Self>) -> Tally;
}

/// Reads from the timetable's `end` on, until all tokens have arrived, one is out of order, or none
/// has arrived for `silence`.
///
/// # Errors
/// If the generator cannot continue.
pub(crate) fn await_tokens(
    load: &mut dyn Load,
    mut end: Duration,
    silence: Duration,
) -> Result<(), String> {
    loop {
        let arrived_before = load.tally().arrived;
        end += silence;
        load.run_until(end)?;

        let tally = load.tally();
        if tally.is_complete() || tally.fault.is_some() || tally.arrived == arrived_before {
            return Ok(());
        }
    }
}

/// The connections of all answers, without HTTP/2.
pub(crate) struct Generator<'a> {
    protocol: &'a Protocol,
    nodes: &'a [Address],
    /// For each node. Empty unless the generator looks for silent nodes.
    liveness: Vec<Liveness>,
    /// The index of the node that new connections avoid.
    silent: Option<usize>,
    timetable: Timetable,
    epoll: OwnedFd,
    events: Vec<Event>,
    /// Empty if a client library writes.
    writers: Vec<Writer>,
    readers: Vec<Reader>,
    /// Broken connections, with the times of their next attempts in ascending order.
    retries: VecDeque<(Instant, Side)>,
    /// The origin of the timetable.
    pub(crate) start: Instant,
    /// The number of scheduled tokens that the writers have been given.
    offered: u64,
    tally: Tally,
}

/// A connection, by the number of its answer.
#[derive(Debug, Clone, Copy)]
enum Side {
    Writer(usize),
    Reader(usize),
}

#[derive(Debug, Default)]
struct Writer {
    socket: Option<Socket>,
    /// The index of the latest attempt's node.
    node: usize,
    attempts: usize,
    /// The number of tokens that are due.
    due: u64,
    /// The number of tokens written; if each write is a request, those acknowledged.
    sent: u64,
    /// The end of the latest write. A request that is retried must have the same tokens.
    write_end: u64,
    /// The number of acknowledged requests.
    requests: u64,
    awaits_response: bool,
}

#[derive(Debug, Default)]
struct Reader {
    socket: Option<Socket>,
    /// The index of the latest attempt's node.
    node: usize,
    attempts: usize,
    reading: Reading,
}

impl<'a> Generator<'a> {
    /// Connects, and waits until every reader has token 0, which is not on the timetable.
    ///
    /// # Errors
    /// If a connection fails, or a token does not arrive.
    pub(crate) fn open(
        protocol: &'a Protocol,
        nodes: &'a [Address],
        timetable: Timetable,
    ) -> Result<Generator<'a>, String> {
        rustix::thread::set_current_timer_slack(NonZeroU64::new(1)).map_err(system)?;
        let answers = timetable.answers();
        let writers = if let Kind::Library = protocol.kind { 0 } else { answers };
        let mut generator = Generator {
            protocol,
            nodes,
            liveness: Vec::new(),
            silent: None,
            timetable,
            epoll: epoll::create(CreateFlags::CLOEXEC).map_err(system)?,
            events: Vec::with_capacity(2 * answers),
            writers: (0..writers).map(|_| Writer { due: 1, ..Writer::default() }).collect(),
            readers: (0..answers).map(|_| Reader::default()).collect(),
            retries: VecDeque::new(),
            start: Instant::now(),
            offered: if writers == 0 { timetable.tokens } else { 0 },
            tally: Tally::new(timetable),
        };
        for answer in 0..answers {
            generator.connect(Side::Reader(answer))?;
            if answer < writers {
                generator.connect(Side::Writer(answer))?;
            }
        }
        while generator.tally.arrived < answers as u64 {
            if OPEN_TIMEOUT < generator.start.elapsed() || generator.tally.fault.is_some() {
                let cause = generator.tally.fault.or(generator.tally.disconnection);
                let cause = cause.unwrap_or_else(|| "timeout".to_owned());
                return Err(format!("the first token of an answer did not arrive: {cause}"));
            }
            generator.poll(Instant::now() + RETRY)?;
        }
        generator.start = Instant::now();
        Ok(generator)
    }

    /// From now on, probes quiet nodes and leaves a silent one.
    pub(crate) fn watch_nodes(&mut self) {
        self.liveness = self.nodes.iter().map(|_| Liveness::HeardAt(Instant::now())).collect();
    }

    fn leave_silent_node(&mut self) {
        let mut nodes = self.liveness.iter_mut().zip(self.nodes);
        let silent = nodes.position(|(liveness, address)| liveness.is_silent(*address));
        if std::mem::replace(&mut self.silent, silent) == silent {
            return;
        }
        let writers = (0..self.writers.len()).map(Side::Writer);
        for side in writers.chain((0..self.readers.len()).map(Side::Reader)) {
            let (socket, node) = match side {
                Side::Writer(answer) => (&self.writers[answer].socket, self.writers[answer].node),
                Side::Reader(answer) => (&self.readers[answer].socket, self.readers[answer].node),
            };
            if socket.is_some() && Some(node) == silent {
                self.retry_after(side, Err("a node did not respond to a probe".to_owned()));
            }
        }
    }

    /// Gives each writer its due tokens.
    fn offer(&mut self) {
        let due = self.timetable.due_at(self.start.elapsed());
        for number in self.offered..due.min(self.offered + self.writers.len() as u64) {
            let answer = self.timetable.answer(number);
            let (writer, now) = (&mut self.writers[answer], self.start.elapsed());
            let tokens = self.timetable.tokens_of(answer, due);
            self.tally.offered(answer, writer.due..tokens, now);
            writer.due = tokens;
            let written = self.write(answer);
            self.retry_after(Side::Writer(answer), written);
        }
        self.offered = self.offered.max(due);
    }

    /// Waits for sockets until `wake`, and serves each socket that is ready once.
    fn poll(&mut self, wake: Instant) -> Result<(), String> {
        let wake = self.retries.front().map_or(wake, |(time, _)| wake.min(*time));
        let timeout = wake.saturating_duration_since(Instant::now());
        let timeout = timeout.try_into().expect("a short time");
        let mut events = std::mem::take(&mut self.events);
        match epoll::wait(&self.epoll, spare_capacity(&mut events), Some(&timeout)) {
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(system(error)),
        }
        for event in events.drain(..) {
            let (side, flags) = (Side::of(event.data.u64()), event.flags);
            let served = match side {
                Side::Reader(answer) => self.read(answer),
                Side::Writer(answer) if flags == EventFlags::OUT => self.write(answer),
                Side::Writer(answer) => self.receipts(answer).and_then(|()| self.write(answer)),
            };
            self.retry_after(side, served);
        }
        self.events = events;
        while let Some((_, side)) = self.retries.pop_front_if(|(time, _)| *time <= Instant::now()) {
            let connected = self.connect(side);
            self.retry_after(side, connected);
        }
        Ok(())
    }

    fn connect(&mut self, side: Side) -> Result<(), String> {
        let (count, silent) = (self.nodes.len(), self.silent);
        let choose = |turn: usize| (turn + usize::from(Some(turn % count) == silent)) % count;
        let open = |node: usize, interest| {
            Socket::open(self.nodes[node], &self.epoll, side.key(), interest)
        };
        match side {
            Side::Reader(answer) => {
                let reader = &mut self.readers[answer];
                reader.attempts += 1;
                reader.node = choose(answer + reader.attempts);
                let socket = reader.socket.insert(open(reader.node, EventFlags::IN)?);
                reader.reading = Reading::default();
                self.protocol.follow(answer, self.tally.next_token(answer), &mut socket.output);
                socket.flush(&self.epoll).map(drop)
            }
            Side::Writer(answer) => {
                let interest = match self.protocol.receipts() {
                    Receipts::OnFailure | Receipts::ForEachWrite => EventFlags::IN,
                    Receipts::ForEachToken => EventFlags::RDHUP,
                };
                let writer = &mut self.writers[answer];
                writer.attempts += 1;
                writer.node = choose(answer + writer.attempts - 1);
                let socket = writer.socket.insert(open(writer.node, interest)?);
                writer.awaits_response = false;
                if self.protocol.receipts() == Receipts::OnFailure {
                    // The server skips the events of the body that it already has.
                    (writer.sent, writer.write_end) = (0, 0);
                }
                self.protocol.begin(answer, &mut socket.output);
                self.write(answer)
            }
        }
    }

    /// Closes a connection that has failed, and schedules the next attempt.
    fn retry_after(&mut self, side: Side, result: Result<(), String>) {
        let Err(cause) = result else { return };
        let socket = match side {
            Side::Writer(answer) => self.writers[answer].socket.take(),
            Side::Reader(answer) => self.readers[answer].socket.take(),
        };
        if !self.protocol.resumes() {
            self.tally.fault.get_or_insert(cause);
            return;
        }
        self.tally.reconnections += u64::from(socket.is_some());
        self.tally.disconnection.get_or_insert(cause);
        self.retries.push_back((Instant::now() + RETRY, side));
    }

    /// Writes the answer's due tokens, as far as the socket takes them.
    fn write(&mut self, answer: usize) -> Result<(), String> {
        let (writer, receipts) = (&mut self.writers[answer], self.protocol.receipts());
        let Some(socket) = &mut writer.socket else { return Ok(()) };
        let before = writer.sent;
        while socket.flush(&self.epoll)? && writer.sent < writer.due && !writer.awaits_response {
            if writer.write_end == writer.sent {
                writer.write_end = writer.due.min(writer.sent + WRITE_TOKENS_MAX);
            }
            let tokens = writer.sent..writer.write_end;
            self.protocol.write(answer, tokens, writer.requests, &mut socket.output);
            match receipts {
                Receipts::ForEachWrite => writer.awaits_response = true,
                Receipts::OnFailure | Receipts::ForEachToken => writer.sent = writer.write_end,
            }
        }
        let has_many = before / RECEIPTS_TOKENS < writer.sent / RECEIPTS_TOKENS;
        if receipts == Receipts::ForEachToken && has_many { self.receipts(answer) } else { Ok(()) }
    }

    fn receipts(&mut self, answer: usize) -> Result<(), String> {
        let writer = &mut self.writers[answer];
        let Some(socket) = &mut writer.socket else { return Ok(()) };
        socket.fill()?;
        let bytes = self.protocol.check_receipts(&socket.input)?;
        socket.input.drain(..bytes);
        if 0 < bytes && writer.awaits_response {
            (writer.sent, writer.awaits_response) = (writer.write_end, false);
            writer.requests += 1;
        }
        Ok(())
    }

    fn read(&mut self, answer: usize) -> Result<(), String> {
        let reader = &mut self.readers[answer];
        let Some(socket) = &mut reader.socket else { return Ok(()) };
        socket.fill()?;
        let now = self.start.elapsed();
        if let Some(liveness) = self.liveness.get_mut(reader.node) {
            *liveness = Liveness::HeardAt(self.start + now);
        }
        let arrived = |token| self.tally.arrive(answer, token, now);
        let bytes = self.protocol.read(&mut reader.reading, &socket.input, arrived)?;
        socket.input.drain(..bytes);
        if reader.reading == Reading::Tokens(0) {
            reader.reading = Reading::Head;
            self.protocol.follow(answer, self.tally.next_token(answer), &mut socket.output);
        }
        socket.flush(&self.epoll).map(drop)
    }
}

impl Load for Generator<'_> {
    fn run_until(&mut self, end: Duration) -> Result<(), String> {
        let end = self.start + end;
        while Instant::now() < end && !self.tally.is_complete() {
            self.offer();
            let next = self.timetable.time(self.offered).map_or(end, |time| self.start + time);
            // A silent node causes no socket event, so the poll needs a short timeout.
            self.poll(next.min(end).min(Instant::now() + RETRY))?;
            self.leave_silent_node();
        }
        Ok(())
    }

    fn tally(&self) -> &Tally {
        &self.tally
    }

    fn finish(mut self: Box<Self>) -> Tally {
        self.tally.finish(self.start.elapsed());
        self.tally
    }
}

impl Side {
    fn key(self) -> u64 {
        match self {
            Side::Writer(answer) => 2 * answer as u64,
            Side::Reader(answer) => 2 * answer as u64 + 1,
        }
    }

    fn of(key: u64) -> Side {
        let answer = usize::try_from(key / 2).expect("the key was an index");
        if key.is_multiple_of(2) { Side::Writer(answer) } else { Side::Reader(answer) }
    }
}

/// Raises the limit of open files for this process, and for the servers that it starts later.
///
/// # Errors
/// If the hard limit is too low for the connections of so many answers.
pub(crate) fn allow_connections(answers: u32) -> Result<(), String> {
    let (Rlimit { maximum, .. }, needed) =
        (getrlimit(Resource::Nofile), 2 * u64::from(answers) + 256);
    if let Some(limit) = maximum.filter(|limit| *limit < needed) {
        return Err(format!("{answers} answers need {needed} open files; the limit is {limit}"));
    }
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).map_err(system)
}

fn system(error: rustix::io::Errno) -> String {
    format!("a system call of the generator failed: {error}")
}
