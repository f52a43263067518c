//! The part of a list that searches the tables. It follows the search of memory: a session that has
//! left memory meanwhile is in the tables by then. Each candidate is read and checked.
//!
//! Only a first page loads its sessions, since clients request it again and again. A list of all
//! sessions would otherwise displace those in use.

use std::cmp::Reverse;
use std::collections::{BTreeSet, VecDeque};

use model::api::{ListOrder, SessionRow};
use model::command::Principal;
use model::ids::{Micros, SessionId};
use model::limits::LIST_SCAN_BYTES_PER_TURN;

use super::sieve::Sieve;
use super::{Pace, Progress, Row, Scan, size};
use crate::state::index::list_keys::{Key, ListFilter};
use crate::state::machine::Machine;
use crate::state::residency::loading::Reach;
use crate::tables::keys::{self, KeyRange};
use crate::tables::{PageSource, TableDamage, Unread};

/// Records that a list reads at a time, and decodes in one turn. The reads of requests queue
/// behind them.
const RECORDS_AT_ONCE: usize = 8;
/// Keys that one turn takes from each table, and rows that it adds to the page.
const KEYS_PER_TURN: usize = 64;
const ROWS_PER_TURN: usize = 64;
/// Bytes of text in the rows that a list keeps with their ranks. It reads further records again.
const KEPT_BYTES_MAX: usize = 1024 * 1024;

#[derive(Debug)]
pub(super) struct Stored {
    /// The keys that are left, in one range for each key of the list.
    ranges: Vec<(Key, KeyRange)>,
    /// The ids before the last range that are yet to be checked, with their keys.
    candidates: VecDeque<(keys::Key, SessionId)>,
    sieve: Sieve,
    kept_bytes: usize,
    /// The ids that were ranked, or are on the page.
    seen: BTreeSet<SessionId>,
    /// Whether more sessions match than the page has; `None` until the rows are made.
    is_longer: Option<bool>,
}

impl Stored {
    pub(super) fn found(&self) -> usize {
        self.seen.len()
    }

    /// Whether an id may get a rank now. It counts as seen then.
    pub(super) fn admits(&mut self, id: &SessionId) -> bool {
        self.is_longer.is_none() && self.seen.insert(id.clone())
    }
}

impl Scan {
    /// Chooses the list's rarest condition, once memory is searched.
    pub(super) fn begin_stored(&self, machine: &Machine, query: &ListFilter) -> Stored {
        let (lists, sieve) = Sieve::split(&machine.residency.tables, query.choices());
        Stored {
            ranges: lists.into_iter().map(|list| (list, self.range_of(list))).collect(),
            seen: self.recent.keys().map(|(_, id)| id.clone()).collect(),
            candidates: VecDeque::new(),
            sieve,
            kept_bytes: 0,
            is_longer: None,
        }
    }

    /// The keys after the list's cursor.
    fn range_of(&self, list: Key) -> KeyRange {
        let (all, start) = match &self.list.order {
            ListOrder::ById => {
                let after = |id: &str| keys::after(&keys::by_id(list, id));
                (keys::by_id(list, ""), self.first_cursor.as_deref().map(after))
            }
            ListOrder::Recent(place) => {
                let start =
                    place.as_ref().map(|place| keys::recent(list, place.active_at, &place.session));
                (keys::recent_prefix(list), start)
            }
        };
        let all = KeyRange::under(all);
        KeyRange { start: start.unwrap_or(all.start), ..all }
    }

    /// Checks some candidates, or makes some rows after the last.
    pub(super) fn pass_stored(
        &mut self,
        stored: &mut Stored,
        machine: &mut Machine,
        source: &mut dyn PageSource,
    ) -> Result<Progress, Unread> {
        let Some((list, range)) = stored.ranges.last_mut() else {
            return self.take_stored(stored, machine, source);
        };
        // A later session cannot get on a full page.
        if let Some((Reverse(at), id)) = self.last_rank() {
            let last = match self.list.order {
                ListOrder::ById => keys::by_id(*list, id.as_str()),
                ListOrder::Recent(_) => keys::recent(*list, *at, id.as_str()),
            };
            range.end = last.min(range.end.clone());
            stored.candidates.retain(|(key, _)| *key < range.end);
        }
        if !stored.candidates.is_empty() {
            self.check_candidates(stored, machine, source)?;
        } else if range.end <= range.start {
            stored.ranges.pop();
        } else {
            let tables = &machine.residency.tables;
            let part = tables.keys(source, range, KEYS_PER_TURN)?;
            for key in part.items {
                let id = keys::id_of(&key);
                let group = machine.divisions.home(id.as_str());
                if self.groups.binary_search(&group).is_err() || stored.seen.contains(&id) {
                    continue;
                }
                match stored.sieve.passes(tables, source, &key) {
                    Ok(true) => stored.candidates.push_back((key, id)),
                    Ok(false) => {}
                    Err(unread) => {
                        range.start = key;
                        return Err(unread);
                    }
                }
            }
            range.start = part.next.unwrap_or_else(|| range.end.clone());
        }
        Ok(Progress::Unfinished)
    }

    /// Ranks those of the first candidates whose records have arrived, and requests the others.
    fn check_candidates(
        &mut self,
        stored: &mut Stored,
        machine: &mut Machine,
        source: &mut dyn PageSource,
    ) -> Result<(), Unread> {
        let is_first_page =
            self.first_cursor.is_none() && !matches!(self.list.order, ListOrder::Recent(Some(_)));
        let most = RECORDS_AT_ONCE.min(self.list.limit as usize + 1);
        let (mut pending, mut bytes) = (0, 0);
        for _ in 0..most.min(stored.candidates.len()) {
            let (key, id) = &stored.candidates[pending];
            let check = |session: &_| {
                bytes += size(id, session);
                if !self.wants(id, session) {
                    stored.sieve.note_miss();
                } else if stored.seen.insert(id.clone()) {
                    stored.kept_bytes += size(id, session);
                    let keeps = stored.kept_bytes <= KEPT_BYTES_MAX;
                    self.rank(id, session.last_at, keeps.then(|| Box::new(Row::of(id, session))));
                }
            };
            let mut outcome = machine.inspect(source, id, check).map(drop);
            if is_first_page && outcome.is_ok() && stored.seen.contains(id) {
                // The row is complete, whether or not the bases can be loaded now.
                _ = machine.load(source, id.as_str(), Reach::Bases);
            }
            if let Err(Unread::Damaged(damage)) = outcome {
                let is_listed = stored.sieve.confirms(&machine.residency.tables, source, key);
                if is_listed == Ok(true) && !self.is_internal(id) && stored.seen.insert(id.clone())
                {
                    self.rank_damaged(id, keys::time_of(key), damage);
                }
                outcome = is_listed.map(drop);
            }
            match outcome {
                Ok(()) => drop(stored.candidates.remove(pending)),
                Err(Unread::Pending) => pending += 1,
                Err(damaged) => return Err(damaged),
            }
            if LIST_SCAN_BYTES_PER_TURN <= bytes {
                break;
            }
        }
        if pending == 0 { Ok(()) } else { Err(Unread::Pending) }
    }

    /// Gives a record that cannot be read its place in the list.
    fn rank_damaged(&mut self, id: &SessionId, at: Micros, damage: TableDamage) {
        let mut creator = Principal::service();
        self.list.tenant.iter().for_each(|tenant| creator.tenant_id.clone_from(tenant));
        let row = SessionRow { is_damaged: true, ..SessionRow::new(id.clone(), creator, at) };
        self.rank(id, at, Some(Box::new(Row { row, bytes: id.as_str().len() })));
        self.damage = Some(damage);
    }

    /// Adds some rows of the ranked sessions. They may have left memory or changed since.
    fn take_stored(
        &mut self,
        stored: &mut Stored,
        machine: &Machine,
        source: &mut dyn PageSource,
    ) -> Result<Progress, Unread> {
        let is_longer = *stored.is_longer.get_or_insert_with(|| {
            stored.seen.clear();
            self.pace = Pace::default();
            (self.list.limit as usize) < self.recent.len()
        });
        let bytes_end = self.bytes + LIST_SCAN_BYTES_PER_TURN;
        for _ in 0..ROWS_PER_TURN {
            let Some(((at, id), kept)) = self.recent.pop_first() else {
                return Ok(self.conclude(is_longer));
            };
            let row = match kept {
                Some(row) => Some(*row),
                None => match machine.inspect(source, &id, |session| self.row_of(at, &id, session))
                {
                    Ok(row) => row.flatten(),
                    Err(unread) => {
                        self.recent.insert((at, id), None);
                        return Err(unread);
                    }
                },
            };
            if row.is_some_and(|row| stored.seen.insert(id) && !self.add_row(row)) {
                return Ok(Progress::PageFull);
            }
            if bytes_end <= self.bytes {
                break;
            }
        }
        Ok(Progress::Unfinished)
    }
}
