//! Loads records from tables: those of an id, of a command, or of a range of keys.

use std::collections::BTreeMap;

use model::command::{ArchivedCommand, owned};
use model::creation::CreateSession;
use model::fork::Fork;
use model::ids::SessionId;

use super::stored_record::StoredRecord;
use crate::state::machine::Machine;
use crate::state::sessions::Slot;
use crate::tables::keys::{self, KeyRange, Section};
use crate::tables::{PageSource, Unread};

/// Records that one step of a walk loads.
const RECORDS_PER_STEP: usize = 64;

/// Visits the records under a range of keys once, in the order of the keys.
#[derive(Debug, Clone)]
pub(crate) struct Walk {
    /// The keys that it has yet to visit; `None` at its end.
    rest: Option<KeyRange>,
    /// Whether it includes all dirty records.
    has_dirty: bool,
}

impl Walk {
    /// Visits the ids that tables have under these keys. A range of records also has the dirty
    /// ones.
    pub(crate) fn over(range: KeyRange) -> Walk {
        Walk { has_dirty: range.start[0] == Section::Records as u8, rest: Some(range) }
    }

    pub(crate) fn all() -> Walk {
        Walk::over(KeyRange::section(Section::Records))
    }

    pub(crate) fn is_over(&self) -> bool {
        self.rest.is_none()
    }
}

/// Combines the results of loads that have all begun. Damage counts more than a pending read.
fn all(results: impl Iterator<Item = Result<(), Unread>>) -> Result<(), Unread> {
    let mut outcome = Ok(());
    for result in results {
        outcome = match (outcome, result) {
            (Err(Unread::Damaged(_)), _) | (_, Ok(())) => outcome,
            (_, Err(unread)) => Err(unread),
        };
    }
    outcome
}

impl Machine {
    /// Whether memory has all that exists under an id.
    fn is_loaded(&self, id: &SessionId, key: &[u8]) -> bool {
        self.sessions.resident(id.as_str()).is_some()
            || self.residency.changes.has(key)
            || self.receipts(id).next().is_some()
    }

    /// Has memory answer for an id, at least until the turn ends.
    pub(crate) fn load(&mut self, source: &mut dyn PageSource, id: &str) -> Result<(), Unread> {
        if self.residency.tables.0.is_empty() {
            return Ok(());
        }
        if self.sessions.resident(id).is_none() {
            self.load_family(source, id)?;
        }
        if let Some(slot) = self.sessions.resident(id) {
            self.sessions.get_mut(slot).is_used = true;
        }
        Ok(())
    }

    /// The same for several ids, whose pages are read at the same time.
    pub(crate) fn load_all<'a>(
        &mut self,
        source: &mut dyn PageSource,
        ids: impl Iterator<Item = &'a str>,
    ) -> Result<(), Unread> {
        all(ids.map(|id| self.load(source, id)))
    }

    /// Loads all that a command looks up.
    pub(crate) fn load_for(
        &mut self,
        source: &mut dyn PageSource,
        command: &ArchivedCommand,
    ) -> Result<(), Unread> {
        use ArchivedCommand as C;
        if self.residency.tables.0.is_empty() {
            return Ok(());
        }
        let others: Vec<&str> = match command {
            C::Divide(_) => return Ok(()),
            C::MarkArchived(it) => it.marks.iter().map(|mark| mark.session.as_str()).collect(),
            C::MarkLives(it) => it.marks.iter().map(|mark| mark.session.as_str()).collect(),
            C::MarkPacked(it) => it.marks.iter().map(|mark| mark.session.as_str()).collect(),
            C::MarkRedacted(it) => it.marks.iter().map(|mark| mark.session.as_str()).collect(),
            C::MarkErased(it) => it.sessions.iter().map(|life| life.session.as_str()).collect(),
            C::AddArchive(it) | C::MarkEmptied(it) => {
                it.lives.iter().map(|life| life.0.as_str()).collect()
            }
            C::KeepShared(step) => step.keeper.iter().map(|id| id.as_str()).collect(),
            C::CreateSession(new) if !new.fields.is_empty() => {
                return self.load_for_new(source, command, &owned(&**new));
            }
            C::Fork(old) => {
                return self.load_for_new(source, command, &owned::<Fork>(&**old).into());
            }
            _ => Vec::new(),
        };
        self.load_all(source, others.into_iter().chain([command.session()]))
    }

    /// Loads the id of a new session, and its source if it is a fork.
    fn load_for_new(
        &mut self,
        source: &mut dyn PageSource,
        command: &ArchivedCommand,
        new: &CreateSession,
    ) -> Result<(), Unread> {
        let origin = new.fields.forked_from.iter().map(|origin| origin.session.as_str());
        self.load_all(source, origin.chain([command.session()]))
    }

    /// Loads an id's record with all sessions that share events with it, or nothing.
    fn load_family(&mut self, source: &mut dyn PageSource, id: &str) -> Result<(), Unread> {
        let mut wanted = Vec::from_iter(SessionId::new(id));
        let (mut found, mut outcome) = (BTreeMap::new(), Ok(()));
        while let Some(id) = wanted.pop() {
            let key = keys::record(self.divisions.placement, id.as_str());
            if found.contains_key(&id) || self.is_loaded(&id, &key) {
                continue;
            }
            let decode = |value: &[u8]| StoredRecord::decode(&id, value);
            let record = match self.residency.tables.get(source, &key, decode) {
                Err(Unread::Pending) => {
                    outcome = Err(Unread::Pending);
                    continue;
                }
                record => record?,
            };
            let Some(record) = record else { continue };
            if let Some(session) = &record.session {
                wanted.extend(session.base().cloned());
                wanted.extend(session.sharing().and_then(|sharing| sharing.keeper.clone()));
                outcome = all([outcome, self.find_forks(source, &id, &mut wanted)].into_iter());
            }
            found.insert(id, record);
        }
        outcome?;
        found.into_iter().for_each(|(id, record)| self.admit_record(id, record));
        Ok(())
    }

    fn find_forks(
        &self,
        source: &mut dyn PageSource,
        base: &SessionId,
        forks: &mut Vec<SessionId>,
    ) -> Result<(), Unread> {
        let mut range = KeyRange::forks(base.as_str());
        loop {
            let part = self.residency.tables.keys(source, &range, usize::MAX)?;
            forks.extend(part.items.iter().map(|key| keys::id_of(key)));
            let Some(next) = part.next else { return Ok(()) };
            range.start = next;
        }
    }

    fn admit_record(&mut self, id: SessionId, record: StoredRecord) {
        let group = self.group_of_receipts(&id);
        for ((_, id, life), receipt) in record.receipts {
            self.deletions.add((group, id, life), receipt);
        }
        if let Some(mut session) = record.session {
            // The group may have divided since the record was written.
            session.group = group;
            self.residency.unloaded -= 1;
            let slot = self.admit(id, session);
            self.reload_to_backlog(slot);
        }
    }

    /// Loads the next records of a walk, and returns their sessions. If reads are pending, the walk
    /// stays where it is.
    pub(crate) fn walk(
        &mut self,
        source: &mut dyn PageSource,
        walk: &mut Walk,
    ) -> Result<Vec<Slot>, Unread> {
        let Some(rest) = &walk.rest else { return Ok(Vec::new()) };
        let part = self.residency.tables.keys(source, rest, RECORDS_PER_STEP)?;
        let (mut found, mut end) = (part.items, part.next.unwrap_or_else(|| rest.end.clone()));
        if walk.has_dirty {
            let dirty = self.residency.changes.keys_from(&rest.start, RECORDS_PER_STEP + 1);
            found.extend(dirty.into_iter().filter(|key| **key < end).cloned());
            found.sort_unstable();
            found.dedup();
        }
        if let Some(cut) = found.drain(RECORDS_PER_STEP.min(found.len())..).next() {
            end = cut;
        }
        let next = (end < rest.end).then(|| KeyRange { start: end, ..rest.clone() });
        let ids: Vec<SessionId> = found.iter().map(|key| keys::id_of(key)).collect();
        all(ids.iter().map(|id| self.load_in_passing(source, id.as_str())))?;
        walk.rest = next;
        Ok(ids.iter().filter_map(|id| self.sessions.find(id.as_str())).collect())
    }

    /// Loads an id for background work. Its session leaves soon, unless a request uses it.
    pub(crate) fn load_in_passing(
        &mut self,
        source: &mut dyn PageSource,
        id: &str,
    ) -> Result<(), Unread> {
        if !self.residency.tables.0.is_empty() && self.sessions.resident(id).is_none() {
            self.load_family(source, id)?;
            self.residency.passing.extend(self.sessions.resident(id));
        }
        Ok(())
    }
}
