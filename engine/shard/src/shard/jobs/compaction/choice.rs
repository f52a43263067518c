//! Chooses the chunks of an eviction, and how idle a session must be to leave them.
//!
//! The sessions that have been idle for longest leave first. Chunks of which a large part can leave
//! come first, since the rest must be rewritten.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use model::limits::EVICTION_BYTES_MAX;

use super::rule::RECENT;

/// The most blocks in one sweep, unless it has only one chunk. Their new places wait in memory.
pub(super) const SWEPT_BLOCKS_MAX: u64 = 64 * 1024;
/// A chunk is worth rewriting if at least this fraction of it can leave, as a divisor.
const LEAVING_SHARE: u64 = 4;

/// The live blocks of a chunk.
#[derive(Debug, Default)]
pub(super) struct Share {
    pub(super) blocks: u64,
    pub(super) bytes: u64,
    /// The bytes that could leave, by the idle class of their sessions.
    pub(super) leaving: BTreeMap<u32, u64>,
    /// What an eviction in place would free. It is counted only on a nearly full disk.
    pub(super) hole_bytes: u64,
    /// What new copies of its sessions' records would take.
    pub(super) record_bytes: u64,
}

impl Share {
    pub(super) fn is_worth_rewriting(&self) -> bool {
        !self.leaving.is_empty() && self.is_worth_rewriting_for(self.leaving.values().sum())
    }

    /// Whether its rewrite may take more room than it frees.
    pub(super) fn costs_room(&self) -> bool {
        !self.is_worth_rewriting() && self.leaving.values().sum::<u64>() < self.record_bytes
    }

    fn is_worth_rewriting_for(&self, leaving: u64) -> bool {
        self.bytes <= leaving * LEAVING_SHARE
    }
}

/// The chunks to empty.
#[derive(Debug, Default)]
pub(super) struct Choice {
    pub(super) chunks: BTreeSet<u64>,
    /// Bytes of their blocks.
    pub(super) bytes: u64,
    /// See [`Rule::idle_min`](super::rule::Rule::idle_min).
    pub(super) idle_min: u32,
    /// Whether little of them can leave.
    pub(super) is_wasteful: bool,
    /// Whether a further chunk is not needed, or would be too much for one sweep.
    pub(super) is_full: bool,
    /// See [`Rule::is_in_place`](super::rule::Rule::is_in_place).
    pub(super) is_in_place: bool,
}

/// Chunks in which holes free the `wanted` bytes, the largest holes first.
pub(super) fn choose_in_place<'a>(
    shares: impl Iterator<Item = (u64, &'a Share)>,
    wanted: u64,
) -> Choice {
    let mut chunks: Vec<(u64, &Share)> = shares.filter(|(_, share)| share.hole_bytes > 0).collect();
    chunks.sort_by_key(|(_, share)| Reverse(share.hole_bytes));
    let mut choice = Choice { idle_min: RECENT, is_in_place: true, ..Choice::default() };
    let (mut free, mut blocks) = (0, 0);
    for (chunk, share) in chunks {
        blocks += share.blocks;
        if free > 0 && (free >= wanted || blocks > SWEPT_BLOCKS_MAX) {
            break;
        }
        choice.chunks.insert(chunk);
        free += share.hole_bytes;
    }
    choice
}

/// Chunks that free the `wanted` bytes. The events that stay have at most `room` bytes.
pub(super) fn choose<'a>(
    shares: impl Iterator<Item = (u64, &'a Share)>,
    wanted: u64,
    room: u64,
) -> Choice {
    let shares: Vec<(u64, &Share)> = shares.collect();
    let sparing = choose_from_class(&shares, RECENT + 1, wanted, room);
    if sparing.is_full && !sparing.is_wasteful
        || shares.iter().all(|(_, share)| !share.leaving.contains_key(&RECENT))
    {
        return sparing;
    }
    let all = choose_from_class(&shares, RECENT, wanted, room);
    let leaving: u64 = shares.iter().flat_map(|(_, share)| share.leaving.values()).sum();
    // If all blocks must be evicted, sparing the recent ones only adds a rewrite.
    let needs_recent =
        leaving <= wanted || sparing.chunks.is_empty() || (sparing.is_wasteful && !all.is_wasteful);
    if needs_recent { all } else { sparing }
}

/// The same if the classes below `lowest` stay.
fn choose_from_class(shares: &[(u64, &Share)], lowest: u32, wanted: u64, room: u64) -> Choice {
    let mut chunks: Vec<(u64, &Share, u64)> =
        shares.iter().map(|&(chunk, share)| (chunk, share, 0)).collect();
    let classes = shares.iter().flat_map(|(_, share)| share.leaving.range(lowest..));
    let classes: BTreeSet<u32> = classes.map(|(class, _)| *class).chain([lowest]).collect();
    let mut choice = Choice::default();
    for idle_min in classes.into_iter().rev() {
        for (_, share, leaving) in &mut chunks {
            *leaving += share.leaving.get(&idle_min).unwrap_or(&0);
        }
        let worth =
            chunks.iter().filter(|(_, share, leaving)| share.is_worth_rewriting_for(*leaving));
        choice = Choice { idle_min, ..first(worth, wanted, room) };
        if choice.is_full {
            break;
        }
    }
    if !choice.chunks.is_empty() {
        return choice;
    }
    chunks.retain(|(_, _, leaving)| 0 < *leaving);
    chunks.sort_by_key(|(_, share, leaving)| Reverse(leaving * 1_000 / share.bytes));
    Choice { is_wasteful: true, idle_min: lowest, ..first(chunks.iter(), wanted, room) }
}

/// The first of some chunks, each with its bytes that would leave.
fn first<'a>(
    chunks: impl Iterator<Item = &'a (u64, &'a Share, u64)>,
    wanted: u64,
    room: u64,
) -> Choice {
    let (mut choice, mut free, mut blocks) = (Choice::default(), 0, 0);
    for (chunk, share, leaving) in chunks {
        if room < choice.bytes + share.bytes - free - leaving {
            continue;
        }
        blocks += share.blocks;
        let is_too_much =
            EVICTION_BYTES_MAX < choice.bytes + share.bytes || SWEPT_BLOCKS_MAX < blocks;
        choice.is_full |= 0 < choice.bytes && is_too_much;
        if choice.is_full {
            break;
        }
        choice.chunks.insert(*chunk);
        choice.bytes += share.bytes;
        free += leaving;
        choice.is_full = wanted <= free;
    }
    choice
}
