//! Decides whether the archive at the configured place is the cluster's. A missing mount or a
//! mistyped prefix looks like a new archive, and events that are evicted there are lost with it.
//!
//! A node evicts only to the archive that it *trusts*. It copies to another one only if the cluster
//! has changed as a whole, because the watermarks of its copies reach all replicas.
//!
//! A node reads evicted events only from the archive that it evicted them to, even if another one
//! has the same events.

use model::ids::ArchiveId;

use super::{Host, Reconciler};
use crate::archiver::status::Permit;

/// What another data node reports.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Peer {
    pub place: PeerArchive,
    /// `None` while the node has not decided, or does not respond.
    pub trusted: Option<ArchiveId>,
}

/// What a node finds at its configured place.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum PeerArchive {
    /// The node does not respond, or has not reached its archive.
    #[default]
    Unknown,
    Unconfigured,
    Found(ArchiveId),
}

/// A node's archive beside those of the other data nodes.
pub(crate) struct Census<'a> {
    pub(crate) present: ArchiveId,
    pub(crate) peers: &'a [Peer],
}

impl Census<'_> {
    /// The archive to trust; `None` while that is open. `traces` are the archives that the node's
    /// files name.
    pub(crate) fn trusted(
        &self,
        known: Option<ArchiveId>,
        traces: &[ArchiveId],
    ) -> Option<ArchiveId> {
        let of_peers = || self.peers.iter().filter_map(|peer| peer.trusted);
        if self.is_majority(of_peers().filter(|it| *it == self.present).count()) {
            return Some(self.present);
        }
        let common = self.is_common().then_some(self.present);
        known.or(match (of_peers().next(), traces) {
            (Some(one), _) if of_peers().all(|it| it == one) => Some(one),
            (Some(_), _) => common.filter(|_| of_peers().any(|it| it == self.present)),
            (None, []) => common,
            (None, [only]) => self.is_complete().then_some(*only),
            (None, _) => None,
        })
    }

    /// Whether most nodes have this node's archive.
    fn is_common(&self) -> bool {
        let same = self.peers.iter().filter(|peer| peer.place == PeerArchive::Found(self.present));
        self.is_majority(1 + same.count())
    }

    /// Whether the places of most nodes are known.
    fn is_complete(&self) -> bool {
        let known = self.peers.iter().filter(|peer| peer.place != PeerArchive::Unknown);
        self.is_majority(1 + known.count())
    }

    fn is_disputed(&self) -> bool {
        let agreeing = [PeerArchive::Unknown, PeerArchive::Found(self.present)];
        self.peers.iter().any(|peer| !agreeing.contains(&peer.place))
    }

    fn is_majority(&self, nodes: usize) -> bool {
        self.peers.len() + 1 < 2 * nodes
    }
}

impl<H: Host> Reconciler<'_, H> {
    pub(super) async fn decide_trust(&self) {
        let mut attempts = 0;
        loop {
            let found = self.host.status().id;
            let untrusted = found.filter(|it| self.memory().trusted() != Some(*it));
            let Some(present) = untrusted else {
                attempts = 0;
                if let Some(trusted) = found {
                    self.findings_mut().memory.is_found_again = self.start.lost.contains(&trusted);
                }
                self.findings_mut().unconfirmed = None;
                self.host.board().wait_until(|| self.host.status().id != found).await;
                continue;
            };
            let peers = self.host.peers().await;
            self.note_census(&Census { present, peers: &peers });
            let pause = self.retry_pause(attempts / 8).min(self.start.pause);
            attempts = attempts.saturating_add(1);
            self.host.pause(pause, || self.host.status().id != Some(present)).await;
        }
    }

    fn note_census(&self, census: &Census<'_>) {
        let (mut findings, present) = (self.findings_mut(), census.present);
        let traces = match &self.start.needed[..] {
            [] => self.start.checkpointed.as_slice(),
            needed => needed,
        };
        let trusted = census.trusted(findings.memory.trusted(), traces);
        let is_lost = trusted.is_some_and(|it| self.start.lost.contains(&it));
        let trusted =
            if is_lost && !findings.memory.is_found_again { Some(present) } else { trusted };
        findings.memory.trust(trusted);
        let is_stuck = census.is_disputed() || census.is_complete();
        let is_unconfirmed = trusted.map_or(is_stuck, |it| it != present);
        findings.unconfirmed = is_unconfirmed.then_some(present);
        if census.is_disputed() {
            findings.common = None;
        } else if census.is_common() {
            findings.common = Some(present);
        }
        drop(findings);
        self.update_permit();
    }

    pub(super) fn update_permit(&self) {
        let findings = self.findings.borrow();
        let writable = findings.raised_in.filter(|it| findings.copies_to(*it));
        self.host.board().set_permit(Permit { trusted: findings.memory.trusted(), writable });
    }
}
