//! The deletions and redactions of all sources of a restore, and of the operator's lists.

use std::cell::Cell;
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
use crate::client::redact::{Range, Receipt};
use crate::data::import::{Admission, Descendant, Expired, Fork, ForkTree, Lineage, Named, Target};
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
    Expired(Expired),
    /// It descends from an expired session.
    Fork(Fork),
    /// A restore has applied all entries before this one, whose index it holds.
    Finished(usize),
    /// A further restore has begun after the entry with this index.
    Resumed {
        after: usize,
        /// The indexes of the deletions and expiries whose sessions had been brought back.
        void: Vec<usize>,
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
    /// Adds this run's erasures to those of earlier runs.
    pub(super) fn begin(
        target: &'a Target,
        journal: Journal<'a, Erasure>,
        found: Vec<Erasure>,
    ) -> Result<Erasures<'a>, Failure> {
        let (by_id, applied) = Default::default();
        let mut erasures = Erasures { target, journal, by_id, applied };
        erasures.index();
        let resumed = erasures.resumption(&found)?;
        erasures.add(resumed.into_iter().chain(found))?;
        Ok(erasures)
    }

    /// The journal outlives a restore, since a stale source may still follow. If the server has a
    /// session that a finished restore had deleted, the operator has brought it back. Only a
    /// deletion that is `given` again then applies to it.
    fn resumption(&self, given: &[Erasure]) -> Result<Option<Erasure>, Failure> {
        let entries = self.journal.entries();
        let Some(&Erasure::Finished(after)) = entries.last() else { return Ok(None) };
        // Another run has added entries just before it.
        if after + 1 < entries.len() {
            return Ok(None);
        }
        let mut given_ids = BTreeSet::new();
        for entry in given {
            if let Erasure::Deletion { line, .. } = entry {
                given_ids.insert(line.id.as_str());
            }
        }
        let mut void = Vec::new();
        for (id, found) in self.on_server()? {
            void.extend(self.by_id[id].iter().copied().filter(|index| match &entries[*index] {
                Erasure::Deletion { line, .. } => {
                    line.names(Micros(found.created_at)) && !given_ids.contains(id)
                }
                Erasure::Expired(expired) => expired.outdates(&found),
                _ => false,
            }));
        }
        Ok(Some(Erasure::Resumed { after, void }))
    }

    /// Records the expired sessions of a directory, and the forks that descend from any.
    pub(super) fn add_expired(&mut self, lineage: Lineage) -> Result<(), Failure> {
        let (expired, tree) = self.expired_with(&lineage);
        let descendants = expired.into_iter().flat_map(|life| tree.descendants(life));
        let forks = Vec::from_iter(descendants.map(|it| Erasure::Fork(it.fork.clone())));
        self.add(lineage.expired.into_iter().map(Erasure::Expired).chain(forks))
    }

    fn add(&mut self, entries: impl IntoIterator<Item = Erasure>) -> Result<(), Failure> {
        self.journal.add(entries)?;
        self.index();
        Ok(())
    }

    /// The expired sessions and the forks of the journal and of a further source.
    fn expired_with<'b>(&'b self, further: &'b Lineage) -> (BTreeSet<&'b Named>, ForkTree<'b>) {
        let mut expired = BTreeSet::from_iter(further.expired.iter().map(|it| &it.life));
        let mut forks = Vec::from_iter(&further.forks);
        for entry in self.journal.entries() {
            if let Erasure::Expired(it) = entry {
                expired.insert(&it.life);
            } else if let Erasure::Fork(fork) = entry {
                forks.push(fork);
            }
        }
        (expired, ForkTree::new(forks.into_iter()))
    }

    fn index(&mut self) {
        let journal = &self.journal;
        let (mut undone, mut void) = (BTreeSet::new(), BTreeSet::<usize>::new());
        for entry in journal.entries() {
            if let Erasure::Undone { id, deleted_at } = entry {
                undone.insert((id.as_str(), Some(*deleted_at)));
            } else if let Erasure::Resumed { void: indexes, .. } = entry {
                void.extend(indexes);
            }
        }
        let mut by_id: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for (index, entry) in journal.entries().iter().enumerate() {
            let id = match entry {
                _ if void.contains(&index) => continue,
                Erasure::Expired(expired) => &expired.life.0,
                Erasure::Redaction(receipt) => &receipt.id,
                Erasure::Deletion { line, .. }
                    if !undone.contains(&(line.id.as_str(), line.deleted_at())) =>
                {
                    &line.id
                }
                _ => continue,
            };
            by_id.entry(id.clone()).or_default().push(index);
        }
        self.by_id = by_id;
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

    /// Deletes what older sources have supplied of sessions that have expired since. It precedes
    /// the events that the restore appends itself, which would make those copies look newer.
    pub(super) fn delete_expired(&self, of_archive: &Lineage) -> Result<(), Failure> {
        let recorded = self.by_id.keys().flat_map(|id| self.of(id));
        let recorded = recorded.filter_map(|entry| match entry {
            Erasure::Expired(expired) => Some(expired),
            _ => None,
        });
        let all: Vec<&Expired> = recorded.chain(&of_archive.expired).collect();
        let ids: Vec<&str> = all.iter().map(|it| it.life.0.as_str()).collect();
        for (expired, found) in all.iter().zip(self.target.find_all(&ids)?) {
            if found.is_some_and(|found| expired.outdates(&found))
                && let Some(life) = life(&expired.life)
            {
                let id = life.session.as_str();
                // The server knows best which forks have the text.
                self.redact(id)?;
                let outcome = self.target.erase("delete", &life, "").map(|it| it.is_some());
                let is_deleted = self.judge(id, outcome)?;
                self.applied().deleted += u64::from(is_deleted);
            }
        }
        Ok(())
    }

    /// # Errors
    /// If the server takes no requests.
    pub(super) fn apply_all(&self, of_archive: &Lineage) -> Result<(), Failure> {
        self.redact_forks_of_expired(of_archive)?;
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

    /// Records that all erasures are applied, unless one has failed.
    pub(super) fn finish(mut self) -> Result<(), Failure> {
        if self.journal.is_empty() || !self.faults().is_empty() {
            return Ok(());
        }
        let index = self.journal.entries().len();
        self.journal.add([Erasure::Finished(index)])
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
            _ => None,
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

    /// The server cannot reach the forks through a session that it lacks.
    fn redact_forks_of_expired(&self, of_archive: &Lineage) -> Result<(), Failure> {
        let (expired, tree) = self.expired_with(of_archive);
        for origin in expired {
            for entry in self.of(&origin.0) {
                let Erasure::Redaction(receipt) = entry else { continue };
                if !receipt.created_at.parse::<Micros>().is_ok_and(|at| at.names(origin.1)) {
                    continue;
                }
                for descendant in tree.descendants(origin) {
                    let id = descendant.fork.life.0.as_str();
                    if self.judge(id, self.redact_fork(receipt, &descendant))? {
                        self.applied().redacted.insert(id.to_owned());
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns false if the receipt covers no event that the server has of the fork.
    fn redact_fork(&self, receipt: &Receipt, descendant: &Descendant<'_>) -> Result<bool, Failure> {
        let Some(life) = life(&descendant.fork.life) else { return Ok(false) };
        let Some(found) = self.target.find(&life.session, life.created_at)? else {
            return Ok(false);
        };
        let is_redacted = Cell::new(false);
        let shared = descendant.shared.0.min(found.last_seq);
        receipt.repeat(shared, |Range { from, to }, has_forks| {
            if !has_forks {
                return Ok(None);
            }
            // A redaction of the wrong events could not be undone.
            if !descendant.is_exact {
                return Err(Failure::failed(format!(
                    "its events {from} to {to} may have the redacted text of {}, which has \
                     expired; redact them if they do",
                    receipt.id
                )));
            }
            let query = format!("&from={from}&to={to}&forks=true");
            let response = self.target.erase("redact", &life, &query)?;
            is_redacted.set(response.is_some());
            Ok(response)
        })?;
        Ok(is_redacted.get())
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

fn life((id, created_at): &Named) -> Option<Life> {
    Some(Life { session: SessionId::new(id.as_str())?, created_at: *created_at })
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
