//! What a run of `restore` leaves to later runs, on any node. The cluster stores it in a session
//! that no client can name, so it is as durable as the sessions that it is about.
//!
//! A journal never expires. The last run erases the account, which may hold text. The journal of
//! erasures stays, since an older source may still follow.

use std::collections::HashSet;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::failure::Failure;
use crate::data::import::Target;
use crate::operate::ops::journal_name;

/// Bytes of the entries in one request, unless a single entry is longer.
const BATCH_BYTES: usize = 256 * 1024;

/// A set of entries, in the order in which they were added.
#[derive(Debug)]
pub(super) struct Journal<'a, T> {
    target: &'a Target,
    name: String,
    entries: Vec<T>,
    /// The texts of the entries, so that a repeated run adds nothing.
    known: HashSet<String>,
    /// The number of batches that were read.
    cursor: u64,
}

impl<'a, T: Serialize + DeserializeOwned> Journal<'a, T> {
    /// Reads a journal.
    pub(super) fn open(target: &'a Target, cluster: u64, kind: &str) -> Result<Self, Failure> {
        let name = journal_name(cluster, kind);
        let (entries, known) = Default::default();
        let mut journal = Journal { target, name, entries, known, cursor: 0 };
        journal.read()?;
        Ok(journal)
    }

    pub(super) fn entries(&self) -> &[T] {
        &self.entries
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Stores the entries that are new, in order, and reads those of other runs.
    pub(super) fn add(&mut self, entries: impl IntoIterator<Item = T>) -> Result<(), Failure> {
        let mut batch = String::new();
        for entry in entries {
            let text = encode(&entry);
            if self.known.contains(&text) {
                continue;
            }
            if batch.len() + text.len() > BATCH_BYTES {
                self.store(&mut batch)?;
            }
            batch.push(if batch.is_empty() { '[' } else { ',' });
            batch.push_str(&text);
        }
        self.store(&mut batch)?;
        self.read()
    }

    pub(super) fn erase(&self) -> Result<(), Failure> {
        self.target.ask(|console| console.erase_journal(&self.name))
    }

    fn store(&self, batch: &mut String) -> Result<(), Failure> {
        if batch.is_empty() {
            return Ok(());
        }
        let batch = std::mem::take(batch) + "]";
        self.target.ask(|console| console.append_to_journal(&self.name, &batch))
    }

    /// Reads the entries that were added since the last call.
    pub(super) fn read(&mut self) -> Result<(), Failure> {
        loop {
            let batches = self.target.ask(|console| console.journal(&self.name, self.cursor))?;
            if batches.is_empty() {
                return Ok(());
            }
            for batch in batches {
                self.cursor += 1;
                let entries: Vec<T> = serde_json::from_str(&batch).map_err(|error| {
                    Failure::failed(format!(
                        "cannot read what an earlier run has recorded: {error}; use the same \
                         version for all runs"
                    ))
                })?;
                let is_new = |entry: &T| self.known.insert(encode(entry));
                self.entries.extend(entries.into_iter().filter(is_new));
            }
        }
    }
}

fn encode(entry: &impl Serialize) -> String {
    serde_json::to_string(entry).expect("texts and numbers can be written")
}
