//! A page of a session's events as a client asks for it: behind a cursor, before a place, or at the
//! end.

use std::pin::pin;
use std::time::{Duration, Instant};

use http::Problem;
pub use model::api::Place;
use model::api::{BlocksPage, Event, EventsBefore, EventsPage};
use model::call::{self, Events};
use model::error::Code;
use model::ids::{Micros, Seq};
use model::life::Life;
use model::limits::{
    BLOCKS_PER_REPLY, CHANNEL_JOIN_SECONDS, PAGE_BYTES_MAX, PAGE_LIMIT_MAX, SERVED_READ_MS,
    TAIL_WINDOW_BYTES,
};
use model::packed::Block;
use runtime::{reactor, rt};

use crate::client::Reader;
use crate::follow::Backlog;
use crate::life;
use crate::view::{End, Scan, View, Wanted};

/// Blocks in the first reply to a scan. Each further reply doubles the scan's blocks.
const FIRST_BLOCKS: u32 = 2;
/// The time after which a [long](Scan::is_long) scan ends. A short one has no such limit, so that a
/// slow archive does not shorten ordinary pages.
const LONG_SCAN: Duration = Duration::from_secs(1);
/// How long a tail searches for its last events.
const SEARCH: Duration = Duration::from_secs(5);
const _: () = assert!(SEARCH.as_secs() + LONG_SCAN.as_secs() < CHANNEL_JOIN_SECONDS);
/// The same at a replica. If it declined the read as too slow, the client's node would start over.
const DELEGATED_SEARCH: Duration = Duration::from_secs(3);
const _: () =
    assert!(DELEGATED_SEARCH.as_millis() + DELEGATED_SCAN.as_millis() < SERVED_READ_MS as u128);
/// How long a delegated tail waits for its backlog, which may be in a slow archive.
const DELEGATED_SCAN: Duration = Duration::from_secs(1);

/// What a client asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PageRequest {
    pub life: Life,
    pub place: Place,
    /// Events wanted, in `[1, PAGE_LIMIT_MAX]`, as they are shown.
    pub limit: u32,
    pub view: View,
}

/// The query of a request for a page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PageQuery {
    pub place: Place,
    /// Events to read, and how many of the first of them to show.
    pub(crate) wanted: u32,
    pub(crate) shown: usize,
    /// The page has at most these bytes of events, or a single event.
    pub(crate) bytes_max: usize,
    pub view: View,
    pub created_at: Option<Micros>,
}

impl PageQuery {
    /// Reads the page, and returns it with the life that it belongs to.
    ///
    /// # Errors
    /// The shard's refusal.
    pub async fn read(self, reader: &Reader<'_>) -> Result<(Page, Life), Problem> {
        let PageQuery { place, wanted, shown, bytes_max, view, created_at } = self;
        let life = life::find(reader, created_at).await?;
        let source = Source::new(reader, &life, &view, wanted);
        let Scanned { mut page, .. } =
            source.scan(place, Wanted { events: wanted as usize, bytes: bytes_max }).await?;
        page.truncate(shown);
        Ok((page, life))
    }
}

/// The events that are shown, and where others are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    pub events: Vec<Event>,
    pub last_seq: Seq,
    /// The last seq that was looked at; `None` at the end of the session.
    pub next_cursor: Option<Seq>,
    /// The first seq that was looked at; `None` at the beginning of the session.
    pub previous_cursor: Option<Seq>,
}

/// The seqs that were looked at.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Looked {
    pub(crate) first: Seq,
    pub(crate) last: Seq,
}

impl Page {
    /// Keeps the first events alone.
    fn truncate(&mut self, limit: usize) {
        if limit < self.events.len() {
            self.events.truncate(limit);
            self.next_cursor = self.events.last().map(|event| event.seq);
        }
    }

    pub(crate) fn new(events: Vec<Event>, place: Place, last_seq: Seq, looked: Looked) -> Page {
        // Clients follow the newest page from `last_seq`, so it must not cover later appends.
        let last_seq = if place == Place::Newest { looked.last } else { last_seq };
        Page {
            events,
            last_seq,
            next_cursor: Some(looked.last).filter(|last| *last < last_seq),
            previous_cursor: Some(looked.first)
                .filter(|first| Seq(1) < *first && Seq(0) < last_seq),
        }
    }
}

impl PageRequest {
    /// Reads the page from a replica of the session.
    ///
    /// # Errors
    /// The shard's refusal.
    pub async fn read(self, reader: &Reader<'_>) -> Result<Page, Problem> {
        let PageRequest { life, place, limit, view } = self;
        let wanted = Wanted { events: limit as usize, bytes: usize::MAX };
        Ok(Source::new(reader, &life, &view, limit).scan(place, wanted).await?.page)
    }
}

/// The cursor after which a view shows its last `count` events. It is 0 if the search takes too
/// long: the reader then gets too many events, but never too few.
///
/// # Errors
/// The shard's refusal.
pub(crate) async fn cursor_before_last(
    reader: &Reader<'_>,
    life: &Life,
    count: u32,
    view: &View,
) -> Result<Seq, Problem> {
    // This step also waits for a leader, which must not use up the search's time.
    let last_seq = reader.ask(life.call(call::session(life.session.clone()))).await?.last_seq;
    if view.is_of_all() || count == 0 {
        return Ok(Seq(last_seq.0.saturating_sub(count.into())));
    }

    let _permit = reader.hold_tail()?;
    let time = if reader.is_delegated() { DELEGATED_SEARCH } else { SEARCH };
    let search = pin!(search_last(reader, life, count, view));
    rt::timeout(time, search).await.unwrap_or(Ok(Seq(0)))
}

async fn search_last(
    reader: &Reader<'_>,
    life: &Life,
    count: u32,
    view: &View,
) -> Result<Seq, Problem> {
    let mut missing = count as usize;
    let mut place = Place::Newest;
    loop {
        let wanted = Wanted { events: missing.min(PAGE_LIMIT_MAX as usize), bytes: usize::MAX };
        let Scanned { page, is_in_join } =
            Source::new(reader, life, view, PAGE_LIMIT_MAX).scan(place, wanted).await?;
        let Some(first) = page.previous_cursor else { return Ok(Seq(0)) };
        // The next page may have the beginning of the oldest event, and counts it then.
        missing -= page.events.len() - usize::from(is_in_join);
        if missing == 0 {
            return Ok(Seq(first.0 - 1));
        }
        place = Place::Before(first);
    }
}

/// Reads what a tail shows after `cursor`, up to `last` and within its window. A scan skips and
/// joins tokens without their JSON, which the tail's own replay cannot. That replay takes over
/// where the blocks end.
///
/// # Errors
/// The shard's refusal.
pub(crate) async fn backlog(
    reader: &Reader<'_>,
    life: &Life,
    view: &View,
    cursor: Seq,
    last: Option<Seq>,
) -> Result<Backlog, Problem> {
    let none = Backlog { events: Vec::new(), cursor };
    if view.is_of_all() || !reader.has_replica() {
        return Ok(none);
    }
    // The scan counts as a tail, until the tail takes its own permit.
    let _permit = reader.hold_tail()?;
    // A replay would send another node the events that the view hides.
    let events = reader.is_delegated().then_some(PAGE_LIMIT_MAX);
    // A long scan must end before the timeout, which would discard its events.
    let time = if reader.is_delegated() { DELEGATED_SCAN / 2 } else { LONG_SCAN };
    let source = Source { events, last, time, ..Source::new(reader, life, view, PAGE_LIMIT_MAX) };
    let bytes = usize::try_from(TAIL_WINDOW_BYTES).expect("the window is small");
    let wanted = Wanted { events: PAGE_LIMIT_MAX as usize, bytes };
    let scan = pin!(source.scan(Place::After(cursor), wanted));
    let page = match reader.is_delegated() {
        true => rt::timeout(DELEGATED_SCAN, scan).await,
        false => Some(scan.await),
    };
    let Some(page) = page else { return Ok(none) };
    match page.map(|scanned| scanned.page) {
        Ok(Page { events, last_seq, next_cursor, .. }) => {
            Ok(Backlog { events, cursor: next_cursor.unwrap_or(last_seq).max(cursor) })
        }
        Err(problem) => match problem.code() {
            // A tail waits for its reads, and has its own way to report damage.
            Code::EventStoreBackpressure
            | Code::ArchiveReadUnavailable
            | Code::EventGapDetected => Ok(none),
            _ => Err(problem),
        },
    }
}

/// Lets the appends that have arrived, and their readers, go first.
async fn pause() {
    reactor::look();
    rt::yield_to_all().await;
}

/// Splits the parsing of a page's events into slices.
#[derive(Debug, Default)]
pub struct Pacer {
    bytes: usize,
}

impl Pacer {
    /// Pauses if so many bytes do not fit into the present slice.
    pub async fn count(&mut self, bytes: usize) {
        const SLICE_BYTES: usize = 16 * 1024;
        self.bytes += bytes;
        if SLICE_BYTES < self.bytes {
            self.bytes = bytes;
            pause().await;
        }
    }
}

/// Where a page gets a session's events.
struct Source<'a> {
    reader: &'a Reader<'a>,
    life: &'a Life,
    view: &'a View,
    /// Events in one reply; `None` to read blocks only.
    events: Option<u32>,
    /// The last event to take from blocks.
    last: Option<Seq>,
    /// Blocks that were requested so far.
    blocks: u32,
    /// The time after which a long scan ends.
    time: Duration,
}

/// The result of a scan.
struct Scanned {
    page: Page,
    /// Whether the page's farthest event may lack parts that the scan did not reach.
    is_in_join: bool,
}

impl<'a> Source<'a> {
    fn new(reader: &'a Reader<'a>, life: &'a Life, view: &'a View, limit: u32) -> Self {
        let events = Some(if view.is_of_all() { limit } else { PAGE_LIMIT_MAX });
        Source { reader, life, view, events, last: None, blocks: 0, time: LONG_SCAN }
    }

    async fn scan(mut self, place: Place, wanted: Wanted) -> Result<Scanned, Problem> {
        let Source { life, view, .. } = self;
        let end = if matches!(place, Place::After(_)) { End::Back } else { End::Front };
        let mut scan = Scan::new(view, end, wanted, pause);
        let mut next = place;
        let mut newest = None;
        let mut last_seq = Seq(0);
        let deadline = Instant::now() + self.time;
        loop {
            let reply = match scan.is_long() {
                // Boxed, so that other pages keep no room for the timer.
                true => Box::pin(self.read_before_deadline(next, deadline)).await,
                false => Some(self.read(next).await?),
            };
            let Some((mut blocks, seen)) = reply else { break };
            last_seq = last_seq.max(seen);
            if let Some(last) = self.last {
                blocks = blocks.into_iter().filter_map(|it| it.within(Seq(1)..=last)).collect();
            }
            newest.get_or_insert(blocks.last().map_or(Seq(0), Block::last));
            let is_last = blocks.is_empty() || view.is_of_all();
            for block in end.in_order(blocks) {
                if scan.is_over() {
                    break;
                }
                scan.add(block).await.map_err(|damage| {
                    tracing::error!(session = %life.session, damage, "a block cannot be unpacked");
                    Code::ArchiveReadUnavailable
                })?;
                // A page of all events is its reply, which is charged already.
                if !view.is_of_all() {
                    self.reader.keep(scan.selected_bytes())?;
                }
            }
            next = match (end, scan.reached.filter(|_| !is_last && !scan.is_over())) {
                (End::Back, Some(reached)) if reached < self.last.unwrap_or(last_seq) => {
                    Place::After(reached)
                }
                (End::Front, Some(reached)) if Seq(1) < reached => Place::Before(reached),
                _ => break,
            };
        }
        let is_full = scan.is_full();
        let is_in_join = !is_full && scan.is_in_join();
        let reached = scan.reached;
        let selection = &mut scan.selection;
        let count = selection.len() - usize::from(is_full);
        let newest = newest.unwrap_or_default();
        let looked = match place {
            Place::After(from) => Looked {
                // A cursor beyond the end is one of the end.
                first: from.min(last_seq).next(),
                last: match is_full {
                    true => Seq(selection.first_at(count).0 - 1),
                    false => reached.unwrap_or(from),
                },
            },
            Place::Before(_) | Place::Newest => Looked {
                first: match is_full {
                    true => selection.first_at(1),
                    false => reached.unwrap_or(newest.next()),
                },
                last: newest,
            },
        };
        selection.truncate(count, end);
        let page = Page::new(scan.into_events().await, place, last_seq, looked);
        Ok(Scanned { page, is_in_join })
    }

    /// `None` if the read is late or fails. The page then ends with what it has, and the request
    /// for the next one reports a lasting failure.
    async fn read_before_deadline(
        &mut self,
        place: Place,
        deadline: Instant,
    ) -> Option<(Vec<Block>, Seq)> {
        let time_left = deadline.checked_duration_since(Instant::now())?;
        rt::timeout(time_left, self.read(place)).await?.ok()
    }

    /// The blocks at a place, ascending, and the session's last seq.
    async fn read(&mut self, place: Place) -> Result<(Vec<Block>, Seq), Problem> {
        let Source { reader, life, .. } = *self;
        if !self.view.is_of_all() {
            // Another round trip costs more than some needless blocks.
            let limit = match self.blocks == 0 || reader.has_replica() {
                true => self.blocks.clamp(FIRST_BLOCKS, BLOCKS_PER_REPLY),
                false => BLOCKS_PER_REPLY,
            };
            self.blocks += limit;
            let page = BlocksPage { session: life.session.clone(), place, limit };
            let call::Blocks { blocks, last_seq } = reader.ask(life.call(page)).await?;
            let is_at_end = matches!(place, Place::After(cursor) if last_seq <= cursor);
            if !blocks.is_empty() || is_at_end || self.events.is_none() {
                return Ok((blocks, last_seq));
            }
        }
        let limit = self.events.expect("a view of all events reads events");
        let (events, last_seq) = match place {
            Place::After(cursor) => {
                let page = EventsPage { session: life.session.clone(), cursor, limit };
                let Events { events, last_seq } = reader.ask(life.call(page)).await?;
                (events, last_seq)
            }
            Place::Before(_) | Place::Newest => {
                let before = if let Place::Before(seq) = place { Some(seq) } else { None };
                let Newest { events, last_seq } = newest(reader, life, before, limit).await?;
                self.events = Some(fitting_limit(&events));
                (events, last_seq)
            }
        };
        let block = (!events.is_empty()).then_some(Block::Plain(events));
        Ok((block.into_iter().collect(), last_seq))
    }
}

/// How many events like these fill half a reply. If a reply cannot hold them all, [`newest`] has to
/// read them again.
fn fitting_limit(events: &[Event]) -> u32 {
    let bytes: usize = events.iter().map(Event::json_bytes).sum();
    let count = PAGE_BYTES_MAX / 2 * events.len() / bytes.max(1);
    u32::try_from(count).unwrap_or(u32::MAX).clamp(1, PAGE_LIMIT_MAX)
}

/// Events that end at a place.
#[derive(Debug)]
pub struct Newest {
    pub events: Vec<Event>,
    last_seq: Seq,
}

/// The newest events before a place. Where they are more than a page may hold, the oldest are left
/// out.
pub async fn newest(
    reader: &Reader<'_>,
    life: &Life,
    before: Option<Seq>,
    limit: u32,
) -> Result<Newest, Problem> {
    let mut span = Span { before, limit };
    loop {
        let Span { before, limit } = span;
        let page = EventsBefore { session: life.session.clone(), before, limit };
        let reply = reader.ask(life.call(page)).await?;
        match span.retry(&reply) {
            Some(next) => span = next,
            None => return Ok(Newest { events: reply.events, last_seq: reply.last_seq }),
        }
    }
}

/// Up to `limit` events before a seq, or before the end of the session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) before: Option<Seq>,
    pub(crate) limit: u32,
}

impl Span {
    /// What to request next if a shard's reply lacks the newest events of this span.
    pub(crate) fn retry(self, reply: &Events) -> Option<Span> {
        let Span { before, limit } = self;
        let Events { ref events, last_seq } = *reply;
        let wanted =
            before.map_or(last_seq, |before| Seq(before.0.saturating_sub(1)).min(last_seq));
        let end = events.last().map_or(Seq(0), |last| last.seq);
        if wanted <= end || events.len() == limit as usize {
            return None;
        }

        // The session may have grown while the shard read the page. Once the end is named, that
        // makes no difference.
        let named = Some(wanted.next());
        if before != named {
            return Some(Span { before: named, limit });
        }

        // The shard ends a page that is too large before its end. As many as it had may fit there
        // too. If they do not, a quarter fewer each time keeps the search short, whatever the
        // events' sizes are.
        let fit = u32::try_from(events.len()).unwrap_or(limit);
        Some(Span { before, limit: fit.min(limit - limit.div_ceil(4)).max(1) })
    }
}
