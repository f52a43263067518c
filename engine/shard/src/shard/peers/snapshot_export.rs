//! Sends snapshots to nodes that need entries that have left the log. The sessions of a group are
//! read and encoded as of one moment, in slices, as the receiver asks for them. Events never
//! change, so the receiver can fetch those it lacks from any replica at any time.
//!
//! 1. A follower needs entries that are gone from the log. The leader offers it a snapshot, which
//!    costs nothing yet.
//! 2. The receiver asks for the first frames. The snapshot shows the state of this moment. From
//!    here on the log keeps the entries after it, up to a bound for the shard.
//! 3. The receiver asks for the next part when it has one. The frames end with the snapshot's
//!    index, term and members.
//! 4. The receiver reports that it has installed the snapshot. The log keeps the entries after it
//!    until the follower replicates from there, or makes no progress for a while.
//! 5. In a busy group, a learner may fall behind several snapshots in a row. From the next snapshot
//!    on the group waits for it, for a bounded time: while the shard has no room to keep more
//!    entries, the group refuses commands. If the learner does not catch up, the group takes
//!    commands again for a while, each time for longer. The same holds for a voter while another
//!    node waits to [replace its files](crate::cluster::replacement).

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use model::ids::{Duration, GroupId, Instant, Now};
use model::limits::{
    EXPORTS_PER_SHARD, LEARNER_OUTRUN_MAX, LEARNER_PAUSE_DOUBLED_MAX, LEARNER_WAIT_MAX_MS,
    LEARNER_WAIT_MS, LOG_KEPT_WHILE_SENDING, SNAPSHOT_PART_BYTES, SNAPSHOT_RETRY_INTERVAL,
    SNAPSHOT_TIMEOUT,
};
use raft::{EntryId, Index, NodeId, PeerState, Snapshot};

use crate::cluster::admission::spares_reserve;
use crate::cluster::peer::{PeerMessage, SnapshotStep};
use crate::shard::jobs::{Next, Notice};
use crate::shard::{GroupSlot, Shard};
use crate::state::machine::Place;
use crate::state::snapshot_frames::NextFrames;

/// How long a request shows that its sender lacks a group's state. A node with damaged records or
/// files sends at least three in that time.
const REQUEST_TTL: Duration = Duration::from_secs(8);

/// Snapshots that are being sent, and those that wait for their turn.
#[derive(Debug, Default)]
pub(crate) struct Exports {
    running: BTreeMap<u64, Export>,
    /// Slots and receivers.
    waiting: VecDeque<(GroupSlot, NodeId)>,
    /// Members that have requested a snapshot, and until when that counts.
    requesters: BTreeMap<(GroupSlot, NodeId), Instant>,
    /// Receivers that refused a snapshot, and until when they are offered none.
    backoff: BTreeMap<(GroupSlot, NodeId), Instant>,
    /// Followers that have installed a snapshot and replicate from there.
    catching_up: BTreeMap<(GroupSlot, NodeId), CatchingUp>,
    /// Followers that had to ask for another snapshot after they had installed one.
    lagging: BTreeMap<(GroupSlot, NodeId), Lag>,
    /// Slots of groups that wait for such a follower, or did so before.
    waits: BTreeMap<GroupSlot, Wait>,
    /// Until when another node counts as waiting to replace its files.
    replacement_until: Instant,
    newest: u64,
}

#[derive(Debug)]
struct Export {
    slot: GroupSlot,
    group: GroupId,
    to: NodeId,
    /// The last applied entry when it was offered.
    offered: EntryId,
    /// When it was last offered.
    offered_at: Instant,
    /// When the receiver last sent anything about it.
    heard_at: Instant,
    /// The snapshot's index, term and members, once the receiver has asked for it.
    head: Option<Snapshot>,
    /// When the receiver first asked for it.
    begun_at: Instant,
    /// The part that was sent last, and its offset; empty after the last part.
    part: (u64, Bytes),
    /// Encoded frames after that part.
    rest: Bytes,
    /// Whether the receiver waits for the next part, which is being encoded.
    is_encoding: bool,
}

/// A follower that replicates from an installed snapshot.
#[derive(Debug)]
struct CatchingUp {
    /// The last entry that it is known to have.
    has: Index,
    /// When it got that entry.
    at: Instant,
    /// When its snapshot was begun.
    begun_at: Instant,
    /// Whether it has asked for another snapshot since, though the log still has the entries after
    /// this one.
    asked: bool,
}

/// A follower that falls behind the log again while it installs snapshots.
#[derive(Debug, Default)]
struct Lag {
    /// How many snapshots in a row were too old once installed.
    times: u32,
    /// The time from the beginning of the last of them until it proved too old.
    took: Duration,
}

/// A group's wait for a follower to catch up. There is one for all its followers, so that
/// their waits do not add up.
#[derive(Debug, Default)]
struct Wait {
    /// When the present wait ends; `None` if the group does not wait.
    until: Option<Instant>,
    /// How many waits ended before the follower had caught up.
    failed: u32,
    /// When the next wait may begin.
    backoff_until: Instant,
}

impl Wait {
    /// Begins to wait for a follower, if the group may.
    fn begin(&mut self, lag: &Lag, now: Now) -> bool {
        if self.until.is_some() || now.monotonic < self.backoff_until {
            return false;
        }
        let wait = lag.took.saturating_mul(2).max(Duration::from_millis(LEARNER_WAIT_MS));
        self.until = Some(now.monotonic + wait.min(Duration::from_millis(LEARNER_WAIT_MAX_MS)));
        true
    }

    /// Ends a wait whose time is over.
    fn end_late(&mut self, now: Now) {
        if self.until.is_some_and(|until| until <= now.monotonic) {
            let doubled = self.failed.min(LEARNER_PAUSE_DOUBLED_MAX);
            self.backoff_until =
                now.monotonic + Duration::from_millis(LEARNER_WAIT_MAX_MS << doubled);
            self.failed += 1;
            self.until = None;
        }
    }
}

impl Exports {
    /// Numbers snapshots from `first` on. No run of this node may use the number of an earlier run,
    /// or a receiver could combine parts of two snapshots.
    pub(crate) fn new(first: u64) -> Exports {
        Exports { newest: first, ..Exports::default() }
    }

    /// The last entry of a group that no receiver of its snapshots will ask for; `None` if there is
    /// no receiver.
    #[inline]
    pub(crate) fn passed(&self, slot: GroupSlot) -> Option<Index> {
        // Each append asks, and snapshots are rare.
        if self.running.is_empty() && self.catching_up.is_empty() {
            return None;
        }
        self.receivers(slot).map(|(_, has)| has).min()
    }

    /// The nodes that fetch a group's snapshot or catch up from one, each with the last entry that
    /// it will not ask for.
    pub(crate) fn receivers(&self, slot: GroupSlot) -> impl Iterator<Item = (NodeId, Index)> {
        let running = self.running.values().filter(move |export| export.slot == slot);
        let heads = running.filter_map(|it| Some((it.to, it.head.as_ref()?.last.index)));
        let catching_up = self.catching_up.range((slot, NodeId(0))..=(slot, NodeId(u64::MAX)));
        heads.chain(catching_up.map(|((_, to), catching_up)| (*to, catching_up.has)))
    }

    /// Whether a follower has just installed a snapshot of a group.
    pub(crate) fn has_installed(&self, slot: GroupSlot, follower: NodeId) -> bool {
        self.catching_up.contains_key(&(slot, follower))
    }

    /// Whether a member lacks some of a group's state, and so cannot lead it.
    pub(crate) fn is_requested_by(&self, slot: GroupSlot, member: NodeId) -> bool {
        self.requesters.contains_key(&(slot, member))
    }

    /// Notes that another node waits to replace its files.
    pub(crate) fn note_replacement(&mut self, now: Now) {
        self.replacement_until = now.monotonic + REQUEST_TTL;
    }

    /// The slots of groups whose log keeps more entries, for receivers of snapshots.
    fn kept_slots(&self) -> BTreeSet<GroupSlot> {
        let taken = self.running.values().filter(|export| export.head.is_some());
        let catching_up = self.catching_up.keys().map(|(slot, _)| *slot);
        taken.map(|export| export.slot).chain(catching_up).collect()
    }

    /// Whether a group waits for a follower to catch up.
    pub(crate) fn holds(&self, slot: GroupSlot) -> bool {
        self.waits.get(&slot).is_some_and(|wait| wait.until.is_some())
    }

    /// A follower begins to fetch a snapshot. Returns whether its group begins to wait for it.
    fn wait_for(&mut self, slot: GroupSlot, to: NodeId, now: Now) -> bool {
        let lag = self.lagging.get(&(slot, to));
        let lag = lag.filter(|lag| LEARNER_OUTRUN_MAX <= lag.times);
        lag.is_some_and(|lag| self.waits.entry(slot).or_default().begin(lag, now))
    }

    /// Whether a snapshot's last entry is fixed.
    fn has_begun(&self, number: u64) -> bool {
        self.running.get(&number).is_some_and(|export| export.head.is_some())
    }

    fn is_wanted(&self, slot: GroupSlot, to: NodeId) -> bool {
        self.waiting.contains(&(slot, to))
            || self.running.values().any(|export| export.slot == slot && export.to == to)
    }
}

impl Export {
    fn offer(&self, number: u64) -> (NodeId, PeerMessage) {
        let step = SnapshotStep::Offer { number, last: self.offered };
        (self.to, PeerMessage::Snapshot { group: self.group, step })
    }

    /// Whether a request continues at this offset: after the last part, or at its beginning, for a
    /// retry.
    fn is_asked(&self, offset: u64) -> bool {
        offset == self.part.0 || offset == self.next_offset()
    }

    fn next_offset(&self) -> u64 {
        self.part.0 + self.part.1.len() as u64
    }
}

impl Shard {
    /// Handles a message about a snapshot. Those for its receiver go to the jobs.
    pub(crate) fn snapshot_step(
        &mut self,
        from: NodeId,
        slot: GroupSlot,
        step: SnapshotStep,
        now: Now,
    ) {
        match step {
            SnapshotStep::Request => self.snapshot_requested(slot, from, now),
            SnapshotStep::PullFrames { number, offset } => {
                self.pull_frames(from, slot, (number, offset), now);
            }
            SnapshotStep::PullEvents { .. } if self.splitting.is_parked(slot) => {}
            SnapshotStep::PullEvents { number, wants } => {
                self.serve_events(from, self.groups[slot].id, number, &wants);
            }
            SnapshotStep::End { number, installed } => {
                self.export_ended(from, number, installed, now);
            }
            SnapshotStep::PullDeletions { .. }
            | SnapshotStep::Deletions { .. }
            | SnapshotStep::PullMarks { .. }
            | SnapshotStep::Marks { .. } => {
                let step = Box::new(step);
                self.turn.notices.push_back(Notice::EarlyChange { from, slot, step });
            }
            // An ignored offer would keep the sender from serving other nodes.
            SnapshotStep::Offer { number, last } if self.declines_offer(slot, last, now) => {
                let (group, step) =
                    (self.groups[slot].id, SnapshotStep::End { number, installed: false });
                self.turn.sends.push((from, PeerMessage::Snapshot { group, step }));
            }
            SnapshotStep::Offer { .. }
            | SnapshotStep::Frames { .. }
            | SnapshotStep::FramesEnd { .. }
            | SnapshotStep::Events { .. }
            | SnapshotStep::Gone { .. } => {
                self.turn.notices.push_back(Notice::Snapshot { from, slot, step: Box::new(step) });
            }
        }
    }

    /// A damaged group frees no room before it has healed.
    fn declines_offer(&self, slot: GroupSlot, last: EntryId, now: Now) -> bool {
        !self.accepts_snapshot(slot, last)
            || (spares_reserve(self.disk_pressure(now), self.follower_view(slot, true))
                && !self.groups[slot].needs_healing)
    }

    /// Asks a leader for the state of a group that is incomplete here.
    pub(crate) fn request_snapshot(&mut self, slot: GroupSlot, leader: NodeId) {
        let (group, step) = (self.groups[slot].id, SnapshotStep::Request);
        self.turn.sends.push((leader, PeerMessage::Snapshot { group, step }));
    }

    /// Handles a request for a snapshot. It must be newer than all entries that the node
    /// acknowledged before it dropped them, as one is that names the node as a member. A removed
    /// node that takes no entries learns of its removal only from a snapshot.
    fn snapshot_requested(&mut self, slot: GroupSlot, from: NodeId, now: Now) {
        let (node, applied) = (&self.groups[slot].node, self.groups[slot].applied().index);
        if node.membership().is_member(from) {
            self.exports.requesters.insert((slot, from), now.monotonic + REQUEST_TTL);
        }
        let is_removed = !node.membership().is_member(from)
            && node.progress().any(|peer| peer.id == from && peer.matched <= applied);
        if node.status().role.leads()
            && (node.membership_applied().is_member(from) || is_removed)
            && !self.exports.has_installed(slot, from)
        {
            self.begin_export(slot, from, now);
        }
    }

    /// Queues a snapshot that a follower needs.
    pub(crate) fn begin_export(&mut self, slot: GroupSlot, to: NodeId, now: Now) {
        if let Some(catching_up) = self.exports.catching_up.get_mut(&(slot, to)) {
            let group = &mut self.groups[slot];
            let goes_on = group.node.status().first <= catching_up.has.next();
            if goes_on && !std::mem::replace(&mut catching_up.asked, true) {
                // The follower asked before it had installed the snapshot, and its later progress
                // has overtaken that.
                group.node.snapshot_ended(to);
                return self.wake(slot);
            }
            let lag = self.exports.lagging.entry((slot, to)).or_default();
            lag.times += 1;
            lag.took = now.monotonic.since(catching_up.begun_at);
            self.exports.catching_up.remove(&(slot, to));
        }
        if self.exports.is_wanted(slot, to) {
            return;
        }
        self.exports.waiting.push_back((slot, to));
        self.start_exports(now);
    }

    fn start_exports(&mut self, now: Now) {
        while self.exports.running.len() < EXPORTS_PER_SHARD
            && let Some((slot, to)) = self.next_export()
        {
            let group = &self.groups[slot];
            let last = group.applied();
            if last.index == Index(0) || !group.node.status().role.leads() {
                self.groups[slot].node.snapshot_ended(to);
                continue;
            }
            self.exports.newest += 1;
            let export = Export {
                slot,
                group: group.id,
                to,
                offered: last,
                offered_at: now.monotonic,
                heard_at: now.monotonic,
                head: None,
                begun_at: now.monotonic,
                part: (0, Bytes::new()),
                rest: Bytes::new(),
                is_encoding: false,
            };
            self.turn.sends.push(export.offer(self.exports.newest));
            self.exports.running.insert(self.exports.newest, export);
        }
    }

    /// Takes the first waiting receiver that is connected. A snapshot for one that is not would be
    /// out of date once it is. A group whose sessions are being replaced, or that has a gap, has no
    /// consistent state to send.
    fn next_export(&mut self) -> Option<(GroupSlot, NodeId)> {
        let place = self.exports.waiting.iter().position(|(slot, to)| {
            let reached =
                self.is_alive(*to, *slot) && !self.exports.backoff.contains_key(&(*slot, *to));
            let group = &self.groups[*slot];
            group.replica.is_running()
                && self.machine.splits.is_whole(group.id)
                && (reached || !group.node.status().role.leads())
        })?;
        self.exports.waiting.remove(place)
    }

    /// Repeats offers without an answer, and ends snapshots whose receivers have stopped asking.
    pub(crate) fn check_exports(&mut self, now: Now) {
        let is_over = |at: Instant| SNAPSHOT_TIMEOUT <= now.monotonic.since(at);
        let running = self.exports.running.iter();
        let over = running.filter(|(_, export)| is_over(export.heard_at));
        for number in over.map(|(number, _)| *number).collect::<Vec<_>>() {
            self.end_export(number, now);
        }
        for (number, export) in &mut self.exports.running {
            let quiet = SNAPSHOT_RETRY_INTERVAL <= now.monotonic.since(export.offered_at);
            if export.head.is_none() && quiet {
                export.offered_at = now.monotonic;
                self.turn.sends.push(export.offer(*number));
            }
        }
        self.exports.backoff.retain(|_, until| now.monotonic < *until);
        self.exports.requesters.retain(|_, until| now.monotonic < *until);
        self.look_at_catching_up(now);
        for place in 0..self.exports.waiting.len() {
            self.close_gap(self.exports.waiting[place].0);
        }
        self.start_exports(now);
    }

    /// Removes followers that replicate again and need no more than the log keeps anyway, and those
    /// that make no progress.
    fn look_at_catching_up(&mut self, now: Now) {
        let (groups, limit) = (&self.groups, self.kept_share());
        let lagging = &mut self.exports.lagging;
        self.exports.catching_up.retain(|(slot, to), catching_up| {
            let group = &groups[*slot];
            let peer = group.node.progress().find(|progress| progress.id == *to);
            let Some(peer) = peer else { return false };
            if catching_up.has < peer.matched {
                *catching_up = CatchingUp { has: peer.matched, at: now.monotonic, ..*catching_up };
            }
            if peer.state == PeerState::Replicate && group.kept_bytes <= limit {
                lagging.remove(&(*slot, *to));
                return false;
            }
            let silent = now.monotonic.since(catching_up.at);
            silent < SNAPSHOT_TIMEOUT
        });
        // Clients wait only for a follower that blocks a change. A learner in this state would
        // never become a voter, and a voter would never be ready to consent to a replacement.
        let needs_voters = now.monotonic < self.exports.replacement_until;
        lagging.retain(|(slot, to), _| {
            let node = &groups[*slot].node;
            let members = node.membership();
            let is_needed =
                members.learners.contains(to) || (needs_voters && members.is_voter(*to));
            node.status().role.leads() && is_needed
        });
        let is_lagging = |slot: GroupSlot| lagging.keys().any(|(other, _)| *other == slot);
        self.exports.waits.retain(|slot, wait| {
            wait.end_late(now);
            is_lagging(*slot)
        });
    }

    /// Bytes of applied entries that are left for all groups whose snapshots are being sent.
    pub(crate) fn room_to_keep(&self) -> usize {
        let slots = self.exports.kept_slots().into_iter();
        let kept: usize = slots.map(|slot| self.groups[slot].kept_bytes).sum();
        (self.options.log_kept_bytes * LOG_KEPT_WHILE_SENDING).saturating_sub(kept)
    }

    /// Whether a group refuses commands for now: the log has no room to keep the entries that a
    /// follower needs after its snapshot.
    pub(crate) fn waits_for_learner(&self, slot: GroupSlot) -> bool {
        let holds = self.exports.holds(slot) && self.exports.passed(slot).is_some();
        holds && self.room_to_keep() == 0
    }

    /// Ends a snapshot. The Raft node then checks again what the follower needs.
    fn end_export(&mut self, number: u64, now: Now) {
        let Some(export) = self.exports.running.remove(&number) else { return };
        self.machine.end_frames(number);
        self.groups[export.slot].node.snapshot_ended(export.to);
        self.wake(export.slot);
        self.start_exports(now);
        if self.exports.running.is_empty() {
            self.reads.ahead.clear();
        }
    }

    /// Ends a group's snapshots: its sessions are about to be replaced, so their state is no longer
    /// of one moment.
    pub(crate) fn drop_exports(&mut self, slot: GroupSlot, now: Now) {
        let running = self.exports.running.iter();
        let of_it = running.filter(|(_, export)| export.slot == slot);
        for number in of_it.map(|(number, _)| *number).collect::<Vec<_>>() {
            self.end_export(number, now);
        }
    }

    /// Ends a snapshot whose frames may hold erased titles and metadata.
    pub(crate) fn drop_export(&mut self, slot: GroupSlot, to: NodeId, now: Now) {
        let mut running = self.exports.running.iter();
        if let Some((&number, _)) = running.find(|(_, it)| (it.slot, it.to) == (slot, to)) {
            self.end_export(number, now);
        }
    }

    /// Continues to encode the parts that receivers wait for.
    pub(crate) fn resume_exports(&mut self, now: Now) {
        if self.exports.running.is_empty() {
            return;
        }
        let encoding = self.exports.running.iter().filter(|(_, export)| export.is_encoding);
        let requests = encoding.map(|(number, it)| (it.to, it.slot, (*number, it.next_offset())));
        for (to, slot, request) in requests.collect::<Vec<_>>() {
            self.send_part(to, slot, request, now);
        }
    }

    /// Handles a receiver's request for frames.
    fn pull_frames(
        &mut self,
        from: NodeId,
        slot: GroupSlot,
        (number, offset): (u64, u64),
        now: Now,
    ) {
        let known = self.exports.running.get_mut(&number);
        let is_asked = |it: &&mut Export| (it.to, it.slot) == (from, slot) && it.is_asked(offset);
        known.filter(is_asked).into_iter().for_each(|export| export.heard_at = now.monotonic);
        self.send_part(from, slot, (number, offset), now);
    }

    fn send_part(&mut self, from: NodeId, slot: GroupSlot, (number, offset): (u64, u64), now: Now) {
        let group = self.groups[slot].id;
        let had_begun = self.exports.has_begun(number);
        let part = self.next_part((from, slot), number, offset, now);
        // The log could outrun the snapshot even while its first part is read from the tables.
        if !had_begun && self.exports.has_begun(number) {
            self.facts.learner_waits += u64::from(self.exports.wait_for(slot, from, now));
        }
        let Some(step) = part else { return };
        let is_known = self.exports.running.get(&number).is_some_and(|export| export.to == from);
        if is_known && matches!(step, SnapshotStep::Gone { .. }) {
            self.end_export(number, now);
        }
        self.turn.sends.push((from, PeerMessage::Snapshot { group, step }));
    }

    /// `None` if the receiver has this part already, or the part is being encoded.
    fn next_part(
        &mut self,
        (from, slot): (NodeId, GroupSlot),
        number: u64,
        offset: u64,
        now: Now,
    ) -> Option<SnapshotStep> {
        let known = self.exports.running.get_mut(&number);
        let group = &self.groups[slot];
        let is_whole = self.machine.splits.is_whole(group.id) && !group.replica.has_early_changes();
        let known = known.filter(|export| export.to == from && export.slot == slot);
        let Some(export) = known.filter(|_| is_whole) else {
            return Some(SnapshotStep::Gone { number });
        };
        if !export.is_asked(offset) {
            // A receiver repeats its newest request. If only others arrive, it has restarted and
            // taken a late offer, and the parts that it asks for are gone.
            let silence = now.monotonic.since(export.heard_at);
            let has_restarted = SNAPSHOT_RETRY_INTERVAL * 2 < silence;
            return has_restarted.then_some(SnapshotStep::Gone { number });
        }
        if export.head.is_none() {
            let membership = group.node.membership_applied();
            export.head = Some(Snapshot { last: group.applied(), membership });
            export.begun_at = now.monotonic;
            let EntryId { term, index } = group.applied();
            let at = Place { group: export.group, term, index, numbers_lives: group.numbers_lives };
            let frames = self.machine.begin_frames(number, at);
            #[cfg(feature = "sabotage")]
            {
                let broken = self.options.sabotage;
                frames.forgets = broken == Some(crate::base::sabotage::Sabotage::ForgetProducers);
            }
            assert_eq!(frames.group(), group.id, "a slot is of one group");
        }
        if offset == export.next_offset() {
            if export.rest.is_empty() {
                let next = self.machine.next_frames(number, &mut self.pages);
                export.is_encoding = matches!(next, NextFrames::Again | NextFrames::Pending);
                self.turn.next |= Next::again_if(next == NextFrames::Again);
                match next {
                    NextFrames::Part(frames) => export.rest = frames.into(),
                    NextFrames::Again | NextFrames::Pending => return None,
                    NextFrames::Lost => return Some(SnapshotStep::Gone { number }),
                }
            }
            let length = export.rest.len().min(SNAPSHOT_PART_BYTES);
            export.part = (offset, export.rest.split_to(length));
        }
        if export.part.1.is_empty() {
            let head = export.head.clone().expect("it was taken when the first part was");
            return Some(SnapshotStep::FramesEnd { number, offset, head });
        }
        Some(SnapshotStep::Frames { number, offset, bytes: export.part.1.clone() })
    }

    /// Ends a snapshot that the receiver has installed, or refused.
    fn export_ended(&mut self, from: NodeId, number: u64, installed: bool, now: Now) {
        let known = self.exports.running.get(&number);
        let Some(export) = known.filter(|export| export.to == from) else { return };
        let key = (export.slot, from);
        if installed {
            self.facts.snapshots_sent += 1;
            if export.head.is_some() {
                self.exports.requesters.remove(&key);
            }
            let has = export.head.as_ref().map_or(export.offered, |head| head.last).index;
            let (at, begun_at) = (now.monotonic, export.begun_at);
            let catching_up = CatchingUp { has, at, begun_at, asked: false };
            self.exports.catching_up.insert(key, catching_up);
        } else {
            let until = now.monotonic + SNAPSHOT_TIMEOUT;
            self.exports.backoff.insert(key, until);
        }
        self.end_export(number, now);
    }
}
