//! Learns from the leader which sessions of a stuck group were deleted, and removes them.

use std::collections::{BTreeMap, BTreeSet};

use model::api::TailEnd;
use model::limits::EARLY_CHANGES_PER_MESSAGE;
use raft::{Index, NodeId};

use super::{Behind, Next, Parts, has_split, note_change, send};
use crate::cluster::peer::{DeletedLife, SnapshotStep};
use crate::shard::GroupSlot;
use crate::state::forks::Life;
use crate::state::residency::loading::Reach;
use crate::tables::Unread;

const SESSIONS_PER_TURN: usize = 16;

#[derive(Debug, Default)]
pub(super) struct Deletions {
    /// The responses for other groups are dropped meanwhile, and requested again.
    running: Option<Response>,
    /// The slots that this round has yet to ask for.
    unasked: Vec<GroupSlot>,
    /// The deleted sessions that still have forks here. Later lists can omit them, so the shard
    /// keeps them until it has recovered. There is at most one for each of its sessions.
    deleted_bases: BTreeSet<Life>,
}

/// A leader's list of deletions, while they are being carried out.
#[derive(Debug)]
struct Response {
    slot: GroupSlot,
    /// The last entry that the leader had applied.
    applied: Index,
    /// The rest of them, the oldest last.
    deleted: Vec<DeletedLife>,
}

impl Deletions {
    /// Begins to ask for the stuck groups, or continues after a lost response.
    pub(super) fn begin_round(
        &mut self,
        parts: &mut Parts,
        behind: &BTreeMap<GroupSlot, Behind>,
        stuck: Vec<GroupSlot>,
    ) {
        if behind.is_empty() && !parts.files.space.no_space() {
            self.deleted_bases.clear();
        }
        if self.unasked.is_empty() {
            self.unasked = stuck;
        }
        if self.running.is_none() {
            self.ask_next(parts, behind);
        }
    }

    pub(super) fn received(
        &mut self,
        slot: GroupSlot,
        applied: Index,
        mut deleted: Vec<DeletedLife>,
    ) {
        deleted.reverse();
        self.running.get_or_insert(Response { slot, applied, deleted });
    }

    /// Removes some sessions.
    pub(super) fn work(
        &mut self,
        parts: &mut Parts,
        behind: &mut BTreeMap<GroupSlot, Behind>,
    ) -> Next {
        let Some(Response { slot, applied, deleted }) = &mut self.running else {
            return Next::ASLEEP;
        };
        let group = behind.get_mut(slot).filter(|it| it.may_change(parts, *slot, *applied));
        let Some(group) = group.filter(|_| !deleted.is_empty()) else {
            self.running = None;
            self.ask_next(parts, behind);
            return Next::ASLEEP;
        };
        // A snapshot relies on the blocks that it has found here.
        if parts.files.locks.is_group_locked() {
            return Next::Idle;
        }
        for _ in 0..SESSIONS_PER_TURN {
            let Some(next) = deleted.last() else { break };
            if remove(parts, *slot, next, &mut self.deleted_bases) == Err(Unread::Pending) {
                return Next::Idle;
            }
            group.done = next.index;
            deleted.pop();
        }
        Next::Again
    }

    fn ask_next(&mut self, parts: &mut Parts, behind: &BTreeMap<GroupSlot, Behind>) {
        while let Some(slot) = self.unasked.pop() {
            if let Some(&Behind { leader, done, .. }) = behind.get(&slot) {
                return send(parts, leader, slot, SnapshotStep::PullDeletions { after: done });
            }
        }
    }
}

/// Responds with the pending deletions after an entry. They all wait for the requester.
pub(super) fn respond(parts: &mut Parts, to: NodeId, slot: GroupSlot, after: Index) {
    let (group, applied) = (parts.groups[slot].id, parts.groups[slot].applied().index);
    let pending = parts.machine.deletions.pending_of(group, Index(after.0.saturating_add(1)));
    let has_gaps = has_split(parts, slot, after) || parts.machine.lacks_pinned();
    let count = if has_gaps { 0 } else { EARLY_CHANGES_PER_MESSAGE };
    let deleted = pending.take(count).map(|(index, (_, session, life))| DeletedLife {
        index,
        session: session.clone(),
        life: *life,
    });
    let step = SnapshotStep::Deletions { applied, deleted: deleted.collect() };
    send(parts, to, slot, step);
}

/// Removes a session. One whose events forks still show joins `deleted_bases`, and is removed with
/// its last fork.
fn remove(
    parts: &mut Parts,
    slot: GroupSlot,
    deleted: &DeletedLife,
    deleted_bases: &mut BTreeSet<Life>,
) -> Result<(), Unread> {
    parts.machine.load(parts.pages, deleted.session.as_str(), Reach::Family)?;
    let (sessions, group) = (&parts.machine.sessions, parts.groups[slot].id);
    let mut next = sessions.find(deleted.session.as_str()).filter(|place| {
        let session = sessions.get(*place);
        (session.group, session.life) == (group, deleted.life)
    });
    while let Some(place) = next {
        let life = parts.machine.life_of(place);
        if parts.machine.forks_of(place).is_some() {
            deleted_bases.insert(life);
            break;
        }
        let base = parts.machine.sessions.base_of(place);
        next = base.filter(|base| deleted_bases.remove(&parts.machine.life_of(*base)));
        assert!(!parts.files.locks.is_group_locked(), "no snapshot relies on the session's blocks");
        note_change(parts, slot);
        parts.machine.remove_missing(&life.0);
        parts.tails.close_session(place, TailEnd::SessionDeleted, parts.machine);
    }
    Ok(())
}
