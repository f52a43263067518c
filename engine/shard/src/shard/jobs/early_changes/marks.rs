//! Learns from the leader how far the sessions of a stuck group are archived. An eviction still
//! compares each event with the archive.

use std::collections::BTreeMap;

use model::ids::{Now, SessionId};
use model::limits::EARLY_CHANGES_PER_MESSAGE;
use raft::{Index, NodeId};

use super::{Behind, CHECK_MICROS, has_divided, send};
use crate::cluster::peer::{EarlyMark, SnapshotStep};
use crate::shard::Shard;
use crate::state::residency::walk::Walk;
use crate::state::session::Session;
use crate::tables::Unread;
use crate::tables::keys::KeyRange;

/// The pause after a round, as a multiple of its time. A round reads each record of its groups.
const ROUND_PAUSES: u64 = 3;
/// A mark and an eviction each write the session's record again, so a smaller one frees nothing.
const SESSION_BYTES_MIN: u64 = 2_048;

#[derive(Debug, Default)]
pub(super) struct Marks {
    /// The slots that this round has yet to visit, the present one last.
    unvisited: Vec<usize>,
    walk: Option<Walk>,
    stage: Stage,
    round_began_at: u64,
    next_round_at: u64,
    /// The newest request of each follower, while its records are being read.
    requests: BTreeMap<NodeId, Request>,
}

#[derive(Debug, Default)]
enum Stage {
    #[default]
    Listing,
    /// Waits for the leader until this time.
    Waiting(u64),
    /// With the last entry that the leader had applied.
    Marking(Index, Vec<EarlyMark>),
}

#[derive(Debug)]
struct Request {
    slot: usize,
    after: Index,
    sessions: Vec<SessionId>,
}

impl Marks {
    /// Begins to visit the stuck groups, if the node wants to evict.
    pub(super) fn begin_round(&mut self, shard: &Shard, stuck: &[usize], now: Now) {
        let is_due = self.next_round_at <= now.monotonic && shard.files.space.is_above_bound(now);
        if is_due && self.unvisited.is_empty() {
            (self.unvisited, self.round_began_at) = (stuck.to_vec(), now.monotonic);
        }
    }

    pub(super) fn requested(
        &mut self,
        from: NodeId,
        slot: usize,
        after: Index,
        mut sessions: Vec<SessionId>,
    ) {
        sessions.truncate(EARLY_CHANGES_PER_MESSAGE);
        self.requests.insert(from, Request { slot, after, sessions });
    }

    pub(super) fn received(&mut self, slot: usize, applied: Index, marks: Vec<EarlyMark>) {
        if self.unvisited.last() == Some(&slot) && matches!(self.stage, Stage::Waiting(_)) {
            self.stage = Stage::Marking(applied, marks);
        }
    }

    #[inline]
    pub(super) fn work(&mut self, shard: &mut Shard, behind: &BTreeMap<usize, Behind>, now: Now) {
        if !self.requests.is_empty() {
            self.requests.retain(|from, request| !request.respond(shard, *from));
        }
        let Some(&slot) = self.unvisited.last() else { return };
        if !behind.get(&slot).is_some_and(|behind| self.visit(shard, slot, behind, now)) {
            self.unvisited.pop();
            (self.walk, self.stage, shard.turn.more_work) = (None, Stage::Listing, true);
            self.next_round_at =
                now.monotonic + ROUND_PAUSES * now.monotonic.saturating_sub(self.round_began_at);
        }
    }

    /// Does a slice of work in a group. Returns whether there is more.
    fn visit(&mut self, shard: &mut Shard, slot: usize, behind: &Behind, now: Now) -> bool {
        match &mut self.stage {
            Stage::Listing => self.request_next(shard, slot, behind, now),
            // A lost message must not cost the pause of a long round.
            Stage::Waiting(until) if *until <= now.monotonic => {
                self.round_began_at += CHECK_MICROS;
                false
            }
            Stage::Waiting(_) => true,
            Stage::Marking(applied, _) if !behind.may_change(shard, slot, *applied) => false,
            Stage::Marking(_, marks) => {
                marks.retain(|mark| apply(shard, slot, mark) == Err(Unread::Pending));
                if marks.is_empty() {
                    (self.stage, shard.turn.more_work) = (Stage::Listing, true);
                }
                true
            }
        }
    }

    fn request_next(&mut self, shard: &mut Shard, slot: usize, behind: &Behind, now: Now) -> bool {
        let range = shard.machine.divisions.range(shard.groups[slot].id);
        let all = || Walk::over(KeyRange::records(shard.options.placement, range)).past_damage();
        let walk = self.walk.get_or_insert_with(all);
        // The reserve must have room to flush the marked sessions.
        let dirty = shard.machine.residency.changes.dirty() as u64 * shard.machine.record_bytes();
        if walk.is_over()
            || shard.options.is_crowded(&shard.machine)
            || shard.files.space.reserve.shrinks_after(dirty)
        {
            return false;
        }
        let Ok(slots) = shard.machine.walk(&mut shard.pages, walk) else { return true };
        let present = &shard.machine.sessions;
        let slots =
            slots.into_iter().filter(|it| SESSION_BYTES_MIN <= present.get(*it).chunk_bytes());
        let sessions: Vec<SessionId> = slots.map(|it| present.id(it).clone()).collect();
        if sessions.is_empty() {
            shard.turn.more_work = true;
        } else {
            let step = SnapshotStep::PullMarks { after: behind.applied, sessions };
            send(shard, behind.leader, slot, step);
            self.stage = Stage::Waiting(now.monotonic + CHECK_MICROS);
        }
        true
    }
}

impl Request {
    /// Returns whether it has responded, or else waits for pages.
    fn respond(&self, shard: &mut Shard, to: NodeId) -> bool {
        let (mut marks, mut is_pending) = (Vec::new(), false);
        let is_refused = has_divided(shard, self.slot, self.after);
        for id in self.sessions.iter().filter(|_| !is_refused) {
            let mark = |session: &Session| {
                let archive = session.marked_in().filter(|_| !session.has_ended())?;
                let (life, seq) = (session.life, session.evictable(archive, true));
                // The archive's copy is about to change.
                let is_redacting = session.redactions().is_some_and(|it| it.erased_at.is_none());
                (!is_redacting).then(|| EarlyMark { session: id.clone(), life, archive, seq })
            };
            match shard.machine.inspect(&mut shard.pages, id, mark) {
                Ok(mark) => marks.extend(mark.flatten()),
                Err(Unread::Pending) => is_pending = true,
                Err(Unread::Damaged(_)) => {}
            }
        }
        if !is_pending {
            let applied = shard.groups[self.slot].applied().1;
            send(shard, to, self.slot, SnapshotStep::Marks { applied, marks });
        }
        !is_pending
    }
}

fn apply(shard: &mut Shard, slot: usize, mark: &EarlyMark) -> Result<(), Unread> {
    let (machine, group, id) = (&mut shard.machine, &mut shard.groups[slot], mark.session.as_str());
    machine.load_in_passing(&mut shard.pages, id)?;
    let found = machine.find_life(group.id, id, mark.life);
    if found.is_some_and(|place| machine.mark_early(id, place, mark.archive, mark.seq)) {
        group.replica.note_early_change();
        shard.files.has_changes = true;
    }
    Ok(())
}
