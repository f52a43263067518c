//! Drives the subscriptions whose groups this node leads: one task for each node, on its first
//! core. It hears of each stream with new messages, and starts a task for each subscription that
//! has something to do (`duty`).
//!
//! It knows nothing that it could not find out again. After a start, and once this node leads
//! another group, it looks at the streams of the subscriptions there. Two nodes may both believe
//! for a moment that they lead. Only one of them can begin a wake, since that is stored before
//! a worker is notified.
//!
//! On a node without subscriptions it asks the node's own shards once a second whether there are
//! any, and watches nothing.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use http::Problem;
use http::link::Denial;
use metrics::gauge;
use model::api::SessionChange;
use model::doubling::HashRange;
use model::intent::is_private;
use model::metric::Metric;
use runtime::rt;
use sessions::Shared;
use sessions::changes::Listener;
use sessions::system::now;

use super::Subscriptions;
use super::duty::Driven;
use super::feed::backlog::Backlog;
use super::feed::cleanup::remove_orphans;
use super::store::{self, Store};
use super::webhook::WebhookClient;

/// Between looks for subscriptions that this node does not know of.
const PAUSE: Duration = Duration::from_secs(1);
/// After this time subscriptions are read again: no change tells that one was moved to another
/// tenant.
const READ_AGAIN: Duration = Duration::from_secs(60);
/// How long sessions are watched after the last subscription is gone.
const QUIET: Duration = Duration::from_secs(30);

/// Drives this node's subscriptions until it stops.
pub(crate) async fn drive(state: Rc<Subscriptions>) {
    let shared = Rc::clone(&state.shared);
    let gateway = shared.gateway.clone();
    let driver = Rc::new(Driver {
        store: Store::of(&shared),
        client: WebhookClient::new(state.webhooks.guard.clone()),
        shared,
        state,
        driven: RefCell::default(),
        suspended: RefCell::default(),
        denied: RefCell::default(),
        has_others: Cell::new(true),
        may_have_orphans: Cell::new(false),
        is_cleaning: Cell::new(false),
        calls: Cell::new(0),
        scans: Cell::new(0),
        bell: Bell::default(),
    });
    futures_lite::future::or(driver.run(), gateway.stopped()).await;
}

pub(super) struct Driver {
    pub(super) shared: Rc<Shared>,
    pub(super) state: Rc<Subscriptions>,
    pub(super) store: Store,
    pub(super) client: WebhookClient,
    driven: RefCell<BTreeMap<Box<str>, Rc<Driven>>>,
    /// The ids of subscriptions that are not driven, since their creators may not have any.
    suspended: RefCell<Vec<Box<str>>>,
    /// The subscriptions that an operator's order has stopped.
    denied: RefCell<BTreeMap<Box<str>, Denial>>,
    /// Whether there may be subscriptions that are not in `driven`, or not any more.
    pub(super) has_others: Cell<bool>,
    /// Whether deleted feeds may have left positions, and whether a task removes them.
    may_have_orphans: Cell<bool>,
    is_cleaning: Cell<bool>,
    /// Webhooks that are being called.
    pub(super) calls: Cell<usize>,
    /// Subscriptions that look through all streams. One at a time does, so that clients' lists are
    /// not held up.
    pub(super) scans: Cell<usize>,
    pub(super) bell: Bell,
}

/// Wakes the driver.
#[derive(Default)]
pub(super) struct Bell {
    is_rung: Cell<bool>,
    waker: Cell<Option<Waker>>,
}

impl Bell {
    pub(super) fn ring(&self) {
        self.is_rung.set(true);
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    /// Waits until it rings, or something else is so.
    async fn heard_or(&self, is_so: impl Fn(&Context<'_>) -> bool) {
        poll_fn(|cx| {
            if self.is_rung.take() || is_so(cx) {
                return Poll::Ready(());
            }
            self.waker.set(Some(cx.waker().clone()));
            Poll::Pending
        })
        .await;
    }
}

impl Driver {
    async fn run(self: &Rc<Driver>) {
        let mut listener: Option<Listener> = None;
        let mut was_open = false;
        let mut led = Vec::new();
        let (mut listed_at, mut needed_at) = (Instant::now(), Instant::now());
        let mut listened_at = None::<Instant>;
        let mut read_at = Instant::now();
        let (callers, mut revision) = (&self.shared.gate.callers.node, 0);
        while !callers.has_orders() {
            rt::sleep(PAUSE / 10).await;
        }
        loop {
            if std::mem::replace(&mut revision, callers.revision()) != revision {
                self.has_others.set(true);
            }
            if READ_AGAIN <= read_at.elapsed() {
                self.has_others.set(true);
                self.may_have_orphans.set(true);
                read_at = Instant::now();
            }
            if !self.is_cleaning.get() && self.may_have_orphans.take() {
                self.is_cleaning.set(true);
                rt::spawn_local(Rc::clone(self).clean());
            }
            if self.has_others.get() || PAUSE <= listed_at.elapsed() {
                // What cannot be listed now is listed a second later.
                let _ = self.list(&mut led).await;
                self.report();
                self.report_backlog(was_open);
                listed_at = Instant::now();
            }
            let all: Vec<Rc<Driven>> = self.driven.borrow().values().cloned().collect();
            if !all.is_empty() {
                needed_at = Instant::now();
                let is_lost = listener.as_ref().is_none_or(|known| known.lost().is_some());
                // Nodes that refuse would refuse again at once.
                if is_lost && listened_at.is_none_or(|at| PAUSE <= at.elapsed()) {
                    (listener, listened_at) = (Some(self.listen()), Some(Instant::now()));
                    was_open = false;
                }
            } else if QUIET <= needed_at.elapsed() {
                listener = None;
            }
            let hears = |cx: &Context<'_>| listener.as_ref().is_some_and(|known| known.is_open(cx));
            let is_open = poll_fn(|cx| Poll::Ready(hears(cx))).await;
            if is_open && !std::mem::replace(&mut was_open, is_open) {
                // From now on nothing is missed. What was before must be looked for.
                all.iter().for_each(|driven| driven.look_for_all());
                self.has_others.set(true);
                continue;
            }
            was_open = is_open;
            let mut wait = PAUSE;
            for driven in all.iter().filter(|_| is_open) {
                if driven.begins() {
                    rt::spawn_local(Rc::clone(self).work(Rc::clone(driven)));
                } else {
                    wait = wait.min(driven.rest());
                }
            }
            rt::timeout(wait, self.bell.heard_or(|cx| hears(cx) != is_open)).await;
        }
    }

    async fn clean(self: Rc<Driver>) {
        // What cannot be removed now is removed a minute later.
        let _ = remove_orphans(&self.store).await;
        self.is_cleaning.set(false);
    }

    pub(super) fn drives(&self, driven: &Driven) -> bool {
        let all = self.driven.borrow();
        all.get(&driven.record.borrow().id).is_some_and(|known| std::ptr::eq(&**known, driven))
    }

    fn listen(self: &Rc<Driver>) -> Listener {
        let driver = Rc::downgrade(self);
        self.shared.activity.tap(move |change| {
            if let Some(driver) = driver.upgrade() {
                driver.hear(change);
            }
        })
    }

    /// Finds the subscriptions of the groups that this node leads, unless nothing can have changed.
    async fn list(&self, led: &mut Vec<HashRange>) -> Result<(), Problem> {
        let has_some = !self.driven.borrow().is_empty();
        if has_some && !self.has_others.get() && self.store.led().await? == *led {
            return Ok(());
        }
        self.has_others.set(false);
        let listed = self.store.list().await;
        if listed.is_err() {
            self.has_others.set(has_some);
        }
        let (mut records, groups) = listed?;
        let denied =
            records.iter().filter_map(|it| Some((it.id.clone(), it.denial(&self.shared)?)));
        *self.denied.borrow_mut() = denied.collect();
        records.retain(|record| !self.denied.borrow().contains_key(&record.id));
        *led = groups;
        let gate = &self.shared.gate;
        let (records, suspended): (Vec<_>, Vec<_>) =
            records.into_iter().partition(|record| gate.allows_subscription_of(&record.creator));
        *self.suspended.borrow_mut() = suspended.into_iter().map(|record| record.id).collect();
        let mut before = std::mem::take(&mut *self.driven.borrow_mut());
        for record in records {
            let id = record.id.clone();
            let known = before.remove(&id);
            let driven = match known {
                Some(known) => {
                    known.take(&self.store, record);
                    known
                }
                None => Rc::new(Driven::new(&self.store, record)),
            };
            self.driven.borrow_mut().insert(id, driven);
        }
        Ok(())
    }

    /// Tells operators what fails.
    fn report(&self) {
        let driven = self.driven.borrow();
        gauge!(Metric::Subscriptions.name()).set(u32::try_from(driven.len()).unwrap_or(u32::MAX));
        let trackers = driven.values().filter_map(|driven| driven.tracker());
        let comparing = trackers.filter(|tracker| tracker.is_comparing()).count();
        gauge!(Metric::FeedsComparing.name()).set(u32::try_from(comparing).unwrap_or(u32::MAX));
        let failing: Vec<String> = driven.values().filter_map(|driven| driven.trouble()).collect();
        let notice = failing.first().map(|first| match failing.len() {
            1 => format!("cannot tell the worker of a subscription: {first}"),
            count => format!("cannot tell the workers of {count} subscriptions, such as {first}"),
        });
        let suspended = self.suspended.borrow();
        let suspended = suspended.first().map(|first| {
            format!(
                "has suspended the subscriptions of users and agents ({}), such as {first:?}; \
                 delete them with the token of a service",
                suspended.len()
            )
        });
        let denied = self.denied.borrow();
        let kinds = [
            (Denial::Revoked, "webhooks of revoked tokens", "put them again with a valid token"),
            (Denial::Suspended, "subscriptions of suspended callers", "resume their callers"),
        ];
        let stopped = kinds.into_iter().filter_map(|(kind, what, remedy)| {
            let mut ids = denied.iter().filter(|(_, denial)| **denial == kind).map(|(id, _)| id);
            let first = ids.next()?;
            Some(format!(
                "has stopped the {what} ({}), such as {first:?}; {remedy}, or delete them",
                1 + ids.count()
            ))
        });
        let notices = notice.into_iter().chain(suspended).chain(stopped);
        self.state.webhooks.notices.set(notices.collect());
    }

    fn report_backlog(&self, is_watching: bool) {
        let (mut backlog, now) = (Backlog::default(), now().0);
        for (id, driven) in &*self.driven.borrow() {
            if let Some(feed) = &driven.record.borrow().subscription.feed
                && let Some(tracker) = driven.tracker()
            {
                backlog.add(id, feed, tracker.measure_wait_seconds(is_watching, now), now);
            }
        }
        gauge!(Metric::FeedLag.name()).set(Duration::from_secs(backlog.lag_seconds_max));
        gauge!(Metric::FeedsStuck.name())
            .set(u32::try_from(backlog.stuck.len()).unwrap_or(u32::MAX));
        self.state.webhooks.stuck_feeds.set(backlog.stuck_notices());
        self.state.webhooks.lagging_feeds.set(backlog.lag_notices());
    }

    /// Takes a change of any session.
    fn hear(&self, change: &SessionChange) {
        let (session, driven) = (change.session(), self.driven.borrow());
        if let Some(id) = store::id_of(session) {
            match change {
                SessionChange::Updated(_) if self.denied.borrow().contains_key(id) => {
                    self.has_others.set(true)
                }
                SessionChange::Updated(row) => {
                    let Some(known) = driven.get(id) else { return };
                    if let Some(record) = self.store.record(row) {
                        known.take(&self.store, record);
                    }
                }
                // A restored subscription appears only as activity.
                SessionChange::Created(_) | SessionChange::Active(_) => self.has_others.set(true),
                SessionChange::Deleted(_) => {
                    self.has_others.set(true);
                    self.may_have_orphans.set(true);
                }
                _ => return,
            }
            return self.bell.ring();
        }
        if is_private(session.as_str()) {
            return;
        }
        if driven.values().fold(false, |any, driven| driven.hear(change) | any) {
            self.bell.ring();
        }
    }
}
