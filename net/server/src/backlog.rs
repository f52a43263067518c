//! Counts the events that are not archived yet, for operators. Each core asks its shards about the
//! sessions that they lead.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use archive::{Archiver, Clock, SystemClock};
use model::api::Unarchived;
use net::{ArchiveBacklog, ArchiveState, ArchiveWatch};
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
}

impl Backlog {
    /// For a node with this many cores, before the first count.
    pub(crate) fn new(archiver: &Archiver, cores: u32) -> Backlog {
        let cores = vec![None; usize::try_from(cores).expect("a number of 32 bits")];
        Backlog { archiver: archiver.clone(), cores: Arc::new(Mutex::new(cores)) }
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
            advice: status.advice,
            lasts: SystemClock.now() - status.since,
            takes_whole_objects: status.conditional == Some(false),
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
    pub(crate) async fn count(self, gateway: Gateway) {
        let board = self.archiver.board();
        while !gateway.stopping() {
            let archive = board.wait_for(|| board.status().id).await;
            let page = gateway.unarchived(Unarchived { archive, limit: 0 }).await;
            let counted = Some(ArchiveBacklog { sessions: page.sessions, events: page.events });
            self.cores.lock().unwrap_or_else(PoisonError::into_inner)[gateway.core()] = counted;
            rt::sleep(COUNT).await;
        }
    }
}
