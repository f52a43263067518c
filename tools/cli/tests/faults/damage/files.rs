//! Finds a node's newest files, and damages the bytes that are in use.

use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use histories::dice::Dice;
use node::storage::layout::{ShardDir, parse_file, parse_segment};
use rustix::fs::{Advice, fadvise};
use shard::effect::FileName;

use crate::harness::wait::until;

/// The unit in which a disk loses or misplaces writes.
const SECTOR_BYTES: usize = 4_096;
/// Bits that flip in one file.
const FLIPS: u32 = 40;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Log,
    Chunk,
    Checkpoint,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Damage {
    FlippedBits,
    Truncation,
    /// One sector has the content that it had earlier, in this file or in its predecessor.
    OldPiece,
    /// The same for all sectors from some place on: the disk has lost its last writes.
    OldEnd,
}

/// A file with its content, without the zeros that follow the end of a log.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct StoredFile {
    path: PathBuf,
    bytes: Vec<u8>,
}

impl StoredFile {
    /// A shard's newest file of a kind. The node may be running.
    pub(super) fn newest(shard: &ShardDir, kind: Kind) -> StoredFile {
        let mut found = None;
        // A running node may replace the file between the listing and the read.
        until("there is such a file", || {
            found = match kind {
                Kind::Log => newest_segment(shard),
                Kind::Chunk | Kind::Checkpoint => newest_sealed(shard, kind).and_then(|name| {
                    let path = shard.file(name);
                    Some(StoredFile { bytes: fs::read(&path).ok()?, path })
                }),
            };
            found.is_some()
        });
        found.expect("it was found")
    }

    pub(super) fn name(&self) -> String {
        self.path.file_name().expect("a file has a name").display().to_string()
    }

    /// Damages the file of a stopped node. `old` is an earlier [`StoredFile::newest`].
    pub(super) fn damage(&self, damage: Damage, old: &StoredFile, dice: &mut Dice) {
        let file = File::options().write(true).open(&self.path).expect("it can be opened");
        let write = |at: usize, bytes: &[u8]| {
            file.write_all_at(bytes, at as u64).expect("it can be written");
        };
        let length = self.bytes.len();
        let mut old = old.bytes.clone();
        old.resize(length, 0);
        let sector = |at: usize| at..length.min(at + SECTOR_BYTES);
        let is_changed = |at: &usize| self.bytes[sector(*at)] != old[sector(*at)];
        let changed: Vec<usize> = (0..length).step_by(SECTOR_BYTES).filter(is_changed).collect();
        match damage {
            Damage::FlippedBits => {
                for _ in 0..FLIPS {
                    let at = dice.index(length);
                    write(at, &[self.bytes[at] ^ (1 << dice.below(8))]);
                }
            }
            Damage::Truncation => {
                file.set_len(dice.below(length as u64)).expect("it can be truncated");
            }
            Damage::OldPiece => {
                let at = dice.pick(&changed);
                write(at, &old[sector(at)]);
            }
            Damage::OldEnd => {
                let at = dice.pick(&changed);
                write(at, &old[at..]);
            }
        }
        file.sync_all().expect("it can be synced");
    }
}

fn list<N>(directory: &Path, parse: impl Fn(&str) -> Option<N>) -> Vec<N> {
    let entries = fs::read_dir(directory).expect("a shard has its directories").flatten();
    entries.filter_map(|entry| parse(entry.file_name().to_str()?)).collect()
}

pub(super) fn newest_sealed(shard: &ShardDir, kind: Kind) -> Option<FileName> {
    let is_wanted = |name: &FileName| {
        matches!(
            (name, kind),
            (FileName::Chunk(_), Kind::Chunk) | (FileName::Checkpoint(_), Kind::Checkpoint)
        )
    };
    list(shard.path(), parse_file).into_iter().filter(is_wanted).max()
}

/// The newest segment with batches. A later one is prepared, and has zeros or recycled batches.
fn newest_segment(shard: &ShardDir) -> Option<StoredFile> {
    /// Where a batch names its segment.
    const SEGMENT_AT: usize = 24;
    let mut numbers = list(shard.log(), parse_segment);
    numbers.sort_unstable();
    numbers.into_iter().rev().find_map(|number| {
        let path = shard.segment(number);
        let (mut file, mut bytes) = (File::open(&path).ok()?, Vec::new());
        // The node writes with direct IO, so the page cache may hold older sectors.
        fadvise(&file, 0, None, Advice::DontNeed).ok()?;
        let mut sector = [0; SECTOR_BYTES];
        // A batch can end with one sector of zeros, so only two end the log.
        let mut used = 0;
        while bytes.len() <= used + SECTOR_BYTES && file.read_exact(&mut sector).is_ok() {
            bytes.extend_from_slice(&sector);
            if sector != [0; SECTOR_BYTES] {
                used = bytes.len();
            }
        }
        bytes.truncate(used);
        let is_begun = bytes.get(SEGMENT_AT..)?.starts_with(&number.0.to_le_bytes());
        is_begun.then_some(StoredFile { path, bytes })
    })
}
