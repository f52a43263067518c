//! Counts the events that are not archived yet, for operators. Each core asks its shards about the
//! sessions that they lead. The counts also show when the archive has stalled.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use archive::{Archiver, Clock, Ownership, Stall, Status, SystemClock};
use model::api::Unarchived;
use net::{ArchiveBacklog, ArchiveState, ArchiveWatch, Notices};
use node::Gateway;
use runtime::rt;

/// The time between two counts, each of which visits all sessions with unarchived events.
const COUNT: Duration = Duration::from_secs(2);

/// The unarchived events of the sessions that this node leads. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Backlog {
    archiver: Archiver,
    /// For each core; `None` before its first count.
    cores: Arc<Mutex<Vec<Option<ArchiveBacklog>>>>,
    /// The problem that events have waited too long.
    pub(crate) stall_notices: Notices,
    /// The problem that the archive cannot store every event.
    pub(crate) defect_notices: Notices,
}

impl Backlog {
    /// For a node with this many cores, before the first count.
    pub(crate) fn new(archiver: &Archiver, cores: u32) -> Backlog {
        let cores = vec![None; usize::try_from(cores).expect("a number of 32 bits")];
        Backlog {
            archiver: archiver.clone(),
            cores: Arc::new(Mutex::new(cores)),
            stall_notices: Notices::default(),
            defect_notices: Notices::default(),
        }
    }

    /// The archive's status for operators.
    pub(crate) fn watch(&self) -> ArchiveWatch {
        let backlog = self.clone();
        ArchiveWatch::new(move || backlog.state())
    }

    fn state(&self) -> ArchiveState {
        let status = self.archiver.status();
        ArchiveState {
            trusted: status.trusted(),
            place: status.place,
            id: status.id,
            layout: status.layout.map(|layout| layout.name()),
            cluster: status.cluster,
            ownership: status.ownership,
            holder: serde_json::json!(status.holder),
            unrestored: status.unrestored,
            error: status.error,
            erase_error: status.erase_error,
            advice: status.advice,
            lasts: SystemClock.now() - status.since,
            takes_whole_objects: status.capabilities.is_some_and(|it| !it.has_conditional_writes),
            pending: self.sum(),
            refused: status.conflicts,
        }
    }

    /// `None` until every core has counted.
    fn sum(&self) -> Option<ArchiveBacklog> {
        let cores = self.cores.lock().unwrap_or_else(PoisonError::into_inner);
        cores.iter().copied().try_fold(ArchiveBacklog::default(), |sum, core| {
            let ArchiveBacklog { sessions, events } = core?;
            Some(ArchiveBacklog { sessions: sum.sessions + sessions, events: sum.events + events })
        })
    }

    /// Counts for the calling core, until the server stops.
    pub(crate) async fn count(self, gateway: Gateway, patience: Duration) {
        let board = self.archiver.board();
        while !gateway.stopping() {
            let archive = board.wait_for(|| board.status().id).await;
            let page = gateway.unarchived(Unarchived { archive, limit: 0 }).await;
            let counted = Some(ArchiveBacklog { sessions: page.sessions, events: page.events });
            self.cores.lock().unwrap_or_else(PoisonError::into_inner)[gateway.core()] = counted;

            // A rejected server has its own problem, and must not archive anything.
            let is_rejected = matches!(
                board.status().ownership,
                Ownership::Rejected { .. } | Ownership::RejectedCopy { .. }
            );
            let waiting = (0 < page.sessions && !is_rejected).then_some(page.events);
            board.progress().count(gateway.core(), waiting, patience, SystemClock.now());
            rt::sleep(COUNT).await;
        }
    }

    /// Reports a defect of the archive, and events that have waited longer than `patience`, until
    /// the server stops.
    pub(crate) async fn judge(self, gateway: Gateway, patience: Duration) {
        let board = self.archiver.board();
        let began = SystemClock.now();
        while !gateway.stopping() {
            rt::sleep(COUNT).await;
            let status = board.status();
            let defect =
                status.defect.iter().map(|why| format!("cannot archive every event: {why}"));
            self.defect_notices.set(defect.collect());

            let now = SystemClock.now();
            let stall = board.progress().stall(patience, now);
            // The cores cannot count before the archive has said which one it is.
            let is_mute = status.id.is_none() && status.error.is_none() && began + patience <= now;
            let notice = match stall {
                Some(stall) => Some(describe(stall, &status)),
                None => is_mute.then(|| "has had no response from its archive yet".to_owned()),
            };

            let was_stalled = !self.stall_notices.get().is_empty();
            self.stall_notices.set(notice.iter().cloned().collect());
            match notice {
                Some(text) if !was_stalled => {
                    tracing::warn!("archive is stalled: this node {text}")
                }
                None if was_stalled => tracing::info!("archive is no longer stalled"),
                Some(_) | None => {}
            }
        }
    }
}

/// The text follows the node's name.
fn describe(stall: Stall, status: &Status) -> String {
    let Stall { waited, session, error, takes_writes } = stall;
    let without_error = if !status.is_owner() {
        "the node's claim of the archive is still open"
    } else if !status.may_write() {
        "the node may not write to this archive yet"
    } else if takes_writes {
        "events arrive faster than the archive takes them"
    } else {
        "the archive has completed no write"
    };
    let example = session.map(|id| format!(", such as those of session {id}"));
    format!(
        "has events that have waited {} s for its archive{}; last cause: {}",
        waited.as_secs(),
        example.unwrap_or_default(),
        error.as_deref().unwrap_or(without_error)
    )
}
