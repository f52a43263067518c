//! A node: it runs shards on its cores, keeps their files, and routes each client's request to the
//! shard that answers it.
//!
//! In reading order: [`cores`] starts the `core_threads`, `core` runs one of them, and a `driver`
//! takes the turns of a shard over its `inbox`, with ticks from its `tick_clock`. [`routing`] finds
//! the shard for a request, [`storage`] has the files, [`status`] the state of the node.
#![forbid(unsafe_code)]

mod core;
mod core_threads;
pub mod cores;
mod driver;
mod inbox;
pub mod routing;
mod settings;
pub mod status;
pub mod storage;
mod tick_clock;

pub use core_threads::CoreThreads;
pub use cores::{Cores, CoresError};
pub use driver::DRAIN;
pub use routing::confirmation::Confirmation;
pub use routing::delegation::Delegated;
pub use routing::forward::{ClientMessage, ClientQueue, ClientQueues};
pub use routing::gateway::{Gateway, Tail};
pub use routing::moves::ConnectionState;
pub use routing::peers::{PeerLane, PeerQueue, PeerQueues};
pub use routing::queue::{Message, Receiver};
pub use settings::{ListenerTask, Settings};
pub use status::majority::Affiliation;
pub use status::node_status::{NodeLiveness, NodeStatus, Readiness, Reporter, ShardStatus};
pub use status::process::update_process_metrics;
pub use status::resources::Resources;
pub use status::start_progress::{StartProgress, StartStep};
pub use status::stop::Stopper;
pub use storage::archive::Archive;
pub use storage::data_dir::{DataDir, Wanted, random_id};
pub use storage::manifest::{FOUNDERS_MAX, Founding, Manifest};
pub use storage::settings_file::{SettingsFile, kept_intent};

#[cfg(test)]
mod tests;
