//! Admits the archiver's watermarks as far as the disk has room for them.
//!
//! A watermark takes a few bytes of the log, but the next flush writes the session's whole record
//! again. On a full disk, watermarks therefore leave room for the eviction that they permit, whose
//! flush then writes each record once. The archiver repeats the others, and they fit once that
//! eviction has freed space.

use model::command::Command;
use model::ids::{Duration, Instant, Now, SessionId};
use raft::Index;

use crate::shard::{GroupSlot, Shard};
use crate::state::machine::Machine;
use crate::state::residency::changes::RECORD_OVERHEAD_BYTES;
use crate::state::session::Session;

/// The free space that a watermark leaves, as a multiple of the unflushed records.
const MARGIN_FACTOR: u64 = 2;
/// The same for the watermark of a pack. It permits no eviction, so others must fit after it.
const PACK_MARGIN_FACTOR: u64 = 4;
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

/// The room for the watermarks of one command.
#[derive(Debug)]
struct Budget {
    spare_bytes: u64,
    unflushed_record_bytes: u64,
    margin_bytes_max: u64,
    taken_bytes: u64,
    is_exceeded: bool,
}

impl Budget {
    fn take(&mut self, bytes: u64, margin_factor: u64) -> bool {
        let taken = self.taken_bytes + bytes;
        let margin = margin_factor * (self.unflushed_record_bytes + taken);
        let fits = bytes == 0 || taken + margin.min(self.margin_bytes_max) <= self.spare_bytes;
        if fits {
            self.taken_bytes = taken;
        }
        self.is_exceeded |= !fits;
        fits
    }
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
        let (machine, space) = (&self.machine, &self.files.space);
        let mut budget = Budget {
            spare_bytes: space.spare_bytes(machine.flush_bytes()),
            unflushed_record_bytes: machine.dirty_record_bytes() + space.promised.watermark_bytes,
            margin_bytes_max: 2 * space.reserve().room_to_rewrite(),
            taken_bytes: 0,
            is_exceeded: false,
        };
        let admitted = match command {
            Command::MarkLives(lives) => {
                lives.marks.retain(|mark| {
                    budget.take(record_bytes(machine, &mark.session, |_| false), MARGIN_FACTOR)
                });
                lives.marks.len()
            }
            Command::MarkPacked(packed) => {
                let archive = packed.archive;
                packed.marks.retain(|mark| {
                    let is_repeated = |session: &Session| session.repeats(archive, mark);
                    let factor = if mark.is_stored { MARGIN_FACTOR } else { PACK_MARGIN_FACTOR };
                    budget.take(record_bytes(machine, &mark.session, is_repeated), factor)
                });
                packed.marks.len()
            }
            _ => return true,
        };

        let index = self.groups[group].node.status().last.next();
        let record_bytes = budget.taken_bytes;
        self.proposals.watermarks.proposed.push(Proposed { group, index, record_bytes });
        self.files.space.promised.watermark_bytes += record_bytes;
        if budget.is_exceeded {
            if admitted > 0 {
                self.propose_own(group, command.clone(), now);
            }
            self.flush_if_watermarks_wait(now);
        }
        !budget.is_exceeded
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
