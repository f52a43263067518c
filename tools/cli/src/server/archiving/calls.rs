//! What the tasks that archive ask of the shards and of the archiver's thread.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use archive::{Archiver, Job, JobOutcome};
use model::api::{Event, EventsPage, Reply};
use model::ask::{ContextQuery, Query};
use model::context::Kind;
use model::ids::Micros;
use model::life::Life;
use node::Gateway;
use runtime::rt;

/// The first and the longest pause between checks for a result of the archiver.
pub(super) const POLL: Duration = Duration::from_millis(2);
const POLL_MAX: Duration = Duration::from_millis(50);

/// Runs a job of the archiver; `None` if its queue is full.
pub(super) async fn ask(archiver: &Archiver, job: Job) -> Option<JobOutcome> {
    let answer = Arc::new(Mutex::new(None));
    let there = Arc::clone(&answer);
    let done = move |outcome| {
        *there.lock().unwrap_or_else(PoisonError::into_inner) = Some(outcome);
    };
    archiver.submit(job, Box::new(done)).ok()?;
    let mut wait = POLL;
    loop {
        rt::sleep(wait).await;
        if let Some(outcome) = answer.lock().unwrap_or_else(PoisonError::into_inner).take() {
            return Some(outcome);
        }
        // The callback was dropped without a call: the archiver has ended.
        if Arc::strong_count(&answer) == 1 {
            return None;
        }
        wait = (wait * 2).min(POLL_MAX);
    }
}

pub(super) async fn read_events(
    gateway: &Gateway,
    life: &Life,
    kind: Option<Kind>,
    page: EventsPage,
) -> Option<Vec<Event>> {
    let request = match kind {
        None => Query::Events(page),
        Some(kind) => Query::Context(ContextQuery::Messages(kind, page)),
    };
    match gateway.call(life.ask(request)).await {
        Reply::Events { events, .. } => Some(events),
        _ => None,
    }
}

/// A clock before 1970 counts as 1970.
pub(super) fn wall_clock() -> Micros {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    Micros(u64::try_from(now.as_micros()).expect("five hundred thousand years"))
}
