//! The archiver of a node, which both the server and the simulator run. They supply a [`Backend`],
//! a [`Clock`] and a [`Node`].
//!
//! ```text
//!  shards <--requests-- tasks --jobs--> worker --requests--> store
//!     |                                   ^
//!     +--reads, comparisons, erasures-----+
//! ```
//!
//! The [`tasks`] decide what is copied and when. The [`Worker`] runs each [`Job`] with locks and
//! retries, and keeps the [`Status`]. In a server the tasks run on the cores, and the worker has a
//! thread of its own. [`reconcile`] notices when the node or the archive goes back in time.

mod backend;
mod cache;
pub mod clock;
mod counting;
mod deleted;
pub mod inventory;
mod job;
pub(crate) mod losses;
mod node;
pub mod reconcile;
mod status;
pub mod tasks;
mod worker;

pub use backend::Backend;
pub use clock::Clock;
pub use job::{Done, Job, JobOutcome, Rejected};
pub use node::Node;
pub use status::{Status, StatusBoard};
pub use worker::{Worker, WorkerSettings};
