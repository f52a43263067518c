//! Communication between nodes.
//!
//! In reading order: `frame` is the format on the wire, `keys` derives keys from the cluster's
//! secret, `handshake` authenticates two nodes, `credentials` holds their certificates if TLS is
//! configured, over the `records` of a `stream`; `bootstrap` forms a cluster of its first nodes.
//! Then, while a node runs: [`Links`] are its connections, `dial` and `accept` their two sides over
//! a `channel`, `arrivals` passes one to another core, `sharing` and `relay` let several cores use
//! one, `book` holds the addresses of other nodes, `connections` records which connections are
//! current, and `wire` is the format of messages.
//!
//! # Invariants
//! - `proven-first`: until another node has proven that it knows the cluster's secret, only its
//!   handshake is read. After that, only frames with a valid seal are read.
#![forbid(unsafe_code)]

mod accept;
mod arrivals;
mod book;
mod bootstrap;
mod callers;
mod channel;
mod connections;
mod credentials;
mod dial;
mod frame;
mod handshake;
mod keys;
mod links;
mod listing;
mod log_throttle;
mod meters;
mod other_modes;
mod queue;
mod records;
mod relay;
mod sharing;
mod stream;
mod wire;

pub use bootstrap::{NewNode, meet};
pub use credentials::Credentials;
pub use links::{CoreLinks, Links, PeerConfig};

#[cfg(test)]
mod tests;
