//! A page of a session's events as a client asks for it: behind a cursor, before a place, or at the
//! end.

use http::Problem;
use model::api::{Event, EventsBefore, EventsPage, Reply};
use model::ask::{Ask, Query};
use model::ids::{Micros, Seq, SessionId};
use model::life::Life;
use model::limits::{PAGE_BYTES_MAX, PAGE_LIMIT_MAX};

use crate::client::{self, AsksShards, unexpected};
use crate::life;
use crate::view::{Selection, View};

/// Events that one request looks at, to find those that the client wants.
const LOOKED_AT_MAX: usize = 10_000;
/// Pages that are read at most, to find where a tail begins.
const PAGES_BEFORE_TAIL: usize = 10;

/// Where a page lies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// Behind this seq.
    After(Seq),
    /// Its end is before this seq.
    Before(Seq),
    /// Its end is the session's.
    Newest,
}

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
    pub view: View,
    pub created_at: Option<Micros>,
}

impl PageQuery {
    /// Reads the page, and returns it with the life that it belongs to.
    ///
    /// # Errors
    /// The shard's refusal.
    pub async fn read(
        self,
        client: &impl AsksShards,
        session: SessionId,
    ) -> Result<(Page, Life), Problem> {
        let PageQuery { place, wanted, shown, view, created_at } = self;
        let life = life::find(client, session, created_at).await?;
        let request = PageRequest { life: life.clone(), place, limit: wanted, view };
        let mut page = request.read(client).await?;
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
struct Looked {
    first: Seq,
    last: Seq,
}

impl Page {
    /// Keeps the first events alone.
    fn truncate(&mut self, limit: usize) {
        if limit < self.events.len() {
            self.events.truncate(limit);
            self.next_cursor = self.events.last().map(|event| event.seq);
        }
    }

    fn new(events: Vec<Event>, last_seq: Seq, looked: Looked) -> Page {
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
    /// The cursor behind which the last `count` events follow that a view shows. Fewer follow where
    /// they are too far back.
    ///
    /// # Errors
    /// The shard's refusal.
    pub(crate) async fn cursor_before_last(
        client: &impl AsksShards,
        life: &Life,
        count: u32,
        view: &View,
    ) -> Result<Seq, Problem> {
        if view.is_of_all() || count == 0 {
            let row = client::row(client, life.ask(Query::Session(life.session.clone()))).await?;
            return Ok(Seq(row.last_seq.0.saturating_sub(count.into())));
        }
        let mut missing = count.min(PAGE_LIMIT_MAX);
        let mut place = Place::Newest;
        for _ in 0..PAGES_BEFORE_TAIL {
            let page =
                PageRequest { life: life.clone(), place, limit: missing, view: view.clone() };
            let Page { events, previous_cursor, .. } = page.read(client).await?;
            let Some(first) = previous_cursor else { return Ok(Seq(0)) };
            place = Place::Before(first);
            missing -= u32::try_from(events.len()).expect("a page has a limit");
            if missing == 0 {
                break;
            }
        }
        let Place::Before(first) = place else { return Ok(Seq(0)) };
        Ok(Seq(first.0 - 1))
    }

    /// Reads the page from the shard that leads the session.
    ///
    /// # Errors
    /// The shard's refusal.
    pub async fn read(self, client: &impl AsksShards) -> Result<Page, Problem> {
        match self.place {
            Place::After(cursor) => self.after(client, cursor).await,
            Place::Before(before) => self.before(client, Some(before)).await,
            Place::Newest => self.before(client, None).await,
        }
    }

    async fn after(self, client: &impl AsksShards, from: Seq) -> Result<Page, Problem> {
        let PageRequest { life, limit, view, .. } = self;
        let wanted = limit as usize;
        let at_once = if view.is_of_all() { limit } else { PAGE_LIMIT_MAX };
        let (mut selection, mut effort) = (Selection::new(&view), Effort::default());
        let mut cursor = from;
        let last_seq = loop {
            let page = EventsPage { session: life.session.clone(), cursor, limit: at_once };
            let (events, last_seq) = ask(client, life.ask(Query::Events(page))).await?;
            let mut is_over = events.is_empty() || view.is_of_all();
            for event in events {
                if !effort.takes(&event) {
                    is_over = true;
                    break;
                }
                cursor = event.seq;
                selection.push_back(event);
            }
            if wanted < selection.len() {
                // The first event beyond the page shows that the last one of the page is whole.
                while wanted + 1 < selection.len() {
                    selection.pop_back();
                }
                cursor = Seq(selection.first_at(wanted).0 - 1);
                selection.pop_back();
                break last_seq;
            }
            if is_over || last_seq <= cursor || effort.is_spent() {
                break last_seq;
            }
        };
        // A cursor beyond the end is one of the end.
        let first = from.min(last_seq).next();
        let looked = Looked { first, last: cursor };
        Ok(Page::new(selection.into_events(), last_seq, looked))
    }

    async fn before(self, client: &impl AsksShards, before: Option<Seq>) -> Result<Page, Problem> {
        let PageRequest { life, limit, view, .. } = self;
        let wanted = limit as usize;
        let at_once = if view.is_of_all() { limit } else { PAGE_LIMIT_MAX };
        let (mut selection, mut effort) = (Selection::new(&view), Effort::default());
        let (mut first, mut end) = (None, None);
        let (last, last_seq) = loop {
            let part = newest(client, &life, first.or(before), at_once).await?;
            let last = *end.get_or_insert(part.end);
            let mut is_over = part.events.is_empty() || view.is_of_all();
            for event in part.events.into_iter().rev() {
                if !effort.takes(&event) {
                    is_over = true;
                    break;
                }
                first = Some(event.seq);
                selection.push_front(event);
            }
            if wanted < selection.len() {
                while wanted < selection.len() {
                    selection.pop_front();
                }
                first = Some(selection.first_at(0));
                break (last, part.last_seq);
            }
            if is_over || first == Some(Seq(1)) || effort.is_spent() {
                break (last, part.last_seq);
            }
        };
        let looked = Looked { first: first.unwrap_or(last.next()), last };
        Ok(Page::new(selection.into_events(), last_seq, looked))
    }
}

/// How much of a session a request has looked at.
#[derive(Debug, Default)]
struct Effort {
    events: usize,
    bytes: usize,
}

impl Effort {
    /// Counts an event, unless it is too much for this request. The first one never is.
    fn takes(&mut self, event: &Event) -> bool {
        let bytes = self.bytes + event.json.len();
        if self.is_spent() || (0 < self.events && PAGE_BYTES_MAX < bytes) {
            return false;
        }
        (self.events, self.bytes) = (self.events + 1, bytes);
        true
    }

    fn is_spent(&self) -> bool {
        self.events == LOOKED_AT_MAX
    }
}

/// Events that end at a place.
#[derive(Debug)]
pub struct Newest {
    pub events: Vec<Event>,
    /// The last one's seq; zero if there is none.
    end: Seq,
    last_seq: Seq,
}

/// The newest events before a place. Where they are more than a page may hold, the oldest are left
/// out.
pub async fn newest(
    client: &impl AsksShards,
    life: &Life,
    mut before: Option<Seq>,
    mut limit: u32,
) -> Result<Newest, Problem> {
    loop {
        let page = EventsBefore { session: life.session.clone(), before, limit };
        let (events, last_seq) = ask(client, life.ask(Query::EventsBefore(page))).await?;
        let wanted =
            before.map_or(last_seq, |before| Seq(before.0.saturating_sub(1)).min(last_seq));
        let end = events.last().map_or(Seq(0), |last| last.seq);
        if wanted <= end || events.len() == limit as usize {
            return Ok(Newest { events, end, last_seq });
        }
        // The session may have grown while the shard read the page. Once the end is named, that
        // makes no difference.
        let named = Some(wanted.next());
        if before != named {
            before = named;
            continue;
        }
        // The shard ends a page that is too large before its end. As many as it had may fit there
        // too. If they do not, a quarter fewer each time keeps the search short, whatever the
        // events' sizes are.
        let fit = u32::try_from(events.len()).unwrap_or(limit);
        limit = fit.min(limit - limit.div_ceil(4)).max(1);
    }
}

async fn ask(client: &impl AsksShards, query: Ask) -> Result<(Vec<Event>, Seq), Problem> {
    match client.ask(query).await? {
        Reply::Events { events, last_seq } => Ok((events, last_seq)),
        _ => Err(unexpected()),
    }
}
