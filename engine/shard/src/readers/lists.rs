//! Lists of sessions. A list takes more than one turn if it must check many sessions.

mod pace;
mod sieve;
mod stored;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{Range, RangeInclusive};

use model::api::{List, ListOrder, Reply, SessionRow};
use model::error::{Code, Refusal};
use model::ids::{GroupId, Micros, SessionId};
use model::intent::{FEED_STATE, INTENT_SESSION};
use model::json::has_members;
use model::limits::{
    LIST_KEYED_PER_TURN, LIST_NAMES_PER_TURN, LIST_PARTS_BESIDE_WRITES, LIST_SCAN_BYTES_PER_TURN,
    LIST_SCAN_PER_TURN, LIST_TIMES_PER_TURN, LISTS_PER_SHARD, PAGE_BYTES_MAX,
};

use self::pace::Pace;
use self::stored::Stored;
use crate::effect::Ticket;
use crate::state::index::list_keys::{ListFilter, Shown};
use crate::state::machine::Machine;
use crate::state::session::Session;
use crate::state::sessions::{Candidate, Sessions};
use crate::tables::{PageSource, TableDamage, Unread};

/// Lists in progress. Each checks some sessions a turn.
#[derive(Debug, Default)]
pub(crate) struct Lists {
    scans: VecDeque<Scan>,
    /// Those that wait for pages of tables, or pause.
    waiting: Vec<Scan>,
}

#[derive(Debug)]
struct Scan {
    ticket: Ticket,
    list: List,
    /// The groups led here when it began, ascending: others' sessions are not shown.
    groups: Vec<GroupId>,
    /// Sessions that expire before this time count as expired, also without their marks.
    overdue_before: Micros,
    rows: Vec<SessionRow>,
    bytes: usize,
    /// The first ones of the sessions that were looked at: one more than the page has.
    /// One that was read from a table may have its row already.
    recent: BTreeMap<Rank, Option<Box<Row>>>,
    /// If the list searches the times of activity, the number of slots that it has yet to pass. If
    /// not, the list follows the ids, and its cursor is the last id that it has passed.
    slots_left: Option<usize>,
    /// The cursor with which the list began.
    first_cursor: Option<Box<str>>,
    /// Set once memory is searched.
    stored: Option<Stored>,
    /// The page of the last candidate whose record could not be read.
    damage: Option<TableDamage>,
    pace: Pace,
    /// In monotonic microseconds.
    paused_until: Option<u64>,
}

/// A session's place in a list. The time is zero in a list by id.
type Rank = (Reverse<Micros>, SessionId);

#[derive(Debug)]
struct Row {
    row: SessionRow,
    bytes: usize,
}

impl Row {
    fn of(id: &SessionId, session: &Session) -> Row {
        Row { row: session.row(id.as_str()), bytes: size(id, session) }
    }
}

/// The shard's writes, to which lists give way.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Writes {
    None,
    /// A long page [pauses](pace) between its reads.
    Recent,
    /// A list also checks fewer sessions in a turn.
    InFlight,
}

/// What a list may still do in this turn.
#[derive(Debug)]
struct Allowance {
    passes: usize,
    checks: usize,
    bytes: usize,
}

impl Allowance {
    /// Counts a session, with its size if the list has checked it. Returns whether the turn ends.
    fn spend(&mut self, checked: Option<usize>) -> bool {
        self.passes -= 1;
        if let Some(size) = checked {
            self.checks -= 1;
            self.bytes = self.bytes.saturating_sub(size);
        }
        self.passes == 0 || self.checks == 0 || self.bytes == 0
    }
}

/// The state of a list after a turn.
#[derive(Debug, Clone, Copy)]
enum Progress {
    Unfinished,
    /// A further session belongs to the next page.
    PageFull,
    AllPassed,
    /// More sessions match, but all of the page have gone since they were ranked.
    Vanished,
}

impl Lists {
    pub(crate) fn is_empty(&self) -> bool {
        self.scans.is_empty()
    }

    /// Lets the lists continue that have waited for pages.
    pub(crate) fn resume(&mut self) {
        self.scans.extend(self.waiting.extract_if(.., |scan| scan.paused_until.is_none()));
    }

    pub(crate) fn has_paused(&self) -> bool {
        self.waiting.iter().any(|scan| scan.paused_until.is_some())
    }

    /// Lets the lists continue whose pauses are over.
    pub(crate) fn end_pauses(&mut self, now: u64) {
        let is_over = |scan: &mut Scan| scan.paused_until.take_if(|at| *at <= now).is_some();
        self.scans.extend(self.waiting.extract_if(.., is_over));
    }

    /// Begins a list of the sessions of some groups, unless too many lists are in progress.
    pub(crate) fn open(
        &mut self,
        ticket: Ticket,
        list: List,
        groups: Vec<GroupId>,
        overdue_before: Micros,
        machine: &Machine,
    ) -> Option<Reply> {
        assert!(groups.is_sorted(), "groups are looked up by search");
        // No session would ever fill the page, so the search would read all keys of the tables.
        if groups.is_empty() {
            return Some(Reply::Sessions { rows: Vec::new(), more: false, groups: Vec::new() });
        }
        if LISTS_PER_SHARD <= self.scans.len() + self.waiting.len() {
            let refusal = Refusal::from(Code::EventStoreBackpressure);
            return Some(refusal.into());
        }
        let sessions = &machine.sessions;
        let is_by_time = matches!(list.order, ListOrder::Recent(_))
            && sessions.has_many_candidates(&ListFilter::by(&list));
        self.scans.push_back(Scan {
            ticket,
            first_cursor: list.cursor.clone(),
            stored: None,
            damage: None,
            pace: Pace::default(),
            paused_until: None,
            list,
            groups,
            overdue_before,
            rows: Vec::new(),
            bytes: 0,
            recent: BTreeMap::new(),
            slots_left: is_by_time.then(|| sessions.slots()),
        });
        None
    }

    /// Ends a list. Returns whether it was in progress.
    pub(crate) fn cancel(&mut self, ticket: Ticket) -> bool {
        let before = self.scans.len() + self.waiting.len();
        self.scans.retain(|scan| scan.ticket != ticket);
        self.waiting.retain(|scan| scan.ticket != ticket);
        self.scans.len() + self.waiting.len() < before
    }

    /// Has the lists of a group's sessions go on with both of its halves.
    pub(crate) fn divide(&mut self, parent: GroupId, child: GroupId) {
        for Scan { groups, .. } in self.scans.iter_mut().chain(&mut self.waiting) {
            if groups.binary_search(&parent).is_ok() {
                groups.insert(groups.partition_point(|group| *group < child), child);
            }
        }
    }

    /// Shows all lists the sessions that they would have found in the tables, and that have
    /// changed. A flush may move their keys to a range that a list has passed.
    pub(crate) fn rank_changed(&mut self, machine: &mut Machine) {
        let next = (0 < self.scans.len() + self.waiting.len()).then(Vec::new);
        let changed = std::mem::replace(&mut machine.residency.newly_indexed, next);
        for id in changed.into_iter().flatten() {
            let Some(slot) = machine.sessions.resident(id.as_str()) else { continue };
            let session = machine.sessions.get(slot);
            for scan in self.scans.iter_mut().chain(&mut self.waiting) {
                if scan.first_cursor.as_deref() < Some(id.as_str())
                    && scan.wants(&id, session)
                    && scan.stored.as_mut().is_none_or(|stored| stored.admits(&id))
                {
                    scan.rank(&id, session.last_at, None);
                }
            }
        }
    }

    /// Continues the list that has waited longest.
    pub(crate) fn work(
        &mut self,
        machine: &mut Machine,
        source: &mut dyn PageSource,
        writes: Writes,
    ) -> Option<(Ticket, Result<Listed, Refusal>)> {
        let mut scan = self.scans.pop_front()?;
        let progress = match scan.stored.take() {
            Some(mut stored) => {
                let progress = scan.pass_stored(&mut stored, machine, source);
                scan.stored = Some(stored);
                progress
            }
            None => Ok(scan.pass_memory(machine, writes == Writes::InFlight)),
        };
        let more = match progress {
            Ok(Progress::Unfinished) => {
                self.scans.push_back(scan);
                return None;
            }
            Ok(Progress::Vanished) => {
                let list = List { cursor: scan.first_cursor, ..scan.list };
                self.open(scan.ticket, list, scan.groups, scan.overdue_before, machine);
                return None;
            }
            Err(Unread::Pending) => {
                let (found, now) = (scan.stored.as_ref().map_or(0, Stored::found), machine.clock);
                let until = scan.pace.pause_until(found, now);
                scan.paused_until = until.filter(|at| writes != Writes::None && now < *at);
                self.waiting.push(scan);
                return None;
            }
            Err(Unread::Damaged(damage)) => return Some((scan.ticket, Err(damage.refusal()))),
            Ok(Progress::PageFull) => true,
            Ok(Progress::AllPassed) => false,
        };
        let may_name = || scan.list.passes_damage && ListFilter::has_keys_for_reach(&scan.list);
        if let Some(damage) = scan.damage
            && scan.rows.iter().any(|row| row.is_damaged)
            && !may_name()
        {
            return Some((scan.ticket, Err(damage.refusal())));
        }
        // A session may have been active since it was ranked, and the last row gives the cursor.
        scan.rows.sort_unstable_by(|one, other| scan.list.order.compare(one, other));
        Some((scan.ticket, Ok(Listed { rows: scan.rows, more, groups: scan.groups })))
    }
}

/// A page of a list, and the groups that this node led when it began.
#[derive(Debug)]
pub(crate) struct Listed {
    pub(crate) rows: Vec<SessionRow>,
    pub(crate) more: bool,
    pub(crate) groups: Vec<GroupId>,
}

impl Scan {
    fn pass_memory(&mut self, machine: &Machine, has_writes: bool) -> Progress {
        let sessions = &machine.sessions;
        let query = ListFilter::by(&self.list);
        let is_keyed = !query.wanted().is_empty();
        let passes = if is_keyed { LIST_KEYED_PER_TURN } else { LIST_NAMES_PER_TURN };
        let parts = if has_writes { LIST_PARTS_BESIDE_WRITES } else { 1 };
        let allowance = Allowance {
            passes: passes / parts,
            checks: LIST_SCAN_PER_TURN / parts,
            bytes: LIST_SCAN_BYTES_PER_TURN / parts,
        };
        let progress = match self.slots_left {
            Some(left) => {
                let slots = left.saturating_sub(LIST_TIMES_PER_TURN / parts)..left;
                self.pass_times(sessions, &query, slots, allowance)
            }
            None => self.pass_ids(sessions, &query, allowance),
        };
        if !matches!(progress, Progress::AllPassed) {
            return progress;
        }
        if machine.residency.tables.files.is_empty() {
            return self.take_recent(sessions);
        }
        self.stored = Some(self.begin_stored(machine, &query));
        Progress::Unfinished
    }

    fn pass_ids(
        &mut self,
        sessions: &Sessions,
        query: &ListFilter,
        mut allowance: Allowance,
    ) -> Progress {
        let cursor = self.list.cursor.take();
        for Candidate { id, slot, may_be } in sessions.candidates(query, cursor.as_deref()) {
            let session = may_be.then(|| sessions.get(slot));
            if let Some(session) = session.filter(|session| self.wants(id, session)) {
                self.rank(id, session.last_at, None);
                let is_beyond = self.last_rank().is_some_and(|(_, last)| last <= id);
                if is_beyond && matches!(self.list.order, ListOrder::ById) {
                    return Progress::AllPassed;
                }
            }
            if allowance.spend(session.map(|session| size(id, session))) {
                self.list.cursor = Some(id.as_str().into());
                return Progress::Unfinished;
            }
        }
        Progress::AllPassed
    }

    /// Passes slots in descending order. Later slots mostly hold newer sessions, so the page soon
    /// fills, and its oldest time then rules out nearly all other sessions.
    fn pass_times(
        &mut self,
        sessions: &Sessions,
        query: &ListFilter,
        mut slots: Range<usize>,
        mut allowance: Allowance,
    ) -> Progress {
        let mut left = slots.start;
        while let Some(candidate) = sessions.last_active_within(query, slots.clone(), self.times())
        {
            let Candidate { id, slot, may_be } = candidate;
            let session = may_be.then(|| sessions.get(slot));
            if let Some(session) = session.filter(|session| self.wants(id, session)) {
                self.rank(id, session.last_at, None);
            }
            slots.end = slot.index();
            if allowance.spend(session.map(|session| size(id, session))) {
                left = slots.end;
                break;
            }
        }
        self.slots_left = Some(left);
        if left == 0 { Progress::AllPassed } else { Progress::Unfinished }
    }

    /// The times of activity with which a further session can still get on the page.
    fn times(&self) -> RangeInclusive<Micros> {
        let earliest = self.last_rank().map_or(Micros(0), |(Reverse(at), _)| *at);
        match &self.list.order {
            ListOrder::Recent(Some(place)) => earliest..=place.active_at,
            ListOrder::Recent(None) | ListOrder::ById => earliest..=Micros(u64::MAX),
        }
    }

    /// The rank from which on no further session gets on the page, once that is full.
    fn last_rank(&self) -> Option<&Rank> {
        let is_full = (self.list.limit as usize) < self.recent.len();
        self.recent.keys().next_back().filter(|_| is_full)
    }

    /// Keeps a session if it is among the first ones of the list.
    fn rank(&mut self, id: &SessionId, last_at: Micros, row: Option<Box<Row>>) {
        if !self.is_after_place(id, last_at) {
            return;
        }
        let at = if matches!(self.list.order, ListOrder::ById) { Micros(0) } else { last_at };
        self.recent.insert((Reverse(at), id.clone()), row);
        if self.list.limit as usize + 1 < self.recent.len() {
            self.recent.pop_last();
        }
    }

    /// Whether a session follows the cursor of a list by activity.
    fn is_after_place(&self, id: &SessionId, last_at: Micros) -> bool {
        match &self.list.order {
            ListOrder::Recent(Some(place)) => place.is_before(last_at, id.as_str()),
            ListOrder::Recent(None) | ListOrder::ById => true,
        }
    }

    fn is_internal(&self, id: &SessionId) -> bool {
        id.as_str() == INTENT_SESSION
            || (self.list.metadata.is_empty() && id.as_str().starts_with(FEED_STATE))
    }

    fn wants(&self, id: &SessionId, session: &Session) -> bool {
        // A key proves nothing: it is a hash, and a table keeps it until the next flush.
        Shown::of(session).is_in(self.list.visibility)
            && session.expires_at().is_none_or(|at| self.overdue_before <= at)
            && !self.is_internal(id)
            && self.groups.binary_search(&session.group).is_ok()
            && self.list.tenant.as_deref().is_none_or(|tenant| session.is_of(tenant))
            && self.list.creators.as_ref().is_none_or(|creators| session.is_made_by(creators))
            && self.list.forked_from.as_ref().is_none_or(|origin| {
                session.forked_from().is_some_and(|from| from.session == *origin)
            })
            && self.list.descendants_of.as_ref().is_none_or(|ancestor| {
                let fork = session.stream_settings().and_then(|stream| stream.fork.as_ref());
                fork.is_some_and(|fork| fork.ancestors.contains(ancestor))
            })
            && has_members(session.metadata(), &self.list.metadata)
    }

    /// Makes rows of the sessions that the list has found.
    fn take_recent(&mut self, sessions: &Sessions) -> Progress {
        let limit = self.list.limit as usize;
        let is_longer = limit < self.recent.len();
        // A session that has changed meanwhile can have two ranks.
        let mut taken = BTreeSet::new();
        for (at, id) in std::mem::take(&mut self.recent).into_keys().take(limit) {
            // It may have been deleted since the list looked at it.
            let session = sessions.find(id.as_str()).map(|slot| sessions.get(slot));
            if let Some(row) = session.and_then(|session| self.row_of(at, &id, session))
                && taken.insert(id)
                && !self.add_row(row)
            {
                return Progress::PageFull;
            }
        }
        self.conclude(is_longer)
    }

    /// The outcome once all rows are made. `is_longer` is set if more sessions were ranked.
    fn conclude(&self, is_longer: bool) -> Progress {
        match (is_longer, self.rows.is_empty()) {
            (false, _) => Progress::AllPassed,
            (true, false) => Progress::PageFull,
            (true, true) => Progress::Vanished,
        }
    }

    /// The row of an id that was ranked with this time. An import may have given the id to an older
    /// session since. That belongs to a later page: as the cursor, it would skip those before it.
    fn row_of(&self, at: Reverse<Micros>, id: &SessionId, session: &Session) -> Option<Row> {
        let is_on_page = at.0 <= session.last_at && self.is_after_place(id, session.last_at);
        (is_on_page && self.wants(id, session)).then(|| Row::of(id, session))
    }

    /// Adds a row, or returns `false` if it belongs to the next page. A page has at least one.
    fn add_row(&mut self, Row { row, bytes }: Row) -> bool {
        let bytes = self.bytes + bytes;
        let is_full = self.rows.len() == self.list.limit as usize
            || (!self.rows.is_empty() && PAGE_BYTES_MAX < bytes);
        if !is_full {
            self.bytes = bytes;
            self.rows.push(row);
        }
        !is_full
    }
}

/// About the bytes of a session's row.
fn size(id: &SessionId, session: &Session) -> usize {
    id.as_str().len() + session.text_bytes()
}
