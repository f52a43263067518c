//! One run: a cluster is created, faults happen (safety), faults end (liveness), and all messages,
//! writes and answers are checked.

use std::fmt;

use histories::history::{Stored, stored};
use histories::verdict::{Findings, Kind};
use histories::{checker, tail_checker};
use model::api::{EventsPage, List, Reply, SessionRow, Visibility};
use model::cluster::{MemberId, name_tag};
use model::error::Code;
use model::ids::{GroupId, Seq, SessionId};
use model::limits::LIST_LIMIT_MAX;
use model::request::{Query, Request};
use raft::{Index, NodeId};

use crate::base::count::{Counters, Fault, Reached};
use crate::base::dice::{Concern, Dice};
use crate::base::queue::{MILLI, SECOND, Time};
use crate::clients::client::{Client, Role};
use crate::clients::eraser::{self, Eraser};
use crate::clients::forker;
use crate::clients::ground::Ground;
use crate::clients::scripts::Script;
use crate::clients::worker::{self, Worker};
use crate::faults::nemesis::Operation;
use crate::machines::clock::Clock;
use crate::machines::disk::{Disk, Health};
use crate::machines::node::{Caller, Node, log_id};
use crate::options::Options;
use crate::world::event::Event;
use crate::world::{HARNESS, World};

/// Election timeouts within which the cluster must recover after the faults have ended: enough for
/// an election or two, and for a slow replica to catch up.
const TIMEOUTS_MAX: u64 = 20;
/// Microseconds that successive membership changes may take.
pub(super) const MEMBERS: u64 = 30 * SECOND;
/// Maximum microseconds of a snapshot.
pub(super) const SNAPSHOT: u64 = 120 * SECOND;
/// Maximum microseconds of the final audit's requests.
const AUDIT: u64 = 20 * SECOND;

/// The result of a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Report {
    pub(crate) options: Options,
    pub(crate) findings: Findings,
    pub(crate) counters: Counters,
    /// A digest of all events, to compare two runs.
    pub(crate) digest: u64,
    /// Number of events in the world.
    pub(crate) events: u64,
    /// Simulated microseconds.
    pub(crate) micros: u64,
    /// Number of clients' operations.
    pub(crate) operations: u64,
    /// Number of events in the sessions at the end.
    pub(crate) appended: u64,
    /// Microseconds from the end of the faults until the cluster had recovered.
    pub(crate) recovery: u64,
    /// The measurements of a scene, a line each.
    pub(crate) figures: Vec<String>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Options { seed, nodes, .. } = &self.options;
        let verdict = if self.findings.is_empty() { "ok" } else { "FAILED" };
        write!(
            f,
            "seed {seed} {verdict}: {nodes} nodes, {}, {} events, {} operations, {} appended, \
             {} faults, well after {} ms, digest {:016x}",
            Time(self.micros),
            self.events,
            self.operations,
            self.appended,
            self.counters.faults_total(),
            self.recovery / MILLI,
            self.digest
        )?;
        for line in &self.figures {
            write!(f, "\n  {line}")?;
        }
        for violation in self.findings.iter() {
            write!(f, "\n  {violation}")?;
        }
        Ok(())
    }
}

pub(crate) fn run(options: Options, trace: bool) -> Report {
    let mut world = found(options);
    world.trace = trace;
    world.begin_drill();
    world.start_nodes();
    for client in 0..world.clients.len() {
        let at = Time(world.turns.below(world.options.arrival));
        world.queue.plan(at, Event::Wake { client });
    }
    if world.forker.is_some() {
        world.queue.plan(Time(SECOND), Event::Wake { client: forker::CLIENT });
    }
    for place in 0..world.erasers.len() {
        world.queue.plan(Time(SECOND), Event::Wake { client: eraser::FIRST + place });
    }
    for place in 0..world.workers.len() {
        world.queue.plan(Time(SECOND), Event::Wake { client: worker::FIRST + place });
    }
    world.start_scripts();
    let safety = world.plan_faults();
    world.plan_doubling();
    if world.options.switch.is_some() {
        world.queue.plan(Time(world.options.switch_micros()), Event::Switch);
    }
    let past = world.keep_past(safety.saturating_sub(world.options.hush.unwrap_or(0)));
    if let Some(hush) = world.options.hush {
        world.run_until(Time(safety.saturating_sub(hush)));
        world.hush();
    }
    world.run_until(Time(safety));
    world.heal();
    world.await_healing();
    world.come_level();
    let healed = world.now();
    world.check_liveness(healed);
    let recovery = world.now() - healed;
    world.quiesce();
    let logs = world.audit();
    world.audit_lists();
    world.audit_archive(&logs);
    world.audit_runs();
    world.audit_scripts();
    world.audit_deletions();
    world.audit_erasure();
    world.audit_restore();
    world.audit_full_disk();
    // An archive that has gone back may lack evicted events.
    if past.is_none() {
        world.audit_spread_damage();
    }
    world.audit_rollback(past);
    world.audit_ailment();
    world.report(&logs, recovery)
}

/// Creates a cluster on empty disks.
pub(crate) fn found(options: Options) -> World {
    let seed = options.seed;
    let mut dice = Dice::new(seed, Concern::Identity);
    let mut clocks = Dice::new(seed, Concern::Clocks);
    let nodes: Vec<Node> = (0..options.nodes)
        .map(|place| {
            let shards = options.shards[place];
            let drift = i64::try_from(clocks.below(2 * options.drift_max + 1)).expect("small");
            let drift = drift - i64::try_from(options.drift_max).expect("small");
            let disks = (0..shards).map(|shard| {
                let name = place * 8 + shard as usize;
                let health = options.health();
                Disk::new(options.segment_bytes, health, Dice::new(seed, Concern::Disk(name)))
            });
            let tag = name_tag(&format!("n{place}"));
            let incarnation = u32::try_from(dice.below(1 << 30)).expect("30 bits");
            Node {
                tag,
                incarnation,
                log_id: log_id(NodeId(MemberId::new(tag, incarnation).0)),
                is_copy: false,
                copy: None,
                shards,
                clock: Clock::new(drift),
                disks: disks.collect(),
                process: None,
                life: 0,
                crashes: Default::default(),
                started_at: Time(0),
                paused_until: Time(0),
                stalled_until: vec![Time(0); shards as usize],
                unopened: None,
                broken: None,
                scarred: false,
                rotten: false,
                was_restored: false,
                reconciled: Default::default(),
                config: 0,
                hurt_in: 0,
            }
        })
        .collect();
    let founding = options.nodes - options.spare_nodes;
    let founders: Vec<NodeId> = nodes[..founding].iter().map(Node::id).collect();
    let tags = nodes.iter().map(|node| node.tag).collect();
    let ground = Ground::new(options.sessions, tags, options.clients);
    let clients = options.clients + options.librarians;
    let clients = (0..clients).map(|id| client(&options, id)).collect();
    World::new(options, nodes, founders, clients, ground)
}

fn client(options: &Options, id: usize) -> Client {
    let mut dice = Dice::new(options.seed, Concern::Client(id));
    let role = match id % 6 {
        0 | 3 => Role::Producer,
        1 => Role::Tailer,
        2 => dice.pick(&[Role::Plain, Role::Keyed]),
        4 => dice.pick(&[Role::Careful, Role::Keyed]),
        _ => Role::Reader,
    };
    let role = if options.clients <= id { Role::Librarian } else { role };
    // The first clients create the sessions, which a tail cannot do.
    // In a scene they all share one session.
    let sessions = if options.scene.is_some() { 1 } else { options.sessions };
    let owns = id < sessions;
    let role = if owns && role == Role::Tailer { Role::Producer } else { role };
    let session = id % sessions;
    let node = dice.index(options.nodes);
    let pace = (options.think_max, options.padding_max);
    Client::new(id, role, (session, node, options.nodes), pace, dice)
}

impl World {
    pub(crate) fn start_nodes(&mut self) {
        (0..self.nodes.len()).for_each(|node| self.queue.plan(Time(0), Event::Start { node }));
        self.queue.plan(Time(MILLI), Event::Dial);
    }

    /// Plans the faults of the safety phase, and returns its duration.
    fn plan_faults(&mut self) -> u64 {
        let Some(scenario) = self.options.scenario else {
            self.plan_strike();
            return self.options.safety;
        };
        let election = self.options.election();
        let operations = scenario.operations(self.options.seed, self.options.nodes, election);
        let last = operations.last().map_or(0, |(at, operation)| match operation {
            Operation::Cut { lasts, .. } => at + lasts,
            _ => *at,
        });
        for (at, operation) in operations {
            self.queue.plan(Time(at), Event::Operation(operation));
        }
        self.options.safety.max(last + 2 * SECOND)
    }

    /// Checks that all replicas get the committed entries while clients send nothing, after the
    /// faults have ended. Then the clients continue.
    fn come_level(&mut self) {
        if self.ground.hushed {
            let marks = self.marks();
            let bound = self.now() + self.recovery_timeout();
            while self.now() < bound && !self.groups_hold(&marks) {
                self.run_until(self.now() + 50 * MILLI);
            }
            self.blame_lagging(&marks);
            self.ground.hushed = false;
        }
    }

    /// Microseconds from the end of the faults within which everything must work.
    fn recovery_timeout(&self) -> u64 {
        // A node with another disk has to fetch everything first.
        let disks =
            [Fault::EmptiedDisk, Fault::RestoredDisk].map(|fault| self.counters.faults(fault));
        let changes =
            self.config + disks.iter().sum::<u64>() + self.counters.faults(Fault::Doubling);
        // Founders know no zones, so groups move once the zones are set.
        let moves = 0 < self.options.zones && self.wanted(GroupId(0)).len() < self.write.len();
        let members = if changes == 0 && !moves { 0 } else { MEMBERS };
        self.election_recovery() + members
    }

    /// The same if no group changes its members.
    pub(super) fn election_recovery(&self) -> u64 {
        TIMEOUTS_MAX * self.options.election() + 5 * SECOND
    }

    /// Checks that everything works within some election timeouts after the faults have ended. If
    /// clients write more than a learner's disk can take, membership changes may wait until the
    /// clients pause once.
    pub(crate) fn check_liveness(&mut self, healed: Time) {
        let since = healed + 3 * MILLI;
        let (marks, heads) = (self.marks(), self.ground.heads.clone());
        self.begin_to_weigh_logs();
        let is_well =
            |world: &World| world.works(since, &marks, &heads) && world.unsettled().is_empty();
        if self.comes_to(is_well) {
            return;
        }
        let micros = self.now() - healed;
        if self.works(since, &marks, &heads) && self.learners_never_wait(micros) {
            self.counters.reach(Reached::LearnerOutrun);
            self.ground.hushed = true;
            self.comes_to(|world| world.unsettled().is_empty());
            self.ground.hushed = false;
            if self.comes_to(is_well) {
                return;
            }
        }
        self.blame_unwell(since, &marks, &heads);
    }

    /// Runs until the condition holds. Returns `false` if it does not before the time limit.
    fn comes_to(&mut self, is_so: impl Fn(&World) -> bool) -> bool {
        let begun = self.now();
        let mut bound = begun + self.recovery_timeout();
        while self.now() < bound {
            if is_so(self) {
                return true;
            }
            let parts = self.counters.reached(Reached::SnapshotPart);
            let until = bound.min(self.now() + 50 * MILLI);
            self.run_until(until);
            // As long as a snapshot makes progress, the limit is extended.
            let comes_on = parts < self.counters.reached(Reached::SnapshotPart);
            if comes_on && bound < begun + SNAPSHOT {
                bound = bound.max(self.now() + SECOND);
            }
        }
        false
    }

    /// Reports what does not work.
    fn blame_unwell(&mut self, since: Time, marks: &[Index], heads: &[u64]) {
        for (node, this) in self.nodes.iter().enumerate() {
            if !this.is_up() {
                let text = format!("node {node} is down: {:?}", this.broken);
                self.findings.add(Kind::NotReady, text);
            }
        }
        for client in self.clients.iter().filter(|client| !client.works(since, heads)) {
            let kind = if client.is_tailer() { Kind::TailDead } else { Kind::Unanswered };
            self.findings.add(kind, client.describe());
        }
        if self.doubler.doublings.is_running() {
            self.findings.add(Kind::NotSettled, "not all groups have split".to_owned());
        }
        for group in self.unled() {
            let text = format!("group {group}{}", self.describe_group(group));
            self.findings.add(Kind::NoLeader, text);
        }
        for group in self.unsettled() {
            let members = self.checker.members(group);
            let text = format!("group {group}: {members:?}{}", self.describe_group(group));
            self.findings.add(Kind::NotSettled, text);
        }
        self.blame_lagging(marks);
    }

    /// Whether everything works, apart from unfinished membership changes.
    fn works(&self, since: Time, marks: &[Index], heads: &[u64]) -> bool {
        self.nodes.iter().all(Node::is_up)
            && self.clients.iter().all(|client| client.works(since, heads))
            && self.groups_hold(marks)
            && self.unled().is_empty()
            && !self.doubler.doublings.is_running()
    }

    /// Stops the clients: they start no new operations, and find out the outcome of earlier ones.
    pub(crate) fn quiesce(&mut self) {
        self.ground.stopped = true;
        let bound = self.now() + AUDIT;
        let are_done = |world: &World| {
            world.clients.iter().all(Client::is_done)
                && world.erasers.iter().all(Eraser::is_done)
                && world.forker.iter().all(|forker| forker.is_done)
                && world.workers.iter().all(Worker::is_done)
                && world.scripts.iter().all(Script::is_done)
        };
        while self.now() < bound && !are_done(self) {
            self.run_until(self.now() + 20 * MILLI);
        }
        for client in self.clients.iter().filter(|client| !client.is_done()) {
            self.findings.add(Kind::Unanswered, client.describe());
        }
        for eraser in self.erasers.iter().filter(|eraser| !eraser.is_done()) {
            self.findings.add(Kind::Unanswered, format!("{eraser:?}"));
        }
        if self.forker.as_ref().is_some_and(|forker| !forker.is_done) {
            self.findings.add(Kind::Unanswered, "the client that forks".to_owned());
        }
        for worker in self.workers.iter().filter(|worker| !worker.is_done()) {
            self.findings.add(Kind::Unanswered, format!("{worker:?}"));
        }
        for script in self.scripts.iter().filter(|script| !script.is_done()) {
            self.findings.add(Kind::Unanswered, format!("{script:?}"));
        }
        // An append that a client gave up may still be committed. The audit must not begin before,
        // since it would see the event at one node and not at another.
        let mut looks = 0;
        while self.now() < bound && looks < 2 {
            looks = if self.all_is_committed() { looks + 1 } else { 0 };
            self.run_until(self.now() + 20 * MILLI);
        }
        let (marks, heads) = (self.marks(), self.ground.heads.clone());
        let lags = |client: &Client| client.is_tailer() && !client.works(Time(0), &heads);
        while self.now() < bound && (!self.groups_hold(&marks) || self.clients.iter().any(lags)) {
            self.run_until(self.now() + 20 * MILLI);
        }
        self.blame_lagging(&marks);
        for client in self.clients.iter().filter(|client| lags(client)) {
            self.findings.add(Kind::TailDead, client.describe());
        }
    }

    /// Reads every session from every node that hosts it. `None` for a session that cannot be read.
    fn audit(&mut self) -> Vec<Option<Vec<Stored>>> {
        for disk in self.nodes.iter_mut().flat_map(|node| &mut node.disks) {
            disk.health = Health::good((10, 50));
        }
        let mut logs = Vec::new();
        for session in 0..self.options.sessions {
            let mut known: Option<Vec<Stored>> = None;
            let mut row = None;
            for node in 0..self.nodes.len() {
                let Some(log) = self.read_all(session, node) else { continue };
                let request = Query::Session(self.ground.names[session].clone());
                let found = self.ask_one(node, request);
                if let (Some(Reply::Session(found)), Some(Reply::Session(first))) = (&found, &row)
                    && found != first
                {
                    let text = format!("session {session}: {first:?} and, at {node}, {found:?}");
                    self.findings.add(Kind::StateDiffers, text);
                }
                if let Some(Reply::Session(found)) = &found {
                    let last = Some(found.version);
                    let findings = self.ground.admins[session].check(last);
                    self.findings.extend(findings);
                }
                row = row.or(found);
                match &known {
                    None => known = Some(log),
                    Some(first) if *first != log => {
                        let (one, other) = (first.len(), log.len());
                        let text = format!("session {session}: {one} and, at {node}, {other}");
                        self.findings.add(Kind::ReplicasDiffer, text);
                    }
                    Some(_) => {}
                }
            }
            logs.push(known);
        }
        logs
    }

    /// Lists all sessions as the gateway does: each is shown once, by the leader of its group.
    fn audit_lists(&mut self) {
        let bound = self.now() + AUDIT;
        let mut found = String::new();
        while self.now() < bound {
            let (groups, shown) = self.list_all();
            let mut missing: Vec<&SessionId> = self.ground.names.iter().collect();
            let created = |name: &SessionId| {
                let place = self.ground.names.iter().position(|other| other == name);
                place.is_some_and(|place| self.ground.is_created(place))
            };
            missing.retain(|name| created(name) && !shown.contains(name));
            let all = self.groups().all(|group| groups.contains(&GroupId(group)));
            let once = shown.is_sorted_by(|one, other| one < other);
            if missing.is_empty() && all && once {
                return;
            }
            found = format!("groups {groups:?}, shown {shown:?}, missing {missing:?}");
            self.run_until(self.now() + 50 * MILLI);
        }
        self.findings.add(Kind::ListWrong, found);
    }

    /// The groups with a leader, and the sessions that all shards list, in order.
    pub(super) fn list_all(&mut self) -> (Vec<GroupId>, Vec<SessionId>) {
        self.list_without(None)
    }

    pub(super) fn list_without(
        &mut self,
        skipped: Option<usize>,
    ) -> (Vec<GroupId>, Vec<SessionId>) {
        let (mut groups, mut shown) = (Vec::new(), Vec::new());
        for node in (0..self.nodes.len()).filter(|node| Some(*node) != skipped) {
            for _ in 0..self.nodes[node].shards {
                let list = List {
                    cursor: None,
                    limit: LIST_LIMIT_MAX,
                    visibility: Visibility::All,
                    metadata: Vec::new(),
                    ..List::default()
                };
                if let Some(Reply::Sessions { rows, groups: led, .. }) =
                    self.ask_one(node, Query::List(list))
                {
                    let doublings = self.doubler.doublings.ordered;
                    let led = led.iter().filter(|range| range.doublings == doublings);
                    let led: Vec<GroupId> = led.map(|range| range.group).collect();
                    let place = |row: &SessionRow| self.group_of(row.id.as_str());
                    let of_led = rows.into_iter().filter(|row| led.contains(&place(row)));
                    shown.extend(of_led.map(|row| row.id));
                    groups.extend(led);
                }
            }
        }
        shown.sort_unstable();
        (groups, shown)
    }

    /// Reads a session from one node; `None` if the node does not host it.
    pub(crate) fn read_all(&mut self, session: usize, node: usize) -> Option<Vec<Stored>> {
        let bound = self.now() + AUDIT;
        let mut log: Vec<Stored> = Vec::new();
        let mut found = String::new();
        while self.now() < bound {
            let cursor = Seq(log.len() as u64);
            let id = self.ground.names[session].clone();
            let request = Query::Events(EventsPage { session: id, cursor, limit: 500 });
            match self.ask_one(node, request) {
                Some(Reply::Events { events, last_seq }) => {
                    log.extend(events.iter().map(|event| stored(event.seq.0, &event.json)));
                    if last_seq.0 <= log.len() as u64 || events.is_empty() {
                        return Some(log);
                    }
                }
                Some(Reply::NotLeader { .. }) if !self.hosts(session, node) => return None,
                Some(Reply::Refused(refusal)) if refusal.code == Code::SessionNotFound => {
                    return self.ground.is_created(session).then(Vec::new);
                }
                other => {
                    found = format!("{other:?}");
                    self.run_until(self.now() + 50 * MILLI);
                }
            }
        }
        let group = self.group_of(self.ground.names[session].as_str());
        let groups = self.describe_group(group.0);
        let text = format!("session {session} cannot be read from node {node}: {found}{groups}");
        self.findings.add(Kind::Unanswered, text);
        None
    }

    /// Sends a request to a node and waits for the answer, until a timeout.
    pub(crate) fn ask_one(&mut self, node: usize, request: impl Into<Request>) -> Option<Reply> {
        self.asked += 1;
        self.heard = None;
        self.arrive(Caller { client: HARNESS, number: self.asked }, node, request.into());
        let deadline = self.now() + 5 * SECOND;
        while self.heard.is_none() && self.step(deadline) {}
        self.heard.take()
    }

    pub(crate) fn report(mut self, logs: &[Option<Vec<Stored>>], recovery: u64) -> Report {
        for (place, log) in logs.iter().enumerate() {
            let Some(log) = log else { continue };
            let history = &self.ground.histories[place];
            self.findings.extend(checker::check(history, log));
            self.findings.extend(tail_checker::check(history, log));
            self.digest.add(log.len() as u64);
            log.iter().for_each(|event| self.digest.add(event.digest));
        }
        self.findings.extend(std::mem::take(&mut self.checker.findings));
        (0..self.nodes.len()).for_each(|node| self.count_evictions(node));
        let mut counters = self.counters.clone();
        counters.add(&self.ground.counters);
        self.drill.iter().for_each(|drill| counters.add(&drill.contest.counters.borrow()));
        counters.reach_times(Reached::LeaderChanged, self.checker.terms_led());
        counters.reach_times(Reached::EntriesReplaced, self.checker.replaced);
        counters
            .reach_times(Reached::SnapshotAfterRestart, self.checker.snapshots_after_restarts());
        Report {
            micros: self.now().0,
            digest: self.digest.value(),
            events: self.events,
            operations: self.ground.operations(),
            appended: logs.iter().flatten().map(|log| log.len() as u64).sum(),
            findings: self.findings,
            counters,
            options: self.options,
            recovery,
            figures: Vec::new(),
        }
    }
}
