//! The load generator: sends requests from many clients and measures their latency. It uses one or
//! two threads with an epoll instance each, to take little CPU time from the measured programs.
//!
//! Open loop: the intended time of every request is fixed before the run, and its latency counts
//! from there, whether or not a client was free to send it then. So a server that stalls is charged
//! for every request that should have been sent meanwhile. Closed loop: a client sends its next
//! request after the response to the last one, and the latency counts from sending.

use std::collections::VecDeque;
use std::num::NonZeroU64;
use std::os::fd::OwnedFd;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};

use crate::address::Address;
use crate::client::{self, Connection, Lost, Malformed, Reply};
use crate::load_result::{CpuWindow, Failure, LoadResult};
use crate::pace::{Moments, Pace, Plan, Schedule};

/// The most events read from epoll at once.
const EVENTS_MAX: usize = 512;
/// A run fails after this many lost connections: measurements of such a server are meaningless.
const LOST_MAX: u64 = 1_000;
/// The longest sleep, so that the end of a phase is noticed without events.
const SLEEP_MAX: Duration = Duration::from_millis(100);

/// The requests of one thread's clients, and the checks of their responses.
pub(crate) trait Workload: Send {
    /// Creates or patches the next request of a client, with the intended time `at`; returns false
    /// if there is none left. A request that was refused, or got no response, is requested again by
    /// the same call.
    fn next(&mut self, client: usize, at: Instant, request: &mut Vec<u8>) -> bool;

    /// Checks a response.
    fn answered(&mut self, client: usize, status: u16, body: &[u8]) -> Verdict;

    /// Looks for a complete response at the start of the received bytes; `None` if it is not
    /// complete yet.
    ///
    /// # Errors
    /// If it is malformed.
    fn scan(&self, received: &[u8]) -> Result<Option<Reply>, Malformed> {
        client::scan(received)
    }

    /// A client's node, in place of the plan's.
    fn node(&self, _client: usize) -> Option<Address> {
        None
    }
}

/// The result of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Done.
    Done,
    /// Refused with an error status.
    Refused,
    /// The response is wrong: the server has a bug, or the workload.
    Wrong,
}

impl Verdict {
    /// The result for a status, where 201 means success. Clients may retry after the statuses in
    /// the middle.
    pub(crate) fn of(status: u16) -> Verdict {
        match status {
            201 => Verdict::Done,
            408 | 425 | 429 | 500 | 502..=504 => Verdict::Refused,
            _ => Verdict::Wrong,
        }
    }

    /// The same for an append to a stream, which is answered without a body.
    pub(crate) fn of_stream(status: u16) -> Verdict {
        if status == 204 { Verdict::Done } else { Verdict::of(status) }
    }
}

/// Runs one thread for each workload, with `clients` connections each. `edge` is called by the
/// calling thread at the beginning and at the end of the measured time.
///
/// # Errors
/// See [`Failure`].
pub(crate) fn run<W: Workload>(
    plan: &Plan,
    workloads: Vec<(usize, W)>,
    edge: &mut dyn FnMut(),
) -> Result<(LoadResult, Vec<W>), Failure> {
    let threads = NonZeroU64::new(workloads.len() as u64).expect("a run has a thread");
    let mut drivers = Vec::new();
    for (clients, workload) in workloads {
        drivers.push(Driver::new(plan.address, clients, workload)?);
    }
    let start = Instant::now();
    let moments = plan.moments(start);
    thread::scope(|scope| {
        // Nothing is sent: the channel closes when the last thread ends.
        let (running, ended) = mpsc::channel::<()>();
        let mut handles = Vec::new();
        for (thread, mut driver) in (0..).zip(drivers) {
            let pacing = match plan.pace {
                Pace::Closed => None,
                Pace::Open(per_second) => Some(Schedule { start, per_second, thread, threads }),
            };
            let running = running.clone();
            handles.push(scope.spawn(move || {
                let _running = running;
                driver.run(moments, pacing).map(|()| driver)
            }));
        }
        drop(running);
        for moment in [moments.begin, moments.end] {
            let _ = ended.recv_timeout(moment.saturating_duration_since(Instant::now()));
            edge();
        }
        let mut total = LoadResult::default();
        let mut workloads = Vec::new();
        for handle in handles {
            let driver = handle.join().expect("a load thread returns its errors")?;
            total.merge(&driver.outcome);
            workloads.push(driver.workload);
        }
        Ok((total, workloads))
    })
}

/// A client, and its request in flight.
#[derive(Debug)]
struct Client {
    connection: Connection,
    /// The intended time of that request.
    meant: Option<Instant>,
    /// When its last request ended.
    free_since: Instant,
    /// Whether epoll waits until the socket is writable.
    blocked: bool,
}

/// One thread of the generator.
#[derive(Debug)]
struct Driver<W> {
    epoll: OwnedFd,
    address: Address,
    clients: Vec<Client>,
    workload: W,
    /// Clients without a request, longest idle first; empty in a closed loop.
    idle: VecDeque<usize>,
    under_way: usize,
    /// The number of clients without further requests.
    exhausted: usize,
    /// Lost connections, including idle ones.
    losses: u64,
    outcome: LoadResult,
}

impl<W: Workload> Driver<W> {
    fn new(address: Address, clients: usize, workload: W) -> Result<Driver<W>, Failure> {
        let epoll = epoll::create(CreateFlags::CLOEXEC).map_err(system)?;
        let mut driver = Driver {
            epoll,
            address,
            clients: Vec::with_capacity(clients),
            workload,
            idle: (0..clients).collect(),
            under_way: 0,
            exhausted: 0,
            losses: 0,
            outcome: LoadResult::default(),
        };
        for client in 0..clients {
            let node = driver.workload.node(client).unwrap_or(address);
            let connection = Connection::open(node).map_err(Failure::Connect)?;
            driver.clients.push(Client {
                connection,
                meant: None,
                free_since: Instant::now(),
                blocked: false,
            });
            driver.watch(client)?;
        }
        Ok(driver)
    }

    fn run(&mut self, moments: Moments, schedule: Option<Schedule>) -> Result<(), Failure> {
        // The default lets the kernel wake a sleeping thread 50 us late, which would count as
        // latency.
        rustix::thread::set_current_timer_slack(NonZeroU64::new(1)).map_err(system)?;
        let mut events = Vec::with_capacity(EVENTS_MAX);
        let scheduled = schedule.map(|schedule| schedule.before(moments.end));
        let mut cpu = CpuWindow::default();
        let mut sent = 0;
        loop {
            let now = Instant::now();
            cpu.observe(now, &moments);
            match schedule {
                None => self.start_idle(now, &moments)?,
                Some(schedule) => {
                    sent = self.send_due(&schedule, sent, &moments)?;
                }
            }
            let finished = match scheduled {
                Some(scheduled) => scheduled <= sent,
                None => moments.end <= now || self.exhausted == self.clients.len(),
            };
            if finished && self.under_way == 0 || moments.give_up <= now {
                break;
            }
            let wake = match schedule {
                Some(schedule) if !self.idle.is_empty() && !finished => schedule.intended(sent),
                _ => now + SLEEP_MAX,
            };
            self.wait(&mut events, wake)?;
            for event in events.drain(..) {
                let (flags, data) = (event.flags, event.data);
                let client = usize::try_from(data.u64()).expect("it was given as a place");
                self.ready(client, flags, &moments, schedule.is_none())?;
            }
        }
        self.outcome.cpu = cpu.taken();
        self.account_unanswered(schedule, sent, &moments);
        Ok(())
    }

    /// Closed loop: starts the next request of idle clients, at the beginning and after a lost
    /// connection.
    fn start_idle(&mut self, now: Instant, moments: &Moments) -> Result<(), Failure> {
        if moments.end <= now {
            return Ok(());
        }
        while let Some(client) = self.idle.pop_front() {
            self.send(client, Instant::now(), moments)?;
        }
        Ok(())
    }

    /// Open loop: sends due requests as long as there are idle clients; returns how many requests
    /// of the schedule were sent.
    fn send_due(
        &mut self,
        schedule: &Schedule,
        mut sent: u64,
        moments: &Moments,
    ) -> Result<u64, Failure> {
        loop {
            let meant = schedule.intended(sent);
            let now = Instant::now();
            if now < meant || moments.end <= meant {
                return Ok(sent);
            }
            let Some(client) = self.idle.pop_front() else { return Ok(sent) };
            if moments.begin <= meant {
                self.outcome.lateness.record(now - meant);
                self.outcome.lags.record(now - meant.max(self.clients[client].free_since));
            }
            self.send(client, meant, moments)?;
            sent += 1;
        }
    }

    fn send(&mut self, client: usize, meant: Instant, moments: &Moments) -> Result<(), Failure> {
        let state = &mut self.clients[client];
        if !self.workload.next(client, meant, state.connection.request()) {
            self.exhausted += 1;
            return Ok(());
        }
        state.meant = Some(meant);
        self.under_way += 1;
        let sent = state.connection.send();
        self.sent(client, sent, moments)
    }

    /// Waits until the socket is writable if it did not accept the whole request.
    fn sent(
        &mut self,
        client: usize,
        sent: Result<bool, Lost>,
        moments: &Moments,
    ) -> Result<(), Failure> {
        let blocked = match sent {
            Ok(all) => !all,
            Err(lost) => return self.lost(client, &lost, moments),
        };
        let state = &mut self.clients[client];
        if blocked != state.blocked {
            let room = if blocked { EventFlags::OUT } else { EventFlags::empty() };
            let data = EventData::new_u64(client as u64);
            epoll::modify(&self.epoll, &state.connection, data, EventFlags::IN | room)
                .map_err(system)?;
            state.blocked = blocked;
        }
        Ok(())
    }

    fn ready(
        &mut self,
        client: usize,
        flags: EventFlags,
        moments: &Moments,
        closed_loop: bool,
    ) -> Result<(), Failure> {
        let state = &mut self.clients[client];
        if state.blocked && flags.contains(EventFlags::OUT) {
            let sent = state.connection.resume();
            self.sent(client, sent, moments)?;
        }
        if !flags.intersects(EventFlags::IN | EventFlags::HUP | EventFlags::ERR) {
            return Ok(());
        }
        let state = &mut self.clients[client];
        let reply = match state.connection.receive(|received| self.workload.scan(received)) {
            Ok(None) => return Ok(()),
            Ok(Some(reply)) => reply,
            Err(lost) => return self.lost(client, &lost, moments),
        };
        let now = Instant::now();
        let Some(meant) = state.meant.take() else {
            return self.lost(client, &Lost::Malformed(Malformed::Behind), moments);
        };
        self.under_way -= 1;
        state.free_since = now;
        let body = state.connection.body(reply);
        let verdict = self.workload.answered(client, reply.status, body);
        match verdict {
            Verdict::Done => self.outcome.done(meant, now, moments),
            Verdict::Refused => *self.outcome.refused.entry(reply.status).or_default() += 1,
            Verdict::Wrong => self.outcome.wrong(reply.status, body)?,
        }
        state.connection.forget();
        if reply.last {
            self.reconnect(client)?;
        }
        if closed_loop && now < moments.end {
            self.send(client, now, moments)
        } else {
            self.idle.push_back(client);
            Ok(())
        }
    }

    /// Reconnects. The outcome of the request in flight is unknown; its client retries.
    fn lost(&mut self, client: usize, lost: &Lost, moments: &Moments) -> Result<(), Failure> {
        let was_under_way = self.clients[client].meant.take().is_some();
        if was_under_way {
            self.under_way -= 1;
            self.outcome.lost += 1;
            self.outcome.lost_reason = Some(lost.to_string());
        }
        self.losses += 1;
        if LOST_MAX < self.losses {
            return Err(Failure::Lost(lost.to_string()));
        }
        if moments.give_up <= Instant::now() {
            return Ok(());
        }
        self.reconnect(client)?;
        if was_under_way {
            self.idle.push_back(client);
        }
        Ok(())
    }

    fn reconnect(&mut self, client: usize) -> Result<(), Failure> {
        let state = &mut self.clients[client];
        let node = self.workload.node(client).unwrap_or(self.address);
        state.connection.reopen(node).map_err(Failure::Connect)?;
        state.blocked = false;
        state.free_since = Instant::now();
        self.watch(client)
    }

    /// Registers a new connection. The kernel removes closed ones itself.
    fn watch(&self, client: usize) -> Result<(), Failure> {
        let connection = &self.clients[client].connection;
        let data = EventData::new_u64(client as u64);
        epoll::add(&self.epoll, connection, data, EventFlags::IN).map_err(system)
    }

    /// Waits for events until `wake`.
    fn wait(&self, events: &mut Vec<Event>, wake: Instant) -> Result<(), Failure> {
        let timeout = wake.saturating_duration_since(Instant::now());
        let timeout = timeout.try_into().expect("a short time");
        match epoll::wait(&self.epoll, spare_capacity(events), Some(&timeout)) {
            Ok(_) | Err(rustix::io::Errno::INTR) => Ok(()),
            Err(error) => Err(system(error)),
        }
    }

    /// Records requests without a response, with the time they have waited so far.
    fn account_unanswered(&mut self, schedule: Option<Schedule>, sent: u64, moments: &Moments) {
        let now = Instant::now();
        let under_way: Vec<Instant> =
            self.clients.iter().filter_map(|client| client.meant).collect();
        let never_sent = schedule.into_iter().flat_map(|schedule| {
            (sent..schedule.before(moments.end)).map(move |number| schedule.intended(number))
        });
        for meant in under_way.into_iter().chain(never_sent) {
            self.outcome.unanswered += 1;
            if moments.begin <= meant {
                self.outcome.latencies.record(now.saturating_duration_since(meant));
            }
        }
    }
}

fn system(error: rustix::io::Errno) -> Failure {
    Failure::System(error.into())
}
