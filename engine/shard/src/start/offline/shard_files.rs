//! Reads a shard's files as a start does, but continues past damage in chunks and in the log.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::ops::Range;

use model::ids::GroupId;

use super::log_gaps::LogGaps;
use crate::effect::{FileName, SegmentNumber};
use crate::files::chunk;
use crate::shard::Options;
use crate::start::opening::Opening;
use crate::start::records::OnDamage;
use crate::start::recovery::{self, Files, Seen};
use crate::wal::salvage::{Found, Salvage};
use crate::wal::{self, LogFloor, LogPlace};

/// Damage that keeps a server from starting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileDamage {
    /// The file and what is wrong with it.
    pub text: String,
    /// Whether it may have cost entries of the log. Both ends of a chunk hold no event.
    pub loses_entries: bool,
}

pub(super) struct ShardFiles {
    pub(super) opening: Opening,
    pub(super) gaps: LogGaps,
    pub(super) damage: Vec<FileDamage>,
}

impl ShardFiles {
    /// Keeps the log records of some founding groups and their descendants.
    pub(super) fn read<F: Files<Error: Display>>(
        options: &Options,
        files: &F,
        groups: &BTreeSet<GroupId>,
    ) -> Result<ShardFiles, F::Error> {
        let is_wanted = |group| groups.contains(&options.placement.ancestor(group, 0));
        let (segments, others) = recovery::list(files)?;
        let mut read = ShardFiles::of_checkpoint(options, files, &others)?;
        let log =
            recovery::read_log(options, files, &segments, &mut read.opening, is_wanted, |_| {});
        if let Err(refusal) = log {
            drop(read);
            read = ShardFiles::of_checkpoint(options, files, &others)?;
            read.salvage_log(options, files, &segments, is_wanted, refusal)?;
        }
        let ShardFiles { opening, damage, .. } = &mut read;
        for number in opening.snapshots() {
            recovery::load_snapshot(options, files, number, opening, OnDamage::Continue)?;
        }
        for number in opening.chunks().clone() {
            if let Err(error) = recovery::open_chunk(files, number, opening) {
                damage.push(FileDamage { text: error.to_string(), loses_entries: false });
            }
        }
        Ok(read)
    }

    fn of_checkpoint<F: Files<Error: Display>>(
        options: &Options,
        files: &F,
        names: &[FileName],
    ) -> Result<ShardFiles, F::Error> {
        let (identity, mut opening) = (options.identity(), Opening::new(options.clone()));
        let (see, mut damage) = (&mut |_: Seen<'_>| {}, Vec::new());
        if let Some(name) = recovery::newest_checkpoint(names)
            && let Some(number) =
                recovery::load_checkpoint(files, name, &mut opening, OnDamage::Continue, see)?
        {
            let name = FileName::Chunk(number);
            match recovery::read_directory(files, number, &mut opening) {
                Ok(entries) => {
                    opening.newest_chunk(&entries).map_err(|what| files.damaged(name, &what))?;
                }
                Err(error) => {
                    damage.push(FileDamage { text: error.to_string(), loses_entries: false });
                    let length = files.length(name).unwrap_or(0);
                    let read = |part| read_part(files, name, length, part);
                    let bytes = wal::salvage::with_zeros(&read, 0..to_usize(length));
                    let sessions = &mut opening.machine.sessions;
                    for (id, extent) in chunk::intact_blocks(&bytes, identity.shard.0, number) {
                        if let Some(slot) = sessions.find(id) {
                            sessions.get_mut(slot).push_extent(extent);
                        }
                    }
                }
            }
        }
        Ok(ShardFiles { opening, gaps: LogGaps::default(), damage })
    }

    /// Fails with recovery's `refusal` if the log is of another version.
    fn salvage_log<F: Files<Error: Display>>(
        &mut self,
        options: &Options,
        files: &F,
        segments: &[SegmentNumber],
        is_wanted: impl Fn(GroupId) -> bool,
        refusal: F::Error,
    ) -> Result<(), F::Error> {
        let mut lengths = BTreeMap::new();
        for number in segments {
            // An empty read fails for missing permissions, and not for a bad sector.
            files.read(FileName::Segment(*number), 0..0)?;
            lengths.insert(*number, files.length(FileName::Segment(*number))?);
        }
        let read = |number: SegmentNumber, part: Range<usize>| {
            let length = lengths.get(&number).copied().unwrap_or(0);
            read_part(files, FileName::Segment(number), length, part)
        };
        let salvage = Salvage {
            identity: options.identity(),
            segment_bytes: to_usize(options.segment_bytes),
            floor: self.opening.floor().unwrap_or_else(LogFloor::first),
            segments,
            end: wal::end::decode(&files.log_end().unwrap_or_default(), options.identity()),
            read: &read,
        };
        // All commands stay in memory, so no entry is read again from its place.
        let place = LogPlace { segment: salvage.floor.segment, offset: 0 };
        let (mut gaps, mut is_understood) = (LogGaps::new(self.opening.floors()), true);
        self.damage.push(FileDamage { text: refusal.to_string(), loses_entries: false });
        let scanned = salvage.scan(&mut |found| {
            if let Found::Damaged(part) = &found
                && part.lost != Some(0)
            {
                let count = part.lost.map_or_else(|| "unknown".to_owned(), |it| it.to_string());
                let what = format!("byte {}: skipped records of the log: {count}", part.offset);
                let text = files.damaged(FileName::Segment(part.segment), &what).to_string();
                self.damage.push(FileDamage { text, loses_entries: true });
            }
            gaps.add(found, |record| {
                if is_wanted(record.group) {
                    is_understood &= self.opening.record(record, place).is_ok();
                }
            });
        });
        self.gaps = gaps.finish();
        if scanned.is_ok() && is_understood { Ok(()) } else { Err(refusal) }
    }
}

/// As much of a part as a file of this length has; nothing if the read fails.
fn read_part(files: &impl Files, name: FileName, length: u64, part: Range<usize>) -> Vec<u8> {
    let part = part.start as u64..length.min(part.end as u64);
    if part.is_empty() {
        return Vec::new();
    }
    files.read(name, part).unwrap_or_default().into_owned()
}

fn to_usize(bytes: u64) -> usize {
    usize::try_from(bytes).expect("addresses have 64 bits")
}
