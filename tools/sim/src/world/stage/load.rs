//! Creates all sessions and appends to any of them. The requests take the way that the shipped
//! `shard::route` chooses for a node without data, and are repeated until they succeed. Each
//! attempt is a part of its session's history.

use std::collections::{BTreeMap, VecDeque};

use histories::history::AttemptOutcome;
use model::api::{Appended, Reply};
use model::cluster::NameTag;
use model::error::{CarriedOut, Code};
use model::ids::{Duration, GroupId, Instant};
use model::limits::FORWARD_SILENCE_MS;
use model::request::RetrySafety;
use shard::route::{Route, Step, StepOutcome};

use crate::base::dice::{Concern, Dice};
use crate::base::queue::{MILLI, SECOND, Time};
use crate::machines::node::Caller;
use crate::options::Options;
use crate::world::World;
use crate::world::event::Event;

/// The client number of these requests, and of their clock.
const CLIENT: usize = 1 << 35;
/// No node has this name.
const ROUTER: NameTag = NameTag(0);
/// Microseconds between two beats: each begins appends of the steady load, and checks for silent
/// nodes.
const BEAT: u64 = 10 * MILLI;
/// Microseconds until a request that has failed is repeated.
const RETRY: u64 = 20 * MILLI;
/// Ordinary clients are the producers below this.
const PRODUCER_FIRST: u32 = 1 << 16;

#[derive(Debug)]
pub(crate) struct Load {
    /// Requests that wait for an answer or pause, by the number of that step.
    requests: BTreeMap<u64, Box<Request>>,
    steps: u64,
    /// When the answer to each step is overdue, oldest first.
    deadlines: VecDeque<(Time, u64)>,
    /// The node that last carried out a request of each group.
    leaders: Vec<Option<NameTag>>,
    /// Nodes that neither answer nor refuse a connection.
    pub(crate) silent: Vec<bool>,
    /// Whether appends begin at each beat.
    pub(crate) is_steady: bool,
    /// Microseconds that each append took, of the steady load and of probes.
    pub(crate) waits: Vec<u64>,
    pub(crate) probe_waits: Vec<u64>,
    producers: u32,
    pub(crate) dice: Dice,
}

#[derive(Debug)]
struct Request {
    session: usize,
    group: usize,
    /// The append in the session's history; `None` while the session is being created.
    place: Option<usize>,
    is_probe: bool,
    began: Time,
    route: Route,
    /// The node that is asked; `None` during a pause.
    asked: Option<usize>,
}

impl Load {
    pub(crate) fn new(options: &Options) -> Load {
        Load {
            requests: BTreeMap::new(),
            steps: 0,
            deadlines: VecDeque::new(),
            leaders: vec![None; options.groups as usize],
            silent: vec![false; options.nodes],
            is_steady: false,
            waits: Vec::new(),
            probe_waits: Vec::new(),
            producers: PRODUCER_FIRST,
            dice: Dice::new(options.seed, Concern::Load),
        }
    }

    /// Whether all requests that began by this time have succeeded.
    pub(crate) fn has_served(&self, until: Time) -> bool {
        self.requests.values().all(|request| until < request.began)
    }
}

impl World {
    pub(crate) fn begin_load(&mut self) {
        self.queue.plan(self.now(), Event::Wake { client: CLIENT });
    }

    /// Creates a session, and then appends its first event.
    pub(crate) fn fill(&mut self, session: usize) {
        self.request(session, None, false, self.now());
    }

    /// Appends an event to a session whose leader has just been lost. Such waits are kept apart
    /// from the others.
    pub(crate) fn probe(&mut self, session: usize) {
        self.append(session, true, self.now());
    }

    fn append(&mut self, session: usize, is_probe: bool, began: Time) {
        let padding_max = self.options.padding_max;
        let load = &mut self.stage().load;
        load.producers += 1;
        let producer = Some((load.producers, 1));
        let padding = usize::try_from(load.dice.below(padding_max)).expect("events are small");
        let place = self.ground.want(session, padding, producer, None);
        self.request(session, Some(place), is_probe, began);
    }

    /// Handles an event of this load, and returns any other.
    pub(crate) fn load_event(&mut self, event: Event) -> Option<Event> {
        match event {
            Event::Wake { client: CLIENT } => self.beat(),
            Event::Answer(Caller { client: CLIENT, number }, reply) => self.answered(number, reply),
            Event::CutOff(Caller { client: CLIENT, number }) => {
                self.route_on(number, StepOutcome::Unknown);
            }
            Event::Timeout(Caller { client: CLIENT, number }) => {
                self.route_on(number, StepOutcome::Waited);
            }
            other => return self.audit_event(other),
        }
        None
    }

    fn beat(&mut self) {
        let (now, sessions) = (self.now(), self.options.sessions);
        while let Some((_, number)) = self.stage().load.deadlines.pop_front_if(|(at, _)| *at <= now)
        {
            if self.awaits_leader(number) {
                self.stage().load.deadlines.push_back((now + FORWARD_SILENCE_MS * MILLI, number));
            } else {
                self.route_on(number, StepOutcome::Unknown);
            }
        }
        let rate = if self.stage().load.is_steady { self.options.rate } else { 0 };
        for _ in 0..rate * BEAT / SECOND {
            let session = self.stage().load.dice.index(sessions);
            self.append(session, false, now);
        }
        self.queue.plan(now + BEAT, Event::Wake { client: CLIENT });
    }

    /// Whether a step waits for its group's present leader. A gateway does not give up such a wait.
    fn awaits_leader(&self, number: u64) -> bool {
        let Some(request) = self.staged().load.requests.get(&number) else { return false };
        let group = GroupId(u32::try_from(request.group).expect("a group"));
        let shard = request.asked.and_then(|node| self.shard_of(node, group));
        shard.is_some_and(|shard| shard.status(group).role.leads())
    }

    fn request(&mut self, session: usize, place: Option<usize>, is_probe: bool, began: Time) {
        let group =
            self.placement(0).founding_group(self.ground.names[session].as_str()).0 as usize;
        let mut route = self.route(group);
        let step = route.first();
        let request = Request { session, group, place, is_probe, began, route, asked: None };
        self.take_step(Box::new(request), step);
    }

    /// A creation that is repeated finds its session, so every request here may be repeated.
    fn route(&self, group: usize) -> Route {
        let stage = self.staged();
        let replicas = stage.wanted[group].iter().map(|node| self.ground.tags[*node]).collect();
        let leader = stage.load.leaders[group];
        let mut route = Route::new(
            ROUTER,
            replicas,
            leader,
            RetrySafety::Idempotent,
            Instant::from_micros(self.now().0),
        );
        route.note_quorum(true);
        route
    }

    fn take_step(&mut self, mut request: Box<Request>, mut step: Step) {
        let now = self.now();
        let load = &mut self.stage().load;
        load.steps += 1;
        let caller = Caller { client: CLIENT, number: load.steps };
        request.asked = loop {
            let node = match step {
                Step::Here => unreachable!("the router holds no group"),
                Step::There(name) => self.place_of(name).expect("a node of the cluster"),
                Step::Anyone(number) => number % self.nodes.len(),
                Step::Wait(pause) => {
                    self.queue.plan(now + pause.as_micros(), Event::Timeout(caller));
                    break None;
                }
                Step::End(_) => {
                    request.route = self.route(request.group);
                    step = Step::Wait(Duration::from_micros(RETRY));
                    continue;
                }
            };
            if self.nodes[node].is_up() || self.staged().load.silent[node] {
                self.send_request(&request, caller, node);
                break Some(node);
            }
            step = request.route.next(StepOutcome::Unreached, Instant::from_micros(now.0));
        };
        self.stage().load.requests.insert(caller.number, request);
    }

    fn send_request(&mut self, request: &Request, caller: Caller, node: usize) {
        let now = self.now();
        let command = match request.place {
            Some(place) => self.ground.attempt(request.session, place, false, now),
            None => self.ground.create(request.session, now),
        };
        if self.nodes[node].is_up() {
            self.arrive(caller, node, command.into());
        }
        self.stage().load.deadlines.push_back((now + FORWARD_SILENCE_MS * MILLI, caller.number));
    }

    /// Goes on after a step without an answer, unless its request has gone on already.
    fn route_on(&mut self, number: u64, outcome: StepOutcome) {
        let Some(mut request) = self.stage().load.requests.remove(&number) else { return };
        if request.asked.is_some() {
            self.stage().load.leaders[request.group] = None;
            let is_refused = matches!(outcome, StepOutcome::Elsewhere(_));
            let attempt =
                if is_refused { AttemptOutcome::Refused } else { AttemptOutcome::Unknown };
            self.end_attempt(&request, attempt);
        }
        let step = request.route.next(outcome, Instant::from_micros(self.now().0));
        self.take_step(request, step);
    }

    fn end_attempt(&mut self, request: &Request, outcome: AttemptOutcome) {
        let (Some(place), now) = (request.place, self.now()) else { return };
        let attempts = &mut self.ground.histories[request.session].appends[place].attempts;
        let attempt = attempts.last_mut().expect("it was tried");
        (attempt.end, attempt.outcome) = (now, outcome);
    }

    fn answered(&mut self, number: u64, reply: Reply) {
        if let Reply::NotLeader { leader } = reply {
            return self.route_on(number, StepOutcome::Elsewhere(leader));
        }
        let Some(request) = self.stage().load.requests.remove(&number) else { return };
        let (now, session) = (self.now(), request.session);
        let leader = request.asked.map(|node| self.ground.tags[node]);
        self.stage().load.leaders[request.group] = leader;
        let code = if let Reply::Refused(refusal) = &reply { Some(refusal.code) } else { None };
        match (request.place, reply, code) {
            (None, Reply::Session(_), _) | (None, _, Some(Code::SessionExists)) => {
                self.ground.histories[session].created.get_or_insert(now);
                self.append(session, false, request.began);
            }
            (Some(_), Reply::Appended(Appended { seq, last_seq, deduped, .. }), _) => {
                let (seq, last_seq) = (seq.0, last_seq.0);
                self.end_attempt(&request, AttemptOutcome::Acked { seq, last_seq, deduped });
                self.ground.saw_head(session, last_seq);
                let load = &mut self.stage().load;
                let waits = if request.is_probe { &mut load.probe_waits } else { &mut load.waits };
                waits.push(now - request.began);
            }
            (_, _, Some(Code::EventStoreBackpressure)) => {
                self.end_attempt(&request, AttemptOutcome::Refused);
                self.take_step(request, Step::Wait(Duration::from_micros(RETRY)));
            }
            (_, _, Some(code)) if code.carried_out() == CarriedOut::Unknown => {
                self.end_attempt(&request, AttemptOutcome::Unknown);
                self.take_step(request, Step::Wait(Duration::from_micros(RETRY)));
            }
            (_, reply, _) => {
                self.ground.histories[session].wrong.push(format!("the load got {reply:?}"));
            }
        }
    }
}
