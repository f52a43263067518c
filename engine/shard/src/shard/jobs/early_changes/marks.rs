//! Learns from the leader how far the sessions of a stuck group are archived. An eviction still
//! compares each event with the archive.

use std::collections::BTreeMap;

use model::ids::{Instant, Now, SessionId};
use model::limits::EARLY_CHANGES_PER_MESSAGE;
use raft::{Index, NodeId};

use super::{Behind, CHECK_INTERVAL, Next, Parts, has_split, note_change, send};
use crate::cluster::peer::{EarlyMark, SnapshotStep};
use crate::shard::GroupSlot;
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
    unvisited: Vec<GroupSlot>,
    walk: Option<Walk>,
    stage: Stage,
    round_began_at: Instant,
    next_round_at: Instant,
    /// The newest request of each follower, while its records are being read.
    requests: BTreeMap<NodeId, Request>,
}

#[derive(Debug, Default)]
enum Stage {
    #[default]
    Listing,
    /// Waits for the leader until this time.
    Waiting(Instant),
    /// With the last entry that the leader had applied.
    Marking(Index, Vec<EarlyMark>),
}

#[derive(Debug)]
struct Request {
    slot: GroupSlot,
    after: Index,
    sessions: Vec<SessionId>,
}

impl Marks {
    /// Begins to visit the stuck groups, if the node wants to evict.
    pub(super) fn begin_round(&mut self, parts: &Parts, stuck: &[GroupSlot], now: Now) {
        let is_due = self.next_round_at <= now.monotonic && parts.files.space.is_above_bound(now);
        if is_due && self.unvisited.is_empty() {
            self.unvisited = stuck.to_vec();
            self.round_began_at = now.monotonic;
        }
    }

    pub(super) fn requested(
        &mut self,
        from: NodeId,
        slot: GroupSlot,
        after: Index,
        mut sessions: Vec<SessionId>,
    ) {
        sessions.truncate(EARLY_CHANGES_PER_MESSAGE);
        self.requests.insert(from, Request { slot, after, sessions });
    }

    pub(super) fn received(&mut self, slot: GroupSlot, applied: Index, marks: Vec<EarlyMark>) {
        if self.unvisited.last() == Some(&slot) && matches!(self.stage, Stage::Waiting(_)) {
            self.stage = Stage::Marking(applied, marks);
        }
    }

    pub(super) fn work(
        &mut self,
        parts: &mut Parts,
        behind: &BTreeMap<GroupSlot, Behind>,
        now: Now,
    ) -> Next {
        self.requests.retain(|from, request| !request.respond(parts, *from));
        let Some(&slot) = self.unvisited.last() else {
            return if self.requests.is_empty() { Next::ASLEEP } else { Next::Idle };
        };
        if let Some(next) = behind.get(&slot).and_then(|it| self.visit(parts, slot, it, now)) {
            return next;
        }
        self.unvisited.pop();
        self.walk = None;
        self.stage = Stage::Listing;
        self.next_round_at =
            now.monotonic + now.monotonic.since(self.round_began_at) * ROUND_PAUSES;
        Next::Again
    }

    /// Does a slice of work in a group. Returns `None` if there is no more.
    fn visit(
        &mut self,
        parts: &mut Parts,
        slot: GroupSlot,
        behind: &Behind,
        now: Now,
    ) -> Option<Next> {
        match &mut self.stage {
            Stage::Listing => self.list(parts, slot, behind, now),
            // A lost message must not cost the pause of a long round.
            Stage::Waiting(until) if *until <= now.monotonic => {
                self.round_began_at = self.round_began_at + CHECK_INTERVAL;
                None
            }
            Stage::Waiting(_) => Some(Next::Idle),
            Stage::Marking(applied, _) if !behind.may_change(parts, slot, *applied) => None,
            Stage::Marking(_, marks) => {
                marks.retain(|mark| apply(parts, slot, mark) == Err(Unread::Pending));
                if !marks.is_empty() {
                    return Some(Next::Idle);
                }
                self.stage = Stage::Listing;
                Some(Next::Again)
            }
        }
    }

    /// Requests the marks of the next sessions.
    fn list(
        &mut self,
        parts: &mut Parts,
        slot: GroupSlot,
        behind: &Behind,
        now: Now,
    ) -> Option<Next> {
        let range = parts.machine.splits.range(parts.groups[slot].id);
        let all = || Walk::over(KeyRange::records(parts.options.placement, range)).past_damage();
        let walk = self.walk.get_or_insert_with(all);
        // The reserve must have room to flush the marked sessions.
        let dirty = parts.machine.dirty_record_bytes();
        if walk.is_over()
            || parts.options.is_crowded(parts.machine)
            || parts.files.space.reserve().shrinks_after(dirty)
        {
            return None;
        }
        let Ok(slots) = parts.machine.walk(parts.pages, walk) else { return Some(Next::Idle) };
        let present = &parts.machine.sessions;
        let slots =
            slots.into_iter().filter(|it| SESSION_BYTES_MIN <= present.get(*it).chunk_bytes());
        let sessions: Vec<SessionId> = slots.map(|it| present.id(it).clone()).collect();
        if sessions.is_empty() {
            return Some(Next::Again);
        }
        let step = SnapshotStep::PullMarks { after: behind.applied, sessions };
        send(parts, behind.leader, slot, step);
        self.stage = Stage::Waiting(now.monotonic + CHECK_INTERVAL);
        Some(Next::Idle)
    }
}

impl Request {
    /// Returns whether it has responded, or else waits for pages.
    fn respond(&self, parts: &mut Parts, to: NodeId) -> bool {
        let (mut marks, mut is_pending) = (Vec::new(), false);
        let is_refused = has_split(parts, self.slot, self.after);
        for id in self.sessions.iter().filter(|_| !is_refused) {
            let mark = |session: &Session| {
                let archive = session.marked_in().filter(|_| !session.has_ended())?;
                let (life, seq) = (session.life, session.evictable(archive, true));
                // The archive's copy is about to change.
                let is_redacting = session.redactions().is_some_and(|it| it.erased_at.is_none());
                (!is_redacting).then(|| EarlyMark { session: id.clone(), life, archive, seq })
            };
            match parts.machine.inspect(parts.pages, id, mark) {
                Ok(mark) => marks.extend(mark.flatten()),
                Err(Unread::Pending) => is_pending = true,
                Err(Unread::Damaged(_)) => {}
            }
        }
        if !is_pending {
            let applied = parts.groups[self.slot].applied().index;
            send(parts, to, self.slot, SnapshotStep::Marks { applied, marks });
        }
        !is_pending
    }
}

fn apply(parts: &mut Parts, slot: GroupSlot, mark: &EarlyMark) -> Result<(), Unread> {
    let id = mark.session.as_str();
    parts.machine.load_in_passing(parts.pages, id)?;
    let found = parts.machine.find_life(parts.groups[slot].id, id, mark.life);
    if found.is_some_and(|place| parts.machine.mark_early(id, place, mark.archive, mark.seq)) {
        note_change(parts, slot);
    }
    Ok(())
}
