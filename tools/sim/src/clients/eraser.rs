//! Clients that fill sessions, delete them and create them anew under the same ids. Nothing of a
//! deleted session may ever be shown again.

use histories::dice::noise;
use model::api::{Event, EventsPage, Reply, SessionRow};
use model::cluster::MemberId;
use model::command::legacy::PatchExpiry;
use model::command::{Append, Command, Create, Dedupe, Patch, Principal, Producer, TitleChange};
use model::ending::{Close, Delete};
use model::error::{CarriedOut, Code, Refusal};
use model::expiry::Expiry;
use model::ids::{Seq, SessionId};
use model::request::{Query, Request};
use model::run::{AppendWith, Appends};

use crate::base::count::Reached;
use crate::base::dice::{Concern, Dice};
use crate::base::marks::{MARK, NAME};
use crate::base::queue::MILLI;
use crate::clients::client::Move;
use crate::clients::ground::Ground;

/// The number of the first of these clients, far above those of the others.
pub(crate) const FIRST: usize = 1 << 32;
/// The most events of one session.
const EVENTS_MAX: u64 = 40;
/// How often an expiring session is looked at before it is deleted instead.
const LOOKS_MAX: u32 = 300;
const PRODUCER: &str = "eraser";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Create,
    Append,
    Close,
    Read,
    Delete,
    /// Makes sure that the session is gone.
    Look,
    /// The run ends, and the last session is deleted.
    Done,
}

#[derive(Debug)]
pub(crate) struct Eraser {
    place: usize,
    pub(crate) session: SessionId,
    dice: Dice,
    node: usize,
    nodes: usize,
    /// Identifies the current request.
    number: u64,
    waits: bool,
    step: Step,
    /// Whether an earlier attempt of this step may have been carried out.
    is_unsure: bool,
    /// Sessions that it created.
    pub(crate) lives: u64,
    /// Events of the present session, and those that it shall have.
    appended: u64,
    wanted: u64,
    padding: usize,
    may_expire: bool,
    /// Whether the present session is to expire instead of being deleted, and how often it was
    /// looked at since.
    expires: Option<u32>,
    /// Whether an expired session may still be there.
    has_expired: bool,
    /// What no correct server would have answered.
    pub(crate) wrong: Vec<String>,
}

impl Eraser {
    /// `may_expire` is set if some of its sessions expire.
    pub(crate) fn new(place: usize, seed: u64, nodes: usize, may_expire: bool) -> Eraser {
        let mut dice = Dice::new(seed, Concern::Eraser(place));
        Eraser {
            place,
            session: SessionId::new(format!("{NAME}{place}")).expect("a name"),
            node: dice.index(nodes),
            dice,
            nodes,
            number: 0,
            waits: false,
            step: Step::Create,
            is_unsure: false,
            lives: 0,
            appended: 0,
            wanted: 0,
            padding: 0,
            may_expire,
            expires: None,
            has_expired: false,
            wrong: Vec::new(),
        }
    }

    /// A text that is in the title and in every event of the present session.
    fn mark(&self) -> String {
        format!("{MARK}{}-{}-", self.place, self.lives)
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
        match self.step {
            Step::Create if ground.stopped && !self.is_unsure && self.has_expired => {
                self.expires = None;
                self.go_on(Step::Delete);
            }
            Step::Create if ground.stopped && !self.is_unsure => {
                self.go_on(Step::Done);
                return Vec::new();
            }
            Step::Append if ground.stopped && !self.is_unsure => self.go_on(Step::Delete),
            _ => {}
        }
        if self.step == Step::Append && !self.is_unsure && self.wanted <= self.appended {
            let step = if self.lives.is_multiple_of(2) { Step::Close } else { Step::Read };
            self.go_on(step);
        }
        self.number += 1;
        self.waits = true;
        vec![self.ask(0)]
    }

    fn ask(&mut self, after: u64) -> Move {
        Move::Request { after, node: self.node, number: self.number, request: self.request() }
    }

    fn request(&mut self) -> Request {
        let session = self.session.clone();
        match self.step {
            Step::Create => {
                if !self.is_unsure {
                    self.lives += 1;
                    self.appended = 0;
                    self.wanted = self.dice.below(EVENTS_MAX);
                }
                let create = Create {
                    session,
                    title: Some(self.mark().into()),
                    metadata: "{}".into(),
                    creator: Principal::service(),
                    at: 0,
                };
                create.into()
            }
            Step::Append => {
                if !self.is_unsure {
                    self.padding = self.dice.index(2_000);
                }
                let append = self.append();
                let is_last = self.appended + 1 == self.wanted && self.lives.is_multiple_of(3);
                match is_last {
                    true => {
                        let events = Appends::One(append);
                        AppendWith { events, run: None, closes: true, epoch: 0 }.into()
                    }
                    false => Command::Append(append).into(),
                }
            }
            Step::Close => Command::Close(Box::new(Close { session, at: 0 })).into(),
            Step::Read => {
                Query::Events(EventsPage { session, cursor: Seq(0), limit: 1_000 }).into()
            }
            Step::Delete if self.expires.is_some() => {
                let (title, metadata) = (TitleChange::Keep, None);
                let patch = Patch { session, title, metadata, expected_version: None, at: 0 };
                PatchExpiry { patch, expiry: Some(Expiry::After(1)) }.into()
            }
            Step::Delete => {
                let delete = Delete { session, created_at: None, life: 0, at: 0 };
                Command::Delete(Box::new(delete)).into()
            }
            Step::Look | Step::Done => Query::Session(session).into(),
        }
    }

    fn append(&self) -> Append {
        let number = self.appended + 1;
        let mark = self.mark();
        let padding = noise(self.lives << 32 | number, self.padding);
        let mut fingerprint = [0; 16];
        fingerprint[..8].copy_from_slice(&number.to_le_bytes());
        fingerprint[8..].copy_from_slice(&self.lives.to_le_bytes());
        Append {
            session: self.session.clone(),
            fragment: format!(r#""type":"t","payload":"{mark}{number}-{padding}""#).into(),
            dedupe: Dedupe::Producer(Producer { id: PRODUCER.into(), seq: number }),
            expected_seq: None,
            fingerprint,
            at: 0,
        }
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
        if !self.is_expected(&refusal) {
            match refusal.code.carried_out() {
                CarriedOut::Unknown => self.is_unsure = true,
                CarriedOut::No => self.note_refusal(&refusal),
            }
            self.node = self.dice.index(self.nodes);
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
        vec![Move::Wake { after: self.dice.between(1, 40 * MILLI) }]
    }

    fn go_on(&mut self, step: Step) {
        (self.step, self.is_unsure) = (step, false);
    }

    fn fault(&mut self, what: &str) {
        let text = format!("{}, session {}: {:?}: {what}", self.session, self.lives, self.step);
        if self.wrong.len() < 5 {
            self.wrong.push(text);
        }
    }

    /// Takes a refusal that ends a step.
    fn is_expected(&mut self, refusal: &Refusal) -> bool {
        match (self.step, refusal.code) {
            (Step::Create, Code::SessionExists) if self.is_unsure => self.go_on(Step::Append),
            // The clock of the leader that let it expire was wrong.
            (Step::Create, Code::SessionExists) if self.has_expired => {
                self.expires = None;
                self.go_on(Step::Delete);
            }
            (Step::Delete, Code::SessionNotFound) if self.is_unsure => self.go_on(Step::Look),
            (Step::Look, Code::SessionNotFound) => {
                self.has_expired = self.expires.take().is_some();
                self.go_on(Step::Create);
            }
            _ => return false,
        }
        true
    }

    fn note_refusal(&mut self, refusal: &Refusal) {
        let may_pass = matches!(
            refusal.code,
            Code::EventStoreBackpressure | Code::RaftUnavailable | Code::ArchiveReadUnavailable
        );
        if !may_pass {
            self.fault(&format!("refused with {:?}", refusal.code));
        }
    }

    fn take(&mut self, reply: Reply, ground: &mut Ground) {
        match (self.step, reply) {
            (Step::Create, Reply::Session(row)) => {
                self.check_row(&row);
                self.go_on(Step::Append);
            }
            (Step::Append, Reply::Appended(appended)) => {
                self.appended += 1;
                if appended.seq.0 != self.appended || (appended.deduped && !self.is_unsure) {
                    self.fault(&format!("{appended:?}, and {} were appended", self.appended));
                }
                self.go_on(Step::Append);
            }
            (Step::Close, Reply::Session(row)) => {
                if !row.closed {
                    self.fault("it is open");
                }
                self.go_on(Step::Read);
            }
            (Step::Read, Reply::Events { events, last_seq }) => {
                self.check_events(&events, last_seq);
                self.expires = (self.may_expire && self.lives % 4 == 1).then_some(0);
                self.go_on(Step::Delete);
            }
            (Step::Delete, Reply::Session(_)) if self.expires.is_some() => self.go_on(Step::Look),
            // It has a second left, and longer if clocks disagree.
            (Step::Look, Reply::Session(_)) if self.expires.is_some() => {
                let looks = self.expires.map(|looks| looks + 1);
                self.expires = looks.filter(|looks| *looks < LOOKS_MAX);
                if self.expires.is_none() {
                    self.go_on(Step::Delete);
                }
            }
            (Step::Delete, Reply::Deletion(_)) => {
                ground.counters.reach(Reached::SessionDeleted);
                self.go_on(Step::Look);
            }
            (_, reply) => {
                let text: String = format!("{reply:?}").chars().take(300).collect();
                self.fault(&text);
            }
        }
    }

    fn check_row(&mut self, row: &SessionRow) {
        let mark = self.mark();
        if row.title.as_deref() != Some(&mark) || row.last_seq != Seq(0) || row.closed {
            self.fault(&format!("{row:?}"));
        }
    }

    fn check_events(&mut self, events: &[Event], last_seq: Seq) {
        let mark = self.mark();
        let own = |(place, event): (usize, &Event)| {
            let wanted = format!("{mark}{}-", place + 1);
            event.seq.0 == place as u64 + 1
                && String::from_utf8_lossy(&event.json).contains(&wanted)
        };
        let is_whole = last_seq.0 == self.appended && events.len() as u64 <= self.appended;
        if !is_whole || !events.iter().enumerate().all(own) {
            self.fault(&format!("{} events up to {last_seq}", events.len()));
        }
    }
}
