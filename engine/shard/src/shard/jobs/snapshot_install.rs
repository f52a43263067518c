//! Installs a snapshot: replaces a group's state with that of another node. A large group passes
//! through files, so that memory holds little more than the ids of its sessions.
//!
//! 1. The sender offers a snapshot. This node [downloads](download) the frames of all sessions.
//! 2. For each session it [fetches](fetch) the events of which it has no block, and writes them to
//!    a chunk. It writes the session, with the extents of all its events, to a snapshot file.
//! 3. The chunk is published, then the snapshot file.
//! 4. While no flush runs, the group's Raft node restarts after the snapshot's last entry, and a
//!    record in the log says so. The node acknowledges the snapshot only once that record is
//!    durable. A crash before leaves unused files. After it, the record leads to the file, until a
//!    checkpoint covers it.
//! 5. The sessions are [replaced](replacement), some each turn. Until that is complete, no entry
//!    after the snapshot is applied, and no node is sent a snapshot of the group.
//!
//! If this node cannot read some of its records of the group, the snapshot *heals*: it supersedes
//! them all. It then need not be ahead of the log, so the group applies no entry during the
//! installation. If the log has committed the snapshot's last entry, step 4 only skips the entries
//! up to it. Term, vote and log stay, and a crash before the next checkpoint leads back to the
//! damaged state.

mod download;
mod failures;
mod fetch;
mod install;
mod replacement;
mod spill;

use std::collections::BTreeMap;
use std::ops::ControlFlow::{Break, Continue};

use model::aligned::AlignedBuffer;
use model::doubling::HashRange;
use model::ids::{Duration, GroupId, Instant, Now};
use model::limits::{OFFERS_PER_SHARD, SNAPSHOT_RETRY_INTERVAL, SNAPSHOT_TIMEOUT};
use raft::{EntryId, Index, NodeId, Snapshot};

use self::download::Download;
use self::failures::{Failure, Failures, REPORTED_ATTEMPTS_MIN};
use self::fetch::Fetch;
use self::replacement::Replacement;
use super::{Next, Notice, Offered};
use crate::cluster::peer::{PeerMessage, SnapshotStep};
use crate::effect::{Facts, FileName};
use crate::files::block_reads::Reads;
use crate::files::chunk_writer::ChunkWriter;
use crate::files::file_set::locks::{Lock, Locks, Token};
use crate::files::file_set::{FileSet, Origin};
use crate::files::file_writer::FileState;
use crate::readers::tails::Tails;
use crate::shard::groups::active_groups::ActiveGroups;
use crate::shard::groups::group::Groups;
use crate::shard::groups::replica::Replica;
use crate::shard::groups::splitting::Splitting;
use crate::shard::peers::neighbours::Neighbours;
use crate::shard::{GroupSlot, Options};
use crate::state::machine::Machine;
use crate::state::residency::holds::{Hold, HoldReason, HoldToken};
use crate::state::splits::Lineage;
use crate::tables::cache::PageCache;

/// The time after a snapshot without room in which no such group is tried again. An attempt takes
/// the room and the locks that an eviction or an erasure needs.
const NO_ROOM_PAUSE: Duration = Duration::from_secs(2);
/// Such a group without an offer for this long has caught up in another way, or has moved.
const OFFER_TIMEOUT: Duration = SNAPSHOT_TIMEOUT.saturating_mul(3);

const DAMAGED_TABLE: &str = "a table of this node is damaged";
const INVALID_RECORDS: &str = "the sender's records are invalid";
const UNREADABLE_FILE: &str = "this node cannot read back the file that it has written";

/// A snapshot that another node has offered.
#[derive(Debug, Clone, Copy)]
struct Offer {
    from: NodeId,
    /// The sender's number for the snapshot.
    number: u64,
    last: EntryId,
    at: Instant,
}

pub(crate) struct Parts<'a> {
    pub(crate) options: &'a Options,
    pub(crate) neighbours: &'a Neighbours,
    pub(crate) splitting: &'a Splitting,
    pub(crate) groups: &'a mut Groups,
    pub(crate) active_groups: &'a mut ActiveGroups,
    pub(crate) machine: &'a mut Machine,
    pub(crate) files: &'a mut FileSet,
    pub(crate) pages: &'a mut PageCache,
    pub(crate) reads: &'a mut Reads,
    pub(crate) tails: &'a mut Tails,
    pub(crate) facts: &'a mut Facts,
    pub(crate) sends: &'a mut Vec<(NodeId, PeerMessage)>,
    pub(crate) has_table_damage: bool,
    pub(crate) room_to_apply: usize,
    pub(crate) restarted: Option<Restarted>,
}

/// A group whose Raft node has restarted after a snapshot. The scheduler ends the work that relies
/// on its former state, and then calls [`SnapshotInstall::begin_replacement`].
pub(crate) struct Restarted {
    pub(crate) slot: GroupSlot,
    pub(crate) lineage: Lineage,
    pub(crate) skips_entries: bool,
}

/// The snapshot that is being installed, and those that wait for it.
#[derive(Debug, Default)]
pub(crate) struct SnapshotInstall {
    running: Option<Box<Incoming>>,
    /// The newest offer for each group, by slot. Senders repeat their offers, so an offer that is
    /// not repeated can be dropped.
    offers: BTreeMap<GroupSlot, Offer>,
    /// The slot after that of the last installation. A busy group may need one snapshot after the
    /// other.
    next_slot: GroupSlot,
    /// The groups whose last snapshot did not fit, by slot, and their last offer or attempt.
    without_room: BTreeMap<GroupSlot, Instant>,
    /// When one of them may be tried again.
    retry_at: Instant,
    failures: Failures,
}

/// A snapshot that is being installed.
#[derive(Debug)]
struct Incoming {
    slot: GroupSlot,
    group: GroupId,
    /// The sessions here that the snapshot may replace.
    range: HashRange,
    /// Set if those stay in memory meanwhile.
    hold: Option<Hold>,
    fork_hold: Option<HoldToken>,
    heals: Option<Heals>,
    from: NodeId,
    /// The sender's number for the snapshot.
    number: u64,
    /// The last entry that it was offered with. It may end with a later one.
    offered: Index,
    /// The number of the chunk and of the snapshot file.
    file: u64,
    /// The snapshot's index, term and members. They come after the last frame.
    head: Option<Snapshot>,
    stage: Stage,
    lock: Token,
    download: Download,
    fetch: Fetch,
    /// `None` once it is known that no event was missing.
    chunk: Option<ChunkWriter>,
    replacement: Replacement,
    /// When the last useful message arrived, and when the sender was last sent a sign of progress.
    heard_at: Instant,
    told_at: Instant,
}

/// The state in which a healing installation has found its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Heals {
    Running,
    /// Its next entry waits for a record.
    Stalled,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    /// This node's own sessions of the group are being loaded, if they must stay in memory.
    Loading,
    Frames,
    PublishFrames,
    Events,
    Publish,
    /// All files are durable. Waits until no flush runs and all committed entries are applied.
    Install,
    Replace,
}

/// How an installation ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    Installed,
    /// This node has all entries of the snapshot.
    Needless,
    /// This node gives up. The text tells an operator why.
    Failed(&'static str),
    NoRoom,
    /// The sender has ended it, or is gone.
    Withdrawn(&'static str),
}

impl SnapshotInstall {
    pub(crate) fn poll(&mut self, parts: &mut Parts, now: Now) -> Next {
        if self.running.is_none() && !self.offers.is_empty() {
            self.begin(parts, now);
        }
        let Some(incoming) = &mut self.running else {
            return if self.offers.is_empty() { Next::ASLEEP } else { Next::Idle };
        };
        incoming.work(parts, now).unwrap_or_else(|end| self.end(parts, Some(end), now))
    }

    pub(crate) fn tick(&mut self, parts: &mut Parts, now: Now) -> Next {
        let end = self.running.as_mut().and_then(|incoming| incoming.check(parts, now).err());
        let next = self.end(parts, end, now);
        let running = self.running.as_ref().map(|incoming| (incoming.slot, incoming.stage));
        self.without_room.retain(|slot, at| match running {
            Some((running, stage)) if running == *slot => stage < Stage::Install,
            _ => now.monotonic < *at + OFFER_TIMEOUT,
        });
        parts.files.space.set_lacks_snapshot_room(!self.without_room.is_empty());
        let is_running = |slot| running.is_some_and(|(running, _)| running == slot);
        let is_offered = |slot| is_running(slot) || self.offers.contains_key(&slot);
        self.failures.tick(parts.groups, is_offered, now);
        next
    }

    /// The group whose snapshots fail most often in a row, and why. A lack of room is reported as
    /// a full disk instead.
    pub(crate) fn repeated_failure(&self) -> Option<String> {
        let running = self.running.as_ref().and_then(|incoming| incoming.failed_reads());
        let failure = self.failures.iter().chain(running).max_by_key(|it| it.attempts)?;
        let Failure { group, attempts, cause, .. } = failure;
        (REPORTED_ATTEMPTS_MIN <= attempts)
            .then(|| format!("group {} after {attempts} attempts: {cause}", group.0))
    }

    pub(crate) fn receive(&mut self, parts: &mut Parts, notice: Notice, now: Now) -> Offered {
        let end = match (notice, &mut self.running) {
            (Notice::Snapshot { from, slot, step }, running) => match (*step, running) {
                (SnapshotStep::Offer { number, last }, _) => {
                    self.offered(slot, Offer { from, number, last, at: now.monotonic })
                }
                (SnapshotStep::Events { number, runs }, Some(it))
                    if (it.slot, it.number) == (slot, number) && it.expects(from, &runs) =>
                {
                    it.fetch.received = runs.into();
                    None
                }
                (step @ SnapshotStep::Events { .. }, _) => {
                    return Continue(Notice::Snapshot { from, slot, step: Box::new(step) });
                }
                (step, Some(it)) if (it.slot, it.from, it.stage) == (slot, from, Stage::Frames) => {
                    it.frames_came(parts, step, now).err()
                }
                _ => None,
            },
            (Notice::LinkLost(node), running) => {
                self.offers.retain(|_, offer| offer.from != node);
                let pulls =
                    running.as_ref().is_some_and(|it| (it.from, it.stage) == (node, Stage::Frames));
                pulls.then_some(End::Withdrawn("the connection to the sender was lost"))
            }
            (Notice::FileRead(read, bytes), Some(incoming)) => {
                let piece = bytes.as_ref().map(AlignedBuffer::as_slice);
                let readers =
                    [incoming.fetch.frames.as_mut(), incoming.replacement.frames.as_mut()];
                let is_own = readers.into_iter().flatten().any(|reader| reader.done(read, piece));
                if !is_own {
                    return Continue(Notice::FileRead(read, bytes));
                }
                None
            }
            (notice, _) => return Continue(notice),
        };
        Break(self.end(parts, end, now))
    }

    /// Continues once the [restarted](Restarted) group has the lineage of its snapshot.
    pub(crate) fn begin_replacement(&mut self, machine: &mut Machine, locks: &mut Locks) {
        let incoming = self.running.as_mut().expect("it has restarted its group");
        machine.erase_pending(incoming.group);
        let has_state =
            0 < machine.by_group.len(incoming.group) || machine.deletions.has_group(incoming.group);
        if let Some(hold) = incoming.hold.take_if(|hold| !has_state && !hold.has_losses()) {
            machine.release(hold);
        }
        let reason = HoldReason::Replacement(incoming.group);
        machine.residency.holds.set(&mut incoming.fork_hold, reason, Default::default());
        locks.exchange(&mut incoming.lock, Lock::Replacing);
        incoming.rewind(machine);
    }

    /// Takes an offer. The snapshot is installed when its turn comes.
    fn offered(&mut self, slot: GroupSlot, offer: Offer) -> Option<End> {
        self.without_room.entry(slot).and_modify(|at| *at = offer.at);
        let mut end = None;
        if let Some(incoming) = &mut self.running
            && (incoming.slot, incoming.from) == (slot, offer.from)
        {
            // A sender repeats its offer until it has begun the snapshot.
            if offer.number == incoming.number && incoming.stage == Stage::Frames {
                incoming.heard_at = offer.at;
            }
            // A sender's numbers rise, so an offer with a lower number is out of date.
            if offer.number <= incoming.number || Stage::Events < incoming.stage {
                return None;
            }
            end = Some(End::Withdrawn("the sender has timed out or restarted, and began again"));
        }
        let known = self.offers.get(&slot);
        let is_old = known.is_some_and(|it| it.from == offer.from && offer.number < it.number);
        if !is_old && (self.offers.len() < OFFERS_PER_SHARD || known.is_some()) {
            self.offers.insert(slot, offer);
        }
        end
    }

    /// Begins with the next snapshot that was offered.
    fn begin(&mut self, parts: &mut Parts, now: Now) {
        while parts.files.locks.is_available(Lock::Copying)
            && let Some((slot, offer)) = self.take_offer()
        {
            let group = &parts.groups[slot];
            if SNAPSHOT_RETRY_INTERVAL * 2 < now.monotonic.since(offer.at)
                || (now.monotonic < self.retry_at && self.without_room.contains_key(&slot))
            {
                continue;
            }
            if offer.last.index <= group.applied().index && !group.needs_healing {
                let step = SnapshotStep::End { number: offer.number, installed: true };
                parts.sends.push((offer.from, PeerMessage::Snapshot { group: group.id, step }));
                continue;
            }
            self.running = Some(Incoming::new(parts, slot, offer, now));
        }
    }

    fn take_offer(&mut self) -> Option<(GroupSlot, Offer)> {
        let slot = *self.offers.range(self.next_slot..).chain(&self.offers).next()?.0;
        self.next_slot = GroupSlot(slot.0 + 1);
        self.offers.remove_entry(&slot)
    }

    /// Ends the running installation, if there is an outcome.
    fn end(&mut self, parts: &mut Parts, end: Option<End>, now: Now) -> Next {
        let Some(end) = end else { return Next::Idle };
        let mut incoming = self.running.take().expect("it has just ended");
        let installed = matches!(end, End::Installed | End::Needless);
        if !matches!(end, End::Withdrawn(_)) {
            incoming.send(
                parts,
                incoming.from,
                SnapshotStep::End { number: incoming.number, installed },
            );
        }
        if end == End::NoRoom {
            self.without_room.insert(incoming.slot, now.monotonic);
            self.retry_at = now.monotonic + NO_ROOM_PAUSE;
        } else if installed {
            self.without_room.remove(&incoming.slot);
            self.failures.remove(incoming.slot);
        } else if let End::Failed(cause) | End::Withdrawn(cause) = end {
            self.failures.add(incoming.slot, incoming.failure(1, cause), now);
        }
        if end != End::Installed {
            assert!(
                incoming.stage < Stage::Replace,
                "no session or log record refers to its files"
            );
            incoming.files().for_each(|file| parts.files.discard(file));
        }
        if incoming.heals.is_some() || end == End::Installed {
            let group = &mut parts.groups[incoming.slot];
            group.replica = Replica::Running(group.replica.contents());
            parts.active_groups.wake(parts.groups, incoming.slot);
        }
        incoming.hold.take().into_iter().for_each(|hold| parts.machine.release(hold));
        parts.machine.residency.holds.release(incoming.fork_hold);
        parts.files.space.reserve_mut().snapshot_bytes = 0;
        parts.files.locks.release(incoming.lock);
        Next::Again
    }
}

impl Incoming {
    fn new(parts: &mut Parts, slot: GroupSlot, offer: Offer, now: Now) -> Box<Incoming> {
        let group = parts.groups[slot].id;
        let made_by = parts.options.placement.made_by(group);
        let range = HashRange {
            group,
            doublings: parts.machine.splits.range(group).doublings.max(made_by),
        };
        // A healing must know of damage from the beginning.
        let has_damage = parts.has_table_damage || parts.groups[slot].needs_healing;
        let hold = has_damage.then(|| parts.machine.hold(range));
        let file = parts.files.take_number();
        parts.files.create(FileName::Snapshot(file), Origin::Remote);
        Box::new(Incoming {
            slot,
            group,
            range,
            hold,
            fork_hold: None,
            heals: None,
            from: offer.from,
            number: offer.number,
            offered: offer.last.index,
            file,
            head: None,
            stage: Stage::Loading,
            lock: parts.files.locks.acquire(Lock::Copying),
            download: Download::default(),
            fetch: Fetch::new(offer.from),
            chunk: Some(ChunkWriter::create(parts.files, file, Origin::Remote)),
            replacement: Replacement::default(),
            heard_at: now.monotonic,
            told_at: now.monotonic,
        })
    }

    fn head(&self) -> &Snapshot {
        self.head.as_ref().expect("it came with the end of the frames")
    }

    fn failure(&self, attempts: u32, cause: &'static str) -> Failure {
        Failure { group: self.group, offered: self.offered, attempts, cause }
    }

    fn snapshot_file(&self) -> FileName {
        FileName::Snapshot(self.file)
    }

    /// Its open files.
    fn files(&self) -> impl Iterator<Item = FileName> + use<> {
        let chunk = self.chunk.as_ref().map(ChunkWriter::file);
        [self.download.frames.file(), chunk, Some(self.snapshot_file())].into_iter().flatten()
    }

    fn send(&self, parts: &mut Parts, to: NodeId, step: SnapshotStep) {
        parts.sends.push((to, PeerMessage::Snapshot { group: self.group, step }));
    }

    /// Does a slice of work.
    fn work(&mut self, parts: &mut Parts, now: Now) -> Result<Next, End> {
        if self.stage == Stage::Replace {
            return self.replace(parts, now);
        }
        if self.files().any(|it| parts.files.state(it) == FileState::NoSpace) {
            return Err(End::NoRoom);
        }
        if self.must_apply(parts) {
            return Err(End::Failed("this node leads the group, or must first apply its split"));
        }
        let loads = self.hold.as_mut().is_some_and(|it| parts.machine.load_held(parts.pages, it));
        let mut next = Next::again_if(loads);
        let before = self.stage;
        match self.stage {
            Stage::Loading => self.begin_frames(parts, now),
            Stage::Frames => self.continue_frames(parts, now),
            Stage::PublishFrames => self.publish_frames(parts),
            Stage::Events => next |= self.fetch_events(parts, now)?,
            Stage::Publish => next |= self.publish(parts)?,
            Stage::Install | Stage::Replace => next |= self.install(parts)?,
        }
        Ok(next | Next::again_if(self.stage != before))
    }

    /// Asks for the first frames once the held sessions are in memory.
    fn begin_frames(&mut self, parts: &mut Parts, now: Now) {
        if self.hold.as_ref().is_some_and(|hold| !hold.is_loaded()) {
            return;
        }
        let group = &mut parts.groups[self.slot];
        if self.hold.as_ref().is_some_and(Hold::has_losses) {
            group.replica = Replica::Healing(group.replica.contents());
            self.heals = Some(if group.is_loading() { Heals::Stalled } else { Heals::Running });
        }
        self.stage = Stage::Frames;
        self.heard_at = now.monotonic;
        self.request_frames(parts, now);
    }

    /// Repeats requests without a response, and gives up when nothing arrives.
    fn check(&mut self, parts: &mut Parts, now: Now) -> Result<(), End> {
        let since = |at: Instant| now.monotonic.since(at);
        let is_loading = self.hold.as_ref().is_some_and(|hold| !hold.is_loaded());
        let is_stalled = self.stage == Stage::Install && parts.groups[self.slot].is_loading();
        // The next installation begins with the damage known.
        let is_stuck =
            parts.pages.damage.is_some() && (is_loading || (is_stalled && self.heals.is_none()));
        let waits = self.stage == Stage::Frames || self.fetch.is_waiting() || is_stuck;
        if waits && self.stage != Stage::Replace && SNAPSHOT_TIMEOUT <= since(self.heard_at) {
            return Err(End::Failed(match self.stage {
                _ if is_stuck => DAMAGED_TABLE,
                Stage::Frames => "the sender does not respond; check its disk and the network",
                _ => "no member sends the events; check their disks and the network",
            }));
        }
        self.repeat_request(parts, now);
        // Also after the last frame: the sender's log keeps entries only for a receiver that shows
        // progress. Behind a stuck disk, this node would keep erased entries there for ever.
        let has_progress = since(self.heard_at.max(parts.files.completed_at)) < SNAPSHOT_TIMEOUT;
        if self.stage != Stage::Loading
            && has_progress
            && SNAPSHOT_RETRY_INTERVAL <= since(self.told_at)
        {
            self.request_frames(parts, now);
        }
        Ok(())
    }
}
