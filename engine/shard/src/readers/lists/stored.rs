//! The part of a list that searches the tables. It follows the search of memory: a session that has
//! left memory meanwhile is in the tables by then. Each candidate is loaded and checked.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use model::api::ListOrder;
use model::ids::SessionId;

use super::{Progress, Scan};
use crate::state::index::list_keys::{Key, ListFilter};
use crate::state::machine::Machine;
use crate::state::residency::loading::Reach;
use crate::tables::keys::{self, KeyRange};
use crate::tables::{PageSource, Unread};

/// Candidates or rows that one turn takes.
const SESSIONS_PER_TURN: usize = 32;

#[derive(Debug)]
pub(super) struct Stored {
    /// The keys that are left, in one range for each key of the list.
    ranges: Vec<(Key, KeyRange)>,
    /// The ids that were ranked, or are on the page.
    seen: BTreeSet<SessionId>,
    /// Whether more sessions match than the page has; `None` until the rows are made.
    is_longer: Option<bool>,
}

impl Scan {
    /// Chooses the list's rarest condition, once memory is searched.
    pub(super) fn begin_stored(&self, machine: &Machine, query: &ListFilter) -> Stored {
        let tables = &machine.residency.tables;
        let pages = |lists: &Vec<Key>| -> usize {
            lists.iter().map(|list| tables.pages_in(&KeyRange::under(keys::by_id(*list, "")))).sum()
        };
        let lists = query.choices().into_iter().min_by_key(pages).expect("every list has one");
        Stored {
            ranges: lists.into_iter().map(|list| (list, self.range_of(list))).collect(),
            seen: self.recent.iter().map(|(_, id, _)| id.clone()).collect(),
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
                let start = place.as_ref().map(|place| keys::recent(list, place.active_at, ""));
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
        let wanted = self.list.limit as usize + 1;
        // A later session cannot get on a full page.
        if let Some((Reverse(at), id, _)) =
            self.recent.last().filter(|_| wanted <= self.recent.len())
        {
            let last = match self.list.order {
                ListOrder::ById => keys::by_id(*list, id.as_str()),
                ListOrder::Recent(_) => keys::recent(*list, *at, id.as_str()),
            };
            range.end = last.min(range.end.clone());
        }
        if range.end <= range.start {
            stored.ranges.pop();
            return Ok(Progress::Unfinished);
        }
        let part = machine.residency.tables.keys(source, range, 4 * SESSIONS_PER_TURN)?;
        let is_new = |(_, id): &(_, SessionId)| {
            let group = machine.divisions.home(id.as_str());
            self.groups.binary_search(&group).is_ok() && !stored.seen.contains(id)
        };
        let mut found = part.items.iter().map(|key| (key, keys::id_of(key))).filter(is_new);
        let ids: Vec<_> = found.by_ref().take(wanted.min(SESSIONS_PER_TURN)).collect();
        let next = found.next().map(|(key, _)| key.clone()).or_else(|| part.next.clone());
        machine.load_all(source, ids.iter().map(|(_, id)| id.as_str()), Reach::Bases)?;
        range.start = next.unwrap_or_else(|| range.end.clone());
        for (_, id) in ids {
            let Some(slot) = machine.sessions.find(id.as_str()) else { continue };
            let session = machine.sessions.get(slot);
            if self.wants(&id, session) {
                self.rank(&id, slot, session);
                stored.seen.insert(id);
            }
        }
        Ok(Progress::Unfinished)
    }

    /// Makes some rows of the ranked sessions. They may have left memory or changed since.
    fn take_stored(
        &mut self,
        stored: &mut Stored,
        machine: &mut Machine,
        source: &mut dyn PageSource,
    ) -> Result<Progress, Unread> {
        let is_longer = *stored.is_longer.get_or_insert_with(|| {
            stored.seen.clear();
            (self.list.limit as usize) < self.recent.len()
        });
        let next = self.recent.iter().take(4 * SESSIONS_PER_TURN).map(|(_, id, _)| id.clone());
        let next: Vec<SessionId> = next.collect();
        if next.is_empty() {
            return Ok(self.conclude(is_longer));
        }
        machine.load_all(source, next.iter().map(SessionId::as_str), Reach::Bases)?;
        for id in next {
            self.recent.pop_first();
            let session = machine.sessions.find(id.as_str()).map(|it| machine.sessions.get(it));
            let Some(session) = session.filter(|session| self.wants(&id, session)) else {
                continue;
            };
            if stored.seen.insert(id.clone()) && !self.add_row(&id, session) {
                return Ok(Progress::PageFull);
            }
        }
        Ok(Progress::Unfinished)
    }
}
