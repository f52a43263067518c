//! A client that forks a few sessions from each other, appends to them, deletes them and uses their
//! ids again. Each must show exactly the events that it was given, whatever became of the sessions
//! that it shares them with.

use model::api::{Event, EventsPage, Reply};
use model::command::legacy::Fork;
use model::command::{AppendBatch, BatchEvent, Create, Dedupe, Principal};
use model::ending::Delete;
use model::error::{CarriedOut, Code};
use model::fork::ForkOrigin;
use model::ids::{Micros, Placement, Seq, SessionId};
use model::request::{Query, Request};

use crate::base::count::Reached;
use crate::base::dice::{Concern, Dice};
use crate::base::marks::{MARK, NAME};
use crate::base::queue::{MILLI, Time};
use crate::clients::client::Move;
use crate::clients::ground::Ground;

/// The number of this client, far above those of the others.
pub(crate) const CLIENT: usize = 1 << 34;
const IDS: usize = 5;
/// Enough for some objects of an archive, so that shared events leave the disks.
const EVENTS_MAX: usize = 700;

/// What a session must show.
#[derive(Debug)]
struct Chat {
    created_at: Micros,
    /// The number in each event.
    events: Vec<u64>,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    /// Creates the session, perhaps with so many events of another one.
    Make(Option<(usize, usize)>),
    /// Reads the row of a session whose creation was not answered.
    Look(Option<(usize, usize)>),
    Append(u64),
    Read(usize),
    Delete,
}

#[derive(Debug)]
pub(crate) struct Forker {
    ids: [SessionId; IDS],
    chats: [Option<Chat>; IDS],
    dice: Dice,
    node: usize,
    nodes: usize,
    /// Identifies the current request.
    number: u64,
    /// The step that is repeated until it succeeds, and its session.
    step: Option<(usize, Step)>,
    /// Whether an earlier attempt of this step may have been carried out.
    is_unsure: bool,
    appended: u64,
    pub(crate) is_done: bool,
    /// What no correct server would have answered.
    pub(crate) wrong: Vec<String>,
}

impl Forker {
    pub(crate) fn new(seed: u64, nodes: usize, groups: u32) -> Forker {
        let id = |place| {
            Placement::new(groups, 1).id_beside(&seed.to_string(), &format!("{NAME}fork-{place}-"))
        };
        Forker {
            ids: std::array::from_fn(id),
            chats: Default::default(),
            dice: Dice::new(seed, Concern::Forker),
            node: 0,
            nodes,
            number: 0,
            step: None,
            is_unsure: false,
            appended: 0,
            is_done: false,
            wrong: Vec::new(),
        }
    }

    /// Starts the next request.
    pub(crate) fn wake(&mut self, ground: &Ground) -> Vec<Move> {
        if ground.hushed {
            return vec![Move::Wake { after: 20 * MILLI }];
        }
        if !self.is_unsure {
            self.step = self.choose(ground.stopped);
        }
        self.is_done = self.step.is_none();
        self.ask(0)
    }

    fn choose(&mut self, is_ending: bool) -> Option<(usize, Step)> {
        if is_ending {
            return Some((self.chats.iter().position(Option::is_some)?, Step::Delete));
        }
        let (place, other) = (self.dice.index(IDS), self.dice.index(IDS));
        let length = |place: usize| self.chats[place].as_ref().map(|chat| chat.events.len());
        let step = match (length(place), self.dice.below(10)) {
            (None, roll) => Step::Make(
                length(other)
                    .map(|all| (other, if roll < 4 { all } else { self.dice.index(all + 1) })),
            ),
            (Some(all), 0..4) if all < EVENTS_MAX => Step::Append(self.dice.pick(&[1, 3, 10, 90])),
            (Some(all), 0..8) => Step::Read(self.dice.index(all / 2 + 1)),
            (Some(_), _) => Step::Delete,
        };
        Some((place, step))
    }

    fn ask(&mut self, after: u64) -> Vec<Move> {
        let Some((place, step)) = self.step else { return Vec::new() };
        self.number += 1;
        vec![Move::Request {
            after,
            node: self.node,
            number: self.number,
            request: self.request(place, step),
        }]
    }

    fn chat(&self, place: usize) -> &Chat {
        self.chats[place].as_ref().expect("a step is chosen for it")
    }

    fn request(&self, place: usize, step: Step) -> Request {
        let session = self.ids[place].clone();
        match step {
            Step::Make(from) => {
                let (metadata, creator) = ("{}".into(), Principal::service());
                let create = Create { session, title: None, metadata, creator, at: 0 };
                let Some((parent, seq)) = from else { return create.into() };
                let (session, created_at) =
                    (self.ids[parent].clone(), self.chat(parent).created_at);
                let origin = ForkOrigin { session, created_at, seq: Seq(seq as u64) };
                Fork { create, origin, expiry: None }.into()
            }
            Step::Look(_) => Query::Session(session).into(),
            Step::Append(count) => {
                let event = |number| BatchEvent {
                    fragment: format!(r#""type":"t","payload":"{MARK}{number}-""#).into(),
                    dedupe: Dedupe::Nothing,
                    fingerprint: [0; 16],
                };
                let events = (self.appended..self.appended + count).map(event).collect();
                let expected_seq = Some(self.chat(place).events.len() as u64);
                let fingerprint = u128::from(self.number).to_le_bytes();
                AppendBatch { session, events, expected_seq, fingerprint, at: 0 }.into()
            }
            Step::Read(cursor) => {
                Query::Events(EventsPage { session, cursor: Seq(cursor as u64), limit: 1_000 })
                    .into()
            }
            Step::Delete => Delete { session, created_at: None, life: 0, at: 0 }.into(),
        }
    }

    /// Takes the answer to a request; `None` if the node or the connection is gone.
    pub(crate) fn answer(
        &mut self,
        number: u64,
        reply: Option<Reply>,
        ground: &mut Ground,
        now: Time,
    ) -> Vec<Move> {
        let Some((place, step)) = self.step.filter(|_| number == self.number) else {
            return Vec::new();
        };
        let asked = std::mem::replace(&mut self.node, self.dice.index(self.nodes));
        match (step, reply) {
            (_, Some(Reply::NotLeader { leader })) => {
                let hint = leader.and_then(|leader| ground.node_of(leader));
                self.node = hint.unwrap_or(self.node);
                return self.ask(if hint.is_some() { 0 } else { 30 * MILLI });
            }
            (_, None) => self.is_unsure |= !matches!(step, Step::Read(_)),
            (_, Some(Reply::Refused(refusal))) => self.refused(place, step, refusal.code),
            (Step::Make(from) | Step::Look(from), Some(Reply::Session(row))) => {
                let events = from.map(|(parent, seq)| self.chat(parent).events[..seq].to_vec());
                ground.counters.reach_times(Reached::SessionForked, events.is_some().into());
                let events = events.unwrap_or_default();
                self.chats[place] = Some(Chat { created_at: row.created_at, events });
                self.is_unsure = false;
            }
            (Step::Append(count), Some(Reply::AppendedBatch(_))) => {
                self.note_appended(place, count)
            }
            (Step::Read(cursor), Some(Reply::Events { events, .. })) => {
                let wanted = &self.chat(place).events[cursor..];
                let is_it = |(event, number): (&Event, &u64)| {
                    String::from_utf8_lossy(&event.json).contains(&format!("{MARK}{number}-"))
                };
                if events.len() != wanted.len() || !events.iter().zip(wanted).all(is_it) {
                    self.fault(&format!("other events: {} for {}", events.len(), wanted.len()));
                }
            }
            (Step::Delete, Some(Reply::Deletion(deletion))) => {
                ground.deleted.insert((deletion.session, deletion.created_at), (asked, now));
                (self.chats[place], self.is_unsure) = (None, false)
            }
            (_, Some(reply)) => self.fault(&format!("{reply:?}")),
        }
        self.number += 1;
        vec![Move::Wake { after: self.dice.between(1, 40 * MILLI) }]
    }

    fn refused(&mut self, place: usize, step: Step, code: Code) {
        match (step, code) {
            (Step::Make(from), Code::SessionExists) if self.is_unsure => {
                self.step = Some((place, Step::Look(from)));
            }
            (Step::Append(count), Code::ExpectedSeqConflict) if self.is_unsure => {
                self.note_appended(place, count)
            }
            // The fork would be too deep.
            (Step::Make(Some(_)), Code::InvalidParameter) => self.is_unsure = false,
            _ if code.carried_out() == CarriedOut::Unknown => {
                self.is_unsure |= !matches!(step, Step::Read(_))
            }
            (
                _,
                Code::EventStoreBackpressure | Code::RaftUnavailable | Code::ArchiveReadUnavailable,
            ) => {}
            _ => self.fault(&format!("refused with {code:?}")),
        }
    }

    fn note_appended(&mut self, place: usize, count: u64) {
        let chat = self.chats[place].as_mut().expect("it took them");
        chat.events.extend(self.appended..self.appended + count);
        self.appended += count;
        self.is_unsure = false;
    }

    fn fault(&mut self, what: &str) {
        if self.wrong.len() < 5 {
            self.wrong.push(format!("fork, {:?}: {what:.300}", self.step));
        }
    }
}
