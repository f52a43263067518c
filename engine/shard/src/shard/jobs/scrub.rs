//! The scrub reads all that is in use of chunks and tables, once in an interval. An idle session
//! could otherwise be corrupted on one replica after the other, until no copy is left, and a node
//! could look healthy although it cannot start again. The scrub only reports damage to the jobs
//! that repair it, and continues.
//!
//! Its [circle] is evenly spread over the interval, with one read at a time. Its position is not
//! stored. Each start draws one, so that a node that restarts often does not check the same
//! sessions again and again.
//!
//! A *verification* is a checkpoint and then a whole circle without pauses, also if the scrub is
//! off. Another node waits for it before it [discards its files](crate::cluster::replacement).
//! A verification reads neither the log's segments nor evicted events. Instead, a node does not
//! consent while it reports losses in its archive.

mod circle;
mod file_check;

use std::ops::ControlFlow::{Break, Continue};

use model::aligned::AlignedBuffer;
use model::doubling::HashRange;
use model::ids::{Duration, GroupId, Instant, Now, Placement};

use self::circle::{Circle, Step};
use self::file_check::{FileCheck, Progress};
use super::{Next, Notice, Offered};
use crate::effect::{BatchNumber, FileName};
use crate::files::block_reads::{Purpose, Reads};
use crate::files::file_set::{Barrier, FileSet};
use crate::state::machine::Machine;
use crate::state::residency::holds::HoldReason;
use crate::state::residency::walk::Walk;
use crate::tables::TableDamage;
use crate::tables::cache::PageCache;
use crate::tables::keys::{KeyRange, Section};

/// The time after which a verification is repeated for a node that still waits.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60 * 60);

pub(crate) struct Parts<'a> {
    pub(crate) machine: &'a mut Machine,
    pub(crate) files: &'a mut FileSet,
    pub(crate) pages: &'a mut PageCache,
    pub(crate) reads: &'a mut Reads,
    pub(crate) durable_batch: BatchNumber,
    /// Whether the shard has read its log and serves its groups.
    pub(crate) is_ready: bool,
    pub(crate) is_damaged: bool,
    pub(crate) slice_records: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Scrub {
    /// The time for one circle; `None` if the scrub is off.
    interval: Option<Duration>,
    /// The elapsed time, multiplied by the steps in a circle. Each step costs one interval.
    credit: u128,
    credited_at: Option<Instant>,
    circle: Circle,
    is_reading: bool,
    check: Option<FileCheck>,
    /// Whether the start is over. Until then, the log may still delete sessions that are erased.
    has_begun: bool,
    /// The number of the running verification, and its checkpoint.
    verifying: Option<(u64, Barrier)>,
    repeat_at: Instant,
}

impl Scrub {
    /// `random` selects the first group, and when its first session is due.
    pub(crate) fn new(interval: Option<Duration>, placement: Placement, random: u64) -> Scrub {
        let group = u32::try_from(random % u64::from(placement.groups()));
        let first = HashRange::from(GroupId(group.expect("a remainder of a u32")));
        let start = KeyRange::records(placement, first).start;
        let walk = Walk::over(KeyRange { start, ..KeyRange::section(Section::Records) });
        Scrub {
            interval,
            credit: interval.map_or(0, |interval| u128::from(random % interval.as_micros())),
            circle: Circle::new(walk),
            ..Scrub::default()
        }
    }

    /// Takes the next step, if one is due.
    pub(crate) fn poll(&mut self, parts: &mut Parts, now: Now) -> Next {
        if self.check.is_none()
            && let Some((chunk, directory)) = parts.files.chunks.take_suspect()
        {
            self.check = Some(FileCheck::of_chunk(chunk, directory));
        }
        if self.check.is_some() {
            return self.check_file(parts);
        }
        if !self.has_begun {
            self.has_begun = parts.is_ready;
            return Next::Idle;
        }
        // While repaired blocks are being written, a further one would not be stored.
        if self.is_reading || parts.machine.residency.holds.get(HoldReason::Repair).is_some() {
            return Next::Idle;
        }
        let Some(cost) = self.due_cost(parts) else {
            return if self.verifying.is_some() { Next::Idle } else { Next::ASLEEP };
        };
        let mut next = Next::Idle;
        match self.circle.work(parts) {
            Step::Unfinished(next) => return next,
            Step::Read(read) => {
                self.is_reading = true;
                parts.reads.request(read);
                return Next::Idle;
            }
            Step::Check(check) => self.check = Some(check),
            Step::Done(after) => next = after,
            Step::Last => self.end_circle(parts, now),
        }
        self.credit -= cost;
        next | Next::again_if(self.check.is_some() || self.due_cost(parts).is_some())
    }

    /// Lets time pass. A scrub that is behind catches up by one circle at most.
    pub(crate) fn tick(&mut self, parts: &Parts, now: Now) -> Next {
        let Some(interval) = self.interval else { return Next::Idle };
        let steps = Circle::steps(parts);
        let before = self.credited_at.replace(now.monotonic).unwrap_or(now.monotonic);
        let earned = u128::from(now.monotonic.since(before).as_micros()) * steps;
        self.credit = (self.credit + earned).min(u128::from(interval.as_micros()) * steps);
        Next::Idle
    }

    pub(crate) fn receive(&mut self, parts: &mut Parts, notice: Notice, now: Now) -> Offered {
        match notice {
            // Its read ends after a repair, if the block was damaged.
            Notice::BlockRead(Purpose::Scrub, block) => {
                self.is_reading = false;
                self.circle.has_omissions |= block.is_err();
            }
            Notice::FileRead(read, bytes) => {
                let (owner, piece) =
                    (parts.files.identity(), bytes.as_ref().map(AlignedBuffer::as_slice));
                let is_own = self.check.as_mut().is_some_and(|it| it.done(owner, read, piece));
                if !is_own {
                    return Continue(Notice::FileRead(read, bytes));
                }
            }
            Notice::Verify(number) => self.verify(parts, number, now),
            _ => return Continue(notice),
        }
        Break(Next::Idle)
    }

    /// The cost of the next step, if that is due.
    fn due_cost(&self, parts: &Parts) -> Option<u128> {
        match self.verifying {
            Some((_, checkpoint)) if parts.files.has_passed(checkpoint) => Some(0),
            Some(_) => None,
            None => Some(self.interval?.as_micros().into()).filter(|cost| *cost <= self.credit),
        }
    }

    /// Known damage must heal first, since the verification would fail.
    fn verify(&mut self, parts: &mut Parts, number: u64, now: Now) {
        let is_due = parts.files.damage.verified < number || self.repeat_at <= now.monotonic;
        if is_due && self.verifying.is_none() && !parts.is_damaged {
            // The scrub reads neither the checkpoint nor the log, so their content is written anew.
            let has_log = BatchNumber(0) < parts.durable_batch;
            let checkpoint =
                if has_log { parts.files.request_checkpoint() } else { Barrier::default() };
            self.verifying = Some((number, checkpoint));
            self.circle = Circle::new(Walk::all());
        }
    }

    fn end_circle(&mut self, parts: &mut Parts, now: Now) {
        let circle = std::mem::replace(&mut self.circle, Circle::new(Walk::all()));
        if let Some((number, checkpoint)) = self.verifying.take() {
            assert!(parts.files.has_passed(checkpoint), "a verification follows its checkpoint");
            parts.files.damage.verified = if circle.has_omissions { 0 } else { number };
            self.repeat_at = now.monotonic + REPEAT_INTERVAL;
        }
    }

    /// The check ends without a result if its file has been replaced.
    fn check_file(&mut self, parts: &mut Parts) -> Next {
        let Some(check) = &mut self.check else { return Next::Idle };
        let (file, files) = (check.file, &mut parts.files);
        let table = parts.machine.residency.tables.files.iter().find(|it| it.file() == file);
        let is_chunk = matches!(file, FileName::Chunk(chunk) if files.chunks.get(chunk).is_some());
        let progress = (is_chunk || table.is_some()).then(|| check.work(files));
        match (progress, table) {
            (Some(Progress::Pending), _) => return Next::Idle,
            (Some(Progress::Again), _) => return Next::Again,
            (Some(Progress::Damaged), Some(table)) => {
                parts.pages.report(TableDamage { file, offset: table.mark.index.start });
            }
            (Some(Progress::Damaged), None) => {
                files.damage.chunks.insert(file.number());
                files.damage.last_chunk = Some(file.number());
            }
            // Reads may have failed only for a while.
            (Some(Progress::Intact), None) => _ = files.damage.chunks.remove(&file.number()),
            (Some(Progress::Intact), Some(_)) | (None, _) => {}
        }
        self.check = None;
        Next::Again
    }
}
