//! What a subscription knows, and how it changes. Everything here is a plain function of its
//! inputs: the time and random bytes come from outside. The state is stored as JSON after each
//! change.
//!
//! A subscription waits until one of its streams has messages that are not acknowledged. Then a
//! *wake* begins, and a worker is told of it. From the time on when a worker has the wake, it has a
//! lease. The wake ends when the worker is done, gives it back, or lets the lease end. Each wake
//! has the next *generation*, and a worker that names an older one is refused.
//!
//! A stream that matches the pattern needs a link only while it has messages that are not
//! acknowledged, or has had some lately. All messages up to the time `since` count as acknowledged
//! in streams without a link. So the number of streams that match is not bounded.
//!
//! A [feed](super::feed) has no links. Its wakes are about its batch.

use std::collections::BTreeMap;

use model::ids::{Micros, Seq};
use model::limits::{SUBSCRIPTION_LINKS_MAX, SUBSCRIPTION_STREAMS_MAX};
use serde::{Deserialize, Serialize};

use super::feed::{Batch, Bookmark, Cursor, Feed, FeedSettings};
use super::pattern::matches;
use crate::streams::offset::Position;

/// Links from which on those are dropped that are not needed.
const LINKS_KEPT: usize = 64;
/// Microseconds after which every node has heard of a message, whatever the clocks of others say.
pub(super) const SETTLED_MICROS: u64 = 10_000_000;
/// Milliseconds before a webhook is called again that has failed. They are doubled each time.
const RETRY_MS_MIN: u64 = 1_000;
/// The most of them.
const RETRY_MS_MAX: u64 = 60_000;

/// How a worker learns of a wake.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Delivery {
    /// This URL is called.
    Webhook(Box<str>),
    /// A message is appended to this stream.
    Pull(Box<str>),
    /// The worker of a feed waits in its claim.
    Poll,
}

/// What a client has asked for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Settings {
    pub(super) delivery: Delivery,
    pub(super) pattern: Option<Box<str>>,
    /// The streams that were named at first, sorted.
    pub(super) streams: Vec<Box<str>>,
    pub(super) lease_ms: u64,
    pub(super) description: Option<Box<str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) feed: Option<FeedSettings>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Subscription {
    pub(super) settings: Settings,
    /// The tenant whose streams it sees; `None` for all.
    pub(super) tenant: Option<Box<str>>,
    /// The URL below which its client reaches streams.
    pub(super) root: Box<str>,
    /// Messages up to this time, in microseconds since 1970, are acknowledged in streams without a
    /// link.
    pub(super) since: u64,
    pub(super) links: BTreeMap<Box<str>, Link>,
    pub(super) generation: u64,
    pub(super) wake: Option<Wake>,
    /// How often the webhook has failed in a row.
    pub(super) failures: u32,
    /// Why it failed last.
    pub(super) failure: Option<Box<str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) feed: Option<Feed>,
    /// Only a webhook has one, unless an earlier release stored it without.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) authorization: Option<Authorization>,
}

/// The token on whose behalf a webhook is called. Its tenant is that of the subscription.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Authorization {
    pub(super) principal: Option<Box<str>>,
    /// The issue time of a backend token, in microseconds since 1970.
    pub(super) issued_at: Option<u64>,
}

/// How far a stream is acknowledged.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "(u64, u64, u64, bool)", into = "(u64, u64, u64, bool)")]
pub(super) struct Link {
    /// The last message that is.
    pub(super) acked: u64,
    /// When the stream was created that this is about; 0 if there was none. A later one of that
    /// name begins anew.
    pub(super) created_at: u64,
    /// Its last message when the present wake began, if it had any that was not acknowledged;
    /// else 0.
    pub(super) woken: u64,
    /// Whether a client has named the stream.
    pub(super) explicit: bool,
}

/// Work for one worker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Wake {
    pub(super) id: Box<str>,
    /// The end of the lease, in microseconds since 1970; `None` until a worker claims it.
    pub(super) until: Option<u64>,
    pub(super) holder: Option<Box<str>>,
    /// When the webhook is called again that has failed.
    pub(super) retry_at: Option<u64>,
}

/// The end of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Tail {
    pub(super) last: u64,
    pub(super) created_at: u64,
    /// When its last message was appended.
    pub(super) active_at: u64,
}

/// The ends of those streams that exist.
pub(super) type Tails = BTreeMap<Box<str>, Tail>;

/// What comes from outside.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Moment {
    /// Microseconds since 1970.
    pub(super) now: u64,
    /// The id of the wake, if one begins.
    pub(super) wake_id: Box<str>,
    /// A random number, which spreads retries.
    pub(super) random: u8,
}

/// A worker's name for the wake that it has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct WakeName {
    pub(super) id: Box<str>,
    pub(super) generation: u64,
}

/// What happens to a subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Event {
    /// Its streams may have new messages.
    Look {
        /// Links for streams that have had none.
        found: BTreeMap<Box<str>, Link>,
        /// A time up to which all messages are acknowledged in other streams without a link.
        settled: u64,
    },
    /// A worker asks for the wake.
    Claim { worker: Box<str> },
    /// A worker acknowledges messages, and may be done.
    Acknowledge { wake: WakeName, acks: Vec<(Box<str>, Position)>, done: bool },
    /// A worker gives the wake back.
    Release { wake: WakeName },
    /// The webhook has taken the wake, and may be done.
    Answered { wake: WakeName, done: bool },
    /// The webhook has failed.
    Failed { wake: WakeName, why: Box<str> },
    /// A client names streams, from their ends on.
    Link {
        paths: Vec<Box<str>>,
        /// Links of those that the pattern matches.
        found: BTreeMap<Box<str>, Link>,
    },
    /// A client no longer names a stream.
    Unlink { path: Box<str> },
    /// Another token has put the webhook that was created at `life`.
    Authorize { life: Micros, by: Authorization },
    /// The driver of the feed that was created at `life` has begun.
    Begin { life: Micros },
    /// That driver has computed the next batch.
    Offer { life: Micros, batch: Batch },
    /// That driver stores how far it has come.
    Bookmark { life: Micros, bookmark: Bookmark },
    /// The batch is too large for the webhook.
    Withdraw { wake: WakeName },
    /// A worker asks for the batch of that feed.
    ClaimBatch { life: Micros, worker: Box<str> },
    /// A worker acknowledges a part of the batch, and may be done with all of it.
    Progress { wake: WakeName, through: Cursor, done: bool },
}

impl Event {
    /// When the subscription was created that it is meant for, if that matters.
    pub(super) fn life(&self) -> Option<Micros> {
        match self {
            Event::Authorize { life, .. }
            | Event::Begin { life }
            | Event::Offer { life, .. }
            | Event::Bookmark { life, .. }
            | Event::ClaimBatch { life, .. } => Some(*life),
            _ => None,
        }
    }
}

/// What follows from an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// Nothing that must be stored.
    Nothing,
    /// The state has changed.
    Changed,
    /// A wake has begun, of which a worker must be told.
    Woken,
    /// The worker has the wake.
    Claimed,
    /// There is no work.
    Idle,
    /// The worker's acknowledgements are taken; whether there is more work.
    Acknowledged { has_more: bool },
    /// The worker's progress is taken, but its wake has ended.
    AcknowledgedLate,
}

/// Why an event is refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Refused {
    /// The wake has ended.
    Fenced,
    /// Another worker has the wake.
    Claimed { holder: Box<str>, generation: u64 },
    /// It calls a webhook, so workers cannot claim its wakes.
    NotPull,
    /// A message that cannot be acknowledged.
    Offset { stream: Box<str>, why: &'static str },
    /// It would have too many streams.
    TooMany,
    /// A feed has no named streams.
    IsFeed,
    /// The batch has no change with this cursor.
    Cursor(Cursor),
}

/// What is to be done for a subscription.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Duty {
    /// See whether its streams have new messages.
    Look,
    /// Tell a worker of the wake.
    Tell,
    /// Nothing before this time; `None` for nothing until something happens.
    Wait(Option<u64>),
}

impl Subscription {
    /// # Panics
    /// If it is no feed.
    pub(super) fn as_feed(&self) -> (&FeedSettings, &Feed) {
        self.settings.feed.as_ref().zip(self.feed.as_ref()).expect("the caller knows a feed")
    }

    /// Whether it is a feed whose batch waits for a worker.
    pub(super) fn has_batch(&self) -> bool {
        self.feed.as_ref().is_some_and(Feed::has_work)
    }

    /// Whether it may have to do with a stream.
    pub(super) fn watches(&self, path: &str) -> bool {
        self.links.contains_key(path) || self.matches(path)
    }

    /// Whether a stream matches the pattern. The one that tells of wakes never does: each wake
    /// would cause another.
    pub(super) fn matches(&self, path: &str) -> bool {
        let is_own = matches!(&self.settings.delivery, Delivery::Pull(stream) if **stream == *path);
        !is_own && self.settings.pattern.as_ref().is_some_and(|pattern| matches(pattern, path))
    }

    /// The wake, unless its lease has ended.
    pub(super) fn wake(&self, now: u64) -> Option<&Wake> {
        self.wake.as_ref().filter(|wake| wake.until.is_none_or(|until| now < until))
    }

    /// What is to be done. `told` is the last generation of which a worker was told.
    pub(super) fn duty(&self, now: u64, told: u64) -> Duty {
        if self.settings.delivery == Delivery::Poll {
            return Duty::Wait(None);
        }
        let Some(wake) = self.wake(now) else { return Duty::Look };
        let is_told = self.generation <= told || wake.holder.is_some();
        match wake.retry_at {
            _ if is_told => Duty::Wait(wake.until),
            Some(at) if now < at => Duty::Wait(Some(at)),
            _ => Duty::Tell,
        }
    }

    /// The streams whose ends an event needs.
    pub(super) fn needs(&self, event: &Event, now: u64) -> Vec<Box<str>> {
        let all = || self.links.keys().cloned().collect();
        match event {
            Event::Look { .. } if self.wake(now).is_some() => Vec::new(),
            Event::Look { found, .. } => {
                let new = found.keys().filter(|path| !self.links.contains_key(*path));
                self.links.keys().chain(new).cloned().collect()
            }
            Event::Claim { .. } | Event::Acknowledge { done: true, .. } => all(),
            Event::Acknowledge { acks, .. } => acks.iter().map(|(path, _)| path.clone()).collect(),
            Event::Link { paths, .. } => paths.clone(),
            Event::Release { .. } | Event::Answered { .. } => Vec::new(),
            Event::Failed { .. } | Event::Unlink { .. } | Event::Authorize { .. } => Vec::new(),
            Event::Begin { .. } | Event::Offer { .. } | Event::Withdraw { .. } => Vec::new(),
            Event::Bookmark { .. } | Event::ClaimBatch { .. } | Event::Progress { .. } => {
                Vec::new()
            }
        }
    }

    /// Changes the state. After an error it must not be used.
    ///
    /// # Errors
    /// Why the event changes nothing.
    pub(super) fn apply(
        &mut self,
        event: &Event,
        tails: &Tails,
        moment: &Moment,
    ) -> Result<Effect, Refused> {
        match event {
            Event::Look { found, settled } => Ok(self.look((found, *settled), tails, moment)),
            Event::Claim { worker } => self.claim(worker, tails, moment),
            Event::Acknowledge { wake, acks, done } => {
                self.acknowledge(wake, (acks, *done), tails, moment)
            }
            Event::Release { wake } => {
                self.has(wake, moment.now)?;
                self.end_wake();
                Ok(Effect::Changed)
            }
            Event::Answered { wake, done } => {
                self.is_present(wake)?;
                (self.failures, self.failure) = (0, None);
                self.prolong(moment.now);
                if *done {
                    for link in self.links.values_mut() {
                        link.acked = link.acked.max(link.woken);
                    }
                    self.feed.iter_mut().for_each(Feed::finish);
                    self.end_wake();
                }
                Ok(Effect::Changed)
            }
            Event::Failed { wake, why } => {
                self.is_present(wake)?;
                self.failures += 1;
                self.failure = Some(why.clone());
                // The retry is another delivery within the same wake.
                self.feed.iter_mut().for_each(|feed| feed.deliveries.add(&wake.id));
                let pause = 1_000 * retry_ms(self.failures, moment.random);
                let lease = self.lease();
                if let Some(wake) = &mut self.wake {
                    wake.retry_at = Some(moment.now + pause);
                    wake.until = Some(moment.now + pause + lease);
                }
                Ok(Effect::Changed)
            }
            Event::Authorize { by, .. } => {
                self.authorization = Some(by.clone());
                Ok(Effect::Changed)
            }
            Event::Begin { .. } => {
                self.feed.iter_mut().for_each(|feed| feed.has_begun = true);
                Ok(Effect::Changed)
            }
            Event::Offer { batch, .. } => {
                let is_taken = self.feed.as_mut().is_some_and(|feed| feed.offer(batch));
                if is_taken { Ok(Effect::Changed) } else { Err(Refused::Fenced) }
            }
            Event::Bookmark { bookmark, .. } => {
                if let Some(feed) = &mut self.feed {
                    feed.bookmark = Some(bookmark.clone());
                }
                Ok(Effect::Changed)
            }
            Event::Withdraw { wake } => {
                self.is_present(wake)?;
                self.feed.iter_mut().for_each(Feed::withdraw);
                self.end_wake();
                Ok(Effect::Changed)
            }
            Event::ClaimBatch { worker, .. } => {
                // The response to this worker's earlier claim may have been lost.
                self.wake.take_if(|wake| wake.holder.as_ref() == Some(worker));
                self.claim(worker, tails, moment)
            }
            Event::Progress { wake, through, done } => {
                self.progress(wake, (*through, *done), tails, moment)
            }
            Event::Link { .. } if self.feed.is_some() => Err(Refused::IsFeed),
            Event::Link { paths, found } => self.link(paths, found, tails),
            Event::Unlink { path } => {
                let is_found = self.matches(path);
                match self.links.get_mut(path) {
                    Some(link) if link.explicit && is_found => link.explicit = false,
                    Some(link) if link.explicit => {
                        self.links.remove(path);
                    }
                    _ => return Ok(Effect::Nothing),
                }
                Ok(Effect::Changed)
            }
        }
    }

    fn look(
        &mut self,
        (found, settled): (&BTreeMap<Box<str>, Link>, u64),
        tails: &Tails,
        moment: &Moment,
    ) -> Effect {
        if self.wake(moment.now).is_some() {
            return Effect::Nothing;
        }
        self.links.retain(|path, link| link.explicit || tails.contains_key(path));
        if LINKS_KEPT < self.links.len() {
            self.forget(tails, settled);
        }
        let excess = (self.links.len() + found.len()).saturating_sub(SUBSCRIPTION_LINKS_MAX);
        self.make_room(tails, excess);
        for (path, link) in found {
            if self.links.len() < SUBSCRIPTION_LINKS_MAX {
                self.links.entry(path.clone()).or_insert(*link);
            }
        }
        if !self.has_work(tails) {
            return Effect::Nothing;
        }
        self.begin_wake(tails, moment);
        if let Delivery::Webhook(_) = self.settings.delivery {
            self.prolong(moment.now);
        }
        Effect::Woken
    }

    /// Drops the links that `since` makes needless once it is this time.
    fn forget(&mut self, tails: &Tails, settled: u64) {
        if self.since < settled {
            self.since = settled;
            self.links.retain(|path, link| {
                let is_old = |tail: &Tail| tail.active_at <= settled && link.has_all(tail);
                link.explicit || !tails.get(path).is_some_and(is_old)
            });
        }
    }

    /// Drops some links without new messages, those of the quietest streams first. Messages there
    /// that came after `since` may be told of again: better that than never to tell of others.
    fn make_room(&mut self, tails: &Tails, count: usize) {
        if count == 0 {
            return;
        }
        let links = self.links.iter().filter(|(_, link)| !link.explicit);
        let mut idle: Vec<(u64, Box<str>)> = links
            .filter_map(|(path, link)| {
                let tail = tails.get(path).filter(|tail| link.has_all(tail))?;
                Some((tail.active_at, path.clone()))
            })
            .collect();
        idle.sort_unstable();
        for (_, path) in idle.iter().take(count) {
            self.links.remove(path);
        }
    }

    fn claim(&mut self, worker: &str, tails: &Tails, moment: &Moment) -> Result<Effect, Refused> {
        if matches!(self.settings.delivery, Delivery::Webhook(_)) {
            return Err(Refused::NotPull);
        }
        let wake = self.wake(moment.now);
        if let Some(holder) = wake.and_then(|wake| wake.holder.clone()) {
            return Err(Refused::Claimed { holder, generation: self.generation });
        }
        let is_told = wake.is_some();
        if !self.has_work(tails) {
            // The streams of the wake may have been deleted.
            self.end_wake();
            return Ok(Effect::Idle);
        }
        if is_told {
            self.note_tails(tails);
        } else {
            self.begin_wake(tails, moment);
        }
        self.prolong(moment.now);
        if let Some(wake) = &mut self.wake {
            wake.holder = Some(worker.into());
        }
        Ok(Effect::Claimed)
    }

    /// Progress counts even after the wake has ended. Otherwise, two workers that block for longer
    /// than the lease would take the same change from each other for ever.
    fn progress(
        &mut self,
        wake: &WakeName,
        (through, done): (Cursor, bool),
        tails: &Tails,
        moment: &Moment,
    ) -> Result<Effect, Refused> {
        let is_late = self.has(wake, moment.now).is_err();
        if is_late && !self.feed.as_ref().is_some_and(|feed| feed.deliveries.includes(&wake.id)) {
            return Err(Refused::Fenced);
        }
        if !self.feed.as_mut().is_some_and(|feed| feed.acknowledge(through)) {
            return Err(Refused::Cursor(through));
        }
        if is_late {
            return Ok(Effect::AcknowledgedLate);
        }
        self.acknowledge(wake, (&[], done), tails, moment)
    }

    fn acknowledge(
        &mut self,
        wake: &WakeName,
        (acks, done): (&[(Box<str>, Position)], bool),
        tails: &Tails,
        moment: &Moment,
    ) -> Result<Effect, Refused> {
        self.has(wake, moment.now)?;
        for (path, position) in acks {
            let refused = |why| Err(Refused::Offset { stream: path.clone(), why });
            let Some(link) = self.links.get_mut(path) else {
                return refused("the subscription has no such stream");
            };
            // A stream may be deleted once its work is done, and made anew.
            let Some(tail) = tails.get(path) else { continue };
            let (created_at, seq) = (Micros(tail.created_at), position.seq.0);
            if (0 < link.woken && link.created_at != tail.created_at)
                || position.is_stale(created_at)
            {
                continue;
            }
            if position.is_beyond(created_at, Seq(tail.last)) {
                return refused("the stream does not go that far");
            }
            if seq < link.position(tail) {
                return refused("later messages are acknowledged");
            }
            (link.acked, link.created_at) = (seq, tail.created_at);
        }
        (self.failures, self.failure) = (0, None);
        if !done {
            self.prolong(moment.now);
            return Ok(Effect::Acknowledged { has_more: false });
        }
        self.feed.iter_mut().for_each(Feed::finish);
        self.end_wake();
        Ok(Effect::Acknowledged { has_more: self.has_work(tails) })
    }

    fn link(
        &mut self,
        paths: &[Box<str>],
        found: &BTreeMap<Box<str>, Link>,
        tails: &Tails,
    ) -> Result<Effect, Refused> {
        let before = self.links.clone();
        for path in paths {
            let (acked, created_at) =
                tails.get(path).map_or((0, 0), |tail| (tail.last, tail.created_at));
            let link = Link { acked, created_at, woken: 0, explicit: true };
            let link = found.get(path).copied().unwrap_or(link);
            self.links.entry(path.clone()).or_insert(link).explicit = true;
        }
        if SUBSCRIPTION_STREAMS_MAX < self.links.values().filter(|link| link.explicit).count() {
            return Err(Refused::TooMany);
        }
        Ok(if self.links == before { Effect::Nothing } else { Effect::Changed })
    }

    /// Whether a stream has messages that are not acknowledged.
    fn has_work(&self, tails: &Tails) -> bool {
        let mut links = self.links.iter();
        self.has_batch()
            || links.any(|(path, link)| tails.get(path).is_some_and(|tail| !link.has_all(tail)))
    }

    fn begin_wake(&mut self, tails: &Tails, moment: &Moment) {
        self.generation += 1;
        let id = moment.wake_id.clone();
        self.feed.iter_mut().for_each(|feed| feed.deliveries.add(&id));
        self.wake = Some(Wake { id, until: None, holder: None, retry_at: None });
        self.note_tails(tails);
    }

    /// Notes which messages the wake is about.
    fn note_tails(&mut self, tails: &Tails) {
        for (path, link) in &mut self.links {
            link.woken = 0;
            if let Some(tail) = tails.get(path) {
                (link.acked, link.created_at) = (link.position(tail), tail.created_at);
                link.woken = if link.acked < tail.last { tail.last } else { 0 };
            }
        }
    }

    fn end_wake(&mut self) {
        self.wake = None;
        self.links.values_mut().for_each(|link| link.woken = 0);
    }

    /// Checks that a worker has the wake that it names.
    fn has(&self, name: &WakeName, now: u64) -> Result<(), Refused> {
        self.is_present(name)?;
        // A slow worker keeps a batch until another one claims it. Otherwise it would repeat the
        // batch for ever.
        let is_held = self.settings.delivery == Delivery::Poll
            || self.wake(now).is_some_and(|wake| wake.until.is_some());
        if is_held { Ok(()) } else { Err(Refused::Fenced) }
    }

    /// Checks that a wake is the present one, also if its lease has ended.
    fn is_present(&self, name: &WakeName) -> Result<(), Refused> {
        let is_it = self.wake.as_ref().is_some_and(|wake| wake.id == name.id)
            && self.generation == name.generation;
        if is_it { Ok(()) } else { Err(Refused::Fenced) }
    }

    /// Begins the lease anew.
    fn prolong(&mut self, now: u64) {
        let lease = self.lease();
        if let Some(wake) = &mut self.wake {
            (wake.until, wake.retry_at) = (Some(now + lease), None);
        }
    }

    /// The length of a lease, in microseconds.
    fn lease(&self) -> u64 {
        1_000 * self.settings.lease_ms
    }

    pub(super) fn wake_name(&self) -> Option<WakeName> {
        let id = self.wake.as_ref()?.id.clone();
        Some(WakeName { id, generation: self.generation })
    }
}

impl Link {
    /// The last message that is acknowledged in the stream that is there now.
    fn position(&self, tail: &Tail) -> u64 {
        if self.created_at == tail.created_at { self.acked } else { 0 }
    }

    /// Whether all messages are acknowledged.
    fn has_all(&self, tail: &Tail) -> bool {
        tail.last <= self.position(tail)
    }
}

/// The short form, of which there may be thousands.
impl From<(u64, u64, u64, bool)> for Link {
    fn from((acked, created_at, woken, explicit): (u64, u64, u64, bool)) -> Link {
        Link { acked, created_at, woken, explicit }
    }
}

impl From<Link> for (u64, u64, u64, bool) {
    fn from(link: Link) -> (u64, u64, u64, bool) {
        (link.acked, link.created_at, link.woken, link.explicit)
    }
}

/// Milliseconds before the next call of a webhook, a fifth more or less.
fn retry_ms(failures: u32, random: u8) -> u64 {
    let pause = RETRY_MS_MIN << (failures - 1).min(16);
    let pause = pause.min(RETRY_MS_MAX);
    pause * 4 / 5 + pause * 2 / 5 * u64::from(random) / 255
}

#[cfg(test)]
mod tests;
