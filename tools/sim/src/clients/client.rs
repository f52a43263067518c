//! One simulated client. It connects to any node, follows hints to other nodes, retries what is
//! safe to retry, and records its requests and their answers.

use histories::history::{AttemptOutcome, Page, Read, Stored, stored};
use model::api::{Appended, BlocksPage, EventsPage, Place, Reply, TailOpen, Visibility};
use model::cluster::MemberId;
use model::error::{CarriedOut, Code, Refusal};
use model::ids::Seq;
use model::limits::BLOCKS_PER_REPLY;
use model::request::{Query, Request};

use crate::base::count::Reached;
use crate::base::dice::Dice;
use crate::base::queue::{MILLI, SECOND, Time};
use crate::checkers::admin::Change;
use crate::clients::blocks;
use crate::clients::ground::Ground;

/// The behaviour of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// Appends with `producer_seq`, and retries until it gets an answer.
    Producer,
    /// Appends with a new idempotency key each time, and retries.
    Keyed,
    /// Appends without anything by which a retry could be recognized, so it does not retry.
    Plain,
    /// Appends with `expected_seq`. Most of its appends have a key, and are retried.
    Careful,
    /// Reads sessions and pages of events.
    Reader,
    /// Tails a session.
    Tailer,
    /// Changes, archives and lists sessions.
    Librarian,
}

/// What the world must do for a client.
#[derive(Debug)]
pub(crate) enum Move {
    /// Wake it after this many microseconds.
    Wake { after: u64 },
    /// Tell it that a call has timed out.
    Timeout { after: u64, number: u64 },
    /// Deliver a request to a node.
    Request { after: u64, node: usize, number: u64, request: Request },
    /// Open a tail at a node.
    Follow { after: u64, node: usize, number: u64, open: TailOpen },
    /// Report to the node that bytes of a tail were written.
    Credit { after: u64, number: u64, bytes: u64 },
    /// Close a tail.
    HangUp { number: u64 },
}

/// The kind of a request.
#[derive(Debug, Clone)]
pub(crate) enum What {
    Create,
    /// Append the event at this index of the history.
    Append {
        place: usize,
    },
    Get,
    /// Get events after a cursor.
    Page {
        cursor: u64,
    },
    /// Get the stored blocks at a place.
    Blocks {
        place: Place,
    },
    /// Change title and metadata; the index of the patch in the history.
    Patch {
        place: usize,
    },
    /// Set or clear the `archived` flag of a session.
    Archive {
        archived: bool,
    },
    /// List the sessions of a shard.
    List {
        visibility: Visibility,
    },
}

#[derive(Debug)]
struct Call {
    what: What,
    request: Request,
    start: Time,
    deadline: Time,
    /// The node that may have received the request.
    asked: Option<usize>,
}

#[derive(Debug)]
pub(crate) struct Client {
    id: u32,
    role: Role,
    pub(crate) session: usize,
    pub(crate) dice: Dice,
    /// The node that it is connected to.
    pub(crate) node: usize,
    pub(crate) nodes: usize,
    think_max: u64,
    padding_max: u64,
    /// Identifies the current call or tail. Answers to earlier ones are dropped.
    pub(crate) number: u64,
    call: Option<Call>,
    /// When the previous call began, if it has read the session's row. A page continues that read.
    read_began: Option<Time>,
    /// An append with an unknown outcome, to be retried.
    unresolved: Option<usize>,
    /// Whether its last append has an idempotency key.
    has_key: bool,
    /// The `producer_seq` of its last append.
    count: u64,
    /// The index of its subscription; `None` while it has none.
    pub(crate) stream: Option<usize>,
    pub(crate) cursor: u64,
    /// The time of the last request that succeeded.
    worked: Time,
}

impl Client {
    pub(crate) fn new(
        id: usize,
        role: Role,
        (session, node, nodes): (usize, usize, usize),
        (think_max, padding_max): (u64, u64),
        dice: Dice,
    ) -> Client {
        Client {
            id: u32::try_from(id).expect("clients are few"),
            role,
            session,
            dice,
            node,
            nodes,
            think_max,
            padding_max,
            number: 0,
            call: None,
            read_began: None,
            unresolved: None,
            has_key: false,
            count: 0,
            stream: None,
            cursor: 0,
            worked: Time(0),
        }
    }

    /// Whether it waits for nothing and knows the outcome of all its requests.
    pub(crate) fn is_done(&self) -> bool {
        self.call.is_none() && self.unresolved.is_none()
    }

    /// Whether the client is served since `since`: a later request has succeeded, or its tail has
    /// reached the given heads of the sessions.
    pub(crate) fn works(&self, since: Time, heads: &[u64]) -> bool {
        match self.role {
            Role::Tailer => self.stream.is_some() && heads[self.session] <= self.cursor,
            _ => since <= self.worked,
        }
    }

    /// Whether this is the only client that changes `archived` flags.
    pub(crate) fn is_archivist(&self, ground: &Ground) -> bool {
        self.id as usize == ground.archivist
    }

    pub(crate) fn is_tailer(&self) -> bool {
        self.role == Role::Tailer
    }

    /// Describes the client and its current call, for a report.
    pub(crate) fn describe(&self) -> String {
        let Client { id, role, session, node, cursor, number, .. } = self;
        let what = self.call.as_ref().map(|call| (&call.what, call.start, call.asked));
        format!(
            "client {id} ({role:?}) of session {session} at node {node}: call {number} {what:?}, \
             unresolved {:?}, cursor {cursor}, worked {}",
            self.unresolved, self.worked
        )
    }

    /// Lets the client start its next request.
    pub(crate) fn wake(&mut self, ground: &mut Ground, now: Time) -> Vec<Move> {
        if self.call.is_some() {
            return Vec::new();
        }
        if self.role == Role::Tailer {
            return self.follow(ground);
        }
        let Some(what) = self.choose(ground) else {
            let wake = Move::Wake { after: 20 * MILLI };
            return if ground.stopped { Vec::new() } else { vec![wake] };
        };
        let mut request: Request = match &what {
            What::Create => ground.create(self.session, now).into(),
            What::Append { place } => {
                ground.attempt(self.session, *place, self.has_key, now).into()
            }
            What::Get => Query::Session(ground.names[self.session].clone()).into(),
            What::Page { cursor } => Query::Events(EventsPage {
                session: ground.names[self.session].clone(),
                cursor: Seq(*cursor),
                limit: 50,
            })
            .into(),
            What::Blocks { place } => Query::Blocks(BlocksPage {
                session: ground.names[self.session].clone(),
                place: *place,
                limit: if self.number.is_multiple_of(8) { BLOCKS_PER_REPLY } else { 2 },
            })
            .into(),
            admin => self.admin_request(admin, ground, now),
        };
        let is_page = matches!(what, What::Page { .. } | What::Blocks { .. });
        let read_began = self.read_began.take().filter(|_| is_page);
        request.is_confirmed = read_began.is_some();
        let start = read_began.unwrap_or(now);
        let timeout = self.timeout();
        self.number += 1;
        let (number, node) = (self.number, self.node);
        let deadline = now + timeout;
        let asked = Some(node);
        self.call = Some(Call { what, request: request.clone(), start, deadline, asked });
        vec![
            Move::Request { after: 0, node, number, request },
            Move::Timeout { after: timeout, number },
        ]
    }

    fn timeout(&mut self) -> u64 {
        match self.dice.below(10) {
            0 => self.dice.between(5 * MILLI, 100 * MILLI),
            1..=4 => SECOND,
            _ => 3 * SECOND,
        }
    }

    fn choose(&mut self, ground: &mut Ground) -> Option<What> {
        if ground.hushed {
            return None;
        }
        if let Some(place) = self.unresolved {
            return Some(What::Append { place });
        }
        if ground.stopped {
            return None;
        }
        let owns = self.id as usize == self.session;
        if !ground.is_created(self.session) {
            if owns {
                return Some(What::Create);
            }
            if !self.dice.permille(50) {
                return None;
            }
        }
        if self.role == Role::Librarian {
            return self.administer(ground);
        }
        let reads = self.role == Role::Reader || self.dice.permille(100);
        if reads && self.dice.permille(500) {
            return Some(What::Get);
        }
        if reads {
            let head = ground.heads[self.session];
            let near = head.saturating_sub(self.dice.below(20));
            let far = self.dice.below(head + 1);
            let cursor = self.dice.pick(&[near, far]);
            return Some(match self.number % 7 {
                0 => What::Blocks { place: Place::After(Seq(cursor)) },
                1 => What::Blocks { place: Place::Before(Seq(cursor + 1)) },
                2 => What::Blocks { place: Place::Newest },
                _ => What::Page { cursor },
            });
        }
        // An append that expects a future seq can be stored even after its retry has conflicted.
        // The window of keys could not count that.
        let is_ahead = self.role == Role::Careful && self.dice.permille(100);
        self.has_key = matches!(self.role, Role::Keyed | Role::Careful) && !is_ahead;
        if self.has_key && !ground.keys[self.session].has_room() {
            return None;
        }
        let place = self.want(ground, is_ahead);
        if self.has_key {
            ground.keys[self.session].take(place);
        }
        Some(What::Append { place })
    }

    fn want(&mut self, ground: &mut Ground, is_ahead: bool) -> usize {
        let padding = self.dice.below(self.padding_max + 1);
        let padding = usize::try_from(padding).expect("events are small");
        let producer = (self.role == Role::Producer).then(|| {
            self.count += 1;
            (self.id, self.count)
        });
        let expected =
            (self.role == Role::Careful).then(|| ground.heads[self.session] + u64::from(is_ahead));
        ground.want(self.session, padding, producer, expected)
    }

    /// Handles the answer to a call.
    pub(crate) fn answer(
        &mut self,
        number: u64,
        reply: Reply,
        ground: &mut Ground,
        now: Time,
    ) -> Vec<Move> {
        if number != self.number {
            return Vec::new();
        }
        let Some(call) = self.call.take() else { return Vec::new() };
        match reply {
            Reply::NotLeader { leader } => self.go_elsewhere(call, leader, ground, now),
            reply => self.record(&call, reply, ground, now),
        }
    }

    /// Retries a request at another node, since this one did not carry it out.
    fn go_elsewhere(
        &mut self,
        mut call: Call,
        leader: Option<MemberId>,
        ground: &mut Ground,
        now: Time,
    ) -> Vec<Move> {
        ground.counters.reach(Reached::ElsewhereHint);
        let hint = leader.and_then(|leader| ground.node_of(leader));
        let after = if hint.is_some() { 0 } else { self.dice.between(10, 60) * MILLI };
        let node = hint.unwrap_or_else(|| self.dice.index(self.nodes));
        if call.deadline <= now + after {
            call.asked = None;
            return self.give_up(&call, ground, now);
        }
        call.asked = Some(node);
        let moves =
            vec![Move::Request { after, node, number: self.number, request: call.request.clone() }];
        self.call = Some(call);
        moves
    }

    fn record(&mut self, call: &Call, reply: Reply, ground: &mut Ground, now: Time) -> Vec<Move> {
        let times = (call.start, now);
        if let (What::Create | What::Get, Reply::Session(row)) = (&call.what, &reply) {
            let tells = self.is_archivist(ground);
            let admin = &mut ground.admins[self.session];
            admin.show(row, times, false);
            if tells && !admin.agrees(row) {
                let (known, history) = (admin.archived, &mut ground.histories[self.session]);
                history.wrong.push(format!("{known:?} was archived, {} is", row.hidden));
            }
        }
        let history = &mut ground.histories[self.session];
        let read = |last_seq| Read { start: call.start, end: now, last_seq };
        let mut worked = true;
        match (&call.what, reply) {
            (What::Append { place }, reply) => {
                let outcome = self.outcome(call, &reply, ground);
                worked = matches!(
                    outcome,
                    AttemptOutcome::Acked { .. } | AttemptOutcome::Conflict { .. }
                );
                self.resolve(*place, outcome, ground, now);
            }
            (what @ (What::Patch { .. } | What::Archive { .. }), reply) => {
                worked = self.administered(what, call.start, &reply, ground, now);
            }
            (What::List { visibility }, Reply::Sessions { rows, .. }) => {
                self.listed(&rows, (*visibility, call.asked), ground, times);
            }
            (What::Create, Reply::Session(_)) => {
                history.created.get_or_insert(now);
            }
            (What::Create, Reply::Refused(refusal)) if refusal.code == Code::SessionExists => {
                history.created.get_or_insert(now);
            }
            (What::Get, Reply::Session(row)) => {
                self.read_began = Some(call.start);
                history.reads.push(read(Some(row.last_seq.0)));
                ground.saw_head(self.session, row.last_seq.0);
            }
            (What::Page { cursor }, Reply::Events { events, last_seq }) => {
                let events: Vec<Stored> =
                    events.iter().map(|event| stored(event.seq.0, &event.json)).collect();
                let (cursor, read) = (*cursor, read(Some(last_seq.0)));
                history.pages.push(Page { read, cursor, events });
                ground.saw_head(self.session, last_seq.0);
            }
            (What::Blocks { place }, Reply::Blocks { blocks, last_seq }) => {
                let read = read(Some(last_seq.0));
                match blocks::page(*place, blocks, read, &mut ground.counters) {
                    Ok(Some(page)) => history.pages.push(page),
                    Ok(None) => history.reads.push(read),
                    Err(what) => history.wrong.push(format!("blocks at {place:?}: {what}")),
                }
                ground.saw_head(self.session, last_seq.0);
            }
            (_, Reply::Refused(refusal)) if refusal.code == Code::SessionNotFound => {
                history.reads.push(read(None));
            }
            (_, reply) => {
                worked = false;
                self.refused(call, &reply, ground);
            }
        }
        if worked {
            self.worked = self.worked.max(call.start);
        }
        self.rest(ground)
    }

    fn refused(&self, call: &Call, reply: &Reply, ground: &mut Ground) {
        let Reply::Refused(refusal) = reply else {
            let text = format!("{:?} was answered with {reply:?}", call.what);
            return ground.histories[self.session].wrong.push(text);
        };
        match refusal.code {
            Code::EventStoreBackpressure => ground.counters.reach(Reached::RefusedBusy),
            Code::RaftTimeout | Code::RaftUnavailable | Code::ArchiveReadUnavailable => {}
            code => {
                let text = format!("{:?} was refused with {code:?}", call.what);
                ground.histories[self.session].wrong.push(text);
            }
        }
    }

    /// The outcome of an append, according to its answer.
    fn outcome(&self, call: &Call, reply: &Reply, ground: &mut Ground) -> AttemptOutcome {
        let history = &mut ground.histories[self.session];
        let refusal = match reply {
            Reply::Appended(Appended { seq, last_seq, deduped, .. }) => {
                if *deduped {
                    ground.counters.reach(match self.role {
                        Role::Careful => Reached::ConditionalRetry,
                        _ => Reached::DedupedRetry,
                    });
                }
                let (seq, last_seq) = (seq.0, last_seq.0);
                return AttemptOutcome::Acked { seq, last_seq, deduped: *deduped };
            }
            Reply::Refused(refusal) => refusal,
            other => {
                history.wrong.push(format!("an append was answered with {other:?}"));
                return AttemptOutcome::Unknown;
            }
        };
        match refusal.code {
            Code::ExpectedSeqConflict => {
                ground.counters.reach(Reached::ConflictAnswered);
                match current(refusal) {
                    Some(current) => AttemptOutcome::Conflict { current },
                    None => AttemptOutcome::Refused,
                }
            }
            Code::SessionNotFound => {
                if history.created.is_some_and(|created| created < call.start) {
                    history.wrong.push("an append found no session, though it is there".to_owned());
                }
                AttemptOutcome::Refused
            }
            Code::EventStoreBackpressure => {
                ground.counters.reach(Reached::RefusedBusy);
                AttemptOutcome::Refused
            }
            // The world has checked that the node's disk has a fault.
            _ if names_table(refusal) => AttemptOutcome::Refused,
            code => match code.carried_out() {
                CarriedOut::Unknown => AttemptOutcome::Unknown,
                CarriedOut::No => {
                    history.wrong.push(format!("an append was refused with {code:?}"));
                    AttemptOutcome::Refused
                }
            },
        }
    }

    /// Records the outcome of an attempt, and decides whether to retry.
    fn resolve(&mut self, place: usize, outcome: AttemptOutcome, ground: &mut Ground, now: Time) {
        let append = &mut ground.histories[self.session].appends[place];
        let attempt = append.attempts.last_mut().expect("it was tried");
        (attempt.end, attempt.outcome) = (now, outcome);
        let retries = self.role == Role::Producer || self.has_key;
        self.unresolved = None;
        match outcome {
            AttemptOutcome::Acked { last_seq, .. } => ground.saw_head(self.session, last_seq),
            AttemptOutcome::Conflict { current } => ground.saw_head(self.session, current),
            AttemptOutcome::Refused | AttemptOutcome::Unknown => {
                self.unresolved = retries.then_some(place);
                if outcome == AttemptOutcome::Unknown {
                    ground.counters.reach(Reached::UnknownOutcome);
                }
            }
        }
        if self.unresolved.is_none() {
            ground.keys[self.session].release(place);
        }
    }

    /// Handles the timeout of a call.
    pub(crate) fn time_out(&mut self, number: u64, ground: &mut Ground, now: Time) -> Vec<Move> {
        if number != self.number {
            return Vec::new();
        }
        if self.role == Role::Tailer {
            return match self.stream {
                Some(_) => Vec::new(),
                None => self.follow_again(),
            };
        }
        match self.call.take() {
            Some(call) => self.give_up(&call, ground, now),
            None => Vec::new(),
        }
    }

    /// Handles the loss of the connection of a call or tail.
    pub(crate) fn cut_off(&mut self, number: u64, ground: &mut Ground, now: Time) -> Vec<Move> {
        if number != self.number {
            return Vec::new();
        }
        if self.role == Role::Tailer {
            self.stream = None;
            return self.follow_again();
        }
        match self.call.take() {
            Some(call) => self.give_up(&call, ground, now),
            None => Vec::new(),
        }
    }

    /// Ends a call without an answer. If no node received the request, it was not carried out.
    fn give_up(&mut self, call: &Call, ground: &mut Ground, now: Time) -> Vec<Move> {
        let admin = &mut ground.admins[self.session];
        match (&call.what, call.asked) {
            (What::Patch { place }, None) => admin.patches[*place].change = Change::Refused,
            (What::Archive { .. }, Some(_)) => admin.unsure = true,
            _ => {}
        }
        if let What::Append { place } = call.what {
            let outcome = if call.asked.is_some() {
                AttemptOutcome::Unknown
            } else {
                AttemptOutcome::Refused
            };
            self.resolve(place, outcome, ground, now);
        }
        self.node = self.dice.index(self.nodes);
        self.rest(ground)
    }

    fn rest(&mut self, ground: &Ground) -> Vec<Move> {
        self.call = None;
        if self.dice.permille(50) {
            self.node = self.dice.index(self.nodes);
        }
        let think = if ground.stopped { 20 * MILLI } else { self.think_max };
        vec![Move::Wake { after: self.dice.between(1, think) }]
    }
}

/// The last seq that a conflict reports.
fn current(refusal: &Refusal) -> Option<u64> {
    refusal.message.rsplit(' ').next()?.parse().ok()
}

/// Whether a node has refused a request because it cannot read a table.
pub(crate) fn names_table(refusal: &Refusal) -> bool {
    refusal.code == Code::ArchiveReadUnavailable && refusal.message.contains(" of table-")
}
