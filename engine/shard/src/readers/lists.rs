//! Lists of sessions. A short list is complete in the turn in which it arrives. A list that must
//! check many sessions continues in *slices*, which give way to writes and to shorter lists.

mod pace;
mod sieve;
mod stored;
pub(crate) mod summary;
pub(crate) mod waste;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use model::api::{List, ListOrder, Reply, SessionRow, Visibility};
use model::doubling::RangeSet;
use model::error::{Code, Refusal};
use model::ids::{GroupId, Instant, Micros, SessionId};
use model::intent::{FEED_STATE, INTENT_SESSION};
use model::json::has_members;
use model::limits::shares::Bound;
use model::limits::{
    LIST_KEYED_PER_TURN, LIST_NAMES_PER_TURN, LIST_PARTS_BESIDE_WRITES, LIST_SCAN_BYTES_PER_TURN,
    LIST_SCAN_PER_TURN, LIST_TIMES_PER_TURN, LISTS_BEGUN_PER_TURN, LISTS_PER_SHARD, PAGE_BYTES_MAX,
    RESPONSE_BYTES_SMALL,
};
use model::request::ReplyMemory;

use self::pace::Pace;
use self::stored::Stored;
use self::waste::Remedies;
use crate::base::slot_set::SlotSet;
use crate::effect::Ticket;
use crate::state::index::list_keys::{ListFilter, Shown};
use crate::state::machine::Machine;
use crate::state::session::Session;
use crate::state::sessions::Candidate;
use crate::tables::{PageSource, TableDamage, Unread};

/// Lists in progress.
#[derive(Debug, Default)]
pub(crate) struct Lists {
    /// Those that have not begun.
    arrived: VecDeque<(Ticket, List)>,
    scans: VecDeque<Scan>,
    /// Those that wait for pages of tables, or pause.
    waiting: Vec<Scan>,
    /// Slices alternate between the scan that has had the fewest, and the one that has waited
    /// longest. Neither short nor long lists can then starve the others.
    prefers_short: bool,
}

/// The groups whose sessions a shard lists.
#[derive(Debug, Clone, Default)]
pub(crate) struct ListedGroups {
    ids: SlotSet,
    pub(crate) ranges: RangeSet,
}

impl ListedGroups {
    pub(crate) fn new(ranges: RangeSet) -> ListedGroups {
        let mut ids = SlotSet::default();
        ranges.iter().for_each(|range| ids.put(range.group.0 as usize, true));
        ListedGroups { ids, ranges }
    }

    fn has(&self, group: GroupId) -> bool {
        self.ids.contains(group.0 as usize)
    }
}

/// Whether a group's sessions with this expiry count as expired, also without their marks.
type IsOverdue<'a> = &'a dyn Fn(GroupId, Micros) -> bool;

/// What lists use of the shard in one turn.
pub(crate) struct ListTurn<'a> {
    pub(crate) machine: &'a mut Machine,
    pub(crate) source: &'a mut dyn PageSource,
    pub(crate) groups: &'a Arc<ListedGroups>,
    pub(crate) is_overdue: IsOverdue<'a>,
    pub(crate) writes: Writes,
    pub(crate) replies: &'a mut Vec<(Ticket, Reply)>,
    pub(crate) remedies: &'a mut Remedies,
}

#[derive(Debug)]
struct Scan {
    ticket: Ticket,
    list: List,
    /// The groups led here when it began: others' sessions are not shown.
    groups: Arc<ListedGroups>,
    /// The slices that it has had before the present one.
    slices: u64,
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
    paused_until: Option<Instant>,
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
    /// A list also checks fewer sessions in each slice after its first.
    InFlight,
}

/// What a list may still do in this slice.
#[derive(Debug)]
struct Allowance {
    passes: usize,
    checks: usize,
    bytes: usize,
}

impl Allowance {
    /// Counts a session, with its size if the list has checked it. Returns whether the slice ends.
    fn spend(&mut self, checked: Option<usize>) -> bool {
        self.passes -= 1;
        if let Some(size) = checked {
            self.charge(1, size);
        }
        self.is_spent()
    }

    fn charge(&mut self, checks: usize, bytes: usize) {
        self.checks = self.checks.saturating_sub(checks);
        self.bytes = self.bytes.saturating_sub(bytes);
    }

    fn is_spent(&self) -> bool {
        self.passes == 0 || self.checks == 0 || self.bytes == 0
    }
}

/// The state of a list after a slice.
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
    /// Whether no list can continue now.
    pub(crate) fn is_empty(&self) -> bool {
        self.scans.is_empty() && self.arrived.is_empty()
    }

    pub(crate) fn in_progress(&self) -> usize {
        self.arrived.len() + self.scans.len() + self.waiting.len()
    }

    /// Lets the lists continue that have waited for pages.
    pub(crate) fn resume(&mut self) {
        self.scans.extend(self.waiting.extract_if(.., |scan| scan.paused_until.is_none()));
    }

    pub(crate) fn has_paused(&self) -> bool {
        self.waiting.iter().any(|scan| scan.paused_until.is_some())
    }

    /// Lets the lists continue whose pauses are over.
    fn end_pauses(&mut self, now: Instant) {
        let is_over = |scan: &mut Scan| scan.paused_until.take_if(|at| *at <= now).is_some();
        self.scans.extend(self.waiting.extract_if(.., is_over));
    }

    /// Accepts a list. Returns a refusal if too many are in progress.
    pub(crate) fn open(&mut self, ticket: Ticket, list: List) -> Option<Reply> {
        if LISTS_PER_SHARD <= self.in_progress() {
            return Some(Refusal::from(Code::EventStoreBackpressure).into());
        }
        self.arrived.push_back((ticket, list));
        None
    }

    /// Ends a list. Returns whether it was in progress.
    pub(crate) fn cancel(&mut self, ticket: Ticket) -> bool {
        let before = self.in_progress();
        self.arrived.retain(|(other, _)| *other != ticket);
        self.scans.retain(|scan| scan.ticket != ticket);
        self.waiting.retain(|scan| scan.ticket != ticket);
        self.in_progress() < before
    }

    /// Has the lists of a group's sessions go on with both of its halves.
    pub(crate) fn split(&mut self, parent: GroupId, child: GroupId) {
        for Scan { groups, .. } in self.scans.iter_mut().chain(&mut self.waiting) {
            if groups.has(parent) {
                Arc::make_mut(groups).ids.put(child.0 as usize, true);
            }
        }
    }

    /// Shows all lists the sessions that they would have found in the tables, and that have
    /// changed. A flush may move their keys to a range that a list has passed.
    fn rank_changed(&mut self, machine: &mut Machine, is_overdue: IsOverdue<'_>) {
        let changed = machine.residency.newly_indexed.replace(Vec::new());
        for id in changed.into_iter().flatten() {
            let Some(slot) = machine.sessions.resident(id.as_str()) else { continue };
            let session = machine.sessions.get(slot);
            for scan in self.scans.iter_mut().chain(&mut self.waiting) {
                if scan.first_cursor.as_deref() < Some(id.as_str())
                    && scan.wants(&id, session, is_overdue)
                    && scan.stored.as_mut().is_none_or(|stored| stored.admits(&id))
                {
                    scan.rank(&id, session.last_at, None);
                }
            }
        }
    }

    /// Continues one list, and begins a few new ones.
    pub(crate) fn work(&mut self, mut turn: ListTurn<'_>) {
        self.end_pauses(turn.machine.clock);
        self.rank_changed(turn.machine, turn.is_overdue);
        if let Some(scan) = self.next_scan() {
            self.run_slice(scan, &mut turn);
        }
        for _ in 0..LISTS_BEGUN_PER_TURN {
            let Some((ticket, list)) = self.arrived.pop_front() else { return };
            if !self.run_slice(Scan::new(ticket, list, &turn), &mut turn) {
                return;
            }
        }
    }

    fn next_scan(&mut self) -> Option<Scan> {
        self.prefers_short = !self.prefers_short;
        if !self.prefers_short {
            return self.scans.pop_front();
        }
        let (place, _) = self.scans.iter().enumerate().min_by_key(|(_, scan)| scan.slices)?;
        self.scans.remove(place)
    }

    /// Returns whether the list has ended.
    fn run_slice(&mut self, mut scan: Scan, turn: &mut ListTurn<'_>) -> bool {
        let ticket = scan.ticket;
        let progress = scan.advance(turn);
        scan.slices += 1;
        let reply = match progress {
            Ok(Progress::Unfinished) | Err(Unread::Pending) if self.takes_too_much(&scan) => {
                ReplyMemory::refusal().into()
            }
            Ok(Progress::Unfinished) => {
                self.scans.push_back(scan);
                return false;
            }
            Ok(Progress::Vanished) => {
                self.arrived.push_back((ticket, List { cursor: scan.first_cursor, ..scan.list }));
                return false;
            }
            Err(Unread::Pending) => {
                let now = turn.machine.clock;
                let found = scan.stored.as_ref().map_or(0, Stored::found);
                let until = scan.pace.pause_until(found, now);
                scan.paused_until = until.filter(|at| turn.writes != Writes::None && now < *at);
                self.waiting.push(scan);
                return false;
            }
            Err(Unread::Damaged(damage)) => damage.refusal().into(),
            Ok(Progress::PageFull) => scan.into_page(true, turn),
            Ok(Progress::AllPassed) => scan.into_page(false, turn),
        };
        turn.replies.push((ticket, reply));
        true
    }

    /// Whether the unfinished lists hold too many bytes, and this one more than their average.
    fn takes_too_much(&self, scan: &Scan) -> bool {
        if scan.bytes <= RESPONSE_BYTES_SMALL {
            return false;
        }
        let others = || self.scans.iter().chain(&self.waiting);
        let bytes = scan.bytes + others().map(|other| other.bytes).sum::<usize>();
        bytes as u64 > Bound::RESPONSES.common && scan.bytes * (others().count() + 1) >= bytes
    }
}

impl Scan {
    fn new(ticket: Ticket, list: List, turn: &ListTurn<'_>) -> Scan {
        Scan {
            ticket,
            first_cursor: list.cursor.clone(),
            stored: None,
            damage: None,
            pace: Pace::default(),
            paused_until: None,
            list,
            groups: Arc::clone(turn.groups),
            slices: 0,
            rows: Vec::new(),
            bytes: 0,
            recent: BTreeMap::new(),
            slots_left: None,
        }
    }

    /// The response. It covers the groups that this node led at the beginning, and leads now.
    fn into_page(mut self, more: bool, turn: &ListTurn<'_>) -> Reply {
        let may_name = || self.list.passes_damage && ListFilter::has_keys_for_reach(&self.list);
        if let Some(damage) = self.damage
            && self.rows.iter().any(|row| row.is_damaged)
            && !may_name()
        {
            return damage.refusal().into();
        }
        // A session may have been active since it was ranked, and the last row gives the cursor.
        self.rows.sort_unstable_by(|one, other| self.list.order.compare(one, other));
        let mut groups = turn.groups.ranges.clone();
        if !Arc::ptr_eq(&self.groups, turn.groups) {
            let placement = turn.machine.splits.placement;
            groups = turn.groups.ranges.iter().filter(|it| self.groups.has(it.group)).collect();
            self.rows
                .retain(|row| groups.contains(placement, placement.hash_slot(row.id.as_str())));
        }
        Reply::Sessions { rows: self.rows, more, groups }
    }

    /// Searches memory and then the tables, as far as one slice allows.
    fn advance(&mut self, turn: &mut ListTurn<'_>) -> Result<Progress, Unread> {
        // No session would ever fill the page, so the search would read all keys of the tables.
        if self.groups.ranges.is_empty() {
            return Ok(Progress::AllPassed);
        }
        let gives_way = 0 < self.slices && turn.writes == Writes::InFlight;
        let parts = if gives_way { LIST_PARTS_BESIDE_WRITES } else { 1 };
        let mut allowance = Allowance {
            passes: LIST_NAMES_PER_TURN / parts,
            checks: LIST_SCAN_PER_TURN / parts,
            bytes: LIST_SCAN_BYTES_PER_TURN / parts,
        };
        let mut stored = if let Some(stored) = self.stored.take() {
            stored
        } else {
            let query = ListFilter::by(&self.list);
            let progress = self.pass_memory(turn, &query, parts, &mut allowance);
            if !matches!(progress, Progress::AllPassed) {
                return Ok(progress);
            }
            if turn.machine.residency.tables.files.is_empty() {
                return Ok(self.take_recent(turn));
            }
            self.begin_stored(turn.machine, &query)
        };
        let progress = self.pass_stored(&mut stored, turn, &mut allowance);
        self.stored = Some(stored);
        progress
    }

    fn pass_memory(
        &mut self,
        turn: &ListTurn<'_>,
        query: &ListFilter,
        parts: usize,
        allowance: &mut Allowance,
    ) -> Progress {
        let sessions = &turn.machine.sessions;
        if self.slices == 0
            && matches!(self.list.order, ListOrder::Recent(_))
            && sessions.has_many_candidates(query)
        {
            self.slots_left = Some(sessions.slots());
        }
        if !query.wanted().is_empty() {
            allowance.passes = LIST_KEYED_PER_TURN / parts;
        }
        match self.slots_left {
            Some(left) => {
                let slots = left.saturating_sub(LIST_TIMES_PER_TURN / parts)..left;
                self.pass_times(turn, query, slots, allowance)
            }
            None => self.pass_ids(turn, query, allowance),
        }
    }

    fn pass_ids(
        &mut self,
        turn: &ListTurn<'_>,
        query: &ListFilter,
        allowance: &mut Allowance,
    ) -> Progress {
        let sessions = &turn.machine.sessions;
        let cursor = self.list.cursor.take();
        for Candidate { id, slot, may_be } in sessions.candidates(query, cursor.as_deref()) {
            let session = may_be.then(|| sessions.get(slot));
            if let Some(session) = session.filter(|it| self.wants(id, it, turn.is_overdue)) {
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
        turn: &ListTurn<'_>,
        query: &ListFilter,
        mut slots: Range<usize>,
        allowance: &mut Allowance,
    ) -> Progress {
        let sessions = &turn.machine.sessions;
        let mut left = slots.start;
        while let Some(candidate) = sessions.last_active_within(query, slots.clone(), self.times())
        {
            let Candidate { id, slot, may_be } = candidate;
            let session = may_be.then(|| sessions.get(slot));
            if let Some(session) = session.filter(|it| self.wants(id, it, turn.is_overdue)) {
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
        if self.last_rank().is_some_and(|last| (last.0, &last.1) < (Reverse(at), id)) {
            return;
        }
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

    fn wants(&self, id: &SessionId, session: &Session, is_overdue: IsOverdue<'_>) -> bool {
        // A key proves nothing: it is a hash, and a table keeps it until the next flush.
        Shown::of(session).is_in(self.list.visibility)
            && !self.is_internal(id)
            && self.groups.has(session.group)
            && (self.list.visibility == Visibility::WithExpired
                || session.expires_at().is_none_or(|at| !is_overdue(session.group, at)))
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
    fn take_recent(&mut self, turn: &ListTurn<'_>) -> Progress {
        let sessions = &turn.machine.sessions;
        let limit = self.list.limit as usize;
        let is_longer = limit < self.recent.len();
        self.rows.reserve_exact(limit.min(self.recent.len()));
        // A session that has changed between two slices can have two ranks.
        let mut taken = BTreeSet::new();
        for (at, id) in std::mem::take(&mut self.recent).into_keys().take(limit) {
            // It may have been deleted since the list looked at it.
            let session = sessions.find(id.as_str()).map(|slot| sessions.get(slot));
            if let Some(row) = session.and_then(|it| self.row_of(at, &id, it, turn.is_overdue))
                && (self.slices == 0 || taken.insert(id))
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
    fn row_of(
        &self,
        at: Reverse<Micros>,
        id: &SessionId,
        session: &Session,
        is_overdue: IsOverdue<'_>,
    ) -> Option<Row> {
        let is_on_page = at.0 <= session.last_at && self.is_after_place(id, session.last_at);
        (is_on_page && self.wants(id, session, is_overdue)).then(|| Row::of(id, session))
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
