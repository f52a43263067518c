//! The interface to the driver: what it must do, and its reports that this is done.

use crate::limits::DEFERRED_MESSAGES_MAX;
use crate::message::{Body, Entry, EntryId, HardState, Index, Message, NodeId, Snapshot, Term};
use crate::node::Node;
#[cfg(feature = "sabotage")]
use crate::sabotage::Sabotage;

/// What the driver must do. The fields are independent, except where their documentation says
/// otherwise. Within a field the order matters.
#[derive(Debug, Default, PartialEq, Eq)]
#[must_use = "each Ready is returned only once"]
pub struct Ready {
    /// Must be made durable.
    pub hard_state: Option<HardState>,
    /// Must be made durable after the hard state: the log on disk restarts after this snapshot.
    /// Entries written before stay if they follow the snapshot and the entry at its index has its
    /// term; otherwise they are deleted.
    pub snapshot: Option<Snapshot>,
    /// Must be appended to the log on disk after hard state and snapshot, in one durable batch with
    /// them. If the first index is not above the last one written before, these entries replace the
    /// log from there on.
    pub entries: Vec<Entry>,
    /// Goes to [`Node::persisted`] when hard state, snapshot and entries are durable. Present if
    /// and only if there are any.
    pub receipt: Option<Receipt>,
    /// May be sent at once, while the write is in progress.
    pub messages: Vec<Message>,
    /// May be sent only when this Ready's write is durable. Empty if there is no receipt.
    pub messages_after_persist: Vec<Message>,
    /// Must be applied at once, in order. These entries are durable on a quorum, though perhaps not
    /// yet on this node's disk.
    pub committed: Vec<Entry>,
    /// Completed reads.
    pub reads: Vec<Read>,
    /// Followers that need a snapshot, since entries they lack have left memory. The driver sends
    /// each one the applied state and calls [`Node::snapshot_ended`] when the transfer has ended.
    /// Until then the follower is not listed again.
    pub snapshots: Vec<NodeId>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Read {
    /// The context passed to [`Node::read`].
    pub context: u64,
    /// When the state machine has applied this index, it shows everything that was acknowledged
    /// before the read. `None` if no leader answered.
    pub index: Option<Index>,
}

/// Identifies a Ready's write and all writes before it. Receipts return in their original order;
/// one may be skipped if a later one returns. A receipt for entries that were replaced since has no
/// effect on their replacements.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Receipt {
    /// The node's term when the write was submitted.
    pub term: Term,
    /// The last entry of the log at that time, if it was not known to be durable.
    pub last: Option<EntryId>,
    /// The node's vote at that time.
    pub(crate) vote: Option<NodeId>,
    /// The snapshot's index, if a snapshot was not known to be durable at that time.
    pub(crate) restored: Option<Index>,
}

impl Receipt {
    /// The receipt for the first part of the write: hard state and entries up to `last`, which is
    /// one of the Ready's. For drivers that split a large Ready into several durable batches.
    pub fn up_to(&self, last: &Entry) -> Receipt {
        assert!(Some(last.id()) <= self.last, "the entry is part of the write");
        Receipt { last: Some(last.id()), ..self.clone() }
    }
}

/// Term and vote, in each step of their way to disk.
#[derive(Debug)]
pub(crate) struct HardMarks {
    pub(crate) accepted: HardState,
    pub(crate) submitted: HardState,
    pub(crate) durable: HardState,
}

impl HardMarks {
    pub(crate) fn new(restored: HardState) -> HardMarks {
        HardMarks { accepted: restored, submitted: restored, durable: restored }
    }

    pub(crate) fn is_durable(&self) -> bool {
        self.durable == self.accepted
    }

    /// Whether no term is durable yet, and the node has not voted in the present one.
    pub(crate) fn is_first_without_vote(&self) -> bool {
        self.durable.term == Term(0) && self.accepted.vote.is_none()
    }

    fn submit(&mut self) -> Option<HardState> {
        let changed = self.submitted != self.accepted;
        self.submitted = self.accepted;
        changed.then_some(self.submitted)
    }
}

/// A message that may leave only when the state it reports is durable.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct DeferredMessage {
    pub(crate) message: Message,
    /// The log must be durable up to here, and the hard state as it was when the message was
    /// created.
    pub(crate) needs: Index,
}

/// An installed snapshot that is not known to be durable as the start of the log.
#[derive(Debug)]
pub(crate) struct Restoring {
    pub(crate) snapshot: Snapshot,
    /// Whether it was submitted for writing.
    pub(crate) submitted: bool,
}

impl Node {
    /// Whether [`Node::ready`] would return anything. Cheap to call.
    #[inline(always)]
    pub fn has_ready(&self) -> bool {
        self.hard.submitted != self.hard.accepted
            || self.log.submitted() < self.log.last().index
            || self.log.handed() < self.log.committed().min(self.log.loaded())
            || !self.messages.is_empty()
            || !self.reads.is_empty()
            || self.restoring.as_ref().is_some_and(|restoring| !restoring.submitted)
            || self.deferred.iter().any(|deferred| self.may_send(deferred))
            || self.has_unsent()
    }

    /// Returns everything to do since the last call. Several Readys may be in progress before the
    /// first [`Node::persisted`].
    pub fn ready(&mut self) -> Ready {
        let mut ready = Ready::default();
        self.ready_into(&mut ready);
        ready
    }

    /// The same for a driver that reuses one Ready and its memory. The driver must have emptied it.
    pub fn ready_into(&mut self, ready: &mut Ready) {
        debug_assert_eq!(*ready, Ready::default());
        if self.has_unsent() {
            self.begin_rounds();
            ready.snapshots = self.take_snapshot_requests();
            self.send_appends();
        }
        ready.hard_state = self.hard.submit();
        ready.snapshot = self.submit_restored();
        if self.log.submitted() < self.log.last().index {
            ready.entries.extend(self.log.submit());
        }
        let writes =
            ready.hard_state.is_some() || ready.snapshot.is_some() || !ready.entries.is_empty();
        ready.receipt = writes.then(|| Receipt {
            term: self.hard.accepted.term,
            last: self.log.last_if_not_durable(),
            vote: self.hard.accepted.vote,
            restored: self.restoring.as_ref().map(|restoring| restoring.snapshot.last.index),
        });
        if !self.deferred.is_empty() {
            ready.messages_after_persist = self.release_deferred(writes);
        }
        if !self.messages.is_empty() {
            ready.messages = std::mem::take(&mut self.messages);
        }
        if self.log.handed() < self.log.committed() {
            ready.committed.extend(self.log.take_committed());
        }
        if !self.reads.is_empty() {
            ready.reads = std::mem::take(&mut self.reads);
        }
        self.check();
    }

    /// The write that belongs to this receipt is durable, and so are all writes before it.
    pub fn persisted(&mut self, receipt: Receipt) {
        let term = self.hard.accepted.term;
        assert!(receipt.term <= term, "the receipt is this node's own");
        // A receipt of an older term is ignored: its entries may have been replaced and put back
        // since, and the disk may hold the replacements. Nothing is lost, because a new term is
        // itself written, and its receipt covers all earlier writes. Within a term no submitted
        // entry is put back after it was replaced: only that term's leader appends, and a leader
        // never replaces its own entries.
        #[cfg(feature = "sabotage")]
        if self.breaks(Sabotage::CountStaleReceipt)
            && let Some(index) = receipt.last.map(|last| last.index.min(self.log.submitted()))
            && let Some(term) = self.log.term_at(index)
        {
            self.log.persisted(EntryId { term, index });
        }
        if receipt.term == term {
            self.hard.durable =
                HardState { term, vote: receipt.vote.or(self.hard.durable_vote(term)) };
            self.restoring.take_if(|it| receipt.restored == Some(it.snapshot.last.index));
            if let Some(last) = receipt.last {
                self.log.persisted(last);
            }
            self.count_own_vote();
            self.count_own_entries();
            self.end_rejoin_if_settled();
        }
        self.check_step();
    }

    fn submit_restored(&mut self) -> Option<Snapshot> {
        let restoring = self.restoring.as_mut().filter(|restoring| !restoring.submitted)?;
        restoring.submitted = true;
        Some(restoring.snapshot.clone())
    }

    /// Releases deferred messages. Those whose state is durable may leave at once. Those that
    /// depend on this Ready's write are returned. If there is no such write, they wait for an
    /// earlier one.
    fn release_deferred(&mut self, writes: bool) -> Vec<Message> {
        let mut after_persist = Vec::new();
        for deferred in std::mem::take(&mut self.deferred) {
            if self.may_send(&deferred) {
                self.messages.push(deferred.message);
            } else if writes && !self.rejoin_withholds(&deferred.message.body) {
                after_persist.push(deferred.message);
            } else {
                self.deferred.push(deferred);
            }
        }
        after_persist
    }

    fn may_send(&self, deferred: &DeferredMessage) -> bool {
        self.has_durable_state(deferred) && !self.rejoin_withholds(&deferred.message.body)
    }

    fn has_durable_state(&self, deferred: &DeferredMessage) -> bool {
        #[cfg(feature = "sabotage")]
        match deferred.message.body {
            Body::VoteReply { .. } | Body::VoteRequest { .. }
                if self.breaks(Sabotage::VoteBeforeDurable) =>
            {
                return true;
            }
            Body::AppendAccepted { .. } if self.breaks(Sabotage::AcceptBeforeDurable) => {
                return true;
            }
            _ => {}
        }
        self.hard.is_durable() && self.restoring.is_none() && deferred.needs <= self.log.durable()
    }

    /// Defers a message until the log is durable up to `needs`. Repeated messages are stored once,
    /// so that a slow disk does not make the queue grow. Of answers that differ only in their
    /// round, the newest is kept.
    pub(crate) fn defer_until_log(&mut self, to: NodeId, body: Body, needs: Index) {
        let message = self.address(to, body);
        let has_room = self.deferred.len() < DEFERRED_MESSAGES_MAX;
        let repeated = self.deferred.iter_mut().find(|known| known.message.repeats(&message));
        match repeated {
            Some(known) => known.message.take_round(&message),
            None if has_room => self.deferred.push(DeferredMessage { message, needs }),
            None => {}
        }
    }
}

impl Message {
    /// Whether another message has the same content, except for the round.
    fn repeats(&self, other: &Message) -> bool {
        if self.to != other.to || self.term != other.term {
            return false;
        }
        match (&self.body, &other.body) {
            (Body::AppendAccepted { matched: a, .. }, Body::AppendAccepted { matched: b, .. }) => {
                a == b
            }
            (
                Body::AppendRejected { previous: a, hint: hint_a, .. },
                Body::AppendRejected { previous: b, hint: hint_b, .. },
            ) => a == b && hint_a == hint_b,
            (a, b) => a == b,
        }
    }

    fn take_round(&mut self, other: &Message) {
        if let (
            Body::AppendAccepted { round, .. } | Body::AppendRejected { round, .. },
            Body::AppendAccepted { round: newer, .. } | Body::AppendRejected { round: newer, .. },
        ) = (&mut self.body, &other.body)
        {
            *round = (*round).max(*newer);
        }
    }
}

impl HardMarks {
    /// The vote known to be durable in this term.
    fn durable_vote(&self, term: Term) -> Option<NodeId> {
        if self.durable.term == term { self.durable.vote } else { None }
    }
}
