//! Collects the parts for one sender into batches, so that short sessions share a request.

use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use super::Part;
use crate::base::failure::Failure;
use crate::data::export_format::PIECE_BYTES;

/// With so many sessions, the request itself costs little. More would only delay the server's
/// other clients.
const BATCH_SESSIONS_MAX: usize = 64;
/// Bytes of a batch, unless a single part is longer.
const BATCH_BYTES_MAX: usize = PIECE_BYTES;
/// Full batches that wait for their sender.
const WAITING_BATCHES: usize = 1;
/// An idle sender takes a batch that is not full after this time, since a pipe may pause for long.
const LINGER: Duration = Duration::from_millis(100);

/// The reader's end of a queue.
#[derive(Debug)]
pub(super) struct Queue {
    full: SyncSender<Vec<Part>>,
    open: Arc<Mutex<Batch>>,
}

/// The sender's end. It yields the parts in order, and each batch has different sessions.
#[derive(Debug)]
pub(super) struct Batches {
    full: Receiver<Vec<Part>>,
    open: Arc<Mutex<Batch>>,
}

#[derive(Debug, Default)]
struct Batch {
    parts: Vec<Part>,
    bytes: usize,
}

impl Queue {
    pub(super) fn new() -> (Queue, Batches) {
        let ((sender, receiver), open) = (sync_channel(WAITING_BATCHES), Arc::default());
        (Queue { full: sender, open: Arc::clone(&open) }, Batches { full: receiver, open })
    }

    /// Adds a part, and waits while the queue is full.
    ///
    /// # Errors
    /// If the sender has ended. It reports the reason itself.
    pub(super) fn push(&self, part: Part) -> Result<(), Failure> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let bytes = part.bytes();
        if !open.admits(&part, bytes) {
            let sent = self.full.send(open.take());
            sent.map_err(|_| Failure::failed("the import has ended early"))?;
        }
        open.bytes += bytes;
        open.parts.push(part);
        Ok(())
    }
}

impl Iterator for Batches {
    type Item = Vec<Part>;

    fn next(&mut self) -> Option<Vec<Part>> {
        loop {
            let parts = match self.full.recv_timeout(LINGER) {
                Ok(parts) => parts,
                Err(RecvTimeoutError::Disconnected) => {
                    let rest = self.open.lock().unwrap_or_else(PoisonError::into_inner).take();
                    return Some(rest).filter(|parts| !parts.is_empty());
                }
                // The reader may hold the lock while it waits for this thread.
                Err(RecvTimeoutError::Timeout) => match self.open.try_lock() {
                    // A batch that has just filled is older than the open one.
                    Ok(mut open) => self.full.try_recv().unwrap_or_else(|_| open.take()),
                    Err(_) => continue,
                },
            };
            if !parts.is_empty() {
                return Some(parts);
            }
        }
    }
}

impl Batch {
    /// The server imports the parts of a batch concurrently, so a session may occur only once.
    fn admits(&self, part: &Part, bytes: usize) -> bool {
        let has_room =
            self.parts.len() < BATCH_SESSIONS_MAX && self.bytes + bytes <= BATCH_BYTES_MAX;
        self.parts.is_empty()
            || (has_room && self.parts.iter().all(|other| other.session() != part.session()))
    }

    fn take(&mut self) -> Vec<Part> {
        std::mem::take(self).parts
    }
}
