//! Rejoining after a possible loss of the log's end. A write was interrupted and cannot be read, or
//! the disk reported a write as durable and lost it. Nearly always no acknowledged entry is
//! missing. If one is, the node could vote for a log that lacks it, win an election with such a
//! log, or vote twice in a term. So it first asks the other voters what their logs hold and what
//! this node has acknowledged. It neither votes nor campaigns until
//!
//! - all of them have answered; or
//! - two election timeouts have passed, and either some log holds everything that this node is
//!   known to have acknowledged, or a leader has replicated all committed entries to it.
//!
//! A lost vote may also have elected a newer leader, which would replace what the old one commits
//! with this node's help. So the node responds to appends only after all others have reported their
//! terms, or after those two timeouts.
//!
//! Its requests carry the node's life, and answers to another life are ignored: they may be
//! outdated. A leader that receives the request no longer counts what an earlier life of the node
//! acknowledged, even if that acknowledgement arrives later: [`Progress::begin_life`].
//!
//! The node takes the voters from its own log, but the lost entries may have changed them. So each
//! answer lists the voters that its sender knows, and the node asks these as well. If a change was
//! committed, at least one other voter from before the change holds it. A node that does not list
//! itself cannot be elected, so its log is ignored: committed entries are also in the log of one
//! that can.
//!
//! A node that is no member by its own log asks only while a leader or a candidate contacts it.
//! Until then the group does not need its vote, and no leader would send it the log that the
//! answers tell of. If the lost entries made it a member, the leader or the next candidate contacts
//! it.
//!
//! A log that may be an old copy can lack more than its end, and only one other node may hold what
//! is missing. Then a timeout is not sufficient: [`Node::await_all_answers`].
//!
//! The node never votes in the term that it has reached by then, since it may have done so before.
//! It also rejects candidates whose log ends before the longest log reported to it, and does not
//! campaign with such a log itself: the lost entries may be in the longest one. This is safe if all
//! others have answered and no other node loses entries in the meantime. The node with the longest
//! log can be elected. If that log was lost too, the node asks again after some election timeouts.
//!
//! Continuing without a silent voter keeps the group available, but has a risk. If the disk has
//! lost acknowledged entries that only this voter has, they are lost. If it has lost a vote, a term
//! may have two leaders.

use crate::limits::{REJOIN_CONTACT_TIMEOUTS, REJOIN_RETRY_TIMEOUTS, VOTERS_NAMED_MAX};
use crate::message::{Body, EntryId, Index, Life, NodeId};
use crate::node::{Node, RoleState};

/// The state of a rejoining node.
#[derive(Debug)]
pub(crate) struct Rejoin {
    /// Part of the requests; answers must carry it.
    life: Life,
    /// A voter to ask where the log names none.
    contact: Option<NodeId>,
    /// Whether a timeout is not sufficient, so that all others must answer.
    needs_all: bool,
    /// Whether the others have answered, or the timeout was sufficient.
    settled: bool,
    /// Whether the others have answered or the timeout has passed, in any round of requests.
    may_respond: bool,
    answered: Vec<NodeId>,
    /// Voters listed in answers, which this node's log may not know.
    named: Vec<NodeId>,
    /// The highest index that this node is known to have acknowledged.
    remembered: Index,
    /// The end of the longest log reported.
    longest: EntryId,
    ticks: u32,
    /// Ticks for which it still asks if it is no member.
    contact_ticks: u32,
    /// When the log is durable up to here, it holds all committed entries.
    complete_at: Option<Index>,
}

impl Rejoin {
    fn new(life: Life, contact: Option<NodeId>) -> Rejoin {
        Rejoin {
            life,
            contact,
            needs_all: false,
            settled: false,
            may_respond: false,
            answered: Vec::new(),
            named: Vec::new(),
            remembered: Index(0),
            longest: EntryId::default(),
            ticks: 0,
            contact_ticks: 0,
            complete_at: None,
        }
    }

    /// Whether only the end of the longest log is still missing.
    #[cfg(test)]
    pub(crate) fn is_settled(&self) -> bool {
        self.settled
    }
}

impl Node {
    /// Has the node ask the others before it votes, like one that starts with
    /// [`Restored::tail_uncertain`](crate::Restored::tail_uncertain). This is for a group whose
    /// members were not known at the start. If they still are not, `contact` is asked for them.
    pub fn begin_rejoin(&mut self, life: Life, contact: Option<NodeId>) {
        self.rejoin = Some(Box::new(Rejoin::new(life, contact)));
        if self.asks_to_rejoin() {
            self.send_rejoin_requests();
        }
        self.end_rejoin_if_settled();
    }

    /// Whether this node is rejoining and needs ticks for that.
    pub fn asks_to_rejoin(&self) -> bool {
        self.rejoin.as_ref().is_some_and(|rejoin| 0 < rejoin.contact_ticks || !self.is_outside())
    }

    /// A leader or a candidate takes this node for a member.
    pub(crate) fn note_needed(&mut self) {
        let has_asked = self.asks_to_rejoin();
        let Some(rejoin) = &mut self.rejoin else { return };
        rejoin.contact_ticks = REJOIN_CONTACT_TIMEOUTS * self.election_ticks;
        if !has_asked && !rejoin.settled {
            self.send_rejoin_requests();
        }
    }

    /// Reports that the log may be an old copy. It may then lack much that only one other node
    /// knows. Rejoining ends when all others have answered or a leader has replicated all committed
    /// entries, however long that takes.
    pub fn await_all_answers(&mut self) {
        if let Some(rejoin) = &mut self.rejoin {
            rejoin.needs_all = true;
        }
    }

    /// Whether rejoining permits a vote for a candidate whose log ends here.
    pub(crate) fn rejoin_permits_vote(&self, last: EntryId) -> bool {
        #[cfg(feature = "sabotage")]
        if self.breaks(crate::sabotage::Sabotage::VoteInDoubt) {
            return true;
        }
        self.rejoin.as_ref().is_none_or(|rejoin| rejoin.settled && rejoin.longest <= last)
    }

    /// Whether the node withholds its responses to appends, and so counts for no quorum yet.
    pub fn withholds_responses(&self) -> bool {
        self.rejoin.as_ref().is_some_and(|rejoin| !rejoin.may_respond)
    }

    /// Whether a message must wait, since it could confirm a leader that a lost vote has deposed.
    pub(crate) fn rejoin_withholds(&self, body: &Body) -> bool {
        self.withholds_responses()
            && matches!(body, Body::AppendAccepted { .. } | Body::AppendRejected { .. })
    }

    fn send_rejoin_requests(&mut self) {
        let Some(life) = self.rejoin.as_ref().map(|rejoin| rejoin.life) else { return };
        let last = self.log.last();
        for voter in self.voters_to_ask() {
            self.send(voter, Body::Rejoin { life, last });
        }
    }

    /// All other voters, from this node's log and from the answers.
    fn voters_to_ask(&self) -> Vec<NodeId> {
        let membership = self.log.membership();
        let named = self.rejoin.iter().flat_map(|rejoin| &rejoin.named).copied();
        let contact = self
            .rejoin
            .as_ref()
            .and_then(|rejoin| rejoin.contact.filter(|contact| !rejoin.named.contains(contact)));
        let named = named.chain(contact);
        let unknown = named.filter(|id| !membership.is_voter(*id));
        membership.electors().chain(unknown).filter(|id| *id != self.id).collect()
    }

    pub(crate) fn tick_rejoin(&mut self) {
        let asks = self.asks_to_rejoin();
        let Some(rejoin) = self.rejoin.as_mut().filter(|_| asks) else { return };
        rejoin.ticks = rejoin.ticks.saturating_add(1);
        rejoin.contact_ticks = rejoin.contact_ticks.saturating_sub(1);
        if rejoin.settled && REJOIN_RETRY_TIMEOUTS * self.election_ticks <= rejoin.ticks {
            let Rejoin { needs_all, contact_ticks, life, contact, .. } = **rejoin;
            **rejoin = Rejoin {
                needs_all,
                contact_ticks,
                may_respond: true,
                ..Rejoin::new(life, contact)
            };
        }
        if !rejoin.settled && rejoin.ticks.is_multiple_of(self.heartbeat_ticks) {
            self.send_rejoin_requests();
        }
        self.end_rejoin_if_settled();
    }

    /// Answers with the end of this node's log, and with what it saw the sender acknowledge as its
    /// leader.
    pub(crate) fn on_rejoin(&mut self, from: NodeId, life: Life) {
        let remembered = match &mut self.state {
            RoleState::Leader(leadership) => {
                leadership.note_restart(from, life);
                leadership.acknowledged(from)
            }
            _ => self.remembered.iter().find(|(id, _)| *id == from).map(|(_, index)| *index),
        };
        let last = self.log.last();
        // Entries that are no longer in this log were replaced by a leader, so they were not
        // committed.
        let remembered = remembered.unwrap_or_default().min(last.index);
        let mut voters: Vec<NodeId> = self.log.membership().electors().collect();
        if !voters.contains(&self.id) && self.log.may_have_vote(self.id) {
            voters.push(self.id);
        }
        self.send(from, Body::RejoinReply { life, remembered, last, voters });
        self.shorten_backoff();
    }

    pub(crate) fn on_rejoin_reply(
        &mut self,
        from: NodeId,
        life: Life,
        remembered: Index,
        last: EntryId,
        voters: &[NodeId],
    ) {
        let is_asked = self.voters_to_ask().contains(&from);
        let Some(rejoin) = &mut self.rejoin else { return };
        // An answer to an earlier life may be outdated.
        if rejoin.life != life || rejoin.settled || !is_asked {
            return;
        }
        let new: Vec<NodeId> =
            voters.iter().filter(|id| !rejoin.named.contains(id)).copied().collect();
        if VOTERS_NAMED_MAX < rejoin.named.len() + new.len() {
            return;
        }
        rejoin.named.extend(new);
        rejoin.remembered = rejoin.remembered.max(remembered);
        if voters.contains(&from) {
            rejoin.longest = rejoin.longest.max(last);
        }
        if !rejoin.answered.contains(&from) {
            rejoin.answered.push(from);
        }
        self.end_rejoin_if_settled();
    }

    /// A leader's append matches the log up to `matched`, and `known` is committed.
    pub(crate) fn note_leader_commit(&mut self, matched: Index, known: Index) {
        // Only an entry that a leader committed in its own term proves that all earlier commits are
        // known.
        let is_all = known <= matched && self.log.term_at(known) == Some(self.term());
        if let Some(rejoin) = &mut self.rejoin
            && is_all
        {
            rejoin.complete_at = Some(rejoin.complete_at.map_or(known, |at| at.min(known)));
        }
        self.end_rejoin_if_settled();
    }

    /// Ends the rejoin when its conditions are met.
    pub(crate) fn end_rejoin_if_settled(&mut self) {
        if self.rejoin.is_none() {
            return;
        }
        let asked = self.voters_to_ask();
        let Some(rejoin) = &mut self.rejoin else { return };
        let (last, durable) = (self.log.last(), self.log.durable());
        if !rejoin.settled {
            let all_answered = asked.iter().all(|id| rejoin.answered.contains(id));
            let waited = 2 * self.election_ticks <= rejoin.ticks;
            let is_complete = rejoin.complete_at.is_some_and(|at| at <= durable);
            let is_held =
                !rejoin.needs_all && rejoin.remembered <= last.index.max(rejoin.longest.index);
            rejoin.may_respond |= all_answered || waited;
            rejoin.settled = all_answered || (waited && (is_held || is_complete));
            if rejoin.settled {
                // A vote for itself prevents a second vote in this term.
                let vote = &mut self.hard.accepted.vote;
                *vote = vote.or(Some(self.id));
            }
        }
        if rejoin.settled && rejoin.longest <= last && durable == last.index {
            self.rejoin = None;
        }
    }
}
