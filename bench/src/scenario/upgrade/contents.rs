//! The sessions of a data directory, as digests of its export. An export reads the node's own
//! files, whereas any replica may respond to a request.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, BufRead, BufReader};
use std::path::Path;
use std::thread;

use serde_json::Value;

use crate::server::command;

/// The type of the events that are appended during the upgrade.
pub(super) const LATER: &str = "later";

/// An event that was appended during the upgrade.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Appended {
    pub(crate) session: String,
    pub(crate) seq: u64,
    /// The number in its payload.
    pub(crate) number: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Contents {
    sessions: BTreeMap<String, Digests>,
    appended: BTreeSet<Appended>,
    /// The number of events, except for those of the type [`LATER`].
    pub(super) events: usize,
    /// The digest of all lines, in any order.
    pub(super) digest: u64,
}

#[derive(Debug)]
struct Digests {
    /// The session's line, which changes with each append.
    line: u64,
    /// The session's events, except for those of the type [`LATER`].
    events: u64,
}

impl Contents {
    /// Exports a stopped node or a backup.
    pub(super) fn export(program: &Path, data: &Path) -> Result<Contents, String> {
        let (reader, writer) = io::pipe().map_err(|error| error.to_string())?;
        thread::scope(|scope| {
            let contents =
                scope.spawn(|| Contents::read(BufReader::with_capacity(1 << 16, reader)));
            let words = ["export", &data.to_string_lossy()];
            let exported = command::run(program, data, &words, writer.into());
            let contents = contents.join().map_err(|_| "the export's reader has failed")??;
            exported.map(|_| contents)
        })
    }

    /// # Errors
    /// If the export is malformed, or has a session or a later event twice.
    pub(crate) fn read(export: impl BufRead) -> Result<Contents, String> {
        let (mut contents, mut id) = (Contents::default(), String::new());
        let later = format!(r#""type":"{LATER}""#);
        for line in export.lines() {
            let line = line.map_err(|error| error.to_string())?;
            contents.digest = contents.digest.wrapping_add(digest(0, &line));
            let json = || serde_json::from_str::<Value>(&line).unwrap_or_default();
            let malformed = || format!("the export has a malformed line: {line}");
            let is_new = if line.starts_with(r#"{"export":"#) || line.starts_with(r#"{"end":"#) {
                true
            } else if line.starts_with(r#"{"session":"#) {
                json()["session"]["id"].as_str().ok_or_else(malformed)?.clone_into(&mut id);
                let digests = Digests { line: digest(0, &line), events: 0 };
                contents.sessions.insert(id.clone(), digests).is_none()
            } else if line.contains(&later) {
                let event = json();
                let seq = event["seq"].as_u64().ok_or_else(malformed)?;
                let number = event["payload"]["number"].as_u64().ok_or_else(malformed)?;
                contents.appended.insert(Appended { session: id.clone(), seq, number })
            } else {
                let session = contents.sessions.get_mut(&id).ok_or_else(malformed)?;
                session.events = digest(session.events, &line);
                contents.events += 1;
                true
            };
            if !is_new {
                return Err(format!("the export repeats the line {line}"));
            }
        }
        Ok(contents)
    }

    pub(crate) fn sessions(&self) -> usize {
        self.sessions.len()
    }

    /// # Errors
    /// If these contents differ from those before by anything but the acknowledged appends.
    pub(crate) fn check(&self, before: &Contents, acknowledged: &[Appended]) -> Result<(), String> {
        if let Some(lost) = acknowledged.iter().find(|it| !self.appended.contains(it)) {
            return Err(format!("event {} of {} is lost", lost.seq, lost.session));
        }
        let acknowledged = BTreeSet::from_iter(acknowledged);
        if let Some(extra) = self.appended.iter().find(|it| !acknowledged.contains(it)) {
            return Err(format!("event {} of {} was not acknowledged", extra.seq, extra.session));
        }
        if let Some(lost) = before.sessions.keys().find(|id| !self.sessions.contains_key(*id)) {
            return Err(format!("the session {lost} is lost"));
        }
        let changed: BTreeSet<_> = acknowledged.iter().map(|it| &it.session).collect();
        for (id, after) in &self.sessions {
            let before = before.sessions.get(id);
            if before.map_or(0, |it| it.events) != after.events {
                return Err(format!("the earlier events of {id} have changed"));
            }
            if !changed.contains(id) && before.map(|it| it.line) != Some(after.line) {
                return Err(format!("the session {id} has changed"));
            }
        }
        Ok(())
    }
}

fn digest(earlier: u64, line: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    (earlier, line).hash(&mut hasher);
    hasher.finish()
}
