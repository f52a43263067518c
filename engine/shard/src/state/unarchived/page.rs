//! Builds a page for the archiver, some rows in each turn. A full page would delay appends by tens
//! of milliseconds.
//!
//! A row shows its session as of its own turn. A later change follows on a later page, like one
//! that happens while the archiver writes the row.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use model::api::{Unarchived, UnarchivedPage};
use model::archived::whole_objects;
use model::ids::{GroupId, SessionId};

use super::{Archiving, RowProgress, unarchived_row};
use crate::state::context::Context;
use crate::state::machine::Machine;
use crate::state::sessions::Slot;

/// Rows without new events get this share of a page, as a divisor.
const SHARE_OF_ROWS: usize = 4;
/// Bytes of rows, records and contexts in one page; the last one may exceed it.
const BYTES_PER_LOOK: u64 = 4 * 1024 * 1024;
/// Sessions that one request skips, since their ids are still being erased or they are on the page
/// already.
const PASSED_PER_LOOK: usize = 16 * 1024;
/// Visits of skipped sessions that cost as much as one row, and as one record of a slice.
const VISITS_PER_ROW: usize = 16;
const VISITS_PER_RECORD: usize = 32;

/// An incomplete page.
#[derive(Debug)]
pub(crate) struct PageDraft {
    pub(crate) page: UnarchivedPage,
    /// Sessions move between the lists and between slots, and must not appear twice.
    ids: BTreeSet<SessionId>,
    bytes: u64,
    /// Waiting sessions that are on disk or must be skipped; `None` if a limit has cut the page.
    omitted: Option<u64>,
    /// What remains for the sessions with events, and then for the others.
    quotas: [Quota; 2],
}

#[derive(Debug)]
struct Quota {
    visits: usize,
    /// One lap of the list ends here, after the cursor has wrapped around once.
    start: Option<(GroupId, Slot)>,
    wraps: u32,
    /// The length of the page at which the list has had its share.
    rows_max: usize,
}

impl Machine {
    /// Begins a page of the sessions that are not completely archived. `led` is ascending. The
    /// first scan must be complete, or wait for memory.
    pub(crate) fn begin_page(&mut self, request: Unarchived, led: &[GroupId]) -> PageDraft {
        let archiving = self.archiving.as_mut().filter(|known| known.archive == request.archive);
        let archiving = archiving.expect("the first scan has begun");
        // A request with a limit of 0 only asks for the counts.
        if 0 < request.limit {
            archiving.looks += 1;
            archiving.forget_written(|group| led.binary_search(&group).is_ok(), self.clock);
        }
        let (mut page, mut with_events, mut with_rows) = (UnarchivedPage::default(), 0, 0);
        for (sessions, events) in led.iter().filter_map(|group| archiving.on_disk.get(group)) {
            (page.sessions, page.events) = (page.sessions + sessions, page.events + events);
        }
        // The backlog must not look empty while the tables have more.
        page.sessions = page.sessions.max(archiving.first_look.is_some().into());
        let omitted = Some(page.sessions);
        for backlog in led.iter().filter_map(|group| archiving.backlogs.get(group)) {
            page.sessions += backlog.sessions_count;
            page.events += backlog.events_count;
            with_events += backlog.events.len();
            with_rows += backlog.rows.len();
        }
        let limit = request.limit as usize;
        page.rows.reserve_exact(limit.min(with_events + with_rows));
        let for_events = limit - (limit / SHARE_OF_ROWS).min(with_rows);
        let quota = |start, rows_max| Quota { visits: PASSED_PER_LOOK, start, wraps: 0, rows_max };
        let quotas = [quota(archiving.last[0], for_events), quota(archiving.last[1], limit)];
        PageDraft { page, ids: BTreeSet::new(), bytes: 0, omitted, quotas }
    }

    /// Adds a slice of rows, of the groups that are `led` now. Returns whether it was the last.
    pub(crate) fn fill_page(
        &mut self,
        draft: &mut PageDraft,
        led: &[GroupId],
        records: usize,
    ) -> bool {
        let mut budget = records * VISITS_PER_RECORD;
        for list in 0..draft.quotas.len() {
            for slot in self.select_rows(draft, list, led, &mut budget) {
                let archiving = self.archiving.as_mut().expect("the page has begun");
                let (session, archive) = (self.sessions.get(slot), archiving.archive);
                let backlog = archiving.backlog(session.group);
                let row_changed = backlog.rows.contains_key(&slot);
                let row = unarchived_row(&self.sessions, slot, archive, row_changed);
                // No mark will confirm this row if another archive holds its events and its mark.
                let is_last = session.last_seq <= whole_objects(row.elsewhere)
                    && backlog.events.contains_key(&slot);
                if row_changed {
                    backlog.set_row(slot, (!is_last).then_some(RowProgress::Given));
                }
                draft.page.rows.push(row);
            }
            if 0 < draft.quotas[list].visits {
                return false;
            }
        }
        // The archiver requests another page if the count says that this one lacks sessions.
        if let Some(omitted) = draft.omitted {
            draft.page.sessions = omitted + draft.page.rows.len() as u64;
        }
        true
    }

    /// The next sessions of one list. Its quota keeps visits only if the `budget` ends first.
    fn select_rows(
        &mut self,
        draft: &mut PageDraft,
        list: usize,
        led: &[GroupId],
        budget: &mut usize,
    ) -> Vec<Slot> {
        let Archiving { archive, backlogs, last, .. } =
            self.archiving.as_mut().expect("the page has begun");
        let (backlogs, quota, last) = (&*backlogs, &mut draft.quotas[list], &mut last[list]);
        let waiting: &mut dyn Iterator<Item = (GroupId, Slot)> = match list {
            0 => &mut after(led, *last, |group| Some(&backlogs.get(&group)?.events)),
            _ => &mut after(led, *last, |group| Some(&backlogs.get(&group)?.rows)),
        };
        let mut selected = Vec::new();
        for (group, slot) in waiting.take(quota.visits) {
            let wraps = quota.wraps + u32::from(Some((group, slot)) <= *last);
            if (1, quota.start) < (wraps, Some((group, slot))) {
                break;
            }
            if quota.rows_max <= draft.ids.len() || quota.visits == 1 {
                draft.omitted = None;
                break;
            }
            if *budget == 0 {
                return selected;
            }
            (*last, quota.wraps) = (Some((group, slot)), wraps);
            (quota.visits, *budget) = (quota.visits - 1, *budget - 1);
            if 0 < list && backlogs[&group].events.contains_key(&slot) {
                continue;
            }
            let (id, session) = (self.sessions.id(slot), self.sessions.get(slot));
            // The archive must be empty of an earlier session before it gets one of the same id.
            // A new object with redacted events would hide the text that a keeper has yet to copy.
            if self.deletions.occupies(group, id, *archive) || session.holds_text() {
                draft.omitted = draft.omitted.map(|omitted| omitted + 1);
            } else if draft.ids.insert(id.clone()) {
                let context = session.context().map_or(0, Context::bytes);
                draft.bytes += session.text_bytes() as u64 + session.state_bytes() as u64 + context;
                *budget = budget.saturating_sub(VISITS_PER_ROW);
                selected.push(slot);
            }
            if BYTES_PER_LOOK <= draft.bytes {
                draft.omitted = None;
                break;
            }
        }
        quota.visits = 0;
        selected
    }
}

/// Each waiting session of some groups once, beginning after `last`. The groups are sorted.
fn after<'a, T: 'a>(
    groups: &[GroupId],
    last: Option<(GroupId, Slot)>,
    waiting: impl Fn(GroupId) -> Option<&'a BTreeMap<Slot, T>>,
) -> impl Iterator<Item = (GroupId, Slot)> {
    use Bound::{Excluded, Included, Unbounded};
    let begin = last.map_or(0, |(last, _)| groups.partition_point(|group| *group < last));
    let cut = last.filter(|(last, _)| groups.get(begin) == Some(last));
    let others = groups[begin + usize::from(cut.is_some())..].iter().chain(&groups[..begin]);
    let ranges = (cut.map(|(group, slot)| (group, (Excluded(slot), Unbounded))).into_iter())
        .chain(others.map(|group| (*group, (Unbounded, Unbounded))))
        .chain(cut.map(|(group, slot)| (group, (Unbounded, Included(slot)))));
    let ranges =
        ranges.filter_map(move |(group, range)| Some((group, waiting(group)?.range(range))));
    ranges.flat_map(|(group, slots)| slots.map(move |it| (group, *it.0)))
}
