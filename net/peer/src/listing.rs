//! How a cluster begins whose nodes are listed by DNS only. The answer of DNS may differ between
//! nodes, and changes while they start. So a list is valid only once each of its nodes has promised
//! it:
//!
//! ```text
//! 1. Each node reports its list.
//! 2. If all lists are equal, the node with the lowest name promises its list.
//! 3. The other nodes promise it, too.
//! 4. When all have promised it, the node with the lowest name founds the cluster.
//! ```
//!
//! A promise is made to the node with the lowest name in a list, the *founder*, for one *round*.
//! Only that node can found a cluster with that list. If a node of the list is gone and DNS lists
//! it no longer, the founder abandons the round for good and announces a later one. Then the other
//! nodes withdraw their promises.
//!
//! Why two clusters cannot begin: a cluster needs the promises of all nodes in its list, for the
//! founder's current round. A node that founds stays in its round, so those promises are never
//! withdrawn, and until then the list of a process only grows. If two lists share a node, both were
//! promised there, so one contains the other, and with it the founder of the smaller one. That node
//! would have to promise the larger list too. If it did so before it founds, it does not found the
//! smaller cluster any more. If it is asked after that, it reports that there is a cluster.
//!
//! The price: if the founder itself is gone for good between its promise and the beginning of the
//! cluster, a second later, no other node can know whether it founded one. The others wait for it
//! until they are restarted.
//!
//! This file contains the rules; it does no IO.

use std::collections::{BTreeMap, BTreeSet};

use model::cluster::{MemberId, NameTag, NodeName};
use model::config::ClusterConfig;

use crate::bootstrap::rules::{BootstrapState, Heard, Step, join, plan_of};

/// The most bytes for the names of a cluster's first nodes: they are sent in one frame of the
/// handshake.
const NAMES_BYTES_MAX: usize = 2_500;
/// The bit that marks a promised list, in the number that nodes exchange.
const PROMISED: u64 = 1;
/// Bits of a round, above that bit. The bits of the list are above those.
const ROUND_BITS: u32 = 31;
const LIST_SHIFT: u32 = 1 + ROUND_BITS;
/// The unit of a round in microseconds, as a power of two: a process that starts later begins with
/// a later round.
const ROUND_SHIFT: u32 = 17;

/// A founder's attempt to begin a cluster. Rounds increase, and wrap around after some years.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Round(u32);

impl Round {
    const MASK: u32 = (1 << ROUND_BITS) - 1;

    /// The first round of a process that began at this time, in wall-clock microseconds.
    fn of(started_at: u64) -> Round {
        let unit = (started_at >> ROUND_SHIFT) & u64::from(Round::MASK);
        Round(u32::try_from(unit).expect("31 bits"))
    }

    fn next(self) -> Round {
        Round(self.0.wrapping_add(1) & Round::MASK)
    }

    fn is_after(self, other: Round) -> bool {
        let ahead = self.0.wrapping_sub(other.0) & Round::MASK;
        0 < ahead && ahead <= Round::MASK / 2
    }
}

/// What a node reports about its list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct ReportedList {
    list: u32,
    /// For a promised list the founder's round, else the node's own.
    round: Round,
    is_promised: bool,
}

impl ReportedList {
    fn read(plan: u64) -> ReportedList {
        let round = (plan >> 1) & u64::from(Round::MASK);
        ReportedList {
            list: u32::try_from(plan >> LIST_SHIFT).expect("32 bits"),
            round: Round(u32::try_from(round).expect("31 bits")),
            is_promised: plan & PROMISED == PROMISED,
        }
    }

    fn plan(self) -> u64 {
        let ReportedList { list, round, is_promised } = self;
        u64::from(list) << LIST_SHIFT | u64::from(round.0) << 1 | u64::from(is_promised)
    }
}

/// The list of nodes, as one node without a cluster knows it.
#[derive(Debug, Clone)]
pub(crate) struct Listing {
    own: NodeName,
    groups: u32,
    factor: u32,
    /// The last answer of DNS.
    answer: BTreeSet<NodeName>,
    /// The nodes in that answer and in promised lists, ordered by name.
    nodes: Vec<NodeName>,
    is_promised: bool,
    /// The nodes of promised lists: they stay in the list.
    kept: BTreeSet<NodeName>,
    /// The founders to which lists are promised, each with its round.
    promises: BTreeMap<NodeName, Round>,
    /// The round in which this node may found.
    round: Round,
}

impl Listing {
    pub(crate) fn new(cluster: &ClusterConfig, groups: u32) -> Listing {
        let (own, factor) = (cluster.own.clone(), cluster.factor);
        Listing {
            own,
            groups,
            factor,
            answer: BTreeSet::new(),
            nodes: Vec::new(),
            is_promised: false,
            kept: BTreeSet::new(),
            promises: BTreeMap::new(),
            round: Round::default(),
        }
    }

    /// Sets the first round, for a process that began at this time, in wall-clock microseconds.
    pub(crate) fn since(self, started_at: u64) -> Listing {
        Listing { round: Round::of(started_at), ..self }
    }

    /// Takes over an answer of DNS.
    pub(crate) fn update(&mut self, answer: &BTreeSet<NodeName>) {
        self.answer.clone_from(answer);
        self.list();
    }

    fn list(&mut self) {
        let nodes: Vec<NodeName> = self.kept.union(&self.answer).cloned().collect();
        if nodes != self.nodes {
            self.nodes = nodes;
            self.is_promised = false;
        }
    }

    pub(crate) fn is_answered(&self) -> bool {
        !self.answer.is_empty()
    }

    pub(crate) fn others(&self) -> Vec<NodeName> {
        self.nodes.iter().filter(|node| **node != self.own).cloned().collect()
    }

    /// The number that this node reports to others. It is equal on two nodes if they have promised
    /// the same list for the same round.
    pub(crate) fn plan(&self) -> u64 {
        let promised = self.nodes.first().filter(|_| self.is_promised);
        let round = promised.map_or(self.round, |lowest| self.promises[lowest]);
        ReportedList { list: self.number(), round, is_promised: self.is_promised }.plan()
    }

    /// A hash that identifies the list; two lists with the same hash are very unlikely.
    fn number(&self) -> u32 {
        let plan = plan_of(&self.nodes, self.groups, self.factor);
        u32::try_from(plan >> u32::BITS).expect("32 bits")
    }

    /// Withdraws promises for rounds that are over. Abandons this node's own round if a node that
    /// is gone keeps it from founding.
    fn take_back(&mut self, heard: &BTreeMap<NodeName, Heard>) {
        let is_gone = |node: &NodeName| {
            *node != self.own
                && !self.answer.contains(node)
                && !matches!(heard.get(node), Some(Ok(_)))
        };
        if self.promises.contains_key(&self.own) && self.kept.iter().any(is_gone) {
            self.promises.remove(&self.own);
            self.round = self.round.next();
        }
        let is_over = |founder: &NodeName, round: Round| match heard.get(founder) {
            Some(Ok((_, BootstrapState::Empty { plan }))) => {
                let reported = ReportedList::read(*plan);
                !reported.is_promised && reported.round.is_after(round)
            }
            Some(Ok((_, BootstrapState::Founded(_))) | Err(_)) | None => false,
        };
        self.promises.retain(|founder, round| !is_over(founder, *round));
        self.is_promised &= self.nodes.first().is_some_and(|it| self.promises.contains_key(it));
        if self.promises.is_empty() {
            self.kept.clear();
            self.list();
        }
    }

    /// The names of some members of the list, in the members' order.
    pub(crate) fn names(&self, members: &[MemberId]) -> Vec<NodeName> {
        let name = |member: &MemberId| self.nodes.iter().find(|node| node.tag() == member.tag());
        members.iter().filter_map(name).cloned().collect()
    }

    /// Why no cluster can begin with this list.
    fn unfit(&self) -> Option<String> {
        let count = self.nodes.len();
        let tags: BTreeSet<NameTag> = self.nodes.iter().map(NodeName::tag).collect();
        let bytes: usize = self.nodes.iter().map(|node| node.as_str().len()).sum();
        if count < usize::try_from(self.factor).expect("a number of 32 bits") {
            return Some(format!("DNS lists {count} nodes, fewer than the {} copies", self.factor));
        }
        if !self.nodes.contains(&self.own) {
            return Some(format!("DNS does not list {} yet", self.own));
        }
        if tags.len() < count || node::FOUNDERS_MAX < count || NAMES_BYTES_MAX < bytes {
            return Some(format!("DNS lists {count} nodes, which cannot begin together"));
        }
        None
    }

    /// Decides what to do, from what other nodes report: see [`crate::bootstrap::rules::decide`].
    pub(crate) fn decide(&mut self, own: MemberId, heard: &BTreeMap<NodeName, Heard>) -> Step {
        match join(heard) {
            Some(Step::Join(founding)) if founding.names.is_empty() => {
                return Step::Wait(
                    "the others read in STARCITE_WRITE_NODE_IDS who holds data; \
                     tell this node the same"
                        .to_owned(),
                );
            }
            Some(step) => return step,
            None => {}
        }
        self.take_back(heard);
        if let Some(why) = self.unfit() {
            return Step::Wait(why);
        }
        let list = self.number();
        let reported = |node: &NodeName| match heard.get(node) {
            Some(Ok((member, BootstrapState::Empty { plan }))) => {
                Some((*member, ReportedList::read(*plan)))
            }
            Some(Ok((_, BootstrapState::Founded(_))) | Err(_)) | None => None,
        };
        let others = self.others();
        let lacking = |is_so: &dyn Fn(ReportedList) -> bool| -> Vec<&str> {
            let lacks =
                |node: &&NodeName| !reported(node).is_some_and(|(_, reported)| is_so(reported));
            others.iter().filter(lacks).map(|node| node.as_str()).collect()
        };
        let lowest = self.nodes.first().expect("it lists this node").clone();
        let founds = lowest == self.own;
        let differing = lacking(&|reported| reported.list == list);
        let wanted = ReportedList { list, round: self.round, is_promised: true };
        let silent = lacking(&|reported| reported == wanted);
        // The round for which the list is promised, if it can be promised.
        let round = if founds {
            differing.is_empty().then_some(self.round)
        } else {
            let reported = reported(&lowest).map(|(_, reported)| reported);
            reported
                .filter(|reported| reported.is_promised && reported.list == list)
                .map(|reported| reported.round)
        };
        if !self.is_promised && round.is_none() {
            let who = differing.join(", ");
            return Step::Wait(format!("these do not answer, or have another list: {who}"));
        }
        if founds && self.is_promised && silent.is_empty() {
            let members = others.iter().filter_map(&reported).map(|(member, _)| member);
            return Step::Found(
                members.chain([own]).collect::<BTreeSet<_>>().into_iter().collect(),
            );
        }
        let count = self.nodes.len();
        let why = if founds {
            let missing = silent.join(", ");
            format!(
                "it begins with {count} nodes once all have agreed; missing: {missing}. It begins without those that \
                 are gone once DNS lists them no longer"
            )
        } else {
            format!(
                "it begins with {count} nodes once {lowest} has heard that all agree. If that one is gone for good, \
                 restart the others"
            )
        };
        if let Some(round) = round {
            let promise = self.promises.entry(lowest).or_insert(round);
            if round.is_after(*promise) {
                *promise = round;
            }
            self.is_promised = true;
            self.kept.extend(self.nodes.iter().cloned());
        }
        Step::Wait(why)
    }
}
