//! The entries that releases have written, and what each of them does. Every replica and every
//! replay must come to the same state, so neither the bytes nor the effects may change.
//!
//! `write-commands` in `tools/cli/tests/storage/release` writes the logs in `testdata/commands`, as
//! lines of term, index and hexadecimal payload.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::fs;

use expect_test::expect_file;
use model::command::{Decoder, decode_owned};
use model::ids::{GroupId, Placement};
use raft::{Index, Term};

use crate::state::encoding::{put_deletion, put_session};
use crate::state::machine::{Applied, Machine, Place};
use crate::state::session::Session;

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/commands");
const LOGS: [&str; 3] = ["0.2.0", "0.7.0", "0.7.0-cluster"];
const RELEASED: &str = "AddArchive Append AppendBatch AppendWith ChangeRun Close Context Create \
    CreateExpiring CreateSession Delete Expire Fork Import ImportWith KeepShared MarkArchived \
    MarkEmptied MarkErased MarkLives MarkPacked MarkRedacted MoveTenant NumberedContext Patch \
    PatchExpiry PatchRemoving Redact Restore SetHidden Split";

/// The values that differ from those of an empty session, by the session and the field's name.
type State = BTreeMap<(String, String), String>;

fn entries(log: &str) -> Vec<(Term, Index, Vec<u8>)> {
    let entry = |line: &str| {
        let cells: Vec<&str> = line.split(' ').collect();
        let [term, index, hex] = cells[..] else { panic!("three cells: {line}") };
        let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        let payload = (0..hex.len()).step_by(2).map(byte).collect();
        (Term(term.parse().unwrap()), Index(index.parse().unwrap()), payload)
    };
    fs::read_to_string(format!("{FOLDER}/{log}.entries")).unwrap().lines().map(entry).collect()
}

fn name_of(payload: &[u8]) -> String {
    let command = format!("{:?}", decode_owned(payload).unwrap());
    command.split('(').next().unwrap().to_owned()
}

/// The checksum of a stored frame covers the fields that have no line of their own.
fn checksum(put: impl FnOnce(&mut Vec<u8>)) -> String {
    let mut frame = Vec::new();
    put(&mut frame);
    format!("{:08x}", crc32fast::hash(&frame))
}

fn fields(id: &str, session: &Session) -> Vec<(&'static str, String)> {
    vec![
        ("frame", checksum(|out| put_session(out, id, session, &[]))),
        ("tenant", session.creator().tenant_id.to_string()),
        ("title", session.title.as_deref().unwrap_or_default().to_owned()),
        ("metadata", session.metadata.to_string()),
        ("life", session.life.to_string()),
        ("hidden", session.hidden.to_string()),
        ("closed", session.closed.to_string()),
        ("ended", session.has_ended().to_string()),
        ("expires", session.expiry().is_some().to_string()),
        ("has a run", session.active_run().is_some().to_string()),
        ("last seq", session.last_seq.0.to_string()),
        ("archived seq", session.archived_seq.0.to_string()),
        ("archives", session.archives().len().to_string()),
    ]
}

fn state_of(machine: &Machine) -> State {
    let mut state = State::new();
    let mut note = |id: &str, name: &str, value: String| {
        if !["", "0", "false", "service"].contains(&&*value) {
            state.insert((id.escape_debug().to_string(), name.to_owned()), value);
        }
    };
    for (id, slot) in machine.sessions.after(None) {
        let (id, session) = (id.as_str(), machine.sessions.get(slot));
        fields(id, session).into_iter().for_each(|(name, value)| note(id, name, value));
        let mut seq = session.hot_first();
        while seq <= session.last_seq {
            let block = session.hot_block(seq);
            for event in block.to_events() {
                let json = String::from_utf8(event.json.to_vec()).unwrap();
                note(id, &format!("event {:02}", event.seq.0), json);
            }
            seq = block.last().next();
        }
    }
    for (key, record) in machine.deletions.after(None) {
        let id = key.1.as_str();
        note(id, "receipt", checksum(|out| put_deletion(out, key, record)));
        note(id, "receipt's archives", record.archives.len().to_string());
        note(id, "erased", record.erased_at.is_some().to_string());
    }
    note("group 0", "doublings", machine.splits.lineage(GroupId(0)).len().to_string());
    state
}

/// Applies a log, and describes what each entry changes. Adds the commands that changed anything.
fn effects(log: &str, effective: &mut BTreeSet<String>) -> String {
    let mut machine = Machine::new(Placement::new(1, 1), false);
    let (mut decoder, mut numbers_lives) = (Decoder::default(), false);
    let (mut before, mut text) = (State::new(), String::new());
    for (term, index, payload) in entries(log) {
        let command = decoder.decode(&payload).unwrap();
        numbers_lives |= command.numbers_lives();
        let at = Place { group: GroupId(0), term, index, numbers_lives };
        let name = name_of(&payload);
        writeln!(text, "{} {name}, format {}", index.0, payload[0]).unwrap();
        if let Applied::Refused(refusal) = machine.apply(at, &command) {
            writeln!(text, "  refused: {:?}", refusal.code).unwrap();
        }
        let after = state_of(&machine);
        for key in before.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
            if before.get(key) != after.get(key) {
                let value = after.get(key).map_or("none", String::as_str);
                writeln!(text, "  {}: {} = {value}", key.0, key.1).unwrap();
                effective.insert(name.clone());
            }
        }
        before = after;
    }
    text
}

#[test]
fn every_released_command_keeps_its_effect() {
    let mut effective = BTreeSet::new();
    for log in LOGS {
        expect_file![format!("{FOLDER}/{log}.effects")].assert_eq(&effects(log, &mut effective));
    }
    let lacking: Vec<&str> = RELEASED.split(' ').filter(|it| !effective.contains(*it)).collect();
    assert!(lacking.is_empty(), "no log shows the effect of {lacking:?}");
}
