//! Reads the node's archive for an import or a damaged session, on a thread of its own.

use std::fmt;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use model::ending::NumberedLife;
use model::ids::{Seq, SessionId};
use model::life::Life;
use model::reconcile::KnownSession;
use runtime::rt;
use serde::{Deserialize, Serialize};

/// How long the archive may take to respond. The command waits ten seconds for this node.
const TIMEOUT: Duration = Duration::from_secs(6);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// What requests need from the node's archive. The methods may block.
pub trait ArchiveLookup: fmt::Debug + Send + Sync {
    /// The last event of a session; 0 if the archive lacks the session.
    ///
    /// # Errors
    /// If the archive cannot be read, here and below.
    fn last_seq(&self, life: &Life) -> Result<Seq, String>;

    /// The newest session with an id.
    fn session(&self, id: &SessionId) -> Result<Option<KnownSession>, String>;

    /// The lives that have a deletion mark.
    fn marked_lives(&self) -> Result<Vec<MarkedLife>, String>;

    fn marked_ranges(&self) -> Result<Vec<MarkedRange>, String>;
}

/// Events that have a redaction mark in an archive.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct MarkedRange {
    pub life: MarkedLife,
    pub from: u64,
    pub to: u64,
    /// In wall-clock microseconds.
    pub redacted_at: u64,
}

/// A life that has a mark in an archive.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct MarkedLife {
    pub session: String,
    /// In wall-clock microseconds.
    pub created_at: u64,
    pub generation: u64,
}

impl MarkedLife {
    pub fn of(life: &NumberedLife) -> MarkedLife {
        let session = life.session().as_str().to_owned();
        MarkedLife { session, created_at: life.life.created_at.0, generation: life.generation }
    }
}

/// Runs a lookup without blocking the core.
pub async fn look_up<T: Send + 'static>(
    archive: &Arc<dyn ArchiveLookup>,
    lookup: impl FnOnce(&dyn ArchiveLookup) -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    let (archive, began) = (Arc::clone(archive), Instant::now());
    let thread = thread::Builder::new().name("archive-lookup".to_owned());
    let work = move || {
        runtime::pinning::unpin();
        lookup(&*archive)
    };
    let thread = thread.spawn(work).map_err(|error| error.to_string())?;
    while !thread.is_finished() {
        if TIMEOUT < began.elapsed() {
            return Err("it did not respond in time".to_owned());
        }
        rt::sleep(POLL_INTERVAL).await;
    }
    thread.join().map_err(|_| "its reader panicked".to_owned())?
}
