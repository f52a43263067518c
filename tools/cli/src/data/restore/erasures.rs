//! The deletions and redactions of all sources of a restore, and of the operator's lists.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use model::ids::{Micros, SessionId};
use model::life::Life;
use net::FoundSession;
use serde::{Deserialize, Serialize};

use super::journal::Journal;
use crate::base::failure::Failure;
use crate::base::output;
use crate::base::progress::Progress;
use crate::client::redact::Receipt;
use crate::data::import::{Admission, Target};
use crate::data::repeat::{self, Deletion};

/// An entry of the journal.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Erasure {
    Redaction(Receipt),
    /// Only a directory knows the session's generation.
    Deletion {
        line: Deletion,
        generation: Option<u64>,
    },
    /// `import --deleted` has undone this deletion, which an older source may still report.
    Undone {
        id: String,
        deleted_at: Micros,
    },
}

#[derive(Debug)]
pub(super) struct Erasures<'a> {
    target: &'a Target,
    journal: Journal<'a, Erasure>,
    /// The indexes in the journal of the erasures of each id, without the undone ones.
    by_id: BTreeMap<String, Vec<usize>>,
    applied: Mutex<Applied>,
}

#[derive(Debug, Default)]
struct Applied {
    redacted: BTreeSet<String>,
    deleted: u64,
    faults: BTreeSet<String>,
}

impl<'a> Erasures<'a> {
    pub(super) fn new(target: &'a Target, journal: Journal<'a, Erasure>) -> Erasures<'a> {
        let mut undone = BTreeSet::new();
        for entry in journal.entries() {
            if let Erasure::Undone { id, deleted_at } = entry {
                undone.insert((id.as_str(), Some(*deleted_at)));
            }
        }
        let mut by_id: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for (index, entry) in journal.entries().iter().enumerate() {
            let id = match entry {
                Erasure::Redaction(receipt) => &receipt.id,
                Erasure::Deletion { line, .. }
                    if !undone.contains(&(line.id.as_str(), line.deleted_at())) =>
                {
                    &line.id
                }
                Erasure::Deletion { .. } | Erasure::Undone { .. } => continue,
            };
            by_id.entry(id.clone()).or_default().push(index);
        }
        Erasures { target, journal, by_id, applied: Mutex::default() }
    }

    /// Whether a source has deleted a life, in this generation if that is known.
    pub(super) fn deletes(&self, life: &Life, generation: Option<u64>) -> bool {
        let mut deletions = self.deletions(life.session.as_str(), generation.unwrap_or(0));
        deletions.any(|line| line.names(life.created_at))
    }

    /// The deleted lives whose ids belong to other sessions on the server.
    pub(super) fn superseded(&self) -> Result<Vec<Life>, Failure> {
        let mut lives = BTreeSet::new();
        for (id, found) in self.on_server()? {
            let lines = self.deletions(id, 0).filter(|line| !line.names(Micros(found.created_at)));
            lives.extend(lines.filter_map(|line| {
                Some(Life { session: SessionId::new(id)?, created_at: line.created_at()? })
            }));
        }
        Ok(Vec::from_iter(lives))
    }

    /// # Errors
    /// If the server takes no requests.
    pub(super) fn apply_all(&self) -> Result<(), Failure> {
        let present = self.on_server()?;
        if present.is_empty() {
            return Ok(());
        }
        output::note(&format!("applying the erasures of {} sessions", present.len()));
        // A redaction reaches the forks of a session only while the session exists.
        let progress = Progress::new("redact");
        for (id, _) in &present {
            self.redact(id)?;
            progress.add(1, 0);
        }
        let progress = Progress::new("delete");
        for (id, found) in &present {
            self.delete(id, found)?;
            progress.add(1, 0);
        }
        Ok(())
    }

    /// Whether the journal has got erasures that this run does not apply.
    pub(super) fn has_grown(&mut self) -> Result<bool, Failure> {
        let known = self.journal.entries().len();
        self.journal.read()?;
        Ok(self.journal.entries().len() > known)
    }

    /// The erasures that have failed.
    pub(super) fn faults(&self) -> Vec<String> {
        self.applied().faults.iter().cloned().collect()
    }

    pub(super) fn totals(&self) -> String {
        let applied = self.applied();
        format!("redacted={} deleted={}", applied.redacted.len(), applied.deleted)
    }

    pub(super) fn forget(self) -> Result<(), Failure> {
        self.journal.erase()
    }

    fn of(&self, id: &str) -> impl Iterator<Item = &Erasure> {
        let indexes = self.by_id.get(id).into_iter().flatten();
        indexes.map(|index| &self.journal.entries()[*index])
    }

    /// The deletions that concern a generation. A session gets a new one when it is imported over
    /// its deletion, so only a deletion of that generation is later.
    fn deletions(&self, id: &str, of_generation: u64) -> impl Iterator<Item = &Deletion> {
        self.of(id).filter_map(move |entry| match entry {
            Erasure::Deletion { line, generation } => {
                let is_later =
                    of_generation == 0 || generation.is_none_or(|it| it == of_generation);
                is_later.then_some(line)
            }
            Erasure::Redaction(_) | Erasure::Undone { .. } => None,
        })
    }

    /// What the server has under the ids with erasures.
    fn on_server(&self) -> Result<Vec<(&str, FoundSession)>, Failure> {
        let ids: Vec<&str> = self.by_id.keys().map(String::as_str).collect();
        let found = self.target.find_all(&ids)?;
        Ok(ids.into_iter().zip(found).filter_map(|(id, found)| Some((id, found?))).collect())
    }

    fn redact(&self, id: &str) -> Result<(), Failure> {
        for entry in self.of(id) {
            if let Erasure::Redaction(receipt) = entry
                && self.judge(id, repeat::redact(self.target, receipt))?
            {
                self.applied().redacted.insert(id.to_owned());
            }
        }
        Ok(())
    }

    fn delete(&self, id: &str, found: &FoundSession) -> Result<(), Failure> {
        for line in self.deletions(id, found.generation) {
            if line.names(Micros(found.created_at))
                && self.judge(id, repeat::delete(self.target, line))?
            {
                self.applied().deleted += 1;
                break;
            }
        }
        Ok(())
    }

    /// Notes an erasure that has failed. Only a failure of the server stops the others.
    fn judge(&self, id: &str, outcome: Result<bool, Failure>) -> Result<bool, Failure> {
        match outcome {
            Err(failure) if self.target.failure().is_none() => {
                let fault = format!("not erased: session {id}: {failure}");
                output::note(&fault);
                self.applied().faults.insert(fault);
                Ok(false)
            }
            outcome => outcome,
        }
    }

    fn applied(&self) -> MutexGuard<'_, Applied> {
        self.applied.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A stale source may have a deleted session whose id was used again. That session is skipped, or
/// else deleted at once, so that the order of the sources does not matter.
impl Admission for Erasures<'_> {
    fn admits(&self, life: &Life, generation: u64) -> Result<bool, Failure> {
        let id = life.session.as_str();
        if self.deletions(id, 0).next().is_none() {
            return Ok(true);
        }
        let found = self.target.find_all(&[id])?.pop().flatten();
        let Some(found) = found.filter(|it| it.created_at != life.created_at.0) else {
            return Ok(true);
        };
        let holder = Life { session: life.session.clone(), created_at: Micros(found.created_at) };
        let is_deleted = self.deletes(life, Some(generation));
        if is_deleted || !self.deletes(&holder, Some(found.generation)) {
            return Ok(!is_deleted);
        }
        self.redact(id)?;
        self.delete(id, &found)?;
        Ok(true)
    }
}
