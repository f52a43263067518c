//! What shards and routing know of a core's budget for responses, which `http::link::memory` keeps.

use std::fmt::Debug;
use std::num::NonZeroU16;

use crate::api::TailMessage;
use crate::error::{Code, Refusal};
use crate::limits::shares::Holder;

/// The memory that a client's read may take. It is not sent to other nodes, and is small enough for
/// the padding of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplyMemory {
    pub holder: Holder,
    kib_max: NonZeroU16,
}

/// Counts a tail's messages from their arrival until they are written.
pub trait TailMemory: Debug {
    /// Returns whether the message fits.
    fn try_add_message(&mut self, message: &TailMessage) -> bool;

    /// Releases the oldest bytes, counted as [`TailMessage::window_bytes`].
    fn release_bytes(&mut self, bytes: u64);
}

impl ReplyMemory {
    pub fn new(holder: Holder, bytes_max: u64) -> ReplyMemory {
        let kib_max = u16::try_from(bytes_max / 1024).unwrap_or(u16::MAX);
        ReplyMemory { holder, kib_max: NonZeroU16::new(kib_max).unwrap_or(NonZeroU16::MIN) }
    }

    /// For a client of another node, which charges the reply when it arrives.
    pub fn of_other_node() -> ReplyMemory {
        ReplyMemory::new(Holder::default(), u64::MAX)
    }

    pub fn bytes_max(self) -> u64 {
        u64::from(self.kib_max.get()) * 1024
    }

    /// The refusal of a read that does not fit.
    pub fn refusal() -> Refusal {
        let message = "The node holds as many large responses as it has memory for; \
                       retry, or request a smaller page";
        Refusal { message: message.into(), ..Code::EventStoreBackpressure.into() }
    }
}
