//! Finds the events that the stream of a run shows.
//!
//! Runs never overlap. One that is not active has ended, also without an event `run.ended`: a fork
//! cuts through a run without one. So the search goes by the events of runs, not by their ends. It
//! reads about as much as the stream then replays, however long a run is.

use http::Problem;
use model::api::{Event, SessionRow};
use model::ids::Seq;
use model::limits::PAGE_LIMIT_MAX;
use sessions::View;
use sessions::client::Reader;
use sessions::events_page::{Pacer, PageRequest, Place};
use sessions::follow::Until;
use sessions::view::{Role, RunEvent, Runs};

/// Events in the first page of a search. Most searches end at once, so pages begin small and grow.
const FIRST_PAGE_EVENTS: u32 = 16;

/// What the stream of a run shows.
pub(super) struct Span {
    pub(super) cursor: Seq,
    pub(super) runs: Runs,
    pub(super) until: Until,
}

/// Searches a session as it was at one moment.
pub(super) struct Search<'a> {
    pub(super) reader: &'a Reader<'a>,
    pub(super) row: &'a SessionRow,
}

impl Search<'_> {
    pub(super) fn active(&self) -> Option<Span> {
        let active = self.row.run.as_deref()?;
        let (runs, until) = (Runs::One(active.run), Until::EndOf(active.run));
        Some(Span { cursor: active.first, runs, until })
    }

    /// The rest of the run within which a cursor lies.
    pub(super) async fn rest_of_run(&self, cursor: Seq) -> Result<Option<Span>, Problem> {
        if let Some(active) = self.active().filter(|active| active.cursor <= cursor) {
            return Ok(Some(Span { cursor, ..active }));
        }
        let last = self.last_before_active();
        let next = self.forward(cursor, last, RunEvent::read).await?;
        let Some((_, RunEvent { run, .. })) = next.filter(|(_, next)| next.role != Role::Started)
        else {
            return Ok(None);
        };
        let ends = |event: &Event| {
            RunEvent::by_server(event).filter(|found| found.role != Role::StopRequested)
        };
        let end = self.forward(cursor, last, ends).await?.map_or(last, |(seq, _)| seq);
        Ok(Some(Span { cursor, runs: Runs::One(run), until: Until::Seq(end) }))
    }

    /// The runs that have an event after `since`, and the active one. The reader has the events up
    /// to `received`.
    pub(super) async fn since(&self, since: Seq, received: Seq) -> Result<Option<Span>, Problem> {
        let (since, active) = (since.max(received), self.active());
        let cursor = match self.forward(since, self.last_before_active(), RunEvent::read).await? {
            Some((seq, RunEvent { role: Role::Started, .. })) => seq,
            Some(_) => self.start_before(since.next(), received).await?,
            None => match &active {
                Some(active) => active.cursor.max(received),
                None => return Ok(None),
            },
        };
        let until = active.map_or(Until::Seq(self.row.last_seq), |active| active.until);
        Ok(Some(Span { cursor, runs: Runs::All, until }))
    }

    /// Whether a view shows an event after `cursor`, up to `last`.
    pub(super) async fn shows_any(
        &self,
        view: &View,
        cursor: Seq,
        last: Seq,
    ) -> Result<bool, Problem> {
        let shown = |event: &Event| view.shows(event).then_some(());
        Ok(self.forward(cursor, last, shown).await?.is_some())
    }

    fn last_before_active(&self) -> Seq {
        self.row.run.as_ref().map_or(self.row.last_seq, |run| Seq(run.first.0.saturating_sub(1)))
    }

    /// The first event after `cursor`, up to `last`, in which `find` finds something.
    async fn forward<T>(
        &self,
        mut cursor: Seq,
        last: Seq,
        find: impl Fn(&Event) -> Option<T>,
    ) -> Result<Option<(Seq, T)>, Problem> {
        let mut limit = FIRST_PAGE_EVENTS;
        let mut pacer = Pacer::default();
        while cursor < last {
            let events = self.page(Place::After(cursor), &mut limit).await?;
            for event in events.iter().take_while(|event| event.seq <= last) {
                pacer.count(event.json.len()).await;
                if let Some(found) = find(event) {
                    return Ok(Some((event.seq, found)));
                }
            }
            cursor = events.last().map_or(last, |event| event.seq);
        }
        Ok(None)
    }

    /// The seq of the last `run.started` before an event, or `least` if that is greater.
    async fn start_before(&self, mut before: Seq, least: Seq) -> Result<Seq, Problem> {
        let is_start =
            |event: &&Event| RunEvent::by_server(event).is_some_and(|it| it.role == Role::Started);
        let mut limit = FIRST_PAGE_EVENTS;
        while least.next() < before {
            let events = self.page(Place::Before(before), &mut limit).await?;
            if let Some(start) = events.iter().rev().find(is_start) {
                return Ok(start.seq.max(least));
            }
            before = events.first().map_or(least, |event| event.seq);
        }
        Ok(least)
    }

    /// Reads a page, and raises the limit for the next one.
    async fn page(&self, place: Place, limit: &mut u32) -> Result<Vec<Event>, Problem> {
        let life = self.row.life();
        let request = PageRequest { life, place, limit: *limit, view: View::default() };
        *limit = PAGE_LIMIT_MAX.min(*limit * 8);
        Ok(request.read(self.reader).await?.events)
    }
}
