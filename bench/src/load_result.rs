//! The results of a run of the load generator, or why it failed.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use std::{fmt, io};

use rustix::time::{ClockId, clock_gettime};

use crate::pace::Moments;
use crate::report::Latencies;

/// A run fails after this many wrong responses.
const WRONG_MAX: u64 = 100;
/// How many bytes of a wrong response are shown.
const SHOWN_BYTES: usize = 200;

/// The results of a run. Counts and latencies refer to the measured time.
#[derive(Debug, Default)]
pub(crate) struct LoadResult {
    /// The latencies of completed requests, counted from the intended time in an open loop.
    /// Requests without a response at the end of the drain are included with the time they had
    /// waited.
    pub(crate) latencies: Latencies,
    /// In an open loop: how much later than intended requests were sent. This part of the latency
    /// is caused by the generator, or by a lack of free clients.
    pub(crate) lateness: Latencies,
    /// The part of the lateness during which a client was free. The generator alone causes it.
    pub(crate) lags: Latencies,
    /// Requests completed in the measured time, whatever their intended time.
    pub(crate) done: u64,
    /// Requests completed in the whole run, including warm-up and drain.
    pub(crate) done_ever: u64,
    /// Requests without a response at the end of the drain, including those never sent.
    pub(crate) unanswered: u64,
    /// Refused requests, by status.
    pub(crate) refused: BTreeMap<u16, u64>,
    /// Responses that are wrong, and the first of them.
    pub(crate) wrong: u64,
    pub(crate) wrong_reply: Option<String>,
    /// Connections lost with a request in flight, and the last reason.
    pub(crate) lost: u64,
    pub(crate) lost_reason: Option<String>,
    /// The CPU time of the generator's threads in the measured time.
    pub(crate) cpu: Duration,
}

impl LoadResult {
    pub(crate) fn merge(&mut self, other: &LoadResult) {
        self.latencies.merge(&other.latencies);
        self.lateness.merge(&other.lateness);
        self.lags.merge(&other.lags);
        self.done += other.done;
        self.done_ever += other.done_ever;
        self.unanswered += other.unanswered;
        for (status, count) in &other.refused {
            *self.refused.entry(*status).or_default() += count;
        }
        self.wrong += other.wrong;
        self.wrong_reply = self.wrong_reply.take().or_else(|| other.wrong_reply.clone());
        self.lost += other.lost;
        self.lost_reason = self.lost_reason.take().or_else(|| other.lost_reason.clone());
        self.cpu += other.cpu;
    }
}

impl LoadResult {
    pub(crate) fn done(&mut self, meant: Instant, now: Instant, moments: &Moments) {
        let measured = moments.begin..moments.end;
        self.done_ever += 1;
        if measured.contains(&now) {
            self.done += 1;
        }
        if measured.contains(&meant) {
            self.latencies.record(now - meant);
        }
    }

    pub(crate) fn wrong(&mut self, status: u16, body: &[u8]) -> Result<(), Failure> {
        let shown = String::from_utf8_lossy(&body[..body.len().min(SHOWN_BYTES)]);
        let reply = self.wrong_reply.get_or_insert_with(|| format!("{status} {shown}"));
        self.wrong += 1;
        if WRONG_MAX < self.wrong { Err(Failure::Wrong(reply.clone())) } else { Ok(()) }
    }
}

/// Why a run failed.
#[derive(Debug)]
pub(crate) enum Failure {
    /// A connection could not be opened.
    Connect(io::Error),
    /// Another system call failed.
    System(io::Error),
    /// Too many connections were lost.
    Lost(String),
    /// Too many responses were wrong.
    Wrong(String),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Connect(error) => write!(f, "cannot connect to the server: {error}"),
            Failure::System(error) => write!(f, "the load generator failed: {error}"),
            Failure::Lost(reason) => write!(f, "the server keeps losing connections: {reason}"),
            Failure::Wrong(reply) => write!(f, "the server keeps sending wrong responses: {reply}"),
        }
    }
}

impl std::error::Error for Failure {}

/// The CPU time of the calling thread in the measured time.
#[derive(Debug, Default)]
pub(crate) struct CpuWindow {
    at_begin: Option<Duration>,
    at_end: Option<Duration>,
}

impl CpuWindow {
    pub(crate) fn observe(&mut self, now: Instant, moments: &Moments) {
        if self.at_begin.is_none() && moments.begin <= now {
            self.at_begin = Some(cpu_of_thread());
        }
        if self.at_end.is_none() && moments.end <= now {
            self.at_end = Some(cpu_of_thread());
        }
    }

    pub(crate) fn taken(&self) -> Duration {
        let end = self.at_end.unwrap_or_else(cpu_of_thread);
        self.at_begin.map_or(Duration::ZERO, |begin| end.saturating_sub(begin))
    }
}

pub(crate) fn cpu_of_thread() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::try_from(time).expect("CPU time is not negative")
}
