//! Pages of events. A page takes more than one turn if it is long, or partly on disk.
//!
//! A long page is unpacked in slices, and the waiting pages take turns. If too many wait, further
//! ones do not pause.
//!
//! A client's page that turns out to be large reserves its expected size, or is refused then.

use std::collections::{BTreeMap, VecDeque};

use model::api::{Event, EventsPage, Reply};
use model::error::{Code, Refusal};
use model::ids::{Duration, Instant, Seq, SessionId};
use model::limits::shares::{Bound, Share};
use model::limits::{
    PACK_BYTES_MAX, PAGE_BYTES_MAX, PAGES_PER_SHARD, READ_SLICE_BYTES, RESPONSE_BYTES_SMALL,
    RESPONSES_BYTES_MAX,
};
use model::packed::{Block, Rendering};
use model::redaction::Ranges;
use model::request::ReplyMemory;

use crate::effect::Ticket;
use crate::files::block_reads::{Purpose, Reads};
use crate::files::chunk::Damage;
use crate::files::kept_blocks::Retention;
use crate::state::machine::Machine;
use crate::state::sessions::Slot;

/// Bytes of JSON after which a page leaves its next slice to a later turn.
const PAUSE_BYTES: usize = READ_SLICE_BYTES / 8;
/// A page of more events waits for its first slice, since many can begin in one turn.
const AT_ONCE_EVENTS: u64 = 32;
/// Redacted events in one slice of a page or a tail.
pub(crate) const MASKED_PER_SLICE: usize = 16;
/// A turn gets a further slice for each such time that the previous turn took. The archiver would
/// otherwise fall behind on a busy shard.
const WAIT_PER_SLICE: Duration = Duration::from_micros(500);
/// A page of more bytes takes many turns.
const LONG_PAGE_BYTES: usize = 16 * PAUSE_BYTES;
/// What such a page reserves at least. They then leave half of the places to short pages, and
/// never stop pausing.
const LONG_PAGE_RESERVED_BYTES_MIN: usize = RESPONSES_BYTES_MAX / (PAGES_PER_SHARD / 2);

#[derive(Debug, Default)]
pub(crate) struct Pages {
    pages: BTreeMap<Ticket, Page>,
    /// Those that wait for their next slice.
    paused: VecDeque<Ticket>,
    /// The time of the previous turn, if it left pages paused.
    resumed_at: Option<Instant>,
}

#[derive(Debug)]
struct Page {
    session: SessionId,
    slot: Slot,
    /// See [`crate::state::session::Session::born`].
    born: u64,
    /// The same of the session whose block is being read.
    source_born: u64,
    cursor: Seq,
    limit: usize,
    bytes: usize,
    events: Vec<Event>,
    /// The page pauses once it has these bytes.
    pause_at: usize,
    /// The ranges that have masked the first `masked` events.
    redacted: Ranges,
    masked: usize,
    retention: Retention,
    /// `None` for the server's own pages, whose number is bounded.
    memory: Option<ReplyMemory>,
    reserved_bytes: usize,
}

impl Pages {
    /// The sessions of the pages that wait for blocks.
    pub(crate) fn sessions(&self) -> impl Iterator<Item = &SessionId> {
        self.pages.values().map(|page| &page.session)
    }

    pub(crate) fn has_paused(&self) -> bool {
        !self.paused.is_empty()
    }

    /// Continues the pages that have paused longest, and returns the replies of complete ones.
    pub(crate) fn resume(&mut self, machine: &Machine, reads: &mut Reads) -> Vec<(Ticket, Reply)> {
        let mut replies = Vec::new();
        let extra_slices = self.resumed_at.map_or(0, |at| machine.clock.since(at) / WAIT_PER_SLICE);
        for _ in 0..(1 + extra_slices).min(self.paused.len() as u64) {
            let ticket = self.paused.pop_front().expect("it was counted");
            let mut page = self.pages.remove(&ticket).expect("a paused page waits");
            page.pause_at = page.bytes + PAUSE_BYTES;
            let reply = page.loss(machine).or_else(|| self.go_on(ticket, page, machine, reads));
            replies.extend(reply.map(|reply| (ticket, reply)));
        }
        self.resumed_at = self.has_paused().then_some(machine.clock);
        replies
    }

    /// Begins a page. Returns its reply at once when it is short and memory holds all of it.
    pub(crate) fn open(
        &mut self,
        (ticket, request): (Ticket, EventsPage),
        (retention, memory): (Retention, Option<ReplyMemory>),
        machine: &Machine,
        reads: &mut Reads,
    ) -> Option<Reply> {
        if 0 < request.limit && PAGES_PER_SHARD <= self.pages.len() {
            return Some(Reply::from(Refusal::from(Code::EventStoreBackpressure)));
        }
        let slot =
            machine.sessions.find(request.session.as_str()).expect("the caller has found it");
        let session = machine.sessions.get(slot);
        let count = session.last_seq.0.saturating_sub(request.cursor.0).min(request.limit.into());
        let page = Page {
            session: request.session,
            slot,
            born: session.born,
            source_born: 0,
            cursor: request.cursor,
            limit: request.limit as usize,
            bytes: 0,
            events: Vec::new(),
            redacted: Ranges::default(),
            masked: 0,
            pause_at: if count <= AT_ONCE_EVENTS { READ_SLICE_BYTES / 2 } else { 0 },
            retention,
            memory,
            reserved_bytes: 0,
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
        if let Some(reply) = page.loss(machine) {
            return Some(reply);
        }
        let source = machine.source(page.slot, page.cursor.next());
        match (source.filter(|source| source.session.born == page.source_born), block) {
            // A keeper has the events by now, and what was read may have been erased.
            (None, _) => {}
            (Some(source), Ok(block)) => {
                let seqs = page.cursor.next()..=source.last.min(page.end());
                page.take(reads.kept.take(
                    source.session,
                    &block,
                    seqs,
                    (page.room(), Rendering::Json),
                    page.retention,
                ));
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
        // Pauses must leave room for the pages that need the disk.
        let may_pause = self.pages.len() < PAGES_PER_SHARD / 2;
        while !page.is_full() && page.cursor < session.last_seq {
            if !self.try_reserve(&mut page, session.last_seq, 0) {
                return Some(ReplyMemory::refusal().into());
            }
            if page.pause_at <= page.bytes && may_pause {
                return self.pause(ticket, page);
            }
            let next = page.cursor.next();
            let Some(mut source) = machine.source(page.slot, next) else {
                return Some(Reply::NotLeader { leader: None });
            };
            source.last = source.last.min(page.end());
            let wanted = (page.room(), Rendering::Json);
            if let Some(events) = reads.kept.at_hand(source, next, wanted, page.retention) {
                page.take(events);
                continue;
            }
            let Some(read) = source.read(Purpose::Page(ticket), page.cursor) else {
                return Some(Reply::from(Refusal::from(Code::EventGapDetected)));
            };
            // Only a single event makes a block so long.
            let block_bytes = read.extent.bytes as usize;
            if block_bytes > PACK_BYTES_MAX
                && !self.try_reserve(&mut page, session.last_seq, block_bytes)
            {
                return Some(ReplyMemory::refusal().into());
            }
            page.source_born = source.session.born;
            reads.request(read);
            self.pages.insert(ticket, page);
            return None;
        }
        while !page.mask_slice(session.redacted()) {
            if may_pause {
                return self.pause(ticket, page);
            }
        }
        Some(Reply::Events { events: page.events, last_seq: session.last_seq })
    }

    /// Returns whether a page may go on, with so many more bytes. Both its client's core and this
    /// shard must have memory for all that it is likely to get.
    fn try_reserve(&self, page: &mut Page, last_seq: Seq, more_bytes: usize) -> bool {
        let known_bytes = page.bytes + more_bytes;
        let Some(memory) = page.memory else { return true };
        if known_bytes <= page.reserved_bytes.max(RESPONSE_BYTES_SMALL) {
            return true;
        }

        let expected_bytes = page.expected_bytes(last_seq).max(known_bytes);
        page.reserved_bytes = if expected_bytes > LONG_PAGE_BYTES {
            expected_bytes.max(LONG_PAGE_RESERVED_BYTES_MIN)
        } else {
            expected_bytes
        };
        let mut share = Share { principal: 0, tenant: 0, all: 0 };
        for other in self.pages.values().chain([&*page]) {
            if let Some(ReplyMemory { holder, .. }) = other.memory {
                share.add(memory.holder, holder, other.reserved_bytes as u64);
            }
        }
        expected_bytes as u64 <= memory.bytes_max() && share.all <= Bound::RESPONSES.ceiling(share)
    }

    fn pause(&mut self, ticket: Ticket, page: Page) -> Option<Reply> {
        self.paused.push_back(ticket);
        self.pages.insert(ticket, page);
        None
    }
}

impl Page {
    /// Returns whether all events are masked.
    fn mask_slice(&mut self, redacted: &Ranges) -> bool {
        if self.masked == 0 {
            self.redacted.clone_from(redacted);
        }
        if redacted.is_empty() || self.redacted != *redacted {
            // Starting again after each new redaction might never end.
            redacted.mask(&mut self.events);
            return true;
        }
        let rest = &mut self.events[self.masked..];
        let mut places = (0..rest.len()).filter(|at| redacted.contains(rest[*at].seq));
        let count = places.nth(MASKED_PER_SLICE).unwrap_or(rest.len());
        redacted.mask(&mut rest[..count]);
        self.masked += count;
        self.masked == self.events.len()
    }

    /// The reply if the session has left this shard since the page began.
    fn loss(&self, machine: &Machine) -> Option<Reply> {
        if machine.sessions.is_there(&self.session, self.slot, self.born) {
            return None;
        }
        // Without a deletion it may live on in a group that this node lacks.
        let group = machine.splits.home(self.session.as_str());
        if machine.deletions.of(group, &self.session).next().is_none() {
            return Some(Reply::NotLeader { leader: None });
        }
        Some(Refusal::from(Code::SessionNotFound).into())
    }

    /// The seq of the last event that the page may have.
    fn end(&self) -> Seq {
        Seq(self.cursor.0 + (self.limit - self.events.len()) as u64)
    }

    fn room(&self) -> usize {
        PAGE_BYTES_MAX - self.bytes
    }

    /// Its size if the remaining events are like those that it has.
    fn expected_bytes(&self, last_seq: Seq) -> usize {
        let remaining = self.end().min(last_seq).0.saturating_sub(self.cursor.0);
        let remaining = usize::try_from(remaining).expect("it is within the limit");
        let event_bytes = self.bytes.checked_div(self.events.len()).unwrap_or(0);
        (self.bytes + remaining * event_bytes).min(PAGE_BYTES_MAX)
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
