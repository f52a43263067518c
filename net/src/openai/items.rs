//! Lists and finds the items of a conversation, with the help of its index.

use std::cell::RefCell;
use std::rc::Rc;

use http::Problem;
use model::api::{Event, SessionRow};
use model::error::Code;
use model::ids::Seq;
use model::life::Life;
use model::limits::{PAGE_BYTES_MAX, PAGE_LIMIT_MAX};
use model::redaction::Ranges;
use sessions::View;
use sessions::client::Reader;
use sessions::events_page::{Pacer, PageRequest, Place};

use super::ItemIndexes;
use super::index::Index;
use super::item::{Item, Meaning, seq_in};

/// Events that a request first adds to the beginning of an index. Each further read takes twice as
/// many, up to a page.
const FIRST_READ_EVENTS: u32 = 128;
/// Items with more events between them are read separately.
const GAP_EVENTS_MAX: u64 = 100;

/// The direction of a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) enum Order {
    Ascending,
    Descending,
}

/// Which items a search finds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Among {
    Remaining,
    /// Deleted ones too.
    All,
}

/// The items of one conversation, for one request.
pub(super) struct Items<'a> {
    reader: &'a Reader<'a>,
    indexes: &'a ItemIndexes,
    life: Life,
    last_seq: Seq,
    index: Rc<RefCell<Index>>,
    next_read_events: u32,
}

impl<'a> Items<'a> {
    /// Brings the conversation's index up to the newest event of its row.
    pub(super) async fn open(
        reader: &'a Reader<'a>,
        indexes: &'a ItemIndexes,
        row: &SessionRow,
    ) -> Result<Items<'a>, Problem> {
        let index = indexes.of(row);
        let (life, last_seq) = (row.life(), row.last_seq);
        let items =
            Items { reader, indexes, life, last_seq, index, next_read_events: FIRST_READ_EVENTS };
        loop {
            let next = items.index.borrow().covered().end;
            if last_seq < next {
                return Ok(items);
            }
            let events = items.read_from(next, last_seq).await?;
            items.add(events.iter()).await;
        }
    }

    /// Up to `limit` items that follow a seq in this order, and whether more follow them.
    pub(super) async fn list(
        &mut self,
        order: Order,
        after: Option<Seq>,
        limit: usize,
    ) -> Result<(Vec<Item>, bool), Problem> {
        // One more shows whether others follow.
        let seqs = match order {
            Order::Ascending => self.oldest(after.unwrap_or(Seq(0)).next(), limit + 1).await?,
            Order::Descending => self.newest(after.unwrap_or(Seq(u64::MAX)), limit + 1).await?,
        };
        let wanted = &seqs[..limit.min(seqs.len())];
        let (mut items, mut bytes, mut read) = (Vec::with_capacity(wanted.len()), 0, Vec::new());
        let mut pacer = Pacer::default();
        for (at, seq) in wanted.iter().enumerate() {
            if event_at(&read, *seq).is_none() {
                read = self.read_neighbours(&wanted[at..]).await?;
            }
            let event = event_at(&read, *seq).ok_or(Code::EventGapDetected)?;
            bytes += event.json.len();
            if !items.is_empty() && PAGE_BYTES_MAX < bytes {
                return Ok((items, true));
            }
            pacer.count(event.json.len()).await;
            items.extend(Item::of(event)?);
        }
        Ok((items, limit < seqs.len()))
    }

    /// The newest item with an id. Several items can have one id: a retry stores them twice, and
    /// clients append items that they have listed.
    pub(super) async fn find(&mut self, id: &str, among: Among) -> Result<Option<Item>, Problem> {
        let named = seq_in(id).filter(|seq| Seq(0) < *seq && *seq <= self.last_seq);
        // A list continues after the very item that the previous page named as its end.
        if let (Some(seq), Among::All) = (named, among)
            && let Some(item) = self.item_at(seq).await?.filter(|item| item.is(id))
        {
            return Ok(Some(item));
        }
        let mut before = Seq(u64::MAX);
        loop {
            let (candidate, start) = {
                let index = self.index.borrow();
                let counts = |seq: &Seq| {
                    *seq < before && (among == Among::All || index.remaining().contains(seq))
                };
                let named = named.filter(|seq| index.covered().contains(seq)).filter(counts);
                (index.with_id(id).rfind(counts).max(named), index.covered().start)
            };
            match candidate {
                Some(seq) => match self.item_at(seq).await? {
                    Some(item) if item.is(id) => return Ok(Some(item)),
                    Some(_) | None => before = seq,
                },
                None if start <= Seq(1) => return Ok(None),
                None => self.cover_earlier().await?,
            }
        }
    }

    /// The seq after which a list continues. A client may have deleted the item with the id, and so
    /// redacted it.
    pub(super) async fn seq_of(
        &mut self,
        id: &str,
        redacted: &Ranges,
    ) -> Result<Option<Seq>, Problem> {
        if let Some(seq) = seq_in(id).filter(|seq| redacted.contains(*seq)) {
            return Ok(Some(seq));
        }
        if let Some(item) = self.find(id, Among::All).await? {
            return Ok(Some(item.seq));
        }
        let candidates: Vec<Seq> = self.index.borrow().with_id(id).rev().collect();
        for seq in candidates {
            let events = self.read_from(seq, seq).await?;
            if let Meaning::Deletion(item, Some(deleted)) = Meaning::of(&events[0])
                && deleted == id
            {
                return Ok(Some(item));
            }
        }
        Ok(None)
    }

    /// The first remaining items from a seq on.
    async fn oldest(&mut self, first: Seq, count: usize) -> Result<Vec<Seq>, Problem> {
        while first < self.first_covered() {
            self.cover_earlier().await?;
        }
        Ok(self.index.borrow().remaining().range(first..).take(count).copied().collect())
    }

    /// The last remaining items before a seq, the newest first.
    async fn newest(&mut self, before: Seq, count: usize) -> Result<Vec<Seq>, Problem> {
        loop {
            let seqs: Vec<Seq> = {
                let index = self.index.borrow();
                index.remaining().range(..before).rev().take(count).copied().collect()
            };
            if seqs.len() == count || self.first_covered() <= Seq(1) {
                return Ok(seqs);
            }
            self.cover_earlier().await?;
        }
    }

    fn first_covered(&self) -> Seq {
        self.index.borrow().covered().start
    }

    /// Extends the index towards the beginning of the session.
    async fn cover_earlier(&mut self) -> Result<(), Problem> {
        let limit = self.next_read_events;
        self.next_read_events = (2 * limit).min(PAGE_LIMIT_MAX);
        let events = self.read_before(self.first_covered(), limit).await?;
        self.add(events.iter().rev()).await;
        Ok(())
    }

    /// Adds events to the index. A request that is cancelled leaves its progress to the next one.
    async fn add<'e>(&self, events: impl Iterator<Item = &'e Event>) {
        let mut pacer = Pacer::default();
        for event in events {
            pacer.count(event.json.len()).await;
            self.index.borrow_mut().add(event);
            self.indexes.keep(&self.life, &self.index);
        }
    }

    async fn item_at(&self, seq: Seq) -> Result<Option<Item>, Problem> {
        Item::of(&self.read_from(seq, seq).await?[0])
    }

    /// The event with the first of these seqs, and as many of the next ones as lie close to it.
    async fn read_neighbours(&self, seqs: &[Seq]) -> Result<Vec<Event>, Problem> {
        let close = seqs.windows(2).take_while(|two| two[0].0.abs_diff(two[1].0) <= GAP_EVENTS_MAX);
        let (near, far) = (seqs[0], seqs[close.count()]);
        if near <= far {
            self.read_from(near, far).await
        } else {
            self.read_before(near.next(), page_limit(far, near)).await
        }
    }

    /// Events that begin with `first`, and end with `last` if they fit into a page.
    async fn read_from(&self, first: Seq, last: Seq) -> Result<Vec<Event>, Problem> {
        let events = self.read(Place::After(Seq(first.0 - 1)), page_limit(first, last)).await?;
        let is_there = events.first().is_some_and(|event| event.seq == first);
        if is_there { Ok(events) } else { Err(Code::EventGapDetected.into()) }
    }

    /// Events that end just before a seq.
    async fn read_before(&self, before: Seq, limit: u32) -> Result<Vec<Event>, Problem> {
        let events = self.read(Place::Before(before), limit).await?;
        let is_there = events.last().is_some_and(|event| event.seq.next() == before);
        if is_there { Ok(events) } else { Err(Code::EventGapDetected.into()) }
    }

    async fn read(&self, place: Place, limit: u32) -> Result<Vec<Event>, Problem> {
        let (life, view) = (self.life.clone(), View::default());
        // A concurrent request may have indexed events that this one's confirmation does not cover.
        if self.last_seq.next() < self.index.borrow().covered().end {
            self.reader.confirmation.renew();
        }
        Ok(PageRequest { life, place, limit, view }.read(self.reader).await?.events)
    }
}

/// Finds an event in a page.
fn event_at(events: &[Event], seq: Seq) -> Option<&Event> {
    events.binary_search_by_key(&seq, |event| event.seq).ok().map(|at| &events[at])
}

/// The limit of a page for the events from one seq to another.
fn page_limit(first: Seq, last: Seq) -> u32 {
    u32::try_from(last.0 - first.0 + 1).map_or(PAGE_LIMIT_MAX, |count| count.min(PAGE_LIMIT_MAX))
}
