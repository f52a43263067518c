//! What the tests of all subjects use: real servers and clusters, and clients of each protocol.

pub(crate) mod answers;
pub(crate) mod archive;
pub(crate) mod authority;
pub(crate) mod browser;
pub(crate) mod cluster;
pub(crate) mod confined;
pub(crate) mod deletion;
pub(crate) mod demo;
pub(crate) mod directory;
pub(crate) mod disk;
pub(crate) mod http;
pub(crate) mod issuer;
pub(crate) mod load;
pub(crate) mod on_three_nodes;
pub(crate) mod operator;
pub(crate) mod pages;
pub(crate) mod phoenix;
pub(crate) mod random;
pub(crate) mod server;
pub(crate) mod session;
pub(crate) mod sources;
pub(crate) mod sse;
pub(crate) mod tokens;
pub(crate) mod wait;
pub(crate) mod ws;

use std::time::Duration;

/// The timeout of a start, a stop or a response.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
/// The shortest timer of a server that a test must beat. It outlasts a pause of 1.5 s on a busy
/// machine, even if the server rounds it to whole seconds.
pub(crate) const SHORT_TIMER: Duration = Duration::from_secs(4);
