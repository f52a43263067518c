//! Requests that wait for the driver of a feed: its creation, and a worker's claim of a batch.

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_lite::future::or;
use http::{Problem, Reply, reply};
use hyper::StatusCode;
use model::api::{TailMessage, Watch};
use model::ids::SessionId;
use model::json::JsonObject;
use model::limits::FEED_WAIT_MS_MAX;
use node::{Gateway, Tail};
use runtime::rt;
use serde_json::json;
use sessions::auth::callers::Credential;
use sessions::system::now;

use super::changes::with_changes;
use crate::subscriptions::handlers::Control;
use crate::subscriptions::refusal::Refusal;
use crate::subscriptions::settings::invalid;
use crate::subscriptions::state::{Effect, Event, Refused};
use crate::subscriptions::store::{Failure, Record, session};

/// How long the creation of a feed waits until the driver has begun.
const BEGIN_WAIT: Duration = Duration::from_secs(5);
/// The pause between two reads of something that cannot be watched.
const PAUSE: Duration = Duration::from_millis(100);

impl Control<'_> {
    /// Waits a while for the driver, so that the feed reports a deletion right after its creation.
    pub(in crate::subscriptions) async fn await_begun(
        &self,
        mut record: Record,
    ) -> Result<Record, Problem> {
        let mut waiter = Waiter::new(&self.state.shared.gateway, &record.id, BEGIN_WAIT);
        while record.subscription.feed.as_ref().is_some_and(|feed| !feed.has_begun)
            && waiter.changed(Duration::MAX).await
        {
            record = self.store.read(&record.id).await?;
        }
        Ok(record)
    }

    /// Gives the batch to a worker, as soon as there is one that no other worker has.
    pub(in crate::subscriptions) async fn claim_batch(
        &self,
        seen: &Record,
        holder: &Credential,
        worker: Box<str>,
        body: &JsonObject<'_>,
    ) -> Result<Reply, Refusal> {
        let wait_ms = body.get("wait_ms").filter(|wait| !wait.is_null());
        let wait_ms =
            wait_ms.map_or(Some(0), |wait| wait.as_u64()).filter(|ms| *ms <= FEED_WAIT_MS_MAX);
        let wait_ms = wait_ms.ok_or_else(|| {
            invalid(format!("`wait_ms` must be a whole number from 0 to {FEED_WAIT_MS_MAX}"))
        })?;
        let (id, gateway) = (&*seen.id, &self.state.shared.gateway);
        let mut waiter = Waiter::new(gateway, id, Duration::from_millis(wait_ms));
        let claim = Event::ClaimBatch { life: seen.created_at, worker };
        self.connection.link.long_poll_begins();
        let record = loop {
            let (outcome, pause) = match self.store.apply(id, &claim).await {
                Ok((record, Effect::Claimed)) => break record,
                Ok(_) => (Ok(reply::nothing()), Duration::MAX),
                Err(Failure::Refused(refused @ Refused::Claimed { .. })) => {
                    let wake = self.store.read(id).await?.subscription.wake;
                    let until = wake.and_then(|wake| wake.until).unwrap_or(0);
                    (Err(refused.into()), Duration::from_micros(until.saturating_sub(now().0)))
                }
                Err(failure) => return Err(failure.into()),
            };
            // A claim for a worker that has died would hold the batch for a whole lease.
            if !waiter.changed(pause).await || self.connection.link.has_finished() {
                return outcome;
            }
            if let Some(denial) = self.connection.link.denial() {
                return Err(Problem::from(denial).into());
            }
        };
        let wake = record.subscription.wake_name().expect("it was just claimed");
        let lease = json!({
            "wake_id": wake.id,
            "generation": wake.generation,
            "token": self.signer().await?.token(id, &wake, holder),
            "lease_ttl_ms": record.subscription.settings.lease_ms,
        });
        let body = with_changes(&self.store, &record.subscription, &lease).await?;
        Ok(reply::json(StatusCode::OK, Bytes::from(body)))
    }
}

/// Waits for changes of one subscription, up to a deadline.
struct Waiter<'a> {
    gateway: &'a Gateway,
    session: SessionId,
    deadline: Instant,
    watch: Option<Tail>,
}

impl Waiter<'_> {
    fn new<'a>(gateway: &'a Gateway, id: &str, time: Duration) -> Waiter<'a> {
        Waiter { gateway, session: session(id), deadline: Instant::now() + time, watch: None }
    }

    /// Returns once the subscription may have changed, or after `pause`. Returns `false` at the
    /// deadline, or when the server stops.
    async fn changed(&mut self, pause: Duration) -> bool {
        let (gateway, left) =
            (self.gateway, self.deadline.saturating_duration_since(Instant::now()));
        if !left.is_zero() {
            rt::timeout(left.min(pause), or(self.next_change(), gateway.stopped())).await;
        }
        Instant::now() < self.deadline && !gateway.stopping()
    }

    async fn next_change(&mut self) {
        if let Some(watch) = &mut self.watch {
            while let Some(message) = watch.next().await {
                watch.written(message.window_bytes());
                match message {
                    TailMessage::Change(change) if *change.session() == self.session => return,
                    TailMessage::Change(_) => {}
                    _ => break,
                }
            }
        }
        // The caller reads again once the watch is open, since a change may have come before.
        self.watch = None;
        let placement = self.gateway.placement();
        let slot = placement.hash_slot(self.session.as_str());
        let range = self.gateway.all_ranges().find(|range| placement.contains(*range, slot));
        let watch = Watch::Group(range.expect("the ranges cover all slots"));
        self.watch = self.gateway.follow(watch).await.ok();
        if self.watch.is_none() {
            rt::sleep(PAUSE).await;
        }
    }
}
