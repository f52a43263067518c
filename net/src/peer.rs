//! Communication between nodes.
//!
//! In reading order: `frame` is the format on the wire, `keys` derives keys from the cluster's
//! secret, `handshake` authenticates two nodes, `tls` holds their certificates if TLS is
//! configured, over the `records` of a `stream`; `bootstrap_rules` decides how a cluster begins,
//! `bootstrap` exchanges messages between its first nodes. Then, while a node runs: [`Links`] are
//! its connections, `dial` and `accept` their two sides over a `channel`, `sharing` and
//! `relay` let several cores use one, `book` holds the addresses of other nodes, `connections` which
//! connections are current, and `wire` is the format of messages between shards.

mod accept;
mod answer_wire;
pub(crate) mod book;
pub(crate) mod bootstrap;
pub(crate) mod bootstrap_rules;
pub(crate) mod callers;
pub(crate) mod channel;
pub(crate) mod client_wire;
pub(crate) mod connections;
mod dial;
pub(crate) mod frame;
pub(crate) mod handshake;
pub(crate) mod keys;
mod links;
pub(crate) mod listing;
mod log_throttle;
mod meters;
mod other_modes;
mod queue;
pub(crate) mod records;
mod relay;
pub(crate) mod sharing;
mod sound_ask;
pub(crate) mod stream;
pub(crate) mod tls;
pub(crate) mod wire;

pub use bootstrap::{NewNode, meet};
pub use links::{CoreLinks, Links, PeerConfig};
pub use tls::Credentials;
