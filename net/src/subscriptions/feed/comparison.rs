//! Passes over all sessions of a feed, one page a step: the comparison with their positions after
//! hints were lost, and the pass that skips the past for a feed that starts now.

use http::Problem;
use metrics::counter;
use model::api::{List, ListOrder, RecentPlace, SessionRow};
use model::error::Code;
use model::limits::{FEED_BATCH_SESSIONS_MAX, LIST_LIMIT_MAX};
use model::metric::Metric;
use sessions::system::now;

use super::passes::{NextPage, Place};
use super::positions::{IndexState, Lives, Stretch};
use super::tracker::{Tracker, covers};
use super::{Position, Update};
use crate::subscriptions::driver::Driver;
use crate::subscriptions::pattern;
use crate::subscriptions::store::Record;

/// How far the recent pass goes back beyond the bookmark, in microseconds. Clocks differ, and a
/// watch is silent for a while before it counts as lost.
const RECENT_MARGIN_MICROS: u64 = 30_000_000;

/// The sessions of a feed in `(after, last]`.
struct Page {
    rows: Vec<SessionRow>,
    /// `None` if no session of the feed follows.
    last: Option<Box<str>>,
}

impl Driver {
    /// Compares the next page of sessions with their positions, if it is time for that. A list may
    /// be out of date, so a difference is only a hint.
    pub(super) async fn compare_some(
        &self,
        record: &Record,
        tracker: &Tracker,
    ) -> Result<(), Problem> {
        let Some(page) = tracker.hints.borrow().next_page() else { return Ok(()) };
        match &page.after {
            Place::Recent(after) => {
                self.compare_recent(record, tracker, &page, after.clone()).await
            }
            Place::ById(after) => {
                self.compare_by_id(record, tracker, &page, after.as_deref()).await
            }
        }
    }

    async fn compare_recent(
        &self,
        record: &Record,
        tracker: &Tracker,
        page: &NextPage,
        after: Option<RecentPlace>,
    ) -> Result<(), Problem> {
        // Each row can need a leaf of its own, and news wait for the page.
        let limit = u32::try_from(FEED_BATCH_SESSIONS_MAX).expect("they are few");
        let order = ListOrder::Recent(after.map(Box::new));
        let list = List { order, limit, ..List::default() };
        let (mut rows, more) = self.list_to_compare(record, list).await?;

        let complete_at = tracker.hints.borrow().bookmark().complete_at.min(now().0);
        let since = complete_at.saturating_sub(RECENT_MARGIN_MICROS).max(record.created_at.0);
        let is_recent = |row: &SessionRow| since <= row.active_at().0;
        let reached = rows
            .last()
            .filter(|row| more && is_recent(row))
            .map(|row| RecentPlace { active_at: row.active_at(), session: row.id.as_str().into() });
        rows.retain(|row| {
            is_recent(row) && covers(&record.subscription, row.id.as_str(), &row.creator.tenant_id)
        });

        let ids = |rows: &[SessionRow]| -> Vec<Box<str>> {
            rows.iter().map(|row| row.id.as_str().into()).collect()
        };
        let mut known = tracker.positions.get(&ids(&rows)).await?;
        rows.retain(|row| !is_delivered(row, known.remove(row.id.as_str())));
        tracker.hints.borrow_mut().compared(page, &ids(&rows), Place::Recent(reached));
        Ok(())
    }

    async fn compare_by_id(
        &self,
        record: &Record,
        tracker: &Tracker,
        page: &NextPage,
        after: Option<&str>,
    ) -> Result<(), Problem> {
        let Page { mut rows, mut last } = self.page_of_feed(record, after).await?;
        let (after, count) = (after.unwrap_or_default(), LIST_LIMIT_MAX as usize);
        let stretch = tracker.positions.range(after, last.as_deref(), count).await?;
        match tracker.positions.repair_index(&stretch).await? {
            IndexState::Current => {}
            // The next step repeats the page, and finds any further entries.
            IndexState::HadRemovedLeaves => return Ok(()),
            IndexState::HadUnlinkedLeaves => {
                tracker.compare_all();
                return Ok(());
            }
        }

        let Stretch { positions: mut known, is_cut, .. } = stretch;
        if is_cut {
            last = known.keys().next_back().cloned();
            rows.retain(|row| Some(row.id.as_str()) <= last.as_deref());
        }
        rows.retain(|row| !is_delivered(row, known.remove(row.id.as_str())));
        let changed = rows.iter().map(|row| Box::from(row.id.as_str()));
        let differing: Vec<Box<str>> = changed.chain(known.into_keys()).collect();
        tracker.hints.borrow_mut().compared(page, &differing, Place::ById(last));
        Ok(())
    }

    /// Marks what the next page of sessions had before the feed was created as delivered. Returns
    /// whether that was the last page.
    pub(super) async fn start_some(
        &self,
        record: &Record,
        tracker: &Tracker,
    ) -> Result<bool, Problem> {
        let after = tracker.started.borrow().clone();
        let Page { rows, last } = self.page_of_feed(record, after.as_deref()).await?;
        let start = record.created_at;
        let mut updates = Vec::new();
        // A damaged session gets no position, so the feed delivers all of it if it recovers.
        let is_past =
            |row: &&SessionRow| row.created_at <= start && !row.importing && !row.is_damaged;
        for row in rows.iter().filter(is_past) {
            let seq = match row.active_at() <= start {
                true => row.last_seq,
                false => match self.store.last_before(&row.id, start.0).await {
                    Err(problem) if problem.code() == Code::SessionNotFound => row.last_seq,
                    outcome => outcome?,
                },
            };
            let (version, redacted) =
                if row.updated_at <= start { (row.version, row.redacted.events()) } else { (0, 0) };
            updates.push(Update {
                session: row.id.as_str().into(),
                created_at: row.created_at.0,
                from: Position::default(),
                to: Some(Position {
                    seq: seq.0,
                    at: row.active_at().0.max(start.0),
                    version,
                    redacted,
                }),
            });
        }
        tracker.positions.update(&updates).await?;
        let is_last = last.is_none();
        *tracker.started.borrow_mut() = last;
        Ok(is_last)
    }

    async fn page_of_feed(&self, record: &Record, after: Option<&str>) -> Result<Page, Problem> {
        let subscription = &record.subscription;
        let prefix = pattern::beginning(subscription.settings.pattern.as_deref().unwrap_or(""));
        // A cursor excludes itself, and the prefix may be an id.
        let before_prefix = prefix.char_indices().next_back().map(|(last, _)| &prefix[..last]);
        let cursor = after.or(before_prefix).filter(|id| !id.is_empty()).map(Box::from);
        let list = List { cursor, limit: LIST_LIMIT_MAX, ..List::default() };
        let (mut rows, more) = self.list_to_compare(record, list).await?;
        let may_follow = |id: &&str| more && (*id < prefix || id.starts_with(prefix));
        let last = rows.last().map(|row| row.id.as_str()).filter(may_follow).map(Box::from);
        rows.retain(|row| covers(subscription, row.id.as_str(), &row.creator.tenant_id));
        Ok(Page { rows, last })
    }

    async fn list_to_compare(
        &self,
        record: &Record,
        list: List,
    ) -> Result<(Vec<SessionRow>, bool), Problem> {
        let _turn = self.turn_to_scan().await;
        let list = List { passes_damage: true, ..list };
        let (rows, more) = self.store.page(&record.subscription, list).await?;
        counter!(Metric::FeedSessionsRead.name(), "cause" => "comparison")
            .increment(rows.len() as u64);
        Ok((rows, more))
    }
}

fn is_delivered(row: &SessionRow, lives: Option<Lives>) -> bool {
    let end = (row.last_seq.0, row.version, row.redacted.events());
    let is_end =
        |it: &Position| (it.seq, it.version, it.redacted) == end && row.active_at().0 <= it.at;
    lives.is_some_and(|lives| lives.len() == 1 && lives.get(&row.created_at.0).is_some_and(is_end))
}
