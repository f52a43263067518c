//! Admits the archiver's watermarks as far as the disk has room for them.
//!
//! A watermark takes a few bytes of the log, but the next flush writes the session's whole record
//! again. On a full disk, watermarks therefore leave room for the eviction that they permit, whose
//! flush then writes each record once. The archiver repeats the others, and they fit once that
//! eviction has freed space. The first scan for a new archive rewrites records too, and waits in
//! the same way.

use model::command::Command;
use model::ids::{ArchiveId, Duration, Instant, Now, SessionId};
use raft::Index;

use crate::shard::{GroupSlot, Shard};
use crate::state::machine::Machine;
use crate::state::residency::changes::RECORD_OVERHEAD_BYTES;
use crate::state::session::Session;

/// How long watermarks are refused before a flush makes way for them. No eviction follows the
/// admitted ones if all their events must stay.
const EVICTION_WAIT: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct Watermarks {
    proposed: Vec<Proposed>,
    /// When the first one was refused, and the count of checkpoints then.
    refused: Option<(Instant, u64)>,
}

/// An entry with watermarks that is not applied yet.
#[derive(Debug)]
struct Proposed {
    group: GroupSlot,
    index: Index,
    record_bytes: u64,
}

/// What a change of a record leads to.
#[derive(Debug, Clone, Copy)]
enum Step {
    /// Events can leave the disk after it.
    Last,
    /// A scan, or the watermark of a pack. It gets less room, since the last step must still fit.
    Earlier,
}

impl Shard {
    /// Whether all watermarks of a command fit, which is about to be proposed. If not, proposes
    /// those that do.
    pub(super) fn admit_watermarks(
        &mut self,
        group: GroupSlot,
        command: &mut Command,
        now: Now,
    ) -> bool {
        self.count_watermarks();
        let machine = &self.machine;
        let [last_room, earlier_room] = [Step::Last, Step::Earlier].map(|it| self.room_for(it));
        let (mut taken, mut is_exceeded) = (0, false);
        let mut take = |bytes: u64, room: u64| {
            let fits = bytes == 0 || taken + bytes <= room;
            if fits {
                taken += bytes;
            }
            is_exceeded |= !fits;
            fits
        };
        let admitted = match command {
            Command::MarkLives(lives) => {
                lives.marks.retain(|mark| {
                    take(record_bytes(machine, &mark.session, |_| false), last_room)
                });
                lives.marks.len()
            }
            Command::MarkPacked(packed) => {
                let archive = packed.archive;
                packed.marks.retain(|mark| {
                    let is_repeated = |session: &Session| session.repeats(archive, mark);
                    let room = if mark.is_stored { last_room } else { earlier_room };
                    take(record_bytes(machine, &mark.session, is_repeated), room)
                });
                packed.marks.len()
            }
            _ => return true,
        };

        let index = self.groups[group].node.status().last.next();
        self.proposals.watermarks.proposed.push(Proposed { group, index, record_bytes: taken });
        self.files.space.promised.watermark_bytes += taken;
        if is_exceeded {
            if admitted > 0 {
                self.propose_own(group, command.clone(), now);
            }
            self.flush_if_watermarks_wait(now);
        }
        !is_exceeded
    }

    /// The sessions that the next step of the scan for an archive may visit.
    pub(super) fn room_to_scan(&mut self, archive: ArchiveId, now: Now) -> usize {
        let machine = &self.machine;
        if machine.awaited_archive() == Some(archive) {
            return usize::MAX;
        }
        let room = self.room_for(Step::Earlier);
        let resident_average = machine.record_bytes() + RECORD_OVERHEAD_BYTES;
        if room < resident_average {
            self.flush_if_watermarks_wait(now);
            return 0;
        }
        // Memory may have only the small sessions.
        let tables = machine.residency.tables.files.iter().map(|table| table.bytes());
        let stored_average = tables.sum::<u64>() / machine.session_count().max(1);
        let sessions = room / resident_average.max(stored_average);
        usize::try_from(sessions.max(1)).unwrap_or(usize::MAX)
    }

    /// The bytes of further records that may become dirty.
    fn room_for(&self, step: Step) -> u64 {
        let space = &self.files.space;
        let spare = space.spare_bytes(self.machine.flush_bytes());
        let dirty = self.machine.dirty_record_bytes() + space.promised.watermark_bytes;
        let eviction = space.reserve().room_to_rewrite();
        // A full shard flushes by itself once it has as much to write as an eviction may.
        let (margin_factor, dirty_max) = match step {
            Step::Last => (2, eviction * 3 / 4),
            Step::Earlier => (4, eviction * 3 / 8),
        };
        // What stays free is a multiple of all dirty records, or enough for two evictions.
        let beside_multiple = spare.saturating_sub(margin_factor * dirty) / (margin_factor + 1);
        let room = beside_multiple.max(spare.saturating_sub(2 * eviction));
        if space.no_space_to_write() { room.min(dirty_max.saturating_sub(dirty)) } else { room }
    }

    /// Releases the room of the watermarks that were applied, lost, or not proposed after all.
    pub(crate) fn count_watermarks(&mut self) {
        let proposed = &mut self.proposals.watermarks.proposed;
        proposed.retain(|entry| {
            let group = &self.groups[entry.group];
            group.is_serving()
                && entry.index > group.applied().index
                && entry.index <= group.node.status().last
        });
        self.files.space.promised.watermark_bytes = proposed.iter().map(|it| it.record_bytes).sum();
    }

    fn flush_if_watermarks_wait(&mut self, now: Now) {
        let (refused, checkpoints) =
            (&mut self.proposals.watermarks.refused, self.facts.checkpoints);
        refused.take_if(|(_, count)| *count != checkpoints);
        let (since, _) = *refused.get_or_insert((now.monotonic, checkpoints));
        if now.monotonic >= since + EVICTION_WAIT && self.machine.dirty_record_bytes() > 0 {
            self.files.request_checkpoint();
        }
    }
}

/// What a watermark adds to the next flush. The archiver has just read the session, so it is rarely
/// on disk, and then the average serves.
fn record_bytes(machine: &Machine, id: &SessionId, is_repeated: impl Fn(&Session) -> bool) -> u64 {
    match machine.sessions.resident(id.as_str()) {
        Some(slot) if is_repeated(machine.sessions.get(slot)) => 0,
        Some(slot) => machine.rewrite_bytes(slot),
        None => machine.record_bytes() + RECORD_OVERHEAD_BYTES,
    }
}
