//! What the driver does for one feed, step by step, and what it keeps in memory for that.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use http::Problem;
use model::api::SessionChange;
use model::intent::is_private;
use model::limits::{FEED_BATCH_BYTES, SESSION_ID_URL_BYTES_MAX};
use runtime::rt;
use sessions::system::now;

use super::hints::Hints;
use super::positions::Positions;
use super::{Bookmark, Start, Update};
use crate::subscriptions::driver::Driver;
use crate::subscriptions::duty::Driven;
use crate::subscriptions::state::{Duty, Event, Subscription};
use crate::subscriptions::store::{Record, Store};

/// After this time, batches have their full size again: the webhook's limit may have been raised.
const SHRUNK_FOR: Duration = Duration::from_secs(3_600);
/// The time between two writes of a busy feed's bookmark.
const BOOKMARK_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct Tracker {
    pub(super) hints: RefCell<Hints>,
    pub(super) positions: Positions,
    /// The last batch whose positions this driver has stored.
    stored: Cell<u64>,
    bookmarked_at: Cell<Instant>,
    /// The bound for bodies since one was too large, and when that was.
    shrunk: Cell<Option<(usize, Instant)>>,
    /// The last session that has got its position to start from.
    pub(super) started: RefCell<Option<Box<str>>>,
    /// A session that cannot be read, and why.
    pub(super) unreadable: RefCell<Option<(Box<str>, Box<str>)>>,
}

impl Tracker {
    /// `None` if the subscription is no feed.
    pub(in crate::subscriptions) fn of(store: &Store, record: &Record) -> Option<Tracker> {
        let feed = record.subscription.feed.as_ref()?;
        let bookmark = feed.bookmark.clone().unwrap_or_else(|| Bookmark {
            complete_at: feed.deliveries.since.unwrap_or(now().0),
            cursor: None,
        });

        let tracker = Tracker {
            hints: RefCell::new(Hints::resume(bookmark)),
            positions: Positions::of(store.clone(), record),
            stored: Cell::new(0),
            bookmarked_at: Cell::new(Instant::now()),
            shrunk: Cell::new(None),
            started: RefCell::default(),
            unreadable: RefCell::default(),
        };
        tracker.compare_all();
        Some(tracker)
    }

    /// Notes that changes may have been missed.
    pub(crate) fn compare_all(&self) {
        self.hints.borrow_mut().compare_all(Instant::now());
    }

    pub(crate) fn is_comparing(&self) -> bool {
        self.hints.borrow().is_comparing()
    }

    /// See [`Hints::measure_wait_seconds`].
    pub(crate) fn measure_wait_seconds(&self, is_watching: bool, now_micros: u64) -> u64 {
        self.hints.borrow_mut().measure_wait_seconds(is_watching, now_micros)
    }

    pub(crate) fn body_bytes_max(&self) -> usize {
        let shrunk = self.shrunk.get().filter(|(_, at)| at.elapsed() < SHRUNK_FOR);
        shrunk.map_or(FEED_BATCH_BYTES, |(bytes, _)| bytes)
    }

    /// Notes that a body of this size was too large.
    pub(crate) fn shrink(&self, bytes: usize) {
        self.shrunk.set(Some((bytes.min(self.body_bytes_max()) / 2, Instant::now())));
    }

    /// What operators should know.
    pub(crate) fn trouble(&self) -> Option<String> {
        let unreadable = self.unreadable.borrow();
        unreadable.as_ref().map(|(session, why)| format!("{session:?} cannot be read: {why}"))
    }

    /// Takes a change of any session. Returns whether the driver has a step to take.
    pub(in crate::subscriptions) fn hear(
        &self,
        subscription: &Subscription,
        change: &SessionChange,
    ) -> bool {
        let session = change.session().as_str();
        if !covers(subscription, session, &change.creator().tenant_id) {
            return false;
        }
        let mut hints = self.hints.borrow_mut();
        match change {
            SessionChange::Hidden(_) | SessionChange::Closed(_) => return false,
            SessionChange::Created(row) => {
                hints.add_created(session, row.created_at.0);
                return true;
            }
            SessionChange::Updated(_) | SessionChange::Active(_) | SessionChange::Deleted(_) => {
                hints.add(session);
            }
        }
        !subscription.has_batch()
    }

    /// Gives new sessions a position at once, also while no worker takes batches. A worker thus
    /// learns of the deletion of a session that it never saw.
    async fn store_created(&self) -> Result<(), Problem> {
        let created = self.hints.borrow_mut().take_created();
        let update = |(session, created_at)| Update::creation(session, created_at);
        let updates: Vec<Update> = created.into_iter().map(update).collect();
        let outcome = self.positions.update(&updates).await;
        let mut hints = self.hints.borrow_mut();
        for Update { session, created_at, .. } in &updates {
            match outcome {
                Ok(()) => hints.add(session),
                Err(_) => hints.add_created(session, *created_at),
            }
        }
        outcome
    }
}

/// Whether a feed delivers the changes of a session.
pub(super) fn covers(subscription: &Subscription, session: &str, tenant: &str) -> bool {
    subscription.tenant.as_deref().is_none_or(|own| own == tenant)
        && !is_private(session)
        && session.len() <= SESSION_ID_URL_BYTES_MAX
        && subscription.matches(session)
}

impl Driver {
    /// Takes one step for a feed, and notes when the next one is due.
    pub(in crate::subscriptions) async fn advance_feed(
        &self,
        driven: &Driven,
        tracker: &Tracker,
    ) -> Result<(), Problem> {
        let record = driven.record.borrow().clone();
        let (settings, feed) = record.subscription.as_feed();
        if !feed.has_begun {
            if settings.start == Start::Beginning || self.start_some(&record, tracker).await? {
                self.apply(driven, &Event::Begin { life: record.created_at }).await?;
            }
            driven.has_news.set(true);
        } else if feed.has_work() {
            tracker.store_created().await?;
            match record.subscription.duty(now().0, driven.told.get()) {
                Duty::Look => {
                    self.apply(driven, &Event::Look { found: BTreeMap::new(), settled: 0 }).await?;
                }
                Duty::Tell => self.tell(driven).await?,
                Duty::Wait(until) => driven.due.set(until),
            }
        } else {
            if tracker.stored.get() < feed.batch {
                tracker.positions.update(&feed.updates).await?;
                tracker.stored.set(feed.batch);
                feed.withdrawn().for_each(|session| tracker.hints.borrow_mut().insist(session));
            }
            tracker.store_created().await?;
            tracker.hints.borrow_mut().tick(Instant::now());
            let was_comparing = tracker.is_comparing();
            self.compare_some(&record, tracker).await?;
            self.look_at_hints(driven, &record, tracker).await?;

            tracker.hints.borrow_mut().end_step(now().0);
            let has_compared_all = was_comparing && !tracker.is_comparing();
            let bookmark = tracker.hints.borrow().bookmark();
            // The cursor is a session's id, which must not stay after a failed write.
            let has_old_cursor = bookmark.cursor.is_none()
                && feed.bookmark.as_ref().is_some_and(|stored| stored.cursor.is_some());
            let is_due = BOOKMARK_INTERVAL <= tracker.bookmarked_at.get().elapsed();
            if has_compared_all || has_old_cursor || is_due {
                tracker.bookmarked_at.set(Instant::now());
                self.apply(driven, &Event::Bookmark { life: record.created_at, bookmark }).await?;
            }

            let rest = tracker.hints.borrow().rest(Instant::now());
            let micros = rest.and_then(|rest| u64::try_from(rest.as_micros()).ok());
            driven.due.set(micros.map(|micros| now().0 + micros));
        }
        rt::yield_to_all().await;
        Ok(())
    }
}
