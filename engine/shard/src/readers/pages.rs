//! Pages of events. A page takes more than one turn if its events are partly on disk.

use std::collections::BTreeMap;

use model::api::{Event, EventsPage, Reply};
use model::error::{Code, Refusal};
use model::ids::{Seq, SessionId};
use model::limits::{PAGE_BYTES_MAX, PAGES_PER_SHARD};
use model::packed::Block;

use crate::effect::Ticket;
use crate::files::block_reads::{Purpose, Reads};
use crate::files::chunk::Damage;
use crate::state::machine::Machine;
use crate::state::sessions::Slot;

#[derive(Debug, Default)]
pub(crate) struct Pages {
    pages: BTreeMap<Ticket, Page>,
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
}

impl Pages {
    /// The sessions of the pages that wait for blocks.
    pub(crate) fn sessions(&self) -> impl Iterator<Item = &SessionId> {
        self.pages.values().map(|page| &page.session)
    }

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
