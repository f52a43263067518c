//! The script of an enumeration: appends, and all the events that shape a log. Its client is
//! persistent: it retries each append with the same producer seq until it is acknowledged.

use std::collections::BTreeMap;

use histories::history::{Op, digest, fragment};
use model::api::{EventsPage, Reply};
use model::command::{Append, Create, Dedupe, Principal, Producer};
use model::error::Code;
use model::ids::{Placement, Seq, SessionId};
use model::request::{Query, Request};
use raft::NodeId;
use shard::effect::{FileName, Ticket};
use shard::shard::Options;

use crate::base::dice::{Concern, Dice};
use crate::enumerate::ledger::{Fold, Ledger};
use crate::enumerate::trio::{Size, Trio, Watch, dawn, founders, node, options};
use crate::enumerate::truth::Truth;
use crate::machines::files::Files;

/// Number of sessions in a script, and of producers for each.
const SESSIONS: usize = 12;
const WRITERS: usize = 3;
/// Size of a session's metadata, large enough for a checkpoint of four blocks.
const METADATA_BYTES: usize = 1_200;
/// Room for about half of the sessions.
const CACHE_BYTES: u64 = 16 << 10;
/// Rounds of 40 milliseconds within which all requests must succeed, whatever fails.
const ROUNDS_MAX: usize = 500;
/// Maximum number of events in a page.
const PAGE: u32 = 200;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Script {
    /// Determines everything else.
    pub(crate) seed: u64,
    pub(crate) appends: u32,
    pub(crate) size: Size,
}

impl Script {
    /// A script with `appends` appends, and segments for four small batches.
    pub(crate) fn new(seed: u64, appends: u32) -> Script {
        let size = Size {
            groups: 3,
            segment_bytes: 16 << 10,
            hot_bytes_max: 96 << 10,
            log_kept_bytes: 12 << 10,
            cache_bytes: Some(CACHE_BYTES),
            #[cfg(feature = "sabotage")]
            sabotage: None,
        };
        Script { seed, appends, size }
    }

    /// The same with a deliberate bug.
    #[cfg(feature = "sabotage")]
    pub(crate) fn broken(seed: u64, appends: u32, sabotage: shard::Sabotage) -> Script {
        let mut script = Script::new(seed, appends);
        script.size.sabotage = Some(sabotage);
        script
    }
}

/// An operation between the appends.
#[derive(Debug, Clone, Copy)]
enum Operation {
    /// Wait until logs are marked and groups are quiet.
    Wait,
    /// Isolate the leader of the first group, which continues to write entries that no other node
    /// gets.
    CutLeader,
    /// Isolate the last node, until it needs a snapshot to catch up.
    CutLast,
    /// End all isolation.
    Heal,
    /// End a process in the middle of its next log write.
    Kill(usize),
    /// The same for all processes.
    KillAll,
    /// Replace the last node's disk by an empty one.
    Replace,
    /// Wait until the new node is a full member.
    Join,
}

/// The operations, each after this many thousandths of the appends.
const OPERATIONS: [(u32, Operation); 19] = [
    (40, Operation::Wait),
    (60, Operation::CutLeader),
    (64, Operation::Heal),
    (100, Operation::CutLeader),
    (150, Operation::Heal),
    (180, Operation::Wait),
    (220, Operation::CutLast),
    (400, Operation::Heal),
    (450, Operation::Kill(0)),
    (500, Operation::Kill(1)),
    (540, Operation::KillAll),
    (600, Operation::Replace),
    (740, Operation::Join),
    (760, Operation::Kill(1)),
    (800, Operation::CutLeader),
    (840, Operation::Heal),
    (880, Operation::KillAll),
    (930, Operation::Wait),
    (960, Operation::CutLeader),
];

/// An acknowledged event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Acked {
    session: SessionId,
    seq: u64,
    digest: u64,
}

/// A producer of a session, with at most one append in flight.
#[derive(Debug)]
struct Lane {
    session: SessionId,
    producer: Box<str>,
    count: u64,
}

/// A request that must succeed.
struct PendingRequest {
    request: Request,
    group: u32,
    digest: u64,
    asked: Option<(NodeId, Ticket)>,
}

/// A running script.
pub(crate) struct Player<W> {
    pub(crate) trio: Trio<W>,
    script: Script,
    dice: Dice,
    lanes: Vec<Lane>,
    /// Number of appends requested so far.
    asked: u32,
    acked: Vec<Acked>,
    /// The nodes' files when the last append was acknowledged.
    pub(crate) busy: BTreeMap<NodeId, (Options, Files)>,
}

/// Runs a script to its end.
pub(crate) fn play<W: Watch>(script: Script, watch: W) -> Player<W> {
    let mut player = Player::new(script, watch);
    player.begin();
    let mut operations = OPERATIONS.iter().peekable();
    while player.asked < script.appends && player.trio.findings.is_empty() {
        let done = player.asked * 1_000;
        while let Some((_, operation)) = operations.next_if(|(at, _)| at * script.appends <= done) {
            player.carry_out(*operation);
        }
        player.append_some();
    }
    player.busy = player.files();
    player.end();
    player
}

impl<W: Watch> Player<W> {
    fn new(script: Script, watch: W) -> Player<W> {
        let turns = Dice::new(script.seed, Concern::Turns);
        let mut trio = Trio::new(watch, turns, dawn());
        for own in founders() {
            trio.add(options(own, script.size), Files::default(), Ledger::default());
        }
        let names = (0..SESSIONS).map(|number| SessionId::new(format!("s{number}")));
        let names = names.map(|name| name.expect("a name"));
        let lanes = names.flat_map(|session| {
            (0..WRITERS).map(move |writer| {
                let producer = format!("w{writer}").into();
                Lane { session: session.clone(), producer, count: 0 }
            })
        });
        let lanes = lanes.collect();
        let dice = Dice::new(script.seed, Concern::Client(0));
        Player { trio, script, dice, lanes, asked: 0, acked: Vec::new(), busy: BTreeMap::new() }
    }

    fn files(&self) -> BTreeMap<NodeId, (Options, Files)> {
        let nodes = self.trio.nodes.iter();
        nodes.map(|(own, it)| (*own, (it.options.clone(), it.store.files.clone()))).collect()
    }

    fn group(&self, session: &SessionId) -> u32 {
        Placement::new(self.script.size.groups, 1).founding_group(session.as_str()).0
    }

    fn begin(&mut self) {
        for number in 0..SESSIONS {
            let session = self.lanes[number * WRITERS].session.clone();
            let group = self.group(&session);
            let pad = "m".repeat(METADATA_BYTES);
            let create = Create {
                session,
                title: None,
                metadata: format!(r#"{{"pad":"{pad}"}}"#).into(),
                creator: Principal::service(),
                at: 0,
            };
            let request = create.into();
            self.deliver(vec![PendingRequest { request, group, digest: 0, asked: None }]);
        }
    }

    /// Makes an append for a producer that has none in flight.
    fn next_append(&mut self, lane: usize) -> PendingRequest {
        let padding = match self.dice.below(20) {
            0 => self.dice.between(3_000, 6_000),
            1..=4 => self.dice.between(400, 1_500),
            _ => self.dice.between(0, 120),
        };
        let padding = usize::try_from(padding).expect("events are small");
        let text = fragment(Op(self.asked), padding);
        self.asked += 1;
        let digest = digest(&text);
        let mut fingerprint = [0; 16];
        fingerprint[..8].copy_from_slice(&digest.to_le_bytes());
        let lane = &mut self.lanes[lane];
        lane.count += 1;
        let producer = Producer { id: lane.producer.clone(), seq: lane.count };
        let session = lane.session.clone();
        let group = self.group(&session);
        let append = Append {
            session,
            fragment: text.into(),
            dedupe: Dedupe::Producer(producer),
            expected_seq: None,
            fingerprint,
            at: 0,
        };
        PendingRequest { request: append.into(), group, digest, asked: None }
    }

    fn append_some(&mut self) {
        let count = self.dice.pick(&[1, 1, 1, 2, 3, 6]);
        let first = self.dice.index(self.lanes.len());
        // The step is coprime to the number of lanes, so no lane is chosen twice.
        let lanes = (0..count).map(|place| (first + place * 7) % (SESSIONS * WRITERS));
        let targets = lanes.map(|lane| self.next_append(lane)).collect();
        self.deliver(targets);
        self.trio.pass(10);
    }

    /// Retries the requests until all have succeeded.
    fn deliver(&mut self, mut targets: Vec<PendingRequest>) {
        for _ in 0..ROUNDS_MAX {
            for pending in &mut targets {
                let leader = self.trio.leader(pending.group);
                pending.asked = leader.map(|at| (at, self.trio.ask(at, pending.request.clone())));
            }
            self.trio.settle();
            self.hear(&mut targets);
            if !targets.is_empty() {
                self.trio.pass(40);
                self.hear(&mut targets);
            }
            if targets.is_empty() || !self.trio.findings.is_empty() {
                return;
            }
        }
        self.trio.findings.push(format!("{} appends are never answered", targets.len()));
    }

    /// Handles the answers that have arrived.
    fn hear(&mut self, targets: &mut Vec<PendingRequest>) {
        let mut left = Vec::new();
        for pending in targets.drain(..) {
            let reply = pending.asked.and_then(|(at, ticket)| self.trio.answer(at, ticket));
            match reply {
                Some(Reply::Appended(appended)) => {
                    let session =
                        pending.request.session().expect("an append has a session").clone();
                    let seq = appended.seq.0;
                    self.acked.push(Acked { session, seq, digest: pending.digest });
                }
                Some(Reply::Session(_)) => {}
                Some(Reply::Refused(refusal)) if refusal.code == Code::SessionExists => {}
                Some(Reply::Refused(refusal)) if !is_passing(refusal.code) => {
                    let what = format!("{:?} was refused: {refusal:?}", pending.request.session());
                    self.trio.findings.push(what);
                }
                _ => left.push(pending),
            }
        }
        *targets = left;
    }

    fn last_node(&self) -> NodeId {
        let third = self.trio.nodes.keys().find(|id| !founders()[..2].contains(id));
        *third.expect("there are three")
    }

    fn carry_out(&mut self, operation: Operation) {
        match operation {
            Operation::Wait => self.trio.pass(600),
            Operation::Join => self.wait(Player::has_members),
            Operation::Heal => self.trio.cut.clear(),
            Operation::CutLast => drop(self.trio.cut.insert(self.last_node())),
            Operation::CutLeader => self.cut_leader(),
            Operation::Kill(place) => self.kill(founders()[place]),
            Operation::KillAll => self.trio.alive().into_iter().for_each(|own| self.kill(own)),
            Operation::Replace => {
                let last = self.last_node();
                self.trio.end(last, 0);
                self.trio.nodes.remove(&last);
                let own = node(3, 2);
                let options = options(own, self.script.size);
                self.trio.add(options, Files::default(), Ledger::default());
            }
        }
    }

    fn kill(&mut self, own: NodeId) {
        let landed = self.dice.index(9);
        self.trio.doomed.insert(own, landed);
    }

    fn cut_leader(&mut self) {
        let Some(leader) = self.trio.leader(0) else { return };
        self.trio.cut.insert(leader);
        let of_group = |lane: &usize| self.group(&self.lanes[*lane].session) == 0;
        let lanes: Vec<usize> = (0..self.lanes.len()).filter(of_group).take(3).collect();
        let targets: Vec<PendingRequest> =
            lanes.into_iter().map(|lane| self.next_append(lane)).collect();
        for pending in &targets {
            self.trio.ask(leader, pending.request.clone());
        }
        self.trio.settle();
        self.deliver(targets);
    }

    /// Ends all isolation, and waits until all nodes are equal.
    fn end(&mut self) {
        self.trio.cut.clear();
        self.wait(|player| player.has_members() && player.is_even());
        self.trio.pass(300);
        // A node whose process ended at its last write is back now.
        self.wait(|player| player.has_members() && player.is_even());
    }

    fn wait(&mut self, until: impl Fn(&Player<W>) -> bool) {
        for _ in 0..ROUNDS_MAX {
            self.trio.pass(50);
            if !self.trio.findings.is_empty() || until(self) {
                return;
            }
        }
        self.trio.findings.push("the nodes never come to the same".to_owned());
    }

    fn is_even(&self) -> bool {
        let mut known = BTreeMap::new();
        self.trio.nodes.values().all(|member| {
            let Some(shard) = &member.shard else { return false };
            shard.statuses().all(|(group, status)| {
                let first = *known.entry(group).or_insert(status.last);
                first == status.last && status.applied == first && status.durable == first
            })
        })
    }

    /// Whether the running nodes are the members of every group.
    fn has_members(&self) -> bool {
        let ids: Vec<NodeId> = self.trio.nodes.keys().copied().collect();
        self.trio.nodes.values().all(|member| {
            let Some(shard) = &member.shard else { return false };
            shard.memberships().all(|membership| {
                let mut voters = membership.voters.clone();
                voters.sort_unstable();
                !membership.is_joint() && voters == ids
            })
        })
    }

    /// The expected result, from a script that has finished.
    pub(crate) fn truth(&self) -> Truth {
        let member = self.trio.nodes.values().next().expect("there are three");
        let end = |(group, fold): (&u32, &Fold)| {
            let last = fold.entries.last_key_value().map(|(index, (term, _))| (*term, *index));
            (*group, last.map_or(fold.base, |last| last.max(fold.base)))
        };
        let ends = member.ledger.folds.iter().map(end).collect();
        Truth::of(self.script.size, &self.trio.ears, &ends)
    }

    /// Describes what happened to the logs.
    pub(crate) fn summary(&self) -> String {
        let ledgers = || self.trio.nodes.values().map(|member| &member.ledger);
        let folds = || ledgers().flat_map(|ledger| ledger.folds.values());
        let batches: u64 = ledgers().map(Ledger::durable).sum();
        let replaced: u64 = folds().map(|fold| fold.replaced).sum();
        let again: u64 = folds().map(|fold| fold.again).sum();
        let taken: u64 = folds().map(|fold| fold.taken).sum();
        let named = |name: fn(&FileName) -> bool| {
            let files = self.trio.nodes.values().map(|member| &member.store.files);
            let newest = files.filter_map(|files| files.named.keys().filter(|n| name(n)).max());
            newest.map(|name| name.number()).sum::<u64>()
        };
        let checkpoints = named(|name| matches!(name, FileName::Checkpoint(_)));
        let segments = self.trio.nodes.values().map(|member| &member.store.files.segments);
        let segments: u64 = segments.filter_map(|all| all.keys().max()).map(|n| n.0).sum();
        let merges = self.trio.count(|facts| facts.table_merges);
        format!(
            "{batches} batches in {segments} segments, {checkpoints} files of state; {replaced} \
             entries replaced, {again} written again, {taken} states taken over, \
             {merges} merges of tables"
        )
    }

    /// The errors found at the end of the script.
    pub(crate) fn verdict(&mut self) -> Vec<String> {
        let mut findings = std::mem::take(&mut self.trio.findings);
        if !findings.is_empty() {
            return findings;
        }
        let truth = self.truth();
        for Acked { session, seq, digest } in &self.acked {
            let events = truth.events.get(session.as_str()).map_or(&[][..], Vec::as_slice);
            let place = usize::try_from(*seq - 1).expect("seqs are small");
            if events.get(place).is_none_or(|event| event.digest != *digest) {
                findings.push(format!("event {seq} of {session} was acknowledged and is gone"));
            }
        }
        if self.acked.len() != truth.events.values().map(Vec::len).sum::<usize>() {
            findings.push("there are other events than those that were asked for".to_owned());
        }
        for (own, member) in &self.trio.nodes {
            let shard = member.shard.as_ref().expect("everybody lives at the end");
            for (group, chain) in &truth.chains {
                let found = shard.digest(model::ids::GroupId(*group), &member.store.files);
                let found = found.ok().map(|(index, digest)| (index.0, digest));
                if found != chain.digests.last().map(|digest| (chain.last(), *digest)) {
                    findings.push(format!("{own} has another state of group {group}"));
                }
            }
        }
        findings.extend(self.read_everything(&truth));
        findings
    }

    /// Reads every event from every node.
    fn read_everything(&mut self, truth: &Truth) -> Vec<String> {
        let mut findings = Vec::new();
        for own in self.trio.alive() {
            for session in truth.events.keys() {
                let read = self.read(own, session);
                let found = read.and_then(|events| truth.check(session, u64::MAX, &events));
                findings.extend(found.err().map(|what| format!("{own}: {what}")));
            }
        }
        findings
    }

    fn read(&mut self, own: NodeId, session: &str) -> Result<Vec<(u64, Vec<u8>)>, String> {
        let session = SessionId::new(session).expect("a name");
        let mut found: Vec<(u64, Vec<u8>)> = Vec::new();
        for _ in 0..ROUNDS_MAX {
            let cursor = Seq(found.last().map_or(0, |(seq, _)| *seq));
            let page = EventsPage { session: session.clone(), cursor, limit: PAGE };
            let ticket = self.trio.ask(own, Query::Events(page).into());
            self.trio.settle();
            let mut reply = self.trio.answer(own, ticket);
            // A failure may strike during these reads, and the recovery from it takes time.
            if !matches!(reply, Some(Reply::Events { .. })) {
                self.trio.pass(40);
                reply = reply.or_else(|| self.trio.answer(own, ticket));
            }
            let Some(Reply::Events { events, last_seq }) = reply else { continue };
            found.extend(events.iter().map(|event| (event.seq.0, event.json.to_vec())));
            if found.last().map_or(0, |(seq, _)| *seq) == last_seq.0 {
                return Ok(found);
            }
        }
        Err(format!("{session} cannot be read"))
    }
}

/// Whether a refusal is temporary.
fn is_passing(code: Code) -> bool {
    match code {
        Code::EventStoreBackpressure | Code::RaftTimeout | Code::RaftUnavailable => true,
        other => other == Code::ArchiveReadUnavailable,
    }
}
