//! The archiver of a node, which both the server and the simulator run. They supply a [`Backend`],
//! a [`Clock`] and a [`Node`].
//!
//! ```text
//!  cores            |  the archive's threads
//!  shards <--requests-- tasks --calls--> worker --requests--> store
//!     |             |                      ^
//!     +--reads, comparisons, erasures------+
//! ```
//!
//! The [`tasks`] decide what is copied and when, with the `copier` for `packed` and with `copying`
//! for other archives. The [`Worker`] runs each operation with locks and retries, and keeps the
//! [`Status`]. [`Writer`] lists the operations that change sessions. [`reconcile`] notices when the
//! node or the archive goes back in time. [`Progress`] notices when events wait too long.
//! `access` notices when this node cannot write. [`Threads`] divides the work of a large node.

pub(crate) mod access;
mod backend;
mod cache;
pub mod clock;
pub(crate) mod comparing;
pub(crate) mod copier;
pub(crate) mod copying;
mod counting;
mod deleted;
pub mod inventory;
pub(crate) mod losses;
mod node;
pub(crate) mod progress;
pub mod reconcile;
pub(crate) mod round;
pub(crate) mod status;
pub mod tasks;
mod threads;
mod worker;
mod writer;

pub use access::{ARCHIVE_FAILING_AFTER, ARCHIVE_PROBE_INTERVAL};
pub use backend::Backend;
pub use clock::Clock;
pub use node::Node;
pub use progress::{Progress, Stall};
pub use status::{Status, StatusBoard};
pub use threads::Threads;
pub use worker::{Worker, WorkerSettings};
pub use writer::{Liveness, Writer};
