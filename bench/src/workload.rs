//! The workloads of clients: creating sessions, appending to them.

use std::ops::Range;
use std::time::{Duration, Instant};

use crate::address::Address;
use crate::load::{self, Verdict, Workload};
use crate::load_result::{Failure, LoadResult};
use crate::options::{Api, Producer};
use crate::pace::{Pace, Plan};
use crate::request::prose::Prose;
use crate::request::{Target, Template, payload, seq_of};

/// The number of connections that create or fill sessions.
const FILLERS: usize = 64;
/// The timeout for creating data.
const FILL_TIMEOUT: Duration = Duration::from_secs(3600);

/// Each client appends to its sessions in turn, one request after the other.
#[derive(Debug)]
pub(crate) struct Appends {
    clients: Vec<Appender>,
    /// Whether no other client appends to the same sessions, so that every seq is predictable.
    alone: bool,
    /// Whether answers have a seq.
    has_seq: bool,
    /// Events in one append.
    batch: usize,
    /// Appends that are not started yet.
    left: u64,
    producer: Producer,
    /// The nodes that the clients are spread over, if any.
    nodes: Vec<Address>,
}

#[derive(Debug)]
struct Appender {
    template: Template,
    prose: Prose,
    /// Its sessions, and the seq of its next event in each.
    sessions: Vec<(usize, u64)>,
    /// The index of the current or next one.
    turn: usize,
    /// Whether an append was started and is not complete.
    pending: bool,
}

impl Appends {
    /// Divides `sessions` among `clients`, of which this workload has those in `own`. With fewer
    /// sessions than clients, several clients share one. A message has as much text as the payload.
    pub(crate) fn new(
        target: &Target,
        clients: usize,
        own: Range<usize>,
        sessions: usize,
        payload: &str,
        batch: usize,
        producer: Producer,
    ) -> Appends {
        assert!(0 < sessions && own.end <= clients);
        let template = |client: usize| match target.api {
            Api::Sessions if producer == Producer::Without => {
                Template::plain_append(target, payload, batch)
            }
            Api::Sessions => {
                Template::append(target, &format!("bench-{client:08}"), payload, batch)
            }
            Api::Streams => Template::stream(target, payload, batch),
            Api::Contexts | Api::ContextsCounted | Api::Conversations => {
                Template::message(target, payload.len())
            }
        };
        let appender = |client: usize| Appender {
            template: template(client),
            prose: Prose::of_writer(client),
            sessions: if sessions < clients {
                vec![(client % sessions, 1)]
            } else {
                (client..sessions).step_by(clients).map(|session| (session, 1)).collect()
            },
            turn: 0,
            pending: false,
        };
        let alone = clients <= sessions;
        let has_seq = Template::is_answered_with_seq(target);
        Appends {
            clients: own.map(appender).collect(),
            alone,
            has_seq,
            batch,
            left: u64::MAX,
            producer,
            nodes: Vec::new(),
        }
    }

    /// The same, limited to this many appends.
    pub(crate) fn limited(self, appends: u64) -> Appends {
        Appends { left: appends, ..self }
    }

    pub(crate) fn spread_over(self, nodes: Vec<Address>) -> Appends {
        Appends { nodes, ..self }
    }

    /// The length of a request in bytes.
    pub(crate) fn request_bytes(&self) -> usize {
        self.clients.first().map_or(0, |client| client.template.bytes())
    }
}

impl Workload for Appends {
    fn next(&mut self, client: usize, _at: Instant, request: &mut Vec<u8>) -> bool {
        let appender = &mut self.clients[client];
        let is_new = !appender.pending;
        if is_new {
            let Some(left) = self.left.checked_sub(1) else { return false };
            self.left = left;
            appender.pending = true;
        }
        let (session, seq) = appender.sessions[appender.turn];
        appender.template.write(request, session, seq);
        if is_new {
            appender.prose.renew(request);
        }
        true
    }

    fn node(&self, client: usize) -> Option<Address> {
        client.checked_rem(self.nodes.len()).map(|node| self.nodes[node])
    }

    fn answered(&mut self, client: usize, status: u16, body: &[u8]) -> Verdict {
        // A stream answers with nothing.
        let verdict = if self.has_seq { Verdict::of(status) } else { Verdict::of_stream(status) };
        if verdict != Verdict::Done {
            return verdict;
        }
        let appender = &mut self.clients[client];
        appender.pending = false;
        let (_, seq) = &mut appender.sessions[appender.turn];
        let expected = *seq;
        *seq += self.batch as u64;
        appender.turn = (appender.turn + 1) % appender.sessions.len();
        match seq_of(body) {
            None if !self.has_seq => Verdict::Done,
            Some(seq) if !self.alone || seq == expected => Verdict::Done,
            // A retry without a producer can append its events twice.
            Some(seq) if self.producer == Producer::Without && expected < seq => Verdict::Done,
            _ => Verdict::Wrong,
        }
    }
}

/// Lists sessions continuously.
#[derive(Debug)]
pub(crate) struct Lists(pub(crate) Vec<u8>);

impl Workload for Lists {
    fn next(&mut self, _client: usize, _at: Instant, request: &mut Vec<u8>) -> bool {
        request.clone_from(&self.0);
        true
    }

    fn answered(&mut self, _client: usize, status: u16, _body: &[u8]) -> Verdict {
        if status == 200 { Verdict::Done } else { Verdict::of(status) }
    }
}

/// Sends one request for each session; each client takes the next one.
struct OnceEach<'a> {
    /// The request for one.
    request: &'a (dyn Fn(usize) -> Vec<u8> + Sync),
    next: usize,
    sessions: usize,
    /// The session that each client is asking about.
    under_way: Vec<Option<usize>>,
}

impl Workload for OnceEach<'_> {
    fn next(&mut self, client: usize, _at: Instant, request: &mut Vec<u8>) -> bool {
        let number = match self.under_way[client] {
            Some(number) => number,
            None if self.next == self.sessions => return false,
            None => {
                self.next += 1;
                self.next - 1
            }
        };
        self.under_way[client] = Some(number);
        *request = (self.request)(number);
        true
    }

    fn answered(&mut self, client: usize, status: u16, _body: &[u8]) -> Verdict {
        // A conflict means that the session was created and the first response was lost; contexts
        // are created with PUT.
        let verdict = if matches!(status, 200 | 409) { Verdict::Done } else { Verdict::of(status) };
        if verdict == Verdict::Done {
            self.under_way[client] = None;
        }
        verdict
    }
}

/// Creates the sessions `[0, sessions)` as fast as possible.
///
/// # Errors
/// If the run fails, or the server refuses requests.
pub(crate) fn create_sessions(target: &Target, sessions: usize) -> Result<(), String> {
    once_each(target, sessions, &|number| target.create(number))
}

/// Creates sessions that lists can find by their users, of whom there are so many.
///
/// # Errors
/// Those of [`create_sessions`].
pub(crate) fn create_for_users(
    target: &Target,
    sessions: usize,
    users: usize,
) -> Result<(), String> {
    once_each(target, sessions, &|number| target.create_for_user(number, users))
}

/// Deletes the sessions `[0, sessions)` as fast as possible.
///
/// # Errors
/// Those of [`create_sessions`].
pub(crate) fn delete_sessions(target: &Target, sessions: usize) -> Result<(), String> {
    let request =
        |number| target.request(&format!("DELETE /v1/sessions/{}", target.session(number)), "");
    once_each(target, sessions, &request)
}

pub(crate) fn once_each(
    target: &Target,
    sessions: usize,
    request: &(dyn Fn(usize) -> Vec<u8> + Sync),
) -> Result<(), String> {
    if sessions == 0 {
        return Ok(());
    }
    let clients = FILLERS.min(sessions);
    let work = OnceEach { request, next: 0, sessions, under_way: vec![None; clients] };
    let outcome = exhaust(target, clients, work)?;
    if outcome.done_ever == sessions as u64 {
        return Ok(());
    }
    let refused = refusals(&outcome);
    Err(format!("{} of {sessions} requests for sessions succeeded; {refused}", outcome.done_ever))
}

/// Appends `events` events to the sessions `[0, sessions)` as fast as possible.
///
/// # Errors
/// If the run fails, or the server refuses requests.
pub(crate) fn append_events(
    target: &Target,
    sessions: usize,
    events: u64,
    payload_bytes: usize,
) -> Result<(), String> {
    let payload = payload(payload_bytes)?;
    let appends = Appends::new(target, FILLERS, 0..FILLERS, sessions, &payload, 1, Producer::With)
        .limited(events);
    let outcome = exhaust(target, FILLERS, appends)?;
    if outcome.done_ever == events {
        return Ok(());
    }
    let refused = refusals(&outcome);
    Err(format!("{} of {events} events were appended; {refused}", outcome.done_ever))
}

/// Runs a workload until it is complete.
pub(crate) fn exhaust(
    target: &Target,
    clients: usize,
    work: impl Workload,
) -> Result<LoadResult, String> {
    let plan = Plan {
        address: target.address,
        pace: Pace::Closed,
        warmup: Duration::ZERO,
        measured: FILL_TIMEOUT,
        drain: Duration::ZERO,
    };
    let ran = load::run(&plan, vec![(clients, work)], &mut || {});
    ran.map(|(outcome, _)| outcome).map_err(|failure: Failure| failure.to_string())
}

/// The refused requests as text.
pub(crate) fn refusals(outcome: &LoadResult) -> String {
    let parts: Vec<String> =
        outcome.refused.iter().map(|(status, count)| format!("{count} with {status}")).collect();
    if parts.is_empty() {
        "none refused".to_owned()
    } else {
        format!("refused {}", parts.join(", "))
    }
}
