//! The packed directories together must hold every format that a release can have left on a disk.
//! The shard's `released_commands.rs` does the same for commands.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Read;
use std::path::Path;

use shard::wal::RecordKind;
use shard::wal::format::Header;
use shard::wal::inspect::batches;

use super::unpack;

/// The other directories have nothing that these lack, and take long to unpack.
const DIRECTORIES: [&str; 8] = [
    "0.1.0",
    "0.1.0-second-archive",
    "0.2.0-doubled",
    "0.7.0-committed",
    "0.7.0-replacing",
    "0.7.0-rewritten",
    "0.7.0-small-disk",
    "0.7.0-superseded",
];
/// The rest of a segment is zeros, or more of the same.
const BYTES_READ_MAX: u64 = 512 * 1024;

fn note_file(path: &Path, found: &mut BTreeSet<String>) {
    let name = path.file_name().unwrap().to_str().unwrap();
    let mut bytes = Vec::new();
    File::open(path).unwrap().take(BYTES_READ_MAX).read_to_end(&mut bytes).unwrap();
    if let Some((kind @ ("checkpoint" | "chunk" | "snapshot"), _)) = name.split_once('-')
        && path.extension().is_none()
    {
        // The format follows the head of the first frame and the magic.
        found.insert(format!("{kind} {}", bytes[16]));
    }
    let Ok(Header { identity, segment, .. }) = Header::decode(&bytes) else { return };
    // A recycled segment has another name than its batches.
    if name != format!("{:016x}.log", segment.0) {
        return;
    }
    for (_, batch) in batches(identity, segment, &bytes).flatten() {
        found.extend(batch.records().map(|record| describe(record.unwrap().kind)));
    }
}

fn describe(kind: RecordKind<'_>) -> String {
    let name = match kind {
        RecordKind::Entry { payload: [format, ..], .. } => return format!("command {format}"),
        RecordKind::Entry { .. } => "empty entry",
        RecordKind::HardState { .. } => "hard state",
        RecordKind::Commit { .. } => "commit",
        RecordKind::Membership { .. } => "membership",
        RecordKind::Snapshot { .. } => "snapshot record",
        RecordKind::EntryAgain { .. } => "rewritten entry",
        RecordKind::MembershipAgain { .. } => "rewritten membership",
    };
    name.to_owned()
}

fn note_directory(directory: &Path, found: &mut BTreeSet<String>) {
    for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        if !path.is_dir() {
            note_file(&path, found);
        } else if !path.ends_with("archive") {
            note_directory(&path, found);
        }
    }
}

#[test]
fn the_directories_of_releases_hold_every_format_and_kind_of_record() {
    let mut found = BTreeSet::new();
    for name in DIRECTORIES {
        note_directory(unpack(name).path(), &mut found);
    }
    let formats =
        [("checkpoint", 2..=8), ("chunk", 1..=2), ("command", 1..=5), ("snapshot", 5..=5)];
    let formats =
        formats.into_iter().flat_map(|(kind, all)| all.map(move |n| format!("{kind} {n}")));
    let records = [
        "empty entry",
        "hard state",
        "commit",
        "membership",
        "snapshot record",
        "rewritten entry",
        "rewritten membership",
    ];
    assert_eq!(found, formats.chain(records.map(str::to_owned)).collect::<BTreeSet<_>>());
}
