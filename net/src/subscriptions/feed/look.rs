//! Computes the next batch: looks at the sessions that hints name, and finds what has changed since
//! their positions.

use std::time::Instant;

use futures_util::future::join_all;
use http::Problem;
use metrics::counter;
use model::api::SessionRow;
use model::ids::{Seq, SessionId};
use model::limits::{FEED_BATCH_EVENTS_MAX, FEED_BATCH_SESSIONS_MAX};
use model::metric::Metric;
use sessions::View;
use sessions::creation::inserted_at;
use sessions::events_page::{PageRequest, Place};
use sessions::system::now;

use super::changes::{READS_AT_ONCE, change_bytes, envelope_bytes, row_bytes};
use super::positions::Lives;
use super::tracker::{Tracker, covers};
use super::{Batch, FeedSettings, Part, PartKind, Position, Update};
use crate::subscriptions::driver::Driver;
use crate::subscriptions::duty::Driven;
use crate::subscriptions::state::Event;
use crate::subscriptions::store::Record;

/// Bytes of the ids in a batch. The subscription's state has each id several times.
const ID_BYTES_MAX: usize = 64 * 1024;
/// One session's events fill at most this fraction of a batch, unless its first event is larger.
const SESSION_SHARE_DIVISOR: usize = 4;
/// Deletions of one id in a batch.
const DELETIONS_MAX: usize = 4;
/// Microseconds after its last event for which a session counts as busy. The position of a busy
/// session does not follow each token that the feed skips, since that would cost a write a second.
const BUSY_MICROS: u64 = 2_000_000;
/// Skipped events from which on the position of a busy session follows all the same.
const SKIPPED_MAX: u64 = 1_000;

/// What a look at one session has found.
#[derive(Debug, Default)]
struct Finding {
    parts: Vec<Part>,
    updates: Vec<Update>,
    events: u32,
    /// The most that its changes add to a body.
    bytes: usize,
    /// The time of its first event.
    since: Option<u64>,
    next_look: NextLook,
}

/// The bounds of one finding.
#[derive(Debug, Clone, Copy)]
struct Room {
    events: u32,
    /// Those of a whole batch.
    bytes: usize,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum NextLook {
    #[default]
    AfterNews,
    AtOnce,
    Later,
}

impl Driver {
    /// Offers a batch if the oldest hints lead to changes.
    pub(super) async fn look_at_hints(
        &self,
        driven: &Driven,
        record: &Record,
        tracker: &Tracker,
    ) -> Result<(), Problem> {
        let sessions = tracker.hints.borrow_mut().take(FEED_BATCH_SESSIONS_MAX, ID_BYTES_MAX);
        let offer = async {
            let batch = self.next_batch(record, tracker, &sessions).await?;
            if batch.parts.is_empty() {
                return Ok(true);
            }
            let event = Event::Offer { life: record.created_at, batch };
            let is_taken = self.apply(driven, &event).await?.is_some();
            counter!(Metric::SubscriptionWakes.name(), "delivery" => "feed")
                .increment(is_taken.into());
            Ok(is_taken)
        };
        let outcome = offer.await;
        if !matches!(outcome, Ok(true)) {
            sessions.iter().for_each(|session| tracker.hints.borrow_mut().insist(session));
        }
        outcome.map(drop)
    }

    /// Positions that only pass skipped events need no worker, and are stored at once.
    async fn next_batch(
        &self,
        record: &Record,
        tracker: &Tracker,
        sessions: &[Box<str>],
    ) -> Result<Batch, Problem> {
        let known = tracker.positions.get(sessions).await?;
        let mut batch = Batch {
            after: record.subscription.as_feed().1.batch,
            since: now().0,
            ..Batch::default()
        };
        let (mut skips, mut events_left, mut bytes) = (Vec::new(), FEED_BATCH_EVENTS_MAX, 0);
        let bytes_max = tracker.body_bytes_max().saturating_sub(envelope_bytes(record));
        let mut is_full = false;
        for sessions in sessions.chunks(READS_AT_ONCE) {
            if events_left < FEED_BATCH_EVENTS_MAX / 4 || is_full {
                sessions.iter().for_each(|session| tracker.hints.borrow_mut().insist(session));
                continue;
            }
            let events = events_left / u32::try_from(sessions.len()).expect("they are few");
            let room = Room { events, bytes: bytes_max };
            let looks =
                sessions.iter().map(|id| self.look_at_session(record, id, known.get(id), room));
            let findings = join_all(looks).await;
            let mut hints = tracker.hints.borrow_mut();
            for (session, finding) in sessions.iter().zip(findings) {
                let mut unreadable = tracker.unreadable.borrow_mut();
                unreadable.take_if(|(id, _)| id == session);
                let finding = match finding {
                    Ok(finding) if finding.parts.is_empty() || batch.parts.is_empty() => finding,
                    Ok(finding) if bytes + finding.bytes <= bytes_max => finding,
                    Ok(_) => {
                        // A large event fits only an empty batch, and must not wait for ever.
                        if !std::mem::replace(&mut is_full, true) {
                            hints.put_first(session);
                        }
                        Finding { next_look: NextLook::AtOnce, ..Finding::default() }
                    }
                    // One session must not hold up the others.
                    Err(problem) => {
                        *unreadable = Some((session.clone(), problem.refusal().message.into()));
                        Finding { next_look: NextLook::Later, ..Finding::default() }
                    }
                };
                match finding.next_look {
                    NextLook::AfterNews => {}
                    NextLook::AtOnce => hints.insist(session),
                    NextLook::Later => hints.postpone(session, Instant::now()),
                }
                if finding.parts.is_empty() {
                    skips.extend(finding.updates);
                } else {
                    (events_left, bytes) = (events_left - finding.events, bytes + finding.bytes);
                    batch.since = batch.since.min(finding.since.unwrap_or(u64::MAX));
                    batch.parts.extend(finding.parts);
                    batch.updates.extend(finding.updates);
                }
            }
        }
        tracker.positions.update(&skips).await?;
        // The history has waited only since the feed exists.
        batch.since = batch.since.max(record.created_at.0);
        Ok(batch)
    }

    async fn look_at_session(
        &self,
        record: &Record,
        session: &str,
        lives: Option<&Lives>,
        room: Room,
    ) -> Result<Finding, Problem> {
        counter!(Metric::FeedSessionsRead.name(), "cause" => "news").increment(1);
        let subscription = &record.subscription;
        let row = self.store.row(&SessionId::new(session).expect("it is an id")).await?;
        let row = row.filter(|row| covers(subscription, session, &row.creator.tenant_id));
        let living = row.as_ref().map(|row| row.created_at.0);
        let mut finding = Finding::default();
        for (&created_at, &from) in lives.into_iter().flatten() {
            if Some(created_at) == living {
                continue;
            }
            if finding.parts.len() == DELETIONS_MAX {
                return Ok(Finding { next_look: NextLook::AtOnce, ..finding });
            }
            finding.bytes += change_bytes(session);
            let session = || Box::from(session);
            finding.parts.push(Part { session: session(), created_at, kind: PartKind::Deleted });
            finding.updates.push(Update { session: session(), created_at, from, to: None });
        }
        match row {
            None => {}
            // No watch is sure to report the end of an import.
            Some(row) if row.importing => finding.next_look = NextLook::Later,
            Some(row) => {
                let from = lives.and_then(|lives| lives.get(&row.created_at.0));
                let (settings, from) =
                    (subscription.as_feed().0, from.copied().unwrap_or_default());
                self.look_at_life(settings, (&row, from), room, &mut finding).await?;
            }
        }
        Ok(finding)
    }

    async fn look_at_life(
        &self,
        settings: &FeedSettings,
        (row, from): (&SessionRow, Position),
        room: Room,
        finding: &mut Finding,
    ) -> Result<(), Problem> {
        let (session, created_at) = (row.id.as_str(), row.created_at.0);
        let part = |kind| Part { session: session.into(), created_at, kind };
        if from.version != row.version {
            finding.parts.push(part(PartKind::Session));
        }
        let redacted = row.redacted.events();
        if from.redacted != redacted && 0 < redacted {
            finding.parts.push(part(PartKind::Redacted));
        }
        let change_bytes = change_bytes(session);
        finding.bytes = finding.parts.len() * change_bytes + row_bytes(row);
        let bytes_max = room.bytes.min(finding.bytes + room.bytes / SESSION_SHARE_DIVISOR);
        let delivered = if self.has_history(row, from).await? { from.seq } else { 0 };
        let after = if settings.inherited { delivered } else { delivered.max(inherited(row)) };
        let mut to = Position { seq: after, at: row.active_at().0, version: row.version, redacted };
        if after < row.last_seq.0 {
            let (place, view) = (Place::After(Seq(after)), settings.view());
            let page = PageRequest { life: row.life(), place, limit: room.events, view };
            let page = self.store.events(page).await?;
            to.seq = page.next_cursor.unwrap_or(page.last_seq).0;
            for (count, event) in (0..).zip(&page.events) {
                let bytes = finding.bytes + change_bytes + event.json.len();
                if 0 < count && bytes_max < bytes {
                    to.seq = event.seq.0 - 1;
                    break;
                }
                (finding.events, finding.bytes) = (count + 1, bytes);
            }
            if let Some(first) = page.events.first() {
                let (count, last) = (finding.events, &page.events[finding.events as usize - 1]);
                let kind = PartKind::Events { after: first.seq.0 - 1, last: last.seq.0, count };
                finding.parts.push(part(kind));
                // The events that a fork inherits are older than the fork.
                finding.since = inserted_at(&first.json).map(|at| at.max(created_at));
            }
            if to.seq < page.last_seq.0 {
                finding.next_look = NextLook::AtOnce;
            }
            if row.last_seq.0 < to.seq {
                to.at = self.time_of(row, to.seq).await?;
            }
        }
        if to == from {
            return Ok(());
        }
        let is_busy = now().0.abs_diff(row.active_at().0) < BUSY_MICROS;
        let has_all = finding.next_look == NextLook::AfterNews;
        if finding.parts.is_empty() && is_busy && has_all && to.seq - after < SKIPPED_MAX {
            finding.next_look = NextLook::Later;
        } else {
            finding.updates.push(Update {
                session: session.into(),
                created_at,
                from,
                to: Some(to),
            });
        }
        Ok(())
    }

    /// Whether a session still has the events that a position has passed. A restore can leave a
    /// session shorter, and clients can then append other events.
    async fn has_history(&self, row: &SessionRow, position: Position) -> Result<bool, Problem> {
        if position.seq == 0 || row.last_seq.0 < position.seq {
            return Ok(position.seq == 0);
        }
        Ok(row.active_at().0 <= position.at
            || self.time_of(row, position.seq).await? <= position.at)
    }

    async fn time_of(&self, row: &SessionRow, seq: u64) -> Result<u64, Problem> {
        let place = Place::After(Seq(seq - 1));
        let page = PageRequest { life: row.life(), place, limit: 1, view: View::default() };
        let events = self.store.events(page).await?.events;
        Ok(events.first().and_then(|event| inserted_at(&event.json)).unwrap_or(0))
    }
}

/// The last event that a fork has from its source; 0 for any other session.
fn inherited(row: &SessionRow) -> u64 {
    let of_stream = row.stream.as_ref().and_then(|stream| stream.fork.as_ref());
    let seq = row.forked_from.as_ref().map(|origin| origin.seq).or(of_stream.map(|fork| fork.seq));
    seq.map_or(0, |seq| seq.0)
}
