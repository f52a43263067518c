//! The expected result of a script: the committed entries of each group, the state of the sessions
//! after each entry, and the events that they must hold. The states come from the shipped code,
//! which applies one entry at a time. The events come from a separate model of a few lines.

use std::collections::BTreeMap;

use histories::history::stored;
use model::command::{Command, Dedupe, decode_owned};
use model::ids::Placement;
use raft::{Body, Content, Entry, EntryId, Index, NodeId, Term};
use shard::peer::PeerMessage;

use crate::base::dice::Digest;
use crate::enumerate::puppet::Puppet;
use crate::enumerate::trio::{Size, dawn, founders, options};

/// The committed entries of one group.
#[derive(Debug, Clone, Default)]
pub(crate) struct Chain {
    /// From index 1 on.
    pub(crate) entries: Vec<Entry>,
    /// The digest of the initial state, and of the state after each entry.
    pub(crate) digests: Vec<u64>,
}

impl Chain {
    /// The term of the entry at an index; 0 at index 0.
    pub(crate) fn term(&self, index: u64) -> Option<u64> {
        let Some(place) = index.checked_sub(1) else { return Some(0) };
        let entry = self.entries.get(usize::try_from(place).ok()?)?;
        Some(entry.term.0)
    }

    pub(crate) fn last_term(&self) -> u64 {
        self.entries.last().map_or(0, |entry| entry.term.0)
    }

    pub(crate) fn last(&self) -> u64 {
        self.entries.len() as u64
    }

    /// The existing entries of `[first, end)`.
    pub(crate) fn slice(&self, first: u64, end: u64) -> Vec<Entry> {
        let wanted = |entry: &&Entry| (first..end).contains(&entry.index.0);
        self.entries.iter().filter(wanted).cloned().collect()
    }
}

/// An event that a session must hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Held {
    /// The index of its entry.
    pub(crate) index: u64,
    /// The digest of its fragment.
    pub(crate) digest: u64,
}

/// The expected result of a script.
#[derive(Debug, Clone, Default)]
pub(crate) struct Truth {
    /// By group.
    pub(crate) chains: BTreeMap<u32, Chain>,
    /// By session, in seq order.
    pub(crate) events: BTreeMap<String, Vec<Held>>,
}

impl Truth {
    /// Made from the entries that leaders sent, and the last committed entry of each group: its
    /// index and term determine all entries before it.
    pub(crate) fn of(size: Size, ears: &Ears, ends: &BTreeMap<u32, (u64, u64)>) -> Truth {
        let mut truth = Truth::default();
        for (group, end) in ends {
            let chain = truth.chains.entry(*group).or_default();
            let (mut term, mut index) = *end;
            while 0 < index {
                let (before, content) = &ears.written[&(*group, term, index)];
                let (own, content) = (Term(term), content.clone());
                chain.entries.push(Entry { term: own, index: Index(index), content });
                (term, index) = (*before, index - 1);
            }
            chain.entries.reverse();
        }
        truth.model(size);
        truth.replay(size);
        truth
    }

    /// Computes the events with a separate model: a session exists once it is created, and an
    /// append of a producer counts once.
    fn model(&mut self, size: Size) {
        let mut counters: BTreeMap<(String, String), u64> = BTreeMap::new();
        for (group, chain) in &self.chains {
            for entry in &chain.entries {
                let Content::Command(payload) = &entry.content else { continue };
                let command = decode_owned(payload).expect("a command that was committed");
                let session = command.session().to_string();
                let home = Placement::new(size.groups, 1).founding_group(&session);
                assert_eq!(home.0, *group, "a command is in its session's group");
                match command {
                    Command::CreateSession(_) => {
                        self.events.entry(session).or_default();
                    }
                    Command::Append(append) => {
                        let Dedupe::Producer(producer) = &append.dedupe else {
                            unreachable!("scripts name producers");
                        };
                        let key = (session.clone(), producer.id.to_string());
                        let known = counters.entry(key).or_default();
                        let events = self.events.get_mut(&session);
                        if let Some(events) = events.filter(|_| *known < producer.seq) {
                            *known = producer.seq;
                            let digest = Digest::of(append.fragment.to_string().as_bytes());
                            events.push(Held { index: entry.index.0, digest });
                        }
                    }
                    Command::Patch(_) | Command::SetHidden(_) => {}
                    _ => unreachable!("scripts have no other command"),
                }
            }
        }
    }

    /// Computes the digests with a follower that applies one entry at a time and evicts nothing.
    fn replay(&mut self, size: Size) {
        let roomy = Size { hot_bytes_max: 1 << 30, log_kept_bytes: 1 << 30, ..size };
        let roomy = Size { segment_bytes: 8 << 20, cache_bytes: None, ..roomy };
        #[cfg(feature = "sabotage")]
        let roomy = Size { sabotage: None, ..roomy };
        let own = founders()[0];
        let mut puppet = Puppet::new(options(own, roomy), dawn());
        for (group, chain) in &mut self.chains {
            chain.digests.push(puppet.digest(*group).1);
            let mut previous = EntryId::default();
            for entry in &chain.entries {
                puppet.append(*group, entry.term, previous, vec![entry.clone()], entry.index);
                previous = entry.id();
                let (applied, digest) = puppet.digest(*group);
                assert_eq!(applied, entry.index.0, "a follower applies what its leader commits");
                chain.digests.push(digest);
            }
        }
    }

    /// Whether a node is a member of every group at the end.
    pub(crate) fn serves(&self, node: NodeId) -> bool {
        self.chains.values().all(|chain| {
            let members = chain.entries.iter().rev().find_map(|entry| match &entry.content {
                Content::Membership(members) => Some(members),
                Content::NoOp | Content::Command(_) | Content::Stored { .. } => None,
            });
            members.is_none_or(|members| members.voters.contains(&node))
        })
    }

    /// Compares the events of a session at a node with those that it must hold once `index` of its
    /// group is applied.
    pub(crate) fn check(
        &self,
        session: &str,
        index: u64,
        found: &[(u64, Vec<u8>)],
    ) -> Result<(), String> {
        let events = self.events.get(session).map_or(&[][..], Vec::as_slice);
        let wanted = events.partition_point(|event| event.index <= index);
        if found.len() != wanted {
            return Err(format!("{session} holds {} events, not {wanted}", found.len()));
        }
        for (place, ((seq, json), event)) in found.iter().zip(events).enumerate() {
            let stored = stored(*seq, json);
            if *seq != place as u64 + 1 || stored.digest != event.digest || stored.op.is_none() {
                return Err(format!("event {seq} of {session} is not the one that was appended"));
            }
        }
        Ok(())
    }
}

/// Records the entries in messages as they are sent.
#[derive(Debug, Clone, Default)]
pub(crate) struct Ears {
    /// By group, term and index: the term of the entry before, and the content.
    written: BTreeMap<(u32, u64, u64), (u64, Content)>,
}

impl Ears {
    /// Records a message.
    pub(crate) fn hear(&mut self, message: &PeerMessage) {
        let PeerMessage::Raft { group, message } = message else { return };
        let Body::Append { previous, entries, .. } = &message.body else { return };
        let mut before = previous.term;
        for entry in entries {
            let key = (group.0, entry.term.0, entry.index.0);
            let is = (before.0, entry.content.clone());
            let known = self.written.entry(key).or_insert_with(|| is.clone());
            assert_eq!(*known, is, "a term has one leader");
            before = entry.term;
        }
    }
}
