//! Decides whether a node that cannot open its files may replace them from the other nodes.
//!
//! Damaged files may hide votes and acknowledgements, so the node can only return as a new member.
//! It first discards its files, which it may do only while every group has an intact majority
//! without them. Damage can stay unnoticed, so a node reads its own files before it consents.
//!
//! The node keeps no copy of its files: its disk may lack the room, and erasure would not reach the
//! copy. Nor does erasure reach the files while the node waits for consent.

use std::collections::BTreeMap;

use model::cluster::{DataNode, NameTag, PEER_PROTOCOLS, replicas};
use model::ids::{Duration, GroupId, Instant};

use crate::cluster::peer::NeighbourStatus;
use crate::cluster::{Cluster, tag};

/// The pause before each round of requests.
pub const PAUSE: Duration = Duration::from_secs(2);
/// Successful rounds in a row. A node stays ready for some seconds after a group loses its quorum.
const ROUNDS: u32 = 3;
/// Rounds in a row in which two nodes hear another process. One that has ended falls silent sooner.
const HEARD_ROUNDS: u32 = 8;
/// How long after its last request a node counts as waiting.
const REQUEST_TTL: Duration = PAUSE.saturating_mul(30);
/// With fewer replicas, no majority remains without one of them.
const FACTOR_MIN: u32 = 3;

/// A node's response to a request for replacement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Consent {
    /// The node has verified its files, and this many data nodes must have.
    Given {
        needed: u16,
    },
    HoldsNoData,
    /// Another process runs under the requester's name, or has only just ended.
    HearsRequester,
    NotReady,
    Damaged,
    /// The node is still reading its files.
    Verifying,
}

/// The nodes that wait for this node's consent. Each of their processes needs a verification that
/// began after its first request. Verifications have rising numbers, and a later one serves too.
#[derive(Debug, Default)]
pub struct Requests {
    waiting: BTreeMap<NameTag, Request>,
    newest: u64,
}

#[derive(Debug)]
struct Request {
    process: u64,
    verification: u64,
    expires_at: Instant,
}

impl Requests {
    /// Responds to a process of a node.
    pub fn respond(
        &mut self,
        responder: &Responder<'_>,
        (requester, process): (NameTag, u64),
        now: Instant,
    ) -> Consent {
        let consent = responder.consent(requester);
        if matches!(consent, Consent::HoldsNoData | Consent::HearsRequester) {
            return consent;
        }
        self.waiting.retain(|_, request| now < request.expires_at);
        let known = self.waiting.get(&requester).filter(|request| request.process == process);
        let verification = known.map_or(self.newest + 1, |request| request.verification);
        self.newest = self.newest.max(verification);
        let expires_at = now + REQUEST_TTL;
        self.waiting.insert(requester, Request { process, verification, expires_at });
        match consent {
            Consent::Given { .. } if responder.verified < verification => Consent::Verifying,
            _ => consent,
        }
    }

    /// The verification that the shards should have, if a node waits.
    pub fn verification(&self, now: Instant) -> Option<u64> {
        self.waiting.values().any(|request| now < request.expires_at).then_some(self.newest)
    }
}

/// The state of a node that gets a request.
#[derive(Debug, Clone, Copy)]
pub struct Responder<'a> {
    pub own: NameTag,
    pub write: &'a [DataNode],
    pub factor: u32,
    /// The number of groups after all ordered doublings.
    pub groups: u32,
    pub neighbours: &'a [NeighbourStatus],
    /// Whether all its shards are ready, under the newest configuration.
    pub is_ready: bool,
    pub is_damaged: bool,
    /// The last verification that all its shards have passed.
    pub verified: u64,
}

impl Responder<'_> {
    /// The response once the files are verified.
    pub(crate) fn consent(&self, requester: NameTag) -> Consent {
        if !self.write.iter().any(|node| node.name == self.own) {
            Consent::HoldsNoData
        } else if self.neighbours.iter().any(|it| it.alive && tag(it.node) == requester) {
            Consent::HearsRequester
        } else if self.is_damaged {
            Consent::Damaged
        } else if self.is_ready {
            let needed = u16::try_from(self.needed()).expect("nodes are few");
            Consent::Given { needed }
        } else {
            Consent::NotReady
        }
    }

    /// With zones, several nodes can be missing without sharing a group.
    fn needed(&self) -> usize {
        let others = self.neighbours.iter().filter(|it| it.alive && it.ready);
        let ready: Vec<NameTag> = others.map(|it| tag(it.node)).chain([self.own]).collect();
        let count = self.write.iter().filter(|node| ready.contains(&node.name)).count();
        let has_majority = |group| {
            let wanted = replicas(GroupId(group), self.write, self.factor);
            wanted.len() < 2 * wanted.iter().filter(|name| ready.contains(name)).count()
        };
        let any = needed_anywhere(self.write, self.factor);
        if count < any && (0..self.groups).all(has_majority) { count } else { any }
    }
}

/// Whether the other nodes could ever grant the request. `protocol` is the one that this node has
/// seen recorded, or 0. A newer one than this program's makes intact files look damaged. So does an
/// incomplete copy.
pub fn may_request(cluster: &Cluster, protocol: u16) -> bool {
    let others = cluster.write.iter().filter(|node| node.name != tag(cluster.own)).count();
    protocol <= PEER_PROTOCOLS.1
        && !cluster.is_copy
        && FACTOR_MIN <= cluster.factor
        && needed_anywhere(&cluster.write, cluster.factor) <= others
}

/// What a requester concludes from a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    Wait,
    /// The round was successful, and further ones must be.
    Confirm,
    Discard,
    /// Another process serves as this node. A new member would displace it at its next restart.
    Exit,
}

/// Counts a requester's latest rounds with the same result.
#[derive(Debug, Clone, Copy, Default)]
pub struct Rounds {
    successful: u32,
    heard: u32,
}

impl Rounds {
    /// Takes at most one response of each node.
    pub fn decide(&mut self, responses: &[Consent]) -> Decision {
        self.successful = if suffices(responses) { self.successful + 1 } else { 0 };
        // A single node may report a process that has ended, if its first core is stalled.
        let witnesses = responses.iter().filter(|it| **it == Consent::HearsRequester).count();
        self.heard = if 2 <= witnesses { self.heard + 1 } else { 0 };
        match self.successful {
            0 if HEARD_ROUNDS <= self.heard => Decision::Exit,
            0 => Decision::Wait,
            1..ROUNDS => Decision::Confirm,
            _ => Decision::Discard,
        }
    }
}

/// Whether a round is successful.
pub(crate) fn suffices(responses: &[Consent]) -> bool {
    let given = responses.iter().filter_map(|response| match response {
        Consent::Given { needed } => Some(usize::from(*needed)),
        _ => None,
    });
    !responses.contains(&Consent::HearsRequester)
        && given.clone().max().is_some_and(|needed| needed <= given.count())
}

/// Any set of this many data nodes includes a majority of each group, wherever the group is.
fn needed_anywhere(write: &[DataNode], factor: u32) -> usize {
    write.len() - write.len().min(factor as usize).saturating_sub(1) / 2
}
