//! Requests that take more than one turn: a page of events that are partly on disk, or a page of
//! sessions where few match.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use model::api::{Event, EventsPage, List, ListOrder, Reply, SessionRow, Visibility};
use model::doubling::HashRange;
use model::error::{Code, Refusal};
use model::ids::{GroupId, Micros, Seq, SessionId};
use model::intent::{FEED_STATE, INTENT_SESSION};
use model::json::has_members;
use model::limits::{
    LIST_KEYED_PER_TURN, LIST_NAMES_PER_TURN, LIST_PARTS_BESIDE_WRITES, LIST_SCAN_BYTES_PER_TURN,
    LIST_SCAN_PER_TURN, LISTS_PER_SHARD, PAGE_BYTES_MAX, PAGES_PER_SHARD,
};
use model::packed::Block;

use crate::effect::Ticket;
use crate::files::block_reads::{Purpose, Reads};
use crate::files::chunk::Damage;
use crate::state::index::list_keys::ListFilter;
use crate::state::machine::Machine;
use crate::state::session::Session;
use crate::state::sessions::{Candidate, Sessions, Slot};

#[derive(Debug, Default)]
pub(crate) struct Pages {
    pages: BTreeMap<Ticket, Page>,
}

#[derive(Debug)]
struct Page {
    session: SessionId,
    slot: Slot,
    /// See [`Session::born`].
    born: u64,
    /// The same of the session whose block is being read.
    source_born: u64,
    cursor: Seq,
    limit: usize,
    bytes: usize,
    events: Vec<Event>,
}

impl Pages {
    /// Begins a page. Returns its reply at once when memory holds all of it.
    pub(crate) fn open(
        &mut self,
        ticket: Ticket,
        ask: EventsPage,
        machine: &Machine,
        reads: &mut Reads,
    ) -> Option<Reply> {
        if PAGES_PER_SHARD <= self.pages.len() {
            return Some(Reply::from(Refusal::from(Code::EventStoreBackpressure)));
        }
        let slot = machine.sessions.find(ask.session.as_str()).expect("the caller has found it");
        let page = Page {
            session: ask.session,
            slot,
            born: machine.sessions.get(slot).born,
            source_born: 0,
            cursor: ask.cursor,
            limit: ask.limit as usize,
            bytes: 0,
            events: Vec::new(),
        };
        self.go_on(ticket, page, machine, reads)
    }

    /// Delivers a block that a page has waited for.
    pub(crate) fn fetched(
        &mut self,
        ticket: Ticket,
        block: Result<Block, Damage>,
        machine: &Machine,
        reads: &mut Reads,
    ) -> Option<Reply> {
        let mut page = self.pages.remove(&ticket).expect("a page waits for the blocks it wants");
        if !machine.sessions.is_there(&page.session, page.slot, page.born) {
            // Without a deletion it may live on in a group that this node lacks.
            let group = machine.divisions.home(page.session.as_str());
            if machine.deletions.of(group, &page.session).next().is_none() {
                return Some(Reply::NotLeader { leader: None });
            }
            return Some(Reply::from(Refusal::from(Code::SessionNotFound)));
        }
        let source = machine.source(page.slot, page.cursor.next());
        match (source.filter(|source| source.session.born == page.source_born), block) {
            // A keeper has the events by now, and what was read may have been erased.
            (None, _) => {}
            (Some(source), Ok(block)) => {
                let seqs = page.cursor.next()..=source.last.min(page.end());
                page.take(reads.kept.take(page.source_born, block, seqs, page.room()));
            }
            (Some(_), Err(_)) => {
                return Some(Reply::from(Refusal::from(Code::ArchiveReadUnavailable)));
            }
        }
        self.go_on(ticket, page, machine, reads)
    }

    fn go_on(
        &mut self,
        ticket: Ticket,
        mut page: Page,
        machine: &Machine,
        reads: &mut Reads,
    ) -> Option<Reply> {
        let session = machine.sessions.get(page.slot);
        while !page.is_full() && page.cursor < session.last_seq {
            let next = page.cursor.next();
            let Some(mut source) = machine.source(page.slot, next) else {
                return Some(Reply::NotLeader { leader: None });
            };
            source.last = source.last.min(page.end());
            if let Some(events) = reads.kept.at_hand(source, next, page.room()) {
                page.take(events);
                continue;
            }
            let Some(read) = source.read(Purpose::Page(ticket), page.cursor) else {
                return Some(Reply::from(Refusal::from(Code::EventGapDetected)));
            };
            page.source_born = source.session.born;
            reads.request(read);
            self.pages.insert(ticket, page);
            return None;
        }
        session.redacted().mask(&mut page.events);
        Some(Reply::Events { events: page.events, last_seq: session.last_seq })
    }
}

impl Page {
    /// The seq of the last event that the page may have.
    fn end(&self) -> Seq {
        Seq(self.cursor.0 + (self.limit - self.events.len()) as u64)
    }

    fn room(&self) -> usize {
        PAGE_BYTES_MAX - self.bytes
    }

    fn is_full(&self) -> bool {
        self.events.len() == self.limit || PAGE_BYTES_MAX <= self.bytes
    }

    fn take(&mut self, events: Vec<Event>) {
        for event in events {
            if self.is_full() {
                return;
            }
            assert_eq!(event.seq, self.cursor.next(), "a page has no hole");
            if !self.events.is_empty() && PAGE_BYTES_MAX < self.bytes + event.json.len() {
                self.bytes = PAGE_BYTES_MAX;
                return;
            }
            self.bytes += event.json.len();
            self.cursor = event.seq;
            self.events.push(event);
        }
    }
}

/// Lists in progress. Each checks some sessions a turn.
#[derive(Debug, Default)]
pub(crate) struct Lists {
    scans: VecDeque<Scan>,
}

#[derive(Debug)]
struct Scan {
    ticket: Ticket,
    list: List,
    /// The groups led here when it began, ascending: others' sessions are not shown.
    groups: Vec<GroupId>,
    rows: Vec<SessionRow>,
    bytes: usize,
    /// In a list by activity, the first ones of the sessions that were looked at: one more than the
    /// page has.
    recent: BTreeSet<(Reverse<Micros>, SessionId, Slot)>,
}

impl Lists {
    pub(crate) fn is_empty(&self) -> bool {
        self.scans.is_empty()
    }

    /// Begins a list of the sessions of some groups, unless too many lists are in progress.
    pub(crate) fn open(
        &mut self,
        ticket: Ticket,
        list: List,
        groups: Vec<GroupId>,
    ) -> Option<Reply> {
        assert!(groups.is_sorted(), "groups are looked up by search");
        if LISTS_PER_SHARD <= self.scans.len() {
            let refusal = Refusal::from(Code::EventStoreBackpressure);
            return Some(refusal.into());
        }
        self.scans.push_back(Scan {
            ticket,
            list,
            groups,
            rows: Vec::new(),
            bytes: 0,
            recent: BTreeSet::new(),
        });
        None
    }

    /// Has the lists of a group's sessions go on with both of its halves.
    pub(crate) fn divide(&mut self, parent: GroupId, child: GroupId) {
        for Scan { groups, .. } in &mut self.scans {
            if groups.binary_search(&parent).is_ok() {
                groups.insert(groups.partition_point(|group| *group < child), child);
            }
        }
    }

    /// Continues the list that has waited longest. It checks fewer sessions while writes are in
    /// flight. When a list ends, `led` gives the ranges of the groups that this node still leads.
    pub(crate) fn work(
        &mut self,
        sessions: &Sessions,
        has_writes: bool,
        led: impl Fn(GroupId) -> Option<HashRange>,
    ) -> Option<(Ticket, Reply)> {
        let mut scan = self.scans.pop_front()?;
        let cursor = scan.list.cursor.take();
        let query = ListFilter::by(&scan.list);
        let is_keyed = !query.wanted().is_empty();
        let pass_max = if is_keyed { LIST_KEYED_PER_TURN } else { LIST_NAMES_PER_TURN };
        let parts = if has_writes { LIST_PARTS_BESIDE_WRITES } else { 1 };
        let (mut passed, mut looked, mut bytes) = (0, 0, 0);
        for Candidate { id, slot, may_be } in sessions.candidates(&query, cursor.as_deref()) {
            if may_be {
                let session = sessions.get(slot);
                let size = id.as_str().len() + session.text_bytes();
                let is_skipped = id.as_str() == INTENT_SESSION
                    || (scan.list.metadata.is_empty() && id.as_str().starts_with(FEED_STATE));
                if is_skipped || !scan.wants(session) {
                    // Not on the list.
                } else if let ListOrder::Recent(place) = &scan.list.order {
                    let is_behind = place
                        .as_ref()
                        .is_none_or(|place| place.is_before(session.last_at, id.as_str()));
                    if is_behind {
                        scan.recent.insert((Reverse(session.last_at), id.clone(), slot));
                    }
                    if scan.list.limit as usize + 1 < scan.recent.len() {
                        scan.recent.pop_last();
                    }
                } else {
                    if scan.is_full(size) {
                        return Some(scan.end(true, led));
                    }
                    scan.bytes += size;
                    scan.rows.push(session.row(id.as_str()));
                }
                bytes += size;
                looked += 1;
            }
            passed += 1;
            if passed == pass_max / parts
                || looked == LIST_SCAN_PER_TURN / parts
                || LIST_SCAN_BYTES_PER_TURN / parts <= bytes
            {
                scan.list.cursor = Some(id.as_str().into());
                self.scans.push_back(scan);
                return None;
            }
        }
        let more = scan.take_recent(sessions);
        Some(scan.end(more, led))
    }
}

impl Scan {
    fn wants(&self, session: &Session) -> bool {
        let visible = match self.list.visibility {
            Visibility::Active => !session.hidden,
            Visibility::Hidden => session.hidden,
            Visibility::All | Visibility::WithExpired => true,
        };
        // Keys are hashes, so a list may meet an expired session under the key of another one.
        let is_wanted = !session.is_expired() || self.list.visibility == Visibility::WithExpired;
        visible
            && is_wanted
            && session.kind().is_none()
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

    /// Makes rows of the sessions that a list by activity has found; whether there are more.
    fn take_recent(&mut self, sessions: &Sessions) -> bool {
        let limit = self.list.limit as usize;
        let is_longer = limit < self.recent.len();
        for (_, id, slot) in std::mem::take(&mut self.recent).into_iter().take(limit) {
            // It may have been deleted since the list looked at it.
            if sessions.find(id.as_str()) != Some(slot) {
                continue;
            }
            let session = sessions.get(slot);
            let size = id.as_str().len() + session.text_bytes();
            if self.is_full(size) {
                return true;
            }
            self.bytes += size;
            self.rows.push(session.row(id.as_str()));
        }
        is_longer
    }

    /// Whether a row of `size` bytes belongs to the next page. A page holds one row at least.
    fn is_full(&self, size: usize) -> bool {
        self.rows.len() == self.list.limit as usize
            || (!self.rows.is_empty() && PAGE_BYTES_MAX < self.bytes + size)
    }

    fn end(self, more: bool, led: impl Fn(GroupId) -> Option<HashRange>) -> (Ticket, Reply) {
        let groups = self.groups.into_iter().filter_map(led).collect();
        (self.ticket, Reply::Sessions { rows: self.rows, more, groups })
    }
}
