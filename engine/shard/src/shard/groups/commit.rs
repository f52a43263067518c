//! Carries out what a group's Raft node asks for: writes to the log, messages to other nodes, and
//! entries to apply to the sessions.

use model::ids::{GroupId, Now};
use model::limits::{APPLIED_BYTES_PER_TURN, QUEUE_SLOTS_KEPT};
use raft::{Content, Entry, EntryId, Message, Ready, Role, Snapshot};

#[cfg(feature = "sabotage")]
use crate::base::sabotage::Sabotage;
use crate::cluster::membership::{put_membership, snapshot_record};
use crate::cluster::peer::PeerMessage;
use crate::effect::BatchNumber;
use crate::shard::disk::log_reads::entries_of;
use crate::shard::disk::log_writes::AfterBatch;
use crate::shard::groups::group::Delay;
use crate::shard::{GroupSlot, Shard};
use crate::wal::RecordKind;

impl Shard {
    /// Carries out what the nodes of awake groups ask for, applies committed entries, and answers
    /// reads that are ready.
    ///
    /// A turn applies a bounded number of bytes, so a start with a long log, or a group that
    /// catches up, does not delay other groups. Groups that are behind have a share of their own,
    /// which the other groups cannot use up.
    pub(crate) fn drain_groups(&mut self, now: Now) {
        if std::mem::take(&mut self.log_writes.goes_first) {
            return self.drain_awake(&mut 0, now);
        }

        let mut room = self.room_to_apply();
        self.drain_awake(&mut room, now);
        let mut room = self.room_to_apply();
        while 0 < room
            && let Some(slot) = self.active_groups.behind.pop_front()
        {
            self.groups[slot].delay = None;
            self.apply_some(slot, &mut room, now);
            self.wake(slot);
            self.drain_awake(&mut room, now);
        }
    }

    /// Bytes of entries that a turn applies. If memory is short, a flush must be able to free some
    /// between turns.
    pub(crate) fn room_to_apply(&self) -> usize {
        let share = usize::try_from(self.options.hot_bytes_max / 8).unwrap_or(usize::MAX);
        share.clamp(1, APPLIED_BYTES_PER_TURN)
    }

    fn drain_awake(&mut self, room: &mut usize, now: Now) {
        if self.active_groups.awake.is_empty() {
            return;
        }
        let mut ready = std::mem::take(&mut self.turn.ready);
        while let Some(slot) = self.active_groups.awake.pop() {
            self.groups[slot].awake = false;
            while self.groups[slot].node.has_ready() {
                self.groups[slot].node.ready_into(&mut ready);
                self.act(slot, &mut ready, room, now);
            }
            let group = &mut self.groups[slot];
            if group.has_committed() && group.delay.replace(Delay::Behind).is_none() {
                self.active_groups.behind.push_back(slot);
            }
            if self.groups[slot].has_reads() {
                for read in self.groups[slot].ready_reads() {
                    self.answer_read(slot, read, now);
                }
            }
            let group = &mut self.groups[slot];
            if group.only_appends && group.is_serving() {
                self.note_waiting(slot);
                continue;
            }
            let status = group.node.status();
            if group.rejoined_at.is_none() && !group.node.is_rejoining() {
                group.rejoined_at = Some(status.last);
            }
            if status.role == Role::Leader
                && self.groups[slot].led.replace(status.term) != Some(status.term)
            {
                self.facts.elections_won += 1;
                self.groups[slot].led_since = now.monotonic;
                self.deferred_expiries.has_won_election = true;
            }
            self.note_activity(slot);
            let group = &mut self.groups[slot];
            group.only_appends = group.is_serving() && !group.node.is_quiet();
        }
        ready.entries.shrink_to(QUEUE_SLOTS_KEPT);
        ready.committed.shrink_to(QUEUE_SLOTS_KEPT);
        self.turn.ready = ready;
    }

    /// Carries out a Ready, and leaves it empty.
    fn act(&mut self, slot: GroupSlot, ready: &mut Ready, room: &mut usize, now: Now) {
        if !ready.messages.is_empty() {
            self.send_all(slot, std::mem::take(&mut ready.messages));
        }
        self.write(slot, ready);
        let group = &mut self.groups[slot];
        let may_commit = ready.committed.is_empty() || !group.replica.has_early_changes();
        assert!(may_commit, "a snapshot comes first");
        group.take_committed(&mut ready.committed);
        if group.delay.is_none() && group.has_committed() {
            self.apply_some(slot, room, now);
        }
        if ready.reads.is_empty() && ready.snapshots.is_empty() {
            return;
        }
        for read in ready.reads.drain(..) {
            for failed in self.groups[slot].round_ended(read.context, read.index) {
                let leader = self.groups[slot].leader();
                self.redirect(failed, leader);
            }
        }
        for peer in ready.snapshots.drain(..) {
            self.begin_export(slot, peer, now);
        }
    }

    /// Takes a Ready's write, and has its receipt and its messages wait for the log.
    fn write(&mut self, slot: GroupSlot, ready: &mut Ready) {
        let Some(receipt) = ready.receipt.take() else {
            let is_empty = ready.hard_state.is_none() && ready.snapshot.is_none();
            assert!(is_empty && ready.entries.is_empty(), "a write has a receipt");
            return assert!(ready.messages_after_persist.is_empty(), "nothing waits for no write");
        };
        #[cfg(feature = "sabotage")]
        if self.options.sabotage == Some(Sabotage::SayBeforeDurable) {
            self.send_all(slot, std::mem::take(&mut ready.messages_after_persist));
        }
        let batch = self.persist(slot, ready, &receipt).expect("a receipt stands for a write");
        let messages = std::mem::take(&mut ready.messages_after_persist);
        #[cfg(feature = "sabotage")]
        if self.options.sabotage == Some(Sabotage::BelieveBeforeDurable) {
            self.groups[slot].node.persisted(receipt);
            return self.send_all(slot, messages);
        }
        self.log_writes.waiting.push_back(AfterBatch { batch, slot, receipt, messages });
    }

    pub(crate) fn send_all(&mut self, slot: GroupSlot, mut messages: Vec<Message>) {
        let group = self.groups[slot].id;
        if !self.neighbours.full.is_empty() {
            self.pace_entries(slot, &mut messages);
        }
        if !self.log_reads.is_over() {
            let is_complete = |message: &Message| !entries_of(message).iter().any(Entry::is_stored);
            let (complete, others) = messages.into_iter().partition(is_complete);
            messages = complete;
            others.into_iter().for_each(|append| self.log_reads.complete(slot, append));
        }
        let sends = messages.into_iter();
        self.turn
            .sends
            .extend(sends.map(|message| (message.to, PeerMessage::Raft { group, message })));
    }

    /// Gives a write to the log. Returns the batch that holds its last record. If a batch became
    /// full before that, the part in it gets a receipt of its own.
    fn persist(
        &mut self,
        slot: GroupSlot,
        ready: &mut Ready,
        receipt: &raft::Receipt,
    ) -> Option<BatchNumber> {
        let id = self.groups[slot].id;
        let mut batch = None;
        let mut before: Option<(BatchNumber, &Entry)> = None;
        if let Some(state) = ready.hard_state.take() {
            let vote = state.vote.map(|node| node.0);
            batch = Some(self.wal.accept_hard_state(id, state.term.0, vote));
        }
        if let Some(Snapshot { last: EntryId { term, index }, membership }) = &ready.snapshot.take()
        {
            let file = self.files.snapshot_of(id, *index);
            let payload = snapshot_record(file, membership);
            let kind = RecordKind::Snapshot { term: term.0, index: index.0, payload: &payload };
            batch = Some(self.wal.accept(id, kind));
        }
        for entry in &ready.entries {
            self.groups[slot].only_appends &= matches!(entry.content, Content::Command(_));
            let into = self.accept(id, entry, false);
            if let Some((full, last)) = before
                && full < into
            {
                let receipt = receipt.up_to(last);
                self.log_writes.waiting.push_back(AfterBatch {
                    batch: full,
                    slot,
                    receipt,
                    messages: Vec::new(),
                });
            }
            before = Some((into, entry));
            batch = Some(into);
        }
        ready.entries.clear();
        batch
    }

    /// Gives one entry to the log. `again` is set if the entry is rewritten.
    pub(crate) fn accept(&mut self, group: GroupId, entry: &Entry, again: bool) -> BatchNumber {
        let (term, index) = (entry.term.0, entry.index.0);
        let mut members = Vec::new();
        let payload: &[u8] = match &entry.content {
            Content::NoOp => &[],
            Content::Command(payload) => payload,
            Content::Stored { .. } => unreachable!("what is written is in memory"),
            Content::Membership(membership) => {
                put_membership(&mut members, membership);
                &members
            }
        };
        let kind = match (members.is_empty(), again) {
            (true, false) => RecordKind::Entry { term, index, payload },
            (true, true) => RecordKind::EntryAgain { term, index, payload },
            (false, false) => RecordKind::Membership { term, index, payload },
            (false, true) => RecordKind::MembershipAgain { term, index, payload },
        };
        self.wal.accept(group, kind)
    }
}
