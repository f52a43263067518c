//! Watches the messages between nodes, and carries out the faults that they trigger.

use std::sync::Arc;

use model::command::{ArchivedCommand, decode};
use raft::{Body, Content, Entry, Membership};
use shard::peer::{PeerMessage, SnapshotStep};

use crate::base::count::Fault;
use crate::base::queue::MILLI;
use crate::faults::nemesis::{Operation, links};
use crate::faults::triggered_faults::{Strike, Trigger, TriggeredFault};
use crate::world::World;
use crate::world::event::Event;

/// Maximum number of waiting faults.
const WAITING_FAULTS_MAX: usize = 4;

impl World {
    /// Adds a fault that waits for its trigger.
    pub(crate) fn lie_in_wait(&mut self, triggered: TriggeredFault) {
        if self.triggered_faults.len() < WAITING_FAULTS_MAX {
            self.triggered_faults.push(triggered);
        }
    }

    /// Isolates the next leader that sends commands, together with its entries, and silences the
    /// clients. No other faults happen any more.
    pub(crate) fn hush(&mut self) {
        let lasts = self.options.safety;
        let (trigger, strike) = (Trigger::Commands, Strike::Isolate);
        self.triggered_faults =
            vec![TriggeredFault { trigger, strike, skips: 0, after: 1, lasts, bits: 0 }];
        self.run_until(self.now() + 20 * MILLI);
        self.ground.hushed = true;
    }

    /// Triggers a waiting fault if this message matches.
    pub(crate) fn spring(&mut self, from: usize, to: usize, message: &PeerMessage) {
        if self.healed {
            return;
        }
        let waits = |triggered: &TriggeredFault| self.is_what(triggered.trigger, message);
        let Some(place) = self.triggered_faults.iter().position(waits) else { return };
        let triggered = &mut self.triggered_faults[place];
        if 0 < triggered.skips {
            triggered.skips -= 1;
            return;
        }
        let triggered = self.triggered_faults.remove(place);
        self.counters.count(Fault::Triggered);
        let TriggeredFault { after, lasts, .. } = triggered;
        let election = self.options.election();
        let later = match triggered.strike {
            Strike::Kill => Operation::Kill { node: from, down: lasts },
            Strike::PowerCut => Operation::PowerCut { node: from, down: lasts },
            Strike::Pause => Operation::Pause { node: from, core: None, lasts },
            Strike::Stick => Operation::Stuck { node: from, lasts },
            Strike::Sleep => {
                let sleeps = 2 * election + lasts % (4 * election);
                let links = self.links_of(triggered, (from, to), message);
                self.operation(&Operation::Cut { links, lasts: sleeps + 2 * election });
                Operation::Pause { node: from, core: None, lasts: sleeps }
            }
            Strike::Forget => {
                if !self.may_forget(to) {
                    return;
                }
                let (lies, down) = (election / 4 + after, 30 * MILLI);
                let sleeps = down + 3 * election / 4 + lasts % (election / 2);
                for other in (0..self.nodes.len()).filter(|other| ![from, to].contains(other)) {
                    self.operation(&Operation::Clog { from, to: other, lasts: lies + sleeps });
                }
                self.operation(&Operation::Lie { node: to, lasts: lies, down });
                self.health(to, |health| health.forgets = true);
                let later = Operation::Pause { node: from, core: None, lasts: sleeps };
                self.queue.plan(self.now() + lies, Event::Operation(later));
                return;
            }
            Strike::Sunder => {
                let links = self.links_of(triggered, (from, to), message);
                let lasts = 4 * election + lasts % (8 * election);
                self.operation(&Operation::Cut { links, lasts });
                return;
            }
            Strike::Strand | Strike::Trickle => {
                let heard_by_one = self.links_of(triggered, (from, to), message);
                self.operation(&Operation::Cut { links: heard_by_one, lasts: after });
                self.hold_up(to, triggered);
                let links = links(self.nodes.len(), |one, other| one == from || other == from);
                Operation::Cut { links, lasts: 4 * election }
            }
            _ => {
                let links = self.links_of(triggered, (from, to), message);
                self.operation(&Operation::Cut { links, lasts });
                return;
            }
        };
        self.queue.plan(self.now() + after, Event::Operation(later));
    }

    /// Stalls the disk of a stranded leader's follower, which may be slow afterwards.
    fn hold_up(&mut self, node: usize, TriggeredFault { strike, lasts, .. }: TriggeredFault) {
        let election = self.options.election();
        if strike == Strike::Strand {
            let lasts = election + lasts % (3 * election / 2);
            return self.operation(&Operation::Stuck { node, lasts });
        }
        let stuck = 3 * election / 2 + lasts % (2 * election);
        self.operation(&Operation::Stuck { node, lasts: stuck });
        let slow = Operation::Slow { node, times: 20, lasts: 2 * election };
        self.queue.plan(self.now() + stuck + 1, Event::Operation(slow));
    }

    fn links_of(
        &self,
        TriggeredFault { strike, bits, .. }: TriggeredFault,
        (from, to): (usize, usize),
        message: &PeerMessage,
    ) -> Vec<(usize, usize)> {
        let leaving = self.leaving(message);
        if strike == Strike::Sunder {
            let voted = self.voted_before(message);
            let stays = |node: usize| node != from && voted[node];
            return links(self.nodes.len(), |one, other| stays(one) != stays(other));
        }
        let side = |node: usize| match &leaving {
            // The remaining nodes are cut off from the leaving ones. The sender may be on either
            // side.
            Some(leaving) if bits & 3 != 0 => leaving[node] || (node == from && bits & 4 == 0),
            _ => bits >> (8 + node) & 1 == u64::from(node != from),
        };
        let is_cut = |one: usize, other: usize| match strike {
            Strike::Isolate | Strike::Sleep => one == from || other == from,
            Strike::Silence => one == from,
            Strike::Strand | Strike::Trickle => {
                (one == from && other != to) || (other == from && one != to)
            }
            Strike::Deafen => other == to,
            _ => side(one) != side(other),
        };
        links(self.nodes.len(), is_cut)
    }

    /// The nodes that leave, if the message is a membership change.
    fn leaving(&self, message: &PeerMessage) -> Option<Vec<bool>> {
        let (group, entry, members) = change(message)?;
        let before = self.checker.members_before(group, entry.id());
        let voted = |id| members.is_voter(id) || before.is_some_and(|members| members.is_voter(id));
        let leaves = |node: &crate::machines::node::Node| {
            voted(node.id()) && members.voters.binary_search(&node.id()).is_err()
        };
        Some(self.nodes.iter().map(leaves).collect())
    }

    /// The voters before the membership change in the message; none if it has no such change.
    fn voted_before(&self, message: &PeerMessage) -> Vec<bool> {
        let before = change(message)
            .and_then(|(group, entry, _)| self.checker.members_before(group, entry.id()));
        let voted = |id| before.is_some_and(|members| members.is_voter(id));
        self.nodes.iter().map(|node| voted(node.id())).collect()
    }

    /// Whether a message matches a trigger.
    fn is_what(&self, trigger: Trigger, message: &PeerMessage) -> bool {
        let members = change(message);
        match trigger {
            Trigger::Members => members.is_some(),
            Trigger::Joint => members.is_some_and(|(_, _, members)| members.is_joint()),
            Trigger::Voters => members.is_some_and(|(group, entry, members)| {
                let before = self.checker.members_before(group, entry.id());
                before.is_some_and(|before| !before.is_joint() && before.voters != members.voters)
            }),
            Trigger::Left => members.is_some_and(|(group, entry, members)| {
                let before = self.checker.members_before(group, entry.id());
                !members.is_joint() && before.is_some_and(|members| members.is_joint())
            }),
            _ => is_said(trigger, message),
        }
    }
}

/// The newest membership change in a message, with its group.
fn change(message: &PeerMessage) -> Option<(u32, &Entry, &Arc<Membership>)> {
    let PeerMessage::Raft { group, message } = message else { return None };
    let Body::Append { entries, .. } = &message.body else { return None };
    entries.iter().rev().find_map(|entry| match &entry.content {
        Content::Membership(members) => Some((group.0, entry, members)),
        _ => None,
    })
}

fn is_said(trigger: Trigger, message: &PeerMessage) -> bool {
    let message = match message {
        PeerMessage::Raft { message, .. } => message,
        PeerMessage::Snapshot { step, .. } => {
            return trigger == Trigger::Offer && matches!(step, SnapshotStep::Offer { .. });
        }
        PeerMessage::Pulse(_)
        | PeerMessage::Clock(_)
        | PeerMessage::Erased { .. }
        | PeerMessage::LinkReport { .. }
        | PeerMessage::NoRoom { .. }
        | PeerMessage::Leader { .. } => return false,
    };
    match (&message.body, trigger) {
        (Body::TimeoutNow, Trigger::Stand) | (Body::VoteReply { granted: true }, Trigger::Vote) => {
            true
        }
        (Body::Append { entries, .. }, _) => entries.iter().any(|entry| match entry.content {
            Content::Membership(_) => false,
            Content::Command(ref payload) if trigger == Trigger::Split => {
                matches!(decode(payload), Ok(ArchivedCommand::Split(_)))
            }
            Content::NoOp => trigger == Trigger::Lead && entry.term == message.term,
            Content::Command(_) | Content::Stored { .. } => trigger == Trigger::Commands,
        }),
        _ => false,
    }
}
