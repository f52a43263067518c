//! Limits the WebSockets of the older APIs that are open at once, over all cores of a node.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use model::error::Code;
use model::metric::Metric;

/// The count and its limit. One for a process, cheap to clone.
#[derive(Debug, Clone)]
pub struct ContextSockets {
    open: Arc<AtomicU64>,
    max: u64,
}

/// A slot for one WebSocket, which is free again once this is dropped.
#[derive(Debug)]
pub(crate) struct Permit(Arc<AtomicU64>);

impl ContextSockets {
    /// At most `max` WebSockets at once.
    pub fn new(max: u64) -> ContextSockets {
        ContextSockets { open: Arc::default(), max }
    }

    /// Takes a slot.
    ///
    /// # Errors
    /// `TooManyConnections`.
    pub(crate) fn admit(&self) -> Result<Permit, Code> {
        let permit = Permit(Arc::clone(&self.open));
        gauge().increment(1);
        if self.open.fetch_add(1, Ordering::Relaxed) < self.max {
            Ok(permit)
        } else {
            Err(Code::TooManyConnections)
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
        gauge().decrement(1);
    }
}

fn gauge() -> metrics::Gauge {
    metrics::gauge!(Metric::ContextSockets.name())
}
