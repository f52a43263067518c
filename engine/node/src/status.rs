//! The state of a node as it sees itself and others: readiness, progress of the start, and whether
//! it is stopping.

pub(crate) mod condition_log;
pub(crate) mod majority;
pub(crate) mod meters;
pub(crate) mod node_status;
pub(crate) mod process;
pub(crate) mod resources;
pub(crate) mod session_refusals;
pub(crate) mod start_progress;
pub(crate) mod stop;
