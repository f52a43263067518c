//! Passes over all sessions of a feed, one page a step: the comparison with their positions after
//! hints were lost, and the pass that skips the past for a feed that starts now.

use http::Problem;
use metrics::counter;
use model::api::{List, SessionRow};
use model::error::Code;
use model::limits::LIST_LIMIT_MAX;
use model::metric::Metric;

use super::positions::Lives;
use super::tracker::{Tracker, covers};
use super::{Position, Update};
use crate::subscriptions::driver::Driver;
use crate::subscriptions::pattern;
use crate::subscriptions::store::Record;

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
        let Some(comparison) = tracker.hints.borrow().comparison() else { return Ok(()) };
        let after = comparison.cursor.as_deref();
        let Page { mut rows, mut last } = self.page_of_feed(record, after).await?;
        let (after, count) = (after.unwrap_or_default(), LIST_LIMIT_MAX as usize);
        let (mut known, is_cut) = tracker.positions.range(after, last.as_deref(), count).await?;
        if is_cut {
            last = known.keys().next_back().cloned();
            rows.retain(|row| Some(row.id.as_str()) <= last.as_deref());
        }
        rows.retain(|row| !is_delivered(row, known.remove(row.id.as_str())));
        let changed = rows.iter().map(|row| Box::from(row.id.as_str()));
        let differing: Vec<Box<str>> = changed.chain(known.into_keys()).collect();
        tracker.hints.borrow_mut().compared(&comparison, &differing, last);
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
        let turn = self.turn_to_scan().await;
        let (mut rows, more) = self
            .store
            .page(subscription, List { cursor, passes_damage: true, ..List::default() })
            .await?;
        drop(turn);
        counter!(Metric::FeedSessionsRead.name(), "cause" => "comparison")
            .increment(rows.len() as u64);
        let may_follow = |id: &&str| more && (*id < prefix || id.starts_with(prefix));
        let last = rows.last().map(|row| row.id.as_str()).filter(may_follow).map(Box::from);
        rows.retain(|row| covers(subscription, row.id.as_str(), &row.creator.tenant_id));
        Ok(Page { rows, last })
    }
}

fn is_delivered(row: &SessionRow, lives: Option<Lives>) -> bool {
    let end = (row.last_seq.0, row.version, row.redacted.events());
    let is_end =
        |it: &Position| (it.seq, it.version, it.redacted) == end && row.active_at().0 <= it.at;
    lives.is_some_and(|lives| lives.len() == 1 && lives.get(&row.created_at.0).is_some_and(is_end))
}
