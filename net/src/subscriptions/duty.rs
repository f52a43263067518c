//! What a node does for one subscription: it looks for new messages, begins a wake, and tells a
//! worker.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::Problem;
use metrics::counter;
use model::api::{List, SessionChange};
use model::call::{self, IntoCall};
use model::error::Code;
use model::fence::Fence;
use model::ids::SessionId;
use model::intent::is_private;
use model::limits::{
    LIST_LIMIT_MAX, SUBSCRIPTION_LINKS_MAX, SUBSCRIPTION_PATH_BYTES_MAX, WEBHOOK_SECONDS,
    WEBHOOKS_IN_FLIGHT_MAX,
};
use model::metric::Metric;
use model::stream::{JSON, StreamAppend, StreamOutcome, Turn};
use node::Readiness;
use runtime::rt;
use serde_json::json;
use sessions::Identity;
use sessions::system::now;

use super::driver::Driver;
use super::feed::Feed;
use super::feed::changes::with_changes;
use super::feed::tracker::Tracker;
use super::state::{Delivery, Duty, Effect, Event, SETTLED_MICROS, WakeName};
use super::store::{Failure, Record, Store, session};
use super::webhook::Call;
use super::{callback_url, pattern, woken};
use crate::streams::message::{Kind, common, events};

/// The pause after the first failure. It is doubled each time.
const RETRY: Duration = Duration::from_secs(1);
/// The longest pause.
const RETRY_MAX: Duration = Duration::from_secs(60);
/// Between looks whether another webhook can be called.
const TURN: Duration = Duration::from_millis(50);
/// Streams without a link whose new messages are remembered. Beyond that all streams are looked at
/// again.
const FRESH_MAX: usize = 2 * SUBSCRIPTION_LINKS_MAX;
/// Streams that get a link at a time.
const FOUND_MAX: usize = 1_000;
/// Failures of a webhook in a row from which on operators are told.
const FAILURES_TOLD: u32 = 3;

/// A subscription that this node drives.
pub(super) struct Driven {
    pub(super) record: RefCell<Record>,
    /// Set if it is a feed, which uses none of the next three fields.
    tracker: RefCell<Option<Rc<Tracker>>>,
    /// Streams without a link that may have new messages, each with a time before the first of
    /// these.
    fresh: RefCell<BTreeMap<Box<str>, u64>>,
    /// Whether `fresh` lacks none.
    is_complete: Cell<bool>,
    /// The last stream that was looked at, if there was no room in `fresh` for all.
    scanned: RefCell<Option<Box<str>>>,
    /// Whether a task works for it.
    is_busy: Cell<bool>,
    /// Whether something has happened since the last look.
    pub(super) has_news: Cell<bool>,
    /// When something is to be done whatever happens, in microseconds since 1970.
    pub(super) due: Cell<Option<u64>>,
    /// The last generation of which this process has told a worker.
    pub(super) told: Cell<u64>,
    /// The end of the pause after a failure, the next pause, and what has failed.
    rests_until: Cell<Option<Instant>>,
    pause: Cell<Duration>,
    failure: RefCell<Option<String>>,
}

impl Driven {
    pub(super) fn new(store: &Store, record: Record) -> Driven {
        Driven {
            tracker: RefCell::new(Tracker::of(store, &record).map(Rc::new)),
            record: RefCell::new(record),
            fresh: RefCell::default(),
            is_complete: Cell::new(false),
            scanned: RefCell::default(),
            is_busy: Cell::new(false),
            has_news: Cell::new(true),
            due: Cell::new(None),
            told: Cell::new(0),
            rests_until: Cell::new(None),
            pause: Cell::new(RETRY),
            failure: RefCell::default(),
        }
    }

    /// Takes what is stored, unless that is known.
    pub(super) fn take(&self, store: &Store, record: Record) {
        let mut known = self.record.borrow_mut();
        if !record.is_later(&known) {
            return;
        }
        if record.created_at != known.created_at {
            // It was deleted and made anew, so its generations begin anew.
            self.told.set(0);
            self.fresh.borrow_mut().clear();
            self.is_complete.set(false);
        }
        if record.created_at != known.created_at || record.creator != known.creator {
            *self.tracker.borrow_mut() = Tracker::of(store, &record).map(Rc::new);
        }
        *known = record;
        self.has_news.set(true);
    }

    pub(super) fn tracker(&self) -> Option<Rc<Tracker>> {
        self.tracker.borrow().clone()
    }

    /// Takes a change of a session that clients see. Returns whether that matters.
    pub(super) fn hear(&self, change: &SessionChange) -> bool {
        if let Some(tracker) = &*self.tracker.borrow() {
            let matters = tracker.hear(&self.record.borrow().subscription, change);
            self.has_news.set(self.has_news.get() || matters);
            return matters;
        }
        let active_at = match change {
            SessionChange::Created(row) if 0 < row.last_seq.0 => row.active_at(),
            SessionChange::Active(activity) => activity.last_event_at,
            _ => return false,
        };
        let (path, tenant) = (change.session().as_str(), &change.creator().tenant_id);
        path.len() <= SUBSCRIPTION_PATH_BYTES_MAX && self.hear_messages(path, tenant, active_at.0)
    }

    /// Takes the news that a stream has new messages. Returns whether that matters.
    fn hear_messages(&self, path: &str, tenant: &str, active_at: u64) -> bool {
        let subscription = &self.record.borrow().subscription;
        let is_own = subscription.tenant.as_ref().is_none_or(|own| **own == *tenant);
        if !is_own || !subscription.watches(path) {
            return false;
        }
        // A look that is under way may drop the link.
        if self.is_busy.get() || !subscription.links.contains_key(path) {
            self.add(path, active_at.saturating_sub(SETTLED_MICROS));
        }
        self.has_news.set(true);
        true
    }

    fn add(&self, path: &str, from: u64) {
        let mut fresh = self.fresh.borrow_mut();
        if let Some(known) = fresh.get_mut(path) {
            *known = from.min(*known);
        } else if fresh.len() < FRESH_MAX {
            fresh.insert(path.into(), from);
        } else {
            self.look_for_all();
        }
    }

    /// Takes some of the streams that may have new messages, the oldest news first.
    fn take_fresh(&self) -> Vec<(Box<str>, u64)> {
        let mut fresh = self.fresh.borrow_mut();
        let mut all: Vec<(Box<str>, u64)> = std::mem::take(&mut *fresh).into_iter().collect();
        all.sort_by_key(|(_, from)| *from);
        let others = all.split_off(all.len().min(FOUND_MAX));
        fresh.extend(others);
        all
    }

    /// News may have been missed.
    pub(super) fn look_for_all(&self) {
        self.is_complete.set(false);
        *self.scanned.borrow_mut() = None;
        self.tracker().iter().for_each(|tracker| tracker.compare_all());
        self.has_news.set(true);
    }

    /// Whether there is something to do that no task does yet. The caller must start one.
    pub(super) fn begins(&self) -> bool {
        let is_free = !self.is_busy.get() && self.rest().is_zero();
        is_free && !self.is_busy.replace(true)
    }

    /// How long there is nothing to do, unless something happens.
    pub(super) fn rest(&self) -> Duration {
        let pause = self.rests_until.get();
        let pause =
            pause.map_or(Duration::ZERO, |until| until.saturating_duration_since(Instant::now()));
        if self.is_busy.get() {
            return Duration::MAX;
        }
        if self.has_news.get() {
            return pause;
        }
        let due = |due: u64| Duration::from_micros(due.saturating_sub(now().0)).max(pause);
        self.due.get().map_or(Duration::MAX, due)
    }

    /// What operators should know.
    pub(super) fn trouble(&self) -> Option<String> {
        let record = self.record.borrow();
        let webhook = Some(&record.subscription).filter(|it| FAILURES_TOLD <= it.failures);
        let webhook = webhook.and_then(|subscription| subscription.failure.as_deref());
        let own = self.failure.borrow().clone().or_else(|| self.tracker()?.trouble());
        let why = webhook.or(own.as_deref())?;
        Some(format!("{}: {why}", record.id))
    }
}

/// One of several things that are under way, counted until this is dropped.
pub(super) struct Counted<'a>(&'a Cell<usize>);

impl Counted<'_> {
    fn begin(count: &Cell<usize>) -> Counted<'_> {
        count.set(count.get() + 1);
        Counted(count)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}

impl Driver {
    /// Does all that is to be done for a subscription now.
    pub(super) async fn work(self: Rc<Driver>, driven: Rc<Driven>) {
        match self.try_work(&driven).await {
            Ok(()) => {
                driven.pause.set(RETRY);
                driven.rests_until.set(None);
                *driven.failure.borrow_mut() = None;
            }
            Err(problem) => {
                let pause = driven.pause.get();
                driven.rests_until.set(Some(Instant::now() + pause));
                driven.pause.set((2 * pause).min(RETRY_MAX));
                driven.has_news.set(true);
                let (id, why) = (driven.record.borrow().id.clone(), problem.refusal().message);
                tracing::debug!(subscription = &*id, "the worker cannot be told: {why}");
                *driven.failure.borrow_mut() = Some(why.into());
            }
        }
        driven.is_busy.set(false);
        self.bell.ring();
    }

    async fn try_work(&self, driven: &Driven) -> Result<(), Problem> {
        let is_due = || driven.due.get().is_some_and(|due| due <= now().0);
        while driven.has_news.take() || is_due() {
            if let Some(denial) = driven.record.borrow().denial(&self.shared) {
                return Err(denial.into());
            }
            driven.due.set(None);
            if let Some(tracker) = driven.tracker() {
                // A feed can have steps for hours, while another node has taken it over.
                if self.drives(driven) {
                    self.advance_feed(driven, &tracker).await?;
                }
                continue;
            }
            let duty = driven.record.borrow().subscription.duty(now().0, driven.told.get());
            match duty {
                Duty::Look => self.look(driven).await?,
                Duty::Tell => self.tell(driven).await?,
                Duty::Wait(until) => driven.due.set(until),
            }
        }
        Ok(())
    }

    /// Changes a subscription. `None` if that is refused, since it is no longer as it was.
    pub(super) async fn apply(
        &self,
        driven: &Driven,
        event: &Event,
    ) -> Result<Option<Effect>, Problem> {
        let id = driven.record.borrow().id.clone();
        let outcome = match self.store.apply(&id, event).await {
            Ok((record, effect)) => Ok((record, Some(effect))),
            Err(Failure::Refused(_)) => self.store.read(&id).await.map(|record| (record, None)),
            Err(Failure::Problem(problem)) => Err(problem),
        };
        match outcome {
            Ok((record, effect)) => {
                driven.take(&self.store, record);
                Ok(effect)
            }
            Err(problem) if problem.code() == Code::SessionNotFound => {
                self.has_others.set(true);
                Ok(None)
            }
            Err(problem) => Err(problem),
        }
    }

    /// Begins a wake if there are new messages.
    async fn look(&self, driven: &Driven) -> Result<(), Problem> {
        let record = driven.record.borrow().clone();
        if !driven.is_complete.get() && driven.fresh.borrow().len() < FRESH_MAX / 2 {
            // News that come meanwhile may say again that some are missing.
            driven.is_complete.set(true);
            if let Err(problem) = self.scan(driven, &record).await {
                driven.is_complete.set(false);
                return Err(problem);
            }
        }
        // Whatever comes meanwhile is news again.
        let fresh = driven.take_fresh();
        let looked = self.look_at(driven, &record, &fresh).await;
        let subscription = &driven.record.borrow().subscription;
        let is_done = |path: &str| match &looked {
            // Others may have begun a wake. There is another look after that.
            Ok(Some(Effect::Nothing)) => subscription.wake(now().0).is_none(),
            Ok(_) => subscription.links.contains_key(path),
            Err(_) => false,
        };
        for (path, from) in fresh.iter().filter(|(path, _)| !is_done(path)) {
            driven.add(path, *from);
        }
        if let Ok(Some(Effect::Woken)) = &looked {
            let kind = match &subscription.settings.delivery {
                Delivery::Webhook(_) => "webhook",
                Delivery::Pull(_) | Delivery::Poll => "pull-wake",
            };
            counter!(Metric::SubscriptionWakes.name(), "delivery" => kind).increment(1);
        }
        let has_rest = !driven.fresh.borrow().is_empty() || !driven.is_complete.get();
        if has_rest && matches!(looked, Ok(Some(Effect::Nothing))) {
            driven.has_news.set(true);
        }
        looked.map(drop)
    }

    /// Looks for new messages in the streams that have links, and in these.
    async fn look_at(
        &self,
        driven: &Driven,
        record: &Record,
        fresh: &[(Box<str>, u64)],
    ) -> Result<Option<Effect>, Problem> {
        // A lagging replica has not reported all messages.
        let is_settled =
            driven.is_complete.get() && self.shared.gateway.readiness() == Readiness::Ready;
        let taken = fresh.iter().map(|(_, from)| *from);
        let oldest = driven.fresh.borrow().values().copied().chain(taken).min();
        let oldest = oldest.unwrap_or(u64::MAX);
        let settled = now().0.saturating_sub(SETTLED_MICROS).min(oldest);
        let settled = if is_settled { settled } else { 0 };
        let links = &record.subscription.links;
        let streams = fresh.iter().filter(|(path, _)| !links.contains_key(path)).cloned().collect();
        let found = self.store.find(&record.subscription, &streams).await?;
        self.apply(driven, &Event::Look { found, settled }).await
    }

    /// Notes the streams that match the pattern and have messages since the time up to which all
    /// are acknowledged.
    async fn scan(&self, driven: &Driven, record: &Record) -> Result<(), Problem> {
        let subscription = &record.subscription;
        let Some(text) = &subscription.settings.pattern else { return Ok(()) };
        let _turn = self.turn_to_scan().await;
        let beginning = pattern::beginning(text);
        if !beginning.is_empty() && subscription.matches(beginning) {
            driven.add(beginning, subscription.since);
        }
        let folder = if beginning.is_empty() { String::new() } else { format!("{beginning}/") };
        let mut cursor = driven.scanned.take();
        cursor = cursor.or_else(|| (!folder.is_empty()).then(|| folder.as_str().into()));
        loop {
            let list = List { cursor, limit: LIST_LIMIT_MAX, ..List::default() };
            let (rows, more) = self.store.page(subscription, list).await?;
            for row in &rows {
                let path = row.id.as_str();
                if !path.starts_with(&folder) {
                    return Ok(());
                }
                // The events of a fork are older than the fork.
                let newest = row.active_at().max(row.created_at).0;
                let has_link = subscription.links.contains_key(path);
                let has_news = subscription.since < newest && 0 < row.last_seq.0 && !has_link;
                let fits = !is_private(path) && path.len() <= SUBSCRIPTION_PATH_BYTES_MAX;
                if has_news && fits && subscription.matches(path) {
                    driven.add(path, subscription.since);
                }
            }
            if FRESH_MAX - rows.len() < driven.fresh.borrow().len() && more {
                *driven.scanned.borrow_mut() = rows.last().map(|row| row.id.as_str().into());
                driven.is_complete.set(false);
                return Ok(());
            }
            cursor = rows.last().map(|row| row.id.as_str().into()).filter(|_| more);
            if cursor.is_none() {
                return Ok(());
            }
            rt::yield_to_all().await;
        }
    }

    pub(super) async fn turn_to_scan(&self) -> Counted<'_> {
        while 0 < self.scans.get() {
            rt::sleep(TURN).await;
        }
        Counted::begin(&self.scans)
    }

    /// Tells a worker of the wake.
    pub(super) async fn tell(&self, driven: &Driven) -> Result<(), Problem> {
        driven.has_news.set(true);
        let (is_webhook, has_failed) = {
            let subscription = &driven.record.borrow().subscription;
            let is_webhook = matches!(subscription.settings.delivery, Delivery::Webhook(_));
            (is_webhook, 0 < subscription.failures)
        };
        // Webhooks that hang must not keep those from their turns that answer.
        let turns = if has_failed { WEBHOOKS_IN_FLIGHT_MAX / 2 } else { WEBHOOKS_IN_FLIGHT_MAX };
        if is_webhook && turns <= self.calls.get() {
            // It may have nothing to say by then.
            rt::sleep(TURN).await;
            return Ok(());
        }
        let record = driven.record.borrow().clone();
        let Some(wake) = record.subscription.wake_name() else { return Ok(()) };
        match &record.subscription.settings.delivery {
            Delivery::Poll => {}
            Delivery::Pull(stream) => {
                self.announce(&record, stream, &wake).await?;
                driven.told.set(wake.generation);
            }
            Delivery::Webhook(url) => {
                let turn = Counted::begin(&self.calls);
                let event = self.call(driven, &record, url, wake).await?;
                drop(turn);
                self.apply(driven, &event).await?;
            }
        }
        Ok(())
    }

    /// Calls a webhook, and returns what came of that.
    async fn call(
        &self,
        driven: &Driven,
        record: &Record,
        url: &str,
        wake: WakeName,
    ) -> Result<Event, Problem> {
        let signer = self.state.signer(&self.store).await?;
        let signer = signer.ok_or(Code::InternalError)?;
        let token = signer.token(&record.id, &wake, &record.credential());
        let body = json!({
            "subscription_id": record.id,
            "wake_id": wake.id,
            "generation": wake.generation,
            "streams": woken(&record.subscription),
            "callback_url": callback_url(&record.subscription, &record.id),
            "callback_token": token,
        });
        let body = match record.subscription.feed {
            Some(_) => with_changes(&self.store, &record.subscription, &body).await?,
            None => body.to_string(),
        };
        let is_divisible = record.subscription.feed.as_ref().is_some_and(Feed::is_divisible);
        let (bytes, shrinkable) = (body.len(), driven.tracker().filter(|_| is_divisible));
        // A session's metadata may have grown since the batch was computed.
        if let Some(tracker) = shrinkable.as_ref().filter(|it| it.body_bytes_max() < bytes) {
            tracker.shrink(bytes);
            return Ok(Event::Withdraw { wake });
        }
        let lease = Duration::from_millis(record.subscription.settings.lease_ms);
        let timeout = lease.min(Duration::from_secs(WEBHOOK_SECONDS));
        let call = Call { url: url.into(), signature: signer.sign(&body), body, timeout };
        let answer = self.client.call(call).await;
        let outcome = if answer.is_ok() { "ok" } else { "failed" };
        counter!(Metric::Webhooks.name(), "outcome" => outcome).increment(1);
        Ok(match (answer, shrinkable) {
            (Ok(done), _) => {
                driven.told.set(wake.generation);
                Event::Answered { wake, done }
            }
            (Err(error), Some(tracker)) if error.is_too_large => {
                tracker.shrink(bytes);
                Event::Withdraw { wake }
            }
            (Err(error), _) => Event::Failed { wake, why: error.why.into() },
        })
    }

    /// Appends a message about a wake to the stream for that. The stream takes one message for each
    /// generation, however often it is sent.
    async fn announce(
        &self,
        record: &Record,
        stream: &str,
        wake: &WakeName,
    ) -> Result<(), Problem> {
        let links = &record.subscription.links;
        let first = links.iter().find(|(_, link)| 0 < link.woken).map(|(path, _)| path);
        let message = json!({
            "type": "wake",
            "subscription_id": record.id,
            "stream": first,
            "generation": wake.generation,
            "ts": now().0 / 1_000,
        });
        // A subscription that was made anew is another one.
        let id = format!("{}/{}", session(&record.id), record.created_at.0).into();
        let producer = Turn { id, epoch: wake.generation, number: 0 };
        let append = StreamAppend {
            session: SessionId::new(stream).ok_or(Code::InvalidSessionId)?,
            content_type: Some(JSON.into()),
            messages: events(Kind::Json, &Bytes::from(message.to_string()))?,
            common: common(&Identity::proven(record.creator.clone())),
            producer: Some(producer),
            stream_seq: None,
            number: [0; 16],
            at: 0,
        };
        let fence = record.subscription.tenant.as_deref().map(Fence::tenant);
        let ask = call::append_to_stream(append, false).within(fence);
        let refused =
            |code: Code| Problem::because(code, format_args!("`wake_stream` is {stream:?}"));
        match self.store.ask(ask).await {
            Ok(reply) => match reply.outcome {
                // A later wake may have been announced by another node.
                StreamOutcome::Taken | StreamOutcome::Repeated | StreamOutcome::Fenced => Ok(()),
                StreamOutcome::OtherType => Err(refused(Code::ContentTypeConflict)),
                _ => Err(refused(Code::SessionClosed)),
            },
            Err(problem) if problem.code().status() < 500 => Err(refused(problem.code())),
            Err(problem) => Err(problem),
        }
    }
}
