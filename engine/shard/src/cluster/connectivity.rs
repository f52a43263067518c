//! Which nodes hear which data nodes. A node cannot tell a dead peer from a broken link by itself,
//! so the nodes exchange *link reports*: lists of the data nodes that they do not hear. A link is
//! broken if another node still hears a peer that has long been silent here.
//!
//! A node sends reports while it misses a node, and to each node that does. So a missing report is
//! never evidence of a good link, and a healthy cluster sends none.

use std::collections::BTreeMap;

use model::cluster::NameTag;
use model::ids::{Duration, Instant};
use raft::NodeId;

use crate::cluster::tag;

/// How long a node must have been alive before it gets leaderships, and before reports omit it.
pub(crate) const SETTLING_TIME: Duration = Duration::from_secs(2);
/// Reports omit a node as soon as a shorter silence ends: a few pulses were lost or late.
const LASTING_SILENCE: Duration = Duration::from_secs(1);
/// The interval between two equal reports.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);
/// How long a report counts. It outlasts the loss of the next one.
pub(crate) const REPORT_TTL: Duration = REPORT_INTERVAL.saturating_mul(3);
/// How much later than this node another one may report a death, if both get every pulse.
const REPORT_LAG: Duration = Duration::from_secs(1);

/// How many members of a group a node does not hear, and how many data nodes. Less is better.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Missed {
    members: usize,
    data_nodes: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Connectivity {
    /// The data nodes that are silent here, or have not settled since a lasting silence.
    silences: BTreeMap<NameTag, Silence>,
    /// The valid reports of other nodes.
    reports: BTreeMap<NodeId, Report>,
    /// How much later than this node another one may report a death.
    lag: Duration,
    /// This node's last report, and when it is repeated.
    reported: Vec<NameTag>,
    report_at: Instant,
}

#[derive(Debug)]
struct Silence {
    since: Instant,
    ended: Option<Instant>,
}

#[derive(Debug)]
struct Report {
    unheard: Vec<NameTag>,
    received: Instant,
}

impl Connectivity {
    /// Records which of the other data nodes are heard now. A node that gets only some pulses
    /// notices a death up to `pulse_lag` later.
    pub(crate) fn observe(&mut self, nodes: &[(NameTag, bool)], pulse_lag: Duration, now: Instant) {
        self.lag = REPORT_LAG + pulse_lag;
        self.reports.retain(|_, report| now < report.received + REPORT_TTL);
        for &(name, is_heard) in nodes {
            if !is_heard && !self.is_silent(name) {
                self.silences.insert(name, Silence { since: now, ended: None });
            } else if is_heard && let Some(silence) = self.silences.get_mut(&name) {
                silence.ended.get_or_insert(now);
            }
        }
        self.silences.retain(|name, silence| {
            let is_unsettled = |ended: Instant| {
                silence.since + LASTING_SILENCE <= ended && now < ended + SETTLING_TIME
            };
            silence.ended.is_none_or(is_unsettled) && nodes.iter().any(|(node, _)| node == name)
        });
    }

    pub(crate) fn receive(&mut self, from: NodeId, unheard: Vec<NameTag>, now: Instant) {
        self.reports.insert(from, Report { unheard, received: now });
    }

    /// The reports that are due, for some of the connected nodes.
    pub(crate) fn take_reports(
        &mut self,
        linked: &[NodeId],
        now: Instant,
    ) -> Vec<(NodeId, Vec<NameTag>)> {
        let is_news = !self.silences.keys().eq(&self.reported);
        if !is_news && now < self.report_at {
            return Vec::new();
        }
        self.reported = self.silences.keys().copied().collect();
        self.report_at = now + REPORT_INTERVAL;
        let is_for_all = is_news || !self.reported.is_empty();
        let misses = |node| self.reports.get(node).is_some_and(|it| !it.unheard.is_empty());
        let receivers = linked.iter().filter(|node| is_for_all || misses(*node));
        receivers.map(|node| (*node, self.reported.clone())).collect()
    }

    /// Whether this node does not hear a data node now.
    pub(crate) fn is_silent(&self, name: NameTag) -> bool {
        self.silences.get(&name).is_some_and(|silence| silence.ended.is_none())
    }

    /// Whether this node hears a member, and that member hears a majority as far as it reports.
    pub(crate) fn could_lead(&self, name: NameTag, members: &[NameTag]) -> bool {
        let report = self.reports.iter().find(|(reporter, _)| tag(**reporter) == name);
        let unheard = report.map_or(0, |(_, it)| missed(it.unheard.iter(), members).members);
        !self.is_silent(name) && 2 * unheard < members.len()
    }

    /// Whether this node hears a node that another one misses. It may then be the only leader that
    /// all members reach.
    pub(crate) fn is_bridge(&self, own: NameTag) -> bool {
        let mut missed = self.reports.values().flat_map(|report| &report.unheard);
        missed.any(|name| *name != own && !self.silences.contains_key(name))
    }

    /// Whether some node misses another one.
    pub(crate) fn has_silences(&self) -> bool {
        !self.silences.is_empty() || self.reports.values().any(|it| !it.unheard.is_empty())
    }

    /// The data nodes that are silent here although another node hears them, ascending.
    pub(crate) fn broken_links(&self) -> Vec<NameTag> {
        let is_heard_elsewhere = |name: &NameTag| {
            self.reports.iter().any(|(reporter, report)| {
                tag(*reporter) != *name
                    && self.was_silent_before(*name, report)
                    && !report.unheard.contains(name)
            })
        };
        self.silences.keys().copied().filter(is_heard_elsewhere).collect()
    }

    /// What another node misses, if that is surely less than this node misses.
    pub(crate) fn missed_if_better(&self, node: NodeId, members: &[NameTag]) -> Option<Missed> {
        let report = self.reports.get(&node)?;
        let silent = self.silences.keys().filter(|name| self.was_silent_before(**name, report));
        let theirs = missed(report.unheard.iter(), members);
        (theirs < missed(silent, members)).then_some(theirs)
    }

    /// Whether another node reports that it misses more than this node does.
    pub(crate) fn is_worse(&self, node: NodeId, members: &[NameTag]) -> bool {
        self.reports.get(&node).is_some_and(|report| {
            missed(self.silences.keys(), members) < missed(report.unheard.iter(), members)
        })
    }

    /// Whether a member hears this node, but not another one. If their link is cut in one
    /// direction, that other node notices it seconds later.
    pub(crate) fn is_missed(&self, name: NameTag, own: NameTag, members: &[NameTag]) -> bool {
        self.reports.iter().any(|(reporter, report)| {
            members.contains(&tag(*reporter))
                && report.unheard.contains(&name)
                && !report.unheard.contains(&own)
        })
    }

    /// Whether a node has been silent here for so long that the report would name it, had it died.
    fn was_silent_before(&self, name: NameTag, report: &Report) -> bool {
        self.silences.get(&name).is_some_and(|silence| {
            silence.ended.is_none() && silence.since + self.lag <= report.received
        })
    }
}

fn missed<'a>(unheard: impl Iterator<Item = &'a NameTag>, members: &[NameTag]) -> Missed {
    unheard.fold(Missed { members: 0, data_nodes: 0 }, |missed, name| Missed {
        members: missed.members + usize::from(members.contains(name)),
        data_nodes: missed.data_nodes + 1,
    })
}
