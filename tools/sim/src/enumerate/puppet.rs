//! A single shard with an immediate disk. The test plays its leader, and the shard believes
//! whatever that leader sends.

use std::collections::BTreeMap;

use model::api::{TailMessage, TailOpen};
use model::ids::{GroupId, Now, Seq, SessionId};
use raft::{Body, Entry, EntryId, Index, Message, NodeId, Term};
use shard::effect::{DiskOp, Effect, FromShard, Input, TailId, ToShard};
use shard::operator_targets::OperatorTargets;
use shard::peer::PeerMessage;
use shard::shard::{Options, Shard};

use crate::enumerate::opening;
use crate::enumerate::store::{Done, Store};
use crate::enumerate::trio::founders;
use crate::enumerate::truth::Chain;
use crate::machines::files::Files;

/// Maximum number of turns until a shard is idle.
const TURNS_MAX: usize = 10_000;
/// Number of entries that the leader sends at a time.
const ENTRIES: u64 = 24;
/// More bytes than any tail of a script needs.
const CREDIT: u64 = 1 << 40;

/// A shard with a simulated leader.
#[derive(Debug)]
pub(crate) struct Puppet {
    pub(crate) shard: Shard,
    pub(crate) store: Store,
    /// The messages that it has sent since they were last taken.
    pub(crate) said: Vec<(NodeId, Message)>,
    own: NodeId,
    now: Now,
    tails: BTreeMap<TailId, Vec<TailMessage>>,
    next: u64,
}

impl Puppet {
    pub(crate) fn new(options: Options, now: Now) -> Puppet {
        let mut files = Files::default();
        let opened = opening::open(options.clone(), &mut files).expect("nothing is no damage");
        Puppet::with(opened.shard, files, &options, now)
    }

    /// Takes over a shard that was just opened.
    pub(crate) fn with(mut shard: Shard, files: Files, options: &Options, now: Now) -> Puppet {
        shard.step(Input::Targets(OperatorTargets::of(&options.cluster)), now);
        let store = Store::new(files, options.segment_bytes);
        let own = options.cluster.own;
        Puppet { shard, store, said: Vec::new(), own, now, tails: BTreeMap::new(), next: 1 }
    }

    /// The node that the test plays as the leader.
    fn leader(&self) -> NodeId {
        *founders().iter().find(|id| **id != self.own).expect("there are three")
    }

    /// Runs turns until the shard is idle.
    pub(crate) fn rest(&mut self) {
        let mut effects = Vec::new();
        for turn in 0.. {
            assert!(turn < TURNS_MAX, "a shard comes to rest");
            self.shard.settle(self.now, &mut effects);
            let mut quiet = effects.is_empty();
            for effect in effects.drain(..) {
                match effect {
                    Effect::Disk(DiskOp::LogWrite(write)) => self.store.log = Some(write),
                    Effect::Disk(read @ DiskOp::FileRead { .. }) => {
                        self.store.reads.push_back(read)
                    }
                    Effect::Disk(op) => self.store.queue.push_back(op),
                    Effect::Send { to, message: PeerMessage::Raft { message, .. } } => {
                        self.said.push((to, message));
                    }
                    Effect::Client(FromShard::Tail { tail, message }) => {
                        self.tails.entry(tail).or_default().push(message);
                    }
                    Effect::Send { .. } | Effect::Client(FromShard::Reply { .. }) => {}
                }
            }
            quiet &= !self.finish();
            if quiet && !self.shard.has_work() {
                return;
            }
        }
    }

    /// Finishes the disk's operations. Returns whether there were any.
    fn finish(&mut self) -> bool {
        let mut worked = false;
        if self.store.log.is_some() {
            let done = self.store.finish_log();
            self.give(Input::Disk(done));
            worked = true;
        }
        while !self.store.queue.is_empty() {
            if let Done::Completed(done) = self.store.finish_next() {
                self.give(Input::Disk(done));
            }
            worked = true;
        }
        while !self.store.reads.is_empty() {
            let (read, result) = self.store.finish_read();
            self.give(Input::Disk(shard::effect::Completion::FileRead { read, result }));
            worked = true;
        }
        worked
    }

    fn give(&mut self, input: Input) {
        self.shard.step(input, self.now);
    }

    /// Delivers a Raft message, and runs until the shard is idle.
    pub(crate) fn hear(&mut self, group: u32, from: NodeId, term: Term, body: Body) {
        let message = Message { from, to: self.own, term, body };
        let group = GroupId(group);
        self.give(Input::Peer { from, message: PeerMessage::Raft { group, message } });
        self.rest();
    }

    /// Delivers entries from the leader.
    pub(crate) fn append(
        &mut self,
        group: u32,
        term: Term,
        previous: EntryId,
        entries: Vec<Entry>,
        committed: Index,
    ) {
        let body = Body::Append { previous, entries, committed, round: 1 };
        self.hear(group, self.leader(), term, body);
    }

    /// Delivers all entries of a chain that the shard lacks.
    pub(crate) fn follow(&mut self, group: u32, chain: &Chain) {
        let term = Term(self.term(group).max(chain.last_term()) + 1);
        let place = |index| EntryId {
            term: Term(chain.term(index).expect("in the chain")),
            index: Index(index),
        };
        let mut first = self.digest(group).0 + 1;
        loop {
            let entries = chain.slice(first, first + ENTRIES);
            let next = entries.last().map_or(first, |last| last.index.0 + 1);
            self.append(group, term, place(first - 1), entries, Index(next - 1));
            if chain.last() < next {
                return;
            }
            first = next;
        }
    }

    /// Another candidate requests the shard's vote, in a term in which the shard may have voted
    /// before its restart.
    ///
    /// # Errors
    /// If the shard grants it.
    pub(crate) fn tempt(
        &mut self,
        group: u32,
        (term, vote): (u64, Option<u64>),
    ) -> Result<(), String> {
        if term == 0 {
            return Ok(());
        }
        let is_other = |id: &&NodeId| **id != self.own && Some(id.0) != vote;
        let candidate = *founders().iter().find(is_other).expect("there are three");
        self.said.clear();
        let last = EntryId { term: Term(term - 1), index: Index(u64::from(u32::MAX)) };
        let body = Body::VoteRequest { last, transferred: true };
        self.hear(group, candidate, Term(term), body);
        let gives = |(_, said): &(NodeId, Message)| said.body == Body::VoteReply { granted: true };
        if self.said.iter().any(gives) {
            return Err(format!("group {group} gives a second vote in term {term}"));
        }
        Ok(())
    }

    fn term(&self, group: u32) -> u64 {
        let status = self.shard.statuses().find(|(id, _)| id.0 == group);
        status.map_or(0, |(_, status)| status.term.0)
    }

    /// The last applied entry, and the digest of the state.
    pub(crate) fn digest(&self, group: u32) -> (u64, u64) {
        let (index, digest) =
            self.shard.digest(GroupId(group), &self.store.files).expect("no table is damaged");
        (index.0, digest)
    }

    /// All events of a session. The leader of its group has committed up to `index`.
    ///
    /// # Errors
    /// How the tail ended.
    pub(crate) fn events(
        &mut self,
        group: u32,
        session: &str,
        index: u64,
    ) -> Result<Vec<(u64, Vec<u8>)>, String> {
        let tail = TailId(self.next);
        self.next += 1;
        let session = SessionId::new(session).expect("a name");
        self.said.clear();
        self.give(Input::Client(ToShard::Open {
            tail,
            what: TailOpen { session, cursor: Seq(0), wants_payloads: false }.into(),
        }));
        self.give(Input::Client(ToShard::Credit { tail, bytes: 0 }));
        self.rest();
        let asked = self.said.iter().find_map(|(_, message)| match message.body {
            Body::ReadRequest { context, .. } => Some(context),
            _ => None,
        });
        let context = asked.ok_or("a follower does not ask its leader")?;
        let reply = Body::ReadReply { context, index: Some(Index(index)) };
        self.hear(group, self.leader(), Term(self.term(group)), reply);
        let mut events = Vec::new();
        loop {
            let mut bytes = 0;
            for message in self.tails.remove(&tail).unwrap_or_default() {
                match message {
                    TailMessage::Events { events: some, .. } => {
                        for event in some {
                            bytes += event.json.len() as u64;
                            events.push((event.seq.0, event.json.to_vec()));
                        }
                    }
                    TailMessage::Opened => {}
                    other => return Err(format!("the tail ends: {other:?}")),
                }
            }
            if bytes == 0 {
                self.give(Input::Client(ToShard::Close { tail }));
                return Ok(events);
            }
            assert!(bytes < CREDIT, "a script's tail is short");
            self.give(Input::Client(ToShard::Credit { tail, bytes }));
            self.rest();
        }
    }
}
