//! Workers that compete for the runs of a session. Each writes what its run allows, is silent at
//! times, and takes over from others. At the end each reads the whole session: every answer must be
//! of one worker, complete, and in order.
//!
//! In every second session they write as one producer of a stream instead. Its epochs take the
//! place of runs.

use std::collections::BTreeMap;

use model::api::{Event, EventsPage, Reply};
use model::cluster::MemberId;
use model::command::{Append, Create, Dedupe, Principal, Producer};
use model::error::{CarriedOut, Code, Refusal};
use model::ids::{Seq, SessionId};
use model::request::{Query, Request};
use model::run::{
    AppendWith, Appends, ChangeRun, EndRun, Line, Lines, RunChange, RunId, RunReply, RunStatus,
    StartRun,
};
use model::stream::{JSON, StreamAppend, StreamOutcome, Turn};

use crate::base::count::Reached;
use crate::base::dice::{Concern, Dice};
use crate::base::queue::{MILLI, SECOND};
use crate::clients::client::Move;
use crate::clients::ground::Ground;

/// The number of the first of these clients, far above those of the others.
pub(crate) const FIRST: usize = 1 << 33;
/// What the names of their sessions begin with.
pub(crate) const NAME: &str = "answers-";
/// Workers of one session.
const PER_SESSION: usize = 2;
/// The most events of one run.
const EVENTS_MAX: u64 = 20;
const PRODUCER: &str = "worker";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Create,
    Begin,
    Write,
    End,
    /// Reads the session from this event on.
    Read(Seq),
    Done,
}

#[derive(Debug)]
pub(crate) struct Worker {
    place: usize,
    session: SessionId,
    dice: Dice,
    node: usize,
    nodes: usize,
    /// Identifies the current request.
    number: u64,
    waits: bool,
    step: Step,
    /// Whether an earlier attempt of this step may have been carried out.
    is_unsure: bool,
    run: RunId,
    /// Tells the session which attempts to begin a run belong together.
    key: u64,
    /// Events of the present run, and those that it shall have.
    written: u64,
    wanted: u64,
    /// Whether the run is written as a stream, which is sent anew from its first line at times.
    is_stream: bool,
    /// Whether epochs of a producer take the place of runs.
    has_epochs: bool,
    /// The latest epoch that the session is known to have.
    epoch: u64,
    /// The events of each run that were acknowledged.
    acknowledged: BTreeMap<RunId, u64>,
    /// What the session has, as far as it was read.
    log: Log,
    /// What no correct server would have answered.
    pub(crate) wrong: Vec<String>,
}

/// The runs of a session, in the order of its log.
#[derive(Debug, Default)]
struct Log {
    active: Option<RunId>,
    /// The events of each run.
    events: BTreeMap<RunId, u64>,
}

impl Worker {
    pub(crate) fn new(place: usize, seed: u64, nodes: usize) -> Worker {
        let mut dice = Dice::new(seed, Concern::Worker(place));
        let session = SessionId::new(format!("{NAME}{}", place / PER_SESSION));
        Worker {
            place,
            session: session.expect("a name"),
            node: dice.index(nodes),
            dice,
            nodes,
            number: 0,
            waits: false,
            step: Step::Create,
            is_unsure: false,
            run: RunId(0),
            key: 0,
            written: 0,
            wanted: 0,
            is_stream: false,
            has_epochs: (place / PER_SESSION) % 2 == 1,
            epoch: 0,
            acknowledged: BTreeMap::new(),
            log: Log::default(),
            wrong: Vec::new(),
        }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.step == Step::Done
    }

    /// Starts the next request.
    pub(crate) fn wake(&mut self, ground: &Ground) -> Vec<Move> {
        if self.waits || self.is_done() {
            return Vec::new();
        }
        if ground.hushed {
            return vec![Move::Wake { after: 20 * MILLI }];
        }
        if self.step == Step::Begin && ground.stopped && !self.is_unsure {
            self.go_on(Step::Read(Seq(0)));
        }
        if self.step == Step::Begin && self.has_epochs {
            self.begin_epoch();
        }
        if self.step == Step::Write && !self.is_unsure {
            if self.wanted <= self.written || ground.stopped {
                if self.has_epochs {
                    self.go_on(Step::Begin);
                    return vec![Move::Wake { after: self.dice.between(1, SECOND) }];
                }
                self.go_on(Step::End);
            } else if self.dice.permille(30) {
                // Long enough for the run to be lost.
                return vec![Move::Wake { after: self.dice.between(1, 4) * SECOND }];
            }
        }
        self.number += 1;
        self.waits = true;
        vec![self.ask(0)]
    }

    /// Takes the next epoch that no other worker takes.
    fn begin_epoch(&mut self) {
        let own = (self.place % PER_SESSION) as u64;
        let round = self.epoch / PER_SESSION as u64 + 1;
        self.epoch = round * PER_SESSION as u64 + own;
        self.run = RunId(self.epoch);
        (self.written, self.wanted) = (0, 1 + self.dice.below(EVENTS_MAX));
        self.go_on(Step::Write);
    }

    fn ask(&mut self, after: u64) -> Move {
        Move::Request { after, node: self.node, number: self.number, request: self.request() }
    }

    fn request(&mut self) -> Request {
        let session = self.session.clone();
        let change = |change| ChangeRun { session: session.clone(), change, by: None, at: 0 };
        match self.step {
            Step::Create => Create {
                session,
                title: None,
                metadata: "{}".into(),
                creator: Principal::service(),
                at: 0,
            }
            .into(),
            Step::Begin => {
                // A session does not remember all runs, so each attempt has another number.
                self.run = RunId(((self.place as u64 + 1) << 32) + self.number);
                if !self.is_unsure {
                    self.key = self.number;
                    (self.written, self.wanted) = (0, 1 + self.dice.below(EVENTS_MAX));
                    self.is_stream = self.dice.permille(500);
                }
                let start = StartRun {
                    run: self.run,
                    worker: Some(format!("\"{}\"", self.place).into()),
                    ttl_seconds: 1,
                    key: Some(format!("{}-{}", self.place, self.key).into()),
                    takes_over: self.dice.permille(200),
                    on_lost: None,
                };
                change(RunChange::Start(start)).into()
            }
            Step::Write if self.has_epochs => self.write_message(),
            Step::Write => self.write(),
            Step::End => {
                let (run, status, reason) = (self.run, RunStatus::Done, None);
                change(RunChange::End(EndRun { run, status, reason })).into()
            }
            Step::Read(cursor) => {
                Query::Events(EventsPage { session, cursor, limit: 1_000 }).into()
            }
            Step::Done => Query::Session(session).into(),
        }
    }

    fn fragment(&self, number: u64) -> Box<str> {
        let run = self.run;
        let payload = format!("{{\"run\":{run},\"worker\":{},\"number\":{number}}}", self.place);
        format!("\"type\":\"t\",\"payload\":{payload}").into()
    }

    fn write_message(&self) -> Request {
        let (epoch, number) = (self.run.0, self.written);
        let append = StreamAppend {
            session: self.session.clone(),
            content_type: Some(JSON.into()),
            messages: vec![self.fragment(number + 1)],
            common: "\"refs\":{}".into(),
            producer: Some(Turn { id: PRODUCER.into(), epoch, number }),
            stream_seq: None,
            number: [0; 16],
            at: 0,
        };
        let events = Appends::Stream(append);
        AppendWith { events, run: None, closes: false, epoch: 0 }.into()
    }

    fn write(&mut self) -> Request {
        let (session, next) = (self.session.clone(), self.written + 1);
        let fingerprint = |number: u64| u128::from(number).to_le_bytes();
        let events = if self.is_stream {
            let first = if self.dice.permille(300) { 1 } else { next };
            let line = |number| Line {
                fragment: (*self.fragment(number)).into(),
                fingerprint: fingerprint(number),
            };
            let lines = (first..=next).map(line).collect();
            let producer = Some(PRODUCER.into());
            Appends::Lines(Lines { session, producer, first, lines, number: [0; 16], at: 0 })
        } else {
            Appends::One(Append {
                session,
                fragment: (*self.fragment(next)).into(),
                dedupe: Dedupe::Producer(Producer { id: PRODUCER.into(), seq: next }),
                expected_seq: None,
                fingerprint: fingerprint(next),
                at: 0,
            })
        };
        AppendWith { events, run: Some(self.run), closes: false, epoch: 0 }.into()
    }

    /// Takes the answer to a request.
    pub(crate) fn answer(&mut self, number: u64, reply: Reply, ground: &mut Ground) -> Vec<Move> {
        if number != self.number || !self.waits {
            return Vec::new();
        }
        let refusal = match reply {
            Reply::NotLeader { leader } => return self.go_elsewhere(leader, ground),
            Reply::Refused(refusal) => refusal,
            reply => {
                self.take(reply, ground);
                return self.rest();
            }
        };
        match (self.step, refusal.code) {
            (Step::Create, Code::SessionExists) => self.go_on(Step::Begin),
            // Another worker has taken over, or this one was silent.
            (Step::Write, Code::RunEnded) => self.go_on(Step::Begin),
            _ => {
                match refusal.code.carried_out() {
                    CarriedOut::Unknown => self.is_unsure = true,
                    CarriedOut::No => self.note_refusal(&refusal),
                }
                self.node = self.dice.index(self.nodes);
            }
        }
        self.rest()
    }

    /// The node or the connection is gone. The request may have been carried out.
    pub(crate) fn cut_off(&mut self, number: u64) -> Vec<Move> {
        if number != self.number || !self.waits {
            return Vec::new();
        }
        self.is_unsure = true;
        self.node = self.dice.index(self.nodes);
        self.rest()
    }

    fn go_elsewhere(&mut self, leader: Option<MemberId>, ground: &Ground) -> Vec<Move> {
        let hint = leader.and_then(|leader| ground.node_of(leader));
        let after = if hint.is_some() { 0 } else { self.dice.between(10, 60) * MILLI };
        self.node = hint.unwrap_or_else(|| self.dice.index(self.nodes));
        vec![self.ask(after)]
    }

    fn rest(&mut self) -> Vec<Move> {
        self.waits = false;
        vec![Move::Wake { after: self.dice.between(1, 60 * MILLI) }]
    }

    fn go_on(&mut self, step: Step) {
        (self.step, self.is_unsure) = (step, false);
    }

    fn fault(&mut self, what: &str) {
        let text = format!("{}, worker {}, run {}: {what}", self.session, self.place, self.run);
        if self.wrong.len() < 5 {
            self.wrong.push(text);
        }
    }

    fn note_refusal(&mut self, refusal: &Refusal) {
        let may_pass = matches!(
            refusal.code,
            Code::EventStoreBackpressure | Code::RaftUnavailable | Code::ArchiveReadUnavailable
        );
        if !may_pass {
            self.fault(&format!("{:?} refused with {:?}", self.step, refusal.code));
        }
    }

    fn take(&mut self, reply: Reply, ground: &mut Ground) {
        match (self.step, reply) {
            (Step::Create, Reply::Session(_)) => self.go_on(Step::Begin),
            (Step::Begin, Reply::Run(reply)) => match *reply {
                RunReply::Started(run) if run.run == self.run => {
                    ground.counters.reach(Reached::RunBegun);
                    self.go_on(Step::Write);
                }
                // An earlier attempt had begun it.
                RunReply::Known(run) => {
                    self.run = run.run;
                    self.go_on(Step::Write);
                }
                // If an earlier attempt had begun it, it has ended since.
                RunReply::Busy(_) => self.go_on(Step::Begin),
                reply => self.fault(&format!("{reply:?}")),
            },
            (Step::Write, Reply::Appended(_)) => self.has_written(),
            (Step::Write, Reply::Lines(reply)) => {
                if reply.count != self.written + 1 {
                    self.fault(&format!("{reply:?}, and {} were written", self.written));
                }
                self.has_written();
            }
            (Step::Write, Reply::Stream(reply)) => match reply.outcome {
                StreamOutcome::Taken => self.has_written(),
                StreamOutcome::Repeated if self.is_unsure => self.has_written(),
                // Another worker has begun a later epoch.
                StreamOutcome::Fenced if self.run.0 < reply.epoch => {
                    self.epoch = reply.epoch;
                    self.go_on(Step::Begin);
                }
                outcome => self.fault(&format!("{outcome:?} for message {}", self.written)),
            },
            (Step::End, Reply::Run(reply)) => match *reply {
                RunReply::Ended(run, RunStatus::Done | RunStatus::Lost) if run == self.run => {
                    self.go_on(Step::Begin);
                }
                RunReply::Over => self.go_on(Step::Begin),
                reply => self.fault(&format!("{reply:?}")),
            },
            (Step::Read(cursor), Reply::Events { events, last_seq }) => {
                events.iter().for_each(|event| self.read(event, ground));
                let read = events.last().map_or(cursor, |event| event.seq);
                if read < last_seq {
                    return self.go_on(Step::Read(read));
                }
                self.compare();
                self.go_on(Step::Done);
            }
            (_, reply) => {
                let text: String = format!("{reply:?}").chars().take(300).collect();
                self.fault(&text);
            }
        }
    }

    fn has_written(&mut self) {
        self.written += 1;
        self.acknowledged.insert(self.run, self.written);
        self.go_on(Step::Write);
    }

    /// Takes the next event of the session.
    fn read(&mut self, event: &Event, ground: &mut Ground) {
        let text = String::from_utf8_lossy(&event.json).into_owned();
        let Some(run) = number(&text, "\"run\":").map(RunId) else {
            return self.fault(&format!("an event without a run: {text}"));
        };
        let active = self.log.active;
        if self.has_epochs {
            if active.is_some_and(|active| run < active) {
                self.fault(&format!("event {} is of an epoch before {active:?}", event.seq));
            }
            self.log.active = Some(run);
        }
        let active = self.log.active;
        if text.contains("\"type\":\"run.started\"") {
            if active.is_some() || self.log.events.insert(run, 0).is_some() {
                self.fault(&format!("event {} begins a run while {active:?} is active", event.seq));
            }
            self.log.active = Some(run);
            return;
        }
        if active != Some(run) {
            self.fault(&format!("event {} is of {run}, and {active:?} is active", event.seq));
        }
        if text.contains("\"type\":\"run.ended\"") {
            if text.contains("\"status\":\"lost\"") {
                ground.counters.reach(Reached::RunLost);
            }
            self.log.active = None;
            return;
        }
        let count = self.log.events.entry(run).or_default();
        *count += 1;
        if number(&text, "\"number\":") != Some(*count) {
            let text = format!("event {} is not number {count} of its run", event.seq);
            self.fault(&text);
        }
    }

    /// Compares the session with what was acknowledged to this worker.
    fn compare(&mut self) {
        let lost = |(run, count): (&RunId, &u64)| {
            let there = self.log.events.get(run).copied().unwrap_or(0);
            (there < *count).then(|| format!("{there} of {count} events of run {run} are there"))
        };
        let lost: Vec<String> = self.acknowledged.iter().filter_map(lost).collect();
        lost.iter().for_each(|text| self.fault(text));
    }
}

/// The number behind a name in a JSON text.
fn number(text: &str, name: &str) -> Option<u64> {
    let behind = &text[text.find(name)? + name.len()..];
    let end = behind.find(|character: char| !character.is_ascii_digit())?;
    behind[..end].parse().ok()
}
