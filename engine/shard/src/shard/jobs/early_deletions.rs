//! Carries out deletions whose entries cannot reach a follower with a full disk.
//!
//! The other members continue without such a follower. It then has no room for the entries that
//! precede a deletion, or for a snapshot. So it asks the leader which sessions were deleted since,
//! and removes them. Their erasure frees the room.
//!
//! The group's state then matches no entry. Until it has installed a snapshot, the follower applies
//! no entry, sends no snapshot and does not become leader.

use std::collections::BTreeMap;

use model::api::TailEnd;
use model::ids::{Now, SessionId};
use model::limits::DELETIONS_PER_MESSAGE;
use raft::{Index, NodeId};

use super::{Job, Notice};
use crate::cluster::peer::{DeletedLife, PeerMessage, SnapshotStep};
use crate::files::file_set::locks::GroupLock;
use crate::shard::Shard;
use crate::state::residency::loading::Reach;
use crate::tables::Unread;

/// Monotonic microseconds between two checks. A group that has applied nothing since the last one
/// is stuck.
const CHECK_MICROS: u64 = 2_000_000;
const SESSIONS_PER_TURN: usize = 16;

#[derive(Debug, Default)]
pub(super) struct EarlyDeletions {
    /// The groups that were behind at the last check, by slot.
    behind: BTreeMap<usize, Behind>,
    check_at: u64,
    /// The responses for other groups are dropped meanwhile, and requested again.
    running: Option<Response>,
    /// The slots that this round has yet to ask for, each with its leader.
    unasked: Vec<(usize, NodeId)>,
}

#[derive(Debug, Clone, Copy)]
struct Behind {
    applied: Index,
    /// The last deletion that was carried out, or `applied`.
    done: Index,
}

/// A leader's list of deletions, while they are being carried out.
#[derive(Debug)]
struct Response {
    slot: usize,
    /// The last entry that the leader had applied.
    applied: Index,
    /// The rest of them, the oldest last.
    deleted: Vec<DeletedLife>,
}

impl Job for EarlyDeletions {
    /// Removes some sessions.
    fn poll(&mut self, shard: &mut Shard, _: Now) {
        let Some(Response { slot, applied, deleted }) = &mut self.running else { return };
        let lacks_entries = shard.groups[*slot].node.status().last < *applied;
        let behind = self.behind.get_mut(slot).filter(|it| is_stuck(shard, *slot, it.applied));
        let Some(behind) = behind.filter(|_| lacks_entries && !deleted.is_empty()) else {
            self.running = None;
            return self.ask_next(shard);
        };
        // An import relies on the blocks that it has found here.
        if shard.files.locks.group != GroupLock::Free {
            return;
        }
        for _ in 0..SESSIONS_PER_TURN {
            let Some(next) = deleted.last() else { break };
            if remove(shard, *slot, &next.session, next.life) == Err(Unread::Pending) {
                return;
            }
            behind.done = next.index;
            deleted.pop();
        }
        shard.turn.more_work = true;
    }

    /// Finds the groups that are stuck, and begins to ask for their deletions.
    fn tick(&mut self, shard: &mut Shard, now: Now) {
        if now.monotonic < self.check_at {
            return;
        }
        self.check_at = now.monotonic + CHECK_MICROS;
        let (before, mut stuck) = (std::mem::take(&mut self.behind), Vec::new());
        for (slot, leader) in shard.take_leaders_ahead() {
            let applied = shard.groups[slot].applied().1;
            let known = before.get(&slot).filter(|it| it.applied == applied);
            stuck.extend(known.map(|_| (slot, leader)));
            self.behind.insert(slot, known.copied().unwrap_or(Behind { applied, done: applied }));
        }
        if self.unasked.is_empty() {
            self.unasked = stuck;
        }
        if self.running.is_none() {
            self.ask_next(shard);
        }
    }

    fn receive(&mut self, shard: &mut Shard, notice: Notice, _: Now) -> Option<Notice> {
        let Notice::Deletions { slot, applied, mut deleted } = notice else { return Some(notice) };
        if self.running.is_none() {
            deleted.reverse();
            (self.running, shard.turn.more_work) =
                (Some(Response { slot, applied, deleted }), true);
        }
        None
    }
}

impl EarlyDeletions {
    fn ask_next(&mut self, shard: &mut Shard) {
        while let Some((slot, leader)) = self.unasked.pop() {
            if let Some(Behind { done, .. }) = self.behind.get(&slot) {
                let (group, step) =
                    (shard.groups[slot].id, SnapshotStep::PullDeletions { after: *done });
                return shard.turn.sends.push((leader, PeerMessage::Snapshot { group, step }));
            }
        }
    }
}

impl Shard {
    /// Responds with the pending deletions after an entry. They all wait for the requester.
    pub(crate) fn send_deletions(&mut self, to: NodeId, slot: usize, after: Index) {
        let (group, applied) = (self.groups[slot].id, self.groups[slot].applied().1);
        let pending = self.machine.deletions.pending_of(group, Index(after.0.saturating_add(1)));
        // A member whose log has a division must apply it, or the new group would lack its copy.
        let has_divided = self.machine.divisions.lineage(group).iter().any(|it| after < it.1);
        let deleted = pending.take(if has_divided { 0 } else { DELETIONS_PER_MESSAGE }).map(
            |(index, (_, session, life))| DeletedLife {
                index,
                session: session.clone(),
                life: *life,
            },
        );
        let step = SnapshotStep::Deletions { applied, deleted: deleted.collect() };
        self.turn.sends.push((to, PeerMessage::Snapshot { group, step }));
    }
}

/// Whether a group is still at an entry, and would stay there.
fn is_stuck(shard: &Shard, slot: usize, applied: Index) -> bool {
    let group = &shard.groups[slot];
    shard.no_space()
        && group.applied().1 == applied
        && group.node.status().committed == applied
        && !(group.is_dropped || group.is_replaced)
}

/// Removes a session, unless forks still show its events.
fn remove(shard: &mut Shard, slot: usize, id: &SessionId, life: u64) -> Result<(), Unread> {
    let (machine, group) = (&mut shard.machine, &mut shard.groups[slot]);
    machine.load(&mut shard.pages, id.as_str(), Reach::Family)?;
    let found = machine.sessions.find(id.as_str()).filter(|place| {
        let session = machine.sessions.get(*place);
        (session.group, session.life) == (group.id, life) && machine.forks_of(*place).is_none()
    });
    if found.is_some() {
        let (place, _) = machine.remove_missing(id);
        shard.tails.close_session(place, TailEnd::SessionDeleted, machine);
        (group.has_deleted_early, shard.files.has_changes) = (true, true);
    }
    Ok(())
}
