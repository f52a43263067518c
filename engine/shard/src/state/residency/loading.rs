//! Loads records from tables: those of an id, or all that a command looks up.

use std::collections::{BTreeMap, BTreeSet};

use std::ops::RangeInclusive;

use model::command::{ArchivedCommand, Command, Decoded};
use model::ids::{Seq, SessionId};
use model::request::{Query, Request, What};

use super::stored_record::StoredRecord;
use crate::state::forks::Sharing;
use crate::state::index::list_keys::Keys;
use crate::state::machine::Machine;
use crate::state::session::Session;
use crate::state::sessions::Slot;
use crate::tables::keys::{self, KeyRange};
use crate::tables::{PageSource, Unread};

/// Which other sessions are loaded with one that shares events.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Reach {
    /// Those from which it reads.
    #[default]
    Bases,
    /// Its whole tree of forks, which may have thousands. See [`Machine::forks_of`].
    Family,
}

impl Reach {
    /// What a request needs before it is answered or proposed.
    pub(crate) fn of(request: &Request) -> Reach {
        use Command as C;
        match &request.what {
            What::See(Query::Sharers(_)) => Reach::Family,
            What::See(_)
            | What::Do(C::Append(_) | C::AppendBatch(_) | C::AppendWith(_) | C::ChangeRun(_))
            | What::Do(C::Close(_) | C::Patch(_) | C::SetHidden(_)) => Reach::Bases,
            What::Do(_) => Reach::Family,
        }
    }

    fn of_entry(command: &ArchivedCommand) -> Reach {
        use ArchivedCommand as C;
        match command {
            C::ChangeRun(_) | C::Close(_) | C::Patch(_) | C::SetHidden(_) => Reach::Bases,
            _ if command.marks_archived() => Reach::Bases,
            _ => Reach::Family,
        }
    }
}

/// What a fork knows of its base.
#[derive(Debug)]
pub(crate) struct StoredFork {
    pub(crate) id: SessionId,
    /// The last event that it shares.
    pub(crate) shared: Seq,
    pub(crate) base_life: u64,
    /// When the base may have been created. A fork of a fork knows only the age of their tree.
    pub(crate) created_at: RangeInclusive<u64>,
}

/// Combines the results of loads that have all begun. Damage counts more than a pending read.
pub(super) fn all(results: impl Iterator<Item = Result<(), Unread>>) -> Result<(), Unread> {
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
    pub(crate) fn is_loaded(&self, id: &SessionId, key: &[u8]) -> bool {
        self.sessions.resident(id.as_str()).is_some()
            || self.residency.changes.has_touched(key)
            || self.receipts(id).next().is_some()
    }

    /// Has memory answer for an id, at least until the turn ends.
    pub(crate) fn load(
        &mut self,
        source: &mut dyn PageSource,
        id: &str,
        reach: Reach,
    ) -> Result<(), Unread> {
        if self.residency.tables.files.is_empty() {
            return Ok(());
        }
        let mut found = self.sessions.resident(id);
        let (tables, placement) = (&self.residency.tables, self.splits.placement);
        let may_be_stored = || tables.may_have(&keys::record(placement, id));
        if found.map_or_else(may_be_stored, |slot| self.lacks(slot, reach)) {
            self.load_relatives(source, id, reach)?;
            found = self.sessions.resident(id);
        }
        if let Some(slot) = found {
            self.sessions.get_mut(slot).is_used = true;
        }
        Ok(())
    }

    /// The same for several ids, whose pages are read at the same time.
    pub(crate) fn load_all<'a>(
        &mut self,
        source: &mut dyn PageSource,
        ids: impl Iterator<Item = &'a str>,
        reach: Reach,
    ) -> Result<(), Unread> {
        let mut outcome = Ok(());
        for id in ids {
            outcome = all([outcome, self.load(source, id, reach)].into_iter());
            // Each retry would otherwise look up all ids, although it can read only a few.
            if outcome.is_err() && source.is_busy() {
                break;
            }
        }
        outcome
    }

    /// Loads an id with its bases for background work. They leave soon, unless a request uses them.
    pub(crate) fn load_in_passing(
        &mut self,
        source: &mut dyn PageSource,
        id: &str,
    ) -> Result<(), Unread> {
        if !self.residency.tables.files.is_empty()
            && self.sessions.resident(id).is_none()
            && self.load_relatives(source, id, Reach::Bases)?
        {
            self.residency.passing.extend(SessionId::new(id));
        }
        Ok(())
    }

    /// Inspects an id's session without loading it. The bases of a fork are not read.
    pub(crate) fn inspect<T>(
        &self,
        source: &mut dyn PageSource,
        id: &SessionId,
        inspect: impl FnOnce(&Session) -> T,
    ) -> Result<Option<T>, Unread> {
        if let Some(slot) = self.sessions.resident(id.as_str()) {
            return Ok(Some(inspect(self.sessions.get(slot))));
        }
        let key = keys::record(self.splits.placement, id.as_str());
        if self.is_loaded(id, &key) {
            return Ok(None);
        }
        let record = self.residency.tables.get(source, &key, |it| StoredRecord::decode(id, it))?;
        // The group may have split since the record was written.
        let in_group = |session| Session { group: self.group_of_receipts(id), ..session };
        Ok(record.and_then(|record| record.session).map(|session| inspect(&in_group(session))))
    }

    fn lacks(&self, slot: Slot, reach: Reach) -> bool {
        reach == Reach::Family && self.lacks_forks(slot)
    }

    /// Loads all that a command looks up.
    pub(crate) fn load_for(
        &mut self,
        source: &mut dyn PageSource,
        command: &Decoded<'_>,
    ) -> Result<(), Unread> {
        use ArchivedCommand as C;
        if self.residency.tables.files.is_empty() {
            return Ok(());
        }
        let command = match command {
            Decoded::Append(append) => return self.load(source, append.session, Reach::Bases),
            Decoded::Other(command) => *command,
        };
        let others: Vec<&str> = match command {
            C::Split(_) => return Ok(()),
            C::KeepShared(step) => {
                self.load_keepers_beside(source, command.session())?;
                step.keeper.iter().map(|id| id.as_str()).collect()
            }
            _ => command.marked(),
        };
        let ids = others.into_iter().chain(command.origin()).chain([command.session()]);
        self.load_all(source, ids, Reach::of_entry(command))
    }

    /// Loads an id's record with all sessions within reach, or nothing. Returns whether it has
    /// loaded any record.
    pub(super) fn load_relatives(
        &mut self,
        source: &mut dyn PageSource,
        first: &str,
        reach: Reach,
    ) -> Result<bool, Unread> {
        let mut wanted = Vec::from_iter(SessionId::new(first));
        let (mut found, mut completed, mut outcome) = (BTreeMap::new(), BTreeSet::new(), Ok(()));
        while let Some(id) = wanted.pop() {
            if let Some(slot) = self.sessions.resident(id.as_str()) {
                if self.lacks(slot, reach) && completed.insert(slot) {
                    let forks = self.resident_forks(slot).into_iter().flatten();
                    wanted.extend(forks.map(|(_, fork)| self.sessions.id(*fork).clone()));
                    wanted.extend(self.sessions.get(slot).base().cloned());
                    outcome = all([outcome, self.find_forks(source, &id, &mut wanted)].into_iter());
                }
                continue;
            }
            let key = keys::record(self.splits.placement, id.as_str());
            if found.contains_key(&id) || self.is_loaded(&id, &key) {
                continue;
            }
            let decode = |value: &[u8]| StoredRecord::decode(&id, value);
            let record = match self.residency.tables.get(source, &key, decode) {
                Err(Unread::Pending) => {
                    outcome = all([outcome, Err(Unread::Pending)].into_iter());
                    continue;
                }
                record => record?,
            };
            let Some(record) = record else { continue };
            if let Some(session) = &record.session {
                // The shard looks at the forks of such a session without a request.
                if reach == Reach::Bases && session.is_ending() {
                    return self.load_relatives(source, first, Reach::Family);
                }
                wanted.extend(session.base().cloned());
                wanted.extend(session.sharing().and_then(|sharing| sharing.keeper.clone()));
                if reach == Reach::Family {
                    outcome = all([outcome, self.find_forks(source, &id, &mut wanted)].into_iter());
                }
            }
            found.insert(id, record);
        }
        outcome?;
        completed.into_iter().for_each(|slot| self.sessions.get_mut(slot).lacks_forks = false);
        let has_found = !found.is_empty();
        found.into_iter().for_each(|(id, record)| self.admit_record(id, record));
        if let Some(slot) = self.sessions.resident(first).filter(|_| reach == Reach::Bases) {
            let root = self.sessions.root(slot);
            let (tables, id) = (&self.residency.tables, self.sessions.id(root).as_str());
            let lacks_forks = root != slot || tables.may_have(&keys::fork(id, ""));
            self.sessions.get_mut(root).lacks_forks = lacks_forks;
        }
        Ok(has_found)
    }

    /// Adds the forks of a base once all their pages have arrived. Each retry would otherwise
    /// decode the earlier records again.
    fn find_forks(
        &self,
        source: &mut dyn PageSource,
        base: &SessionId,
        wanted: &mut Vec<SessionId>,
    ) -> Result<(), Unread> {
        let (tables, mut forks) = (&self.residency.tables, Vec::new());
        let mut range = KeyRange::forks(base.as_str());
        loop {
            let part = tables.keys(source, &range, usize::MAX)?;
            forks.extend(part.items.iter().map(|key| keys::id_of(key)));
            let Some(next) = part.next else { break };
            range.start = next;
        }
        all(forks.iter().map(|id| {
            let key = keys::record(self.splits.placement, id.as_str());
            if self.is_loaded(id, &key) {
                return Ok(());
            }
            tables.get(source, &key, |_| Some(())).map(drop)
        }))?;
        wanted.append(&mut forks);
        Ok(())
    }

    /// The forks of a base that is not in memory.
    pub(crate) fn stored_forks(
        &self,
        source: &mut dyn PageSource,
        base: &SessionId,
    ) -> Result<Vec<StoredFork>, Unread> {
        let (mut ids, mut forks) = (Vec::new(), Vec::new());
        self.find_forks(source, base, &mut ids)?;
        for id in ids {
            let of_base = |fork: &Session| {
                let Sharing { shared, base: named, tree, .. } = fork.sharing()?;
                let (_, base_life) = named.as_ref().filter(|(named, _)| named == base)?;
                let origin = fork.forked_from().filter(|origin| origin.session == *base);
                let created_at =
                    origin.map_or(*tree..=u64::MAX, |it| it.created_at.0..=it.created_at.0);
                let (id, shared, base_life) = (id.clone(), *shared, *base_life);
                Some(StoredFork { id, shared, base_life, created_at })
            };
            forks.extend(self.inspect(source, &id, of_base)?.flatten());
        }
        Ok(forks)
    }

    fn admit_record(&mut self, id: SessionId, record: StoredRecord) {
        let group = self.group_of_receipts(&id);
        for ((_, id, life), receipt) in record.receipts {
            self.deletions.add((group, id, life), receipt);
        }
        let Some(mut session) = record.session else { return };
        // The group may have split since the record was written.
        session.group = group;
        let unloaded = self.residency.unloaded.checked_sub(1);
        self.residency.unloaded = unloaded.expect("the checkpoint counts each stored session");
        // Lists find a clean record by its keys in the tables. `touch` adds it to their index.
        let slot = self.admit(id, session, Keys::default());
        self.reload_to_backlog(slot);
        self.restore_expiry_times(slot);
    }
}
