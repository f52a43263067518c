//! The formats of a node's files and of the archive during an upgrade: the last release must read
//! all of them.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::Command;

use histories::history::Stored;
use serde_json::json;

use crate::chats::Caller;
use crate::fleet::{Fleet, SHARDS};
use crate::harness::random::noise;
use crate::harness::wait::until;
use crate::stage::Stage;

/// The format of the release's chunks.
const PACKED: u8 = 2;
/// The session that [`write_chunk`] fills.
pub(crate) const BALLAST: &str = "ballast";

/// The finished chunks of a node, with their formats.
fn chunks(fleet: &Fleet, node: usize) -> BTreeMap<PathBuf, u8> {
    const MAGIC: &[u8] = b"STARCHNK";
    let folder = |shard| fs::read_dir(fleet.nodes[node].data().join(format!("shard-{shard:04}")));
    let files = (0..SHARDS).flat_map(|shard| folder(shard).expect("a shard has a directory"));
    let is_chunk =
        |path: &PathBuf| path.extension().is_none() && path.to_string_lossy().contains("/chunk-");
    let with_format = |path: PathBuf| {
        let mut head = [0; 32];
        // The node may remove a chunk meanwhile.
        File::open(&path).ok()?.read_exact(&mut head).ok()?;
        let at = memchr::memmem::find(&head, MAGIC).expect("a chunk has a header");
        Some((path, head[at + MAGIC.len()]))
    };
    files.flatten().map(|file| file.path()).filter(is_chunk).filter_map(with_format).collect()
}

/// Appends events until a node with little memory has written one more chunk.
pub(crate) fn write_chunk(fleet: &Fleet, node: usize) {
    let (known, mut caller, mut seed) = (chunks(fleet, node), Caller::new(), 0);
    caller.post("/v1/sessions", &json!({"id": BALLAST}), &[201, 409]);
    until("a chunk is written", || {
        seed += 1;
        let event = json!({"type": "t", "payload": {"text": noise(seed, 50_000)}});
        caller.post(&format!("/v1/sessions/{BALLAST}/append"), &event, &[201]);
        chunks(fleet, node).keys().any(|chunk| !known.contains_key(chunk))
    });
}

/// Checks that the release reads the chunks, the checkpoints and every entry in the log of a
/// stopped node.
pub(crate) fn check_readable(fleet: &Fleet, node: usize, release: &Path) {
    let chunks = chunks(fleet, node);
    assert!(chunks.values().all(|format| *format <= PACKED), "{chunks:?}");
    let mut command = Command::new(release);
    command.args(["inspect", "wal", "--records", "--data-dir"]).arg(fleet.nodes[node].data());
    let output = command.output().expect("the binary can be started");
    let records = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    assert!(records.contains(" entry term "), "the log has entries");
    assert_eq!(records.lines().find(|line| line.contains("unreadable: ")), None);
}

/// Checks that the archive has only one layout, and that the release reads all events of the
/// sessions' logs from it.
pub(crate) fn check_archive(stage: &Stage, logs: &[Vec<Stored>], layout: &str, release: &Path) {
    let archive = stage.fleet.archive();
    let run = |words: &[&str]| {
        let mut command = Command::new(release);
        command.arg("archive").args(words).args(["--archive-adapter", "local", "--archive-dir"]);
        let output = command.arg(&archive).output().expect("the binary can be started");
        (output.status.success(), String::from_utf8_lossy(&output.stdout).into_owned())
    };
    for (id, log) in stage.record.ids.iter().zip(logs) {
        until("the session is archived", || run(&["cat", id]).1.lines().count() == log.len());
    }
    until("the archive is intact", || run(&["verify"]).0);

    let (_, status) = run(&["status"]);
    assert!(status.contains(&format!(r#""layout":"{layout}""#)), "{status}");
    let of_other_layout = if layout == "v1" { "packs" } else { "sessions" };
    assert!(!archive.join(of_other_layout).exists());
}
