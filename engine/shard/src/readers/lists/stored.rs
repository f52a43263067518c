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
use model::limits::{LIST_SCAN_BYTES_PER_TURN, LIST_SCAN_PER_TURN};

use super::sieve::Sieve;
use super::waste::Waste;
use super::{Allowance, ListTurn, Pace, Progress, Row, Scan, size};
use crate::base::sort_key::SortKey;
use crate::state::index::list_keys::{Key, ListFilter, Shown};
use crate::state::machine::Machine;
use crate::state::residency::loading::Reach;
use crate::state::session::Session;
use crate::tables::keys::{self, KeyRange, Section};
use crate::tables::{TableDamage, Unread};

/// Records that a list reads at a time, and decodes in one turn. The reads of requests queue
/// behind them.
const RECORDS_AT_ONCE: usize = 8;
/// The cost of decoding a record, or of fetching keys, in checks of sessions that are in memory.
const CHECKS_PER_LOOKUP: usize = LIST_SCAN_PER_TURN / RECORDS_AT_ONCE;
/// Keys that a list takes from each table at a time.
const KEYS_AT_ONCE: usize = 64;
/// Rows that one turn adds to the page.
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
    waste: Waste,
    kept_bytes: usize,
    /// The ids that were ranked, or are on the page.
    seen: BTreeSet<SortKey>,
    /// How many keys to fetch next. The first keys mostly fill the page.
    keys_wanted: usize,
    /// Whether more sessions match than the page has; `None` until the rows are made.
    is_longer: Option<bool>,
}

impl Stored {
    pub(super) fn found(&self) -> usize {
        self.seen.len()
    }

    /// Whether an id may get a rank now. It counts as seen then.
    pub(super) fn admits(&mut self, id: &SessionId) -> bool {
        self.is_longer.is_none() && self.seen.insert(SortKey::new(id.as_str()))
    }
}

impl Scan {
    /// Chooses the list's rarest condition, once memory is searched.
    pub(super) fn begin_stored(&self, machine: &Machine, query: &ListFilter) -> Stored {
        let (lists, sieve) = Sieve::split(&machine.residency.tables, query.choices());
        Stored {
            ranges: lists.into_iter().map(|list| (list, self.range_of(list))).collect(),
            seen: self.recent.keys().map(|(_, id)| SortKey::new(id.as_str())).collect(),
            keys_wanted: KEYS_AT_ONCE.min(self.list.limit as usize + 1),
            candidates: VecDeque::new(),
            sieve,
            waste: Waste::default(),
            kept_bytes: 0,
            is_longer: None,
        }
    }

    /// The keys after the list's cursor.
    fn range_of(&self, list: Key) -> KeyRange {
        let (section, start) = match &self.list.order {
            ListOrder::ById => {
                let after = |id: &str| keys::after(&keys::by_id(list, id));
                (Section::ById, self.first_cursor.as_deref().map(after))
            }
            ListOrder::Recent(place) => {
                let start =
                    place.as_ref().map(|place| keys::recent(list, place.active_at, &place.session));
                (Section::Recent, start)
            }
        };
        let all = KeyRange::list(section, list);
        KeyRange { start: start.unwrap_or(all.start), ..all }
    }

    /// Checks candidates within the allowance, and makes some rows after the last.
    pub(super) fn pass_stored(
        &mut self,
        stored: &mut Stored,
        turn: &mut ListTurn<'_>,
        allowance: &mut Allowance,
    ) -> Result<Progress, Unread> {
        while !allowance.is_spent() {
            if stored.ranges.is_empty() {
                return self.take_stored(stored, turn);
            }
            self.step_in_range(stored, turn, allowance)?;
        }
        Ok(Progress::Unfinished)
    }

    /// Checks some candidates of the last range, fetches more, or ends that range.
    fn step_in_range(
        &mut self,
        stored: &mut Stored,
        turn: &mut ListTurn<'_>,
        allowance: &mut Allowance,
    ) -> Result<(), Unread> {
        let (list, range) = stored.ranges.last_mut().expect("a range is left");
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
            self.check_candidates(stored, turn, allowance)?;
        } else if range.end <= range.start {
            stored.ranges.pop();
        } else {
            let tables = &turn.machine.residency.tables;
            let mut dead = Vec::new();
            let on_dead = |pair| dead.push(pair);
            let part = tables.keys_and_dead(turn.source, range, stored.keys_wanted, on_dead)?;
            stored.waste.note_keys(part.items.len(), &dead, turn.remedies);
            stored.keys_wanted = KEYS_AT_ONCE;
            allowance.charge(CHECKS_PER_LOOKUP + part.items.len(), 0);
            for key in part.items {
                let id = keys::id_text_of(&key);
                if !self.groups.has(turn.machine.splits.home(id))
                    || stored.seen.contains(&SortKey::new(id))
                {
                    continue;
                }
                let id = keys::id_of(&key);
                match stored.sieve.passes(tables, turn.source, &key) {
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
        Ok(())
    }

    /// Ranks those of the first candidates whose records have arrived, and requests the others.
    fn check_candidates(
        &mut self,
        stored: &mut Stored,
        turn: &mut ListTurn<'_>,
        allowance: &mut Allowance,
    ) -> Result<(), Unread> {
        let is_first_page =
            self.first_cursor.is_none() && !matches!(self.list.order, ListOrder::Recent(Some(_)));
        let most = RECORDS_AT_ONCE.min(self.list.limit as usize + 1);
        let (mut pending, mut bytes) = (0, 0);
        for _ in 0..most.min(stored.candidates.len()) {
            let (key, id) = &stored.candidates[pending];
            let is_resident = turn.machine.sessions.resident(id.as_str()).is_some();
            allowance.charge(if is_resident { 1 } else { CHECKS_PER_LOOKUP }, 0);
            let is_overdue = turn.is_overdue;
            let mut has_left = true;
            let check = |session: &Session| {
                has_left = !Shown::of(session).is_in(self.list.visibility);
                let size = size(id, session);
                bytes += size;
                let is_wanted = self.wants(id, session, is_overdue);
                if !is_wanted {
                    stored.sieve.note_miss();
                } else if stored.seen.insert(SortKey::new(id.as_str())) {
                    stored.kept_bytes += size;
                    let keeps = stored.kept_bytes <= KEPT_BYTES_MAX;
                    self.rank(id, session.last_at, keeps.then(|| Box::new(Row::of(id, session))));
                }
                is_wanted
            };
            let is_wanted = turn.machine.inspect(turn.source, id, check);
            if has_left && is_wanted.is_ok() && turn.machine.is_touched(id) {
                stored.waste.note_outdated(turn.remedies);
            }
            if is_first_page && is_wanted == Ok(Some(true)) {
                // The row is complete, whether or not the bases can be loaded now.
                _ = turn.machine.load(turn.source, id.as_str(), Reach::Bases);
            }
            let mut outcome = is_wanted.map(drop);
            if let Err(Unread::Damaged(damage)) = outcome {
                let tables = &turn.machine.residency.tables;
                let is_listed = stored.sieve.confirms(tables, turn.source, key);
                if is_listed == Ok(true)
                    && !self.is_internal(id)
                    && stored.seen.insert(SortKey::new(id.as_str()))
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
        allowance.charge(0, bytes);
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
        turn: &mut ListTurn<'_>,
    ) -> Result<Progress, Unread> {
        let is_longer = *stored.is_longer.get_or_insert_with(|| {
            stored.seen.clear();
            self.pace = Pace::default();
            self.rows.reserve_exact(self.recent.len());
            (self.list.limit as usize) < self.recent.len()
        });
        let is_overdue = turn.is_overdue;
        let bytes_end = self.bytes + LIST_SCAN_BYTES_PER_TURN;
        for _ in 0..ROWS_PER_TURN {
            let Some(((at, id), kept)) = self.recent.pop_first() else {
                return Ok(self.conclude(is_longer));
            };
            let row_of = |session: &_| self.row_of(at, &id, session, is_overdue);
            let row = match kept {
                Some(row) => Some(*row),
                None => match turn.machine.inspect(turn.source, &id, row_of) {
                    Ok(row) => row.flatten(),
                    Err(unread) => {
                        self.recent.insert((at, id), None);
                        return Err(unread);
                    }
                },
            };
            // A session that has changed between two slices can have two ranks.
            if let Some(row) = row
                && (self.slices == 0 || stored.seen.insert(SortKey::new(id.as_str())))
                && !self.add_row(row)
            {
                return Ok(Progress::PageFull);
            }
            if bytes_end <= self.bytes {
                break;
            }
        }
        Ok(Progress::Unfinished)
    }
}
