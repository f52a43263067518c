//! HTTP/1.1, HTTP/2, WebSocket and server-sent events for one core. This crate knows no API: a
//! [`connection::Handler`] responds to the requests.
//!
//! In reading order: [`accept`] serves connections with the state in [`server`]; [`link`] has their
//! deadlines and their memory; [`body`] and [`params`] read requests; [`reply`], [`sse`] and [`ws`]
//! write responses; [`problem`] is a refusal; [`connection::direct`] has the requests that bypass
//! hyper; [`meters`] counts, and renders the metrics of the process.
//!
//! # Invariants
//! - `bounded`: heads, bodies, parameters, connections, and the bytes of responses and tails have
//!   bounds in `model::limits`; every wait for a client has a deadline.
//!
//! # Absences
//! No timer per request or connection: [`link`] checks the deadlines of all of them in one sweep.
//! No task that outlives its connection, and no direct use of glommio.
#![forbid(unsafe_code)]

pub mod accept;
pub mod body;
mod chunks;
mod compress;
pub mod connection;
pub mod first_request;
pub mod headers;
mod http1;
pub mod http2;
mod inbox;
mod lending;
pub mod link;
pub mod meters;
mod multipart;
pub mod origin;
pub mod params;
pub mod problem;
pub mod reply;
pub mod request_body;
pub mod server;
mod socket;
pub mod sse;
pub mod ws;

pub use connection::direct::{DirectReply, DirectRequest};
pub use connection::{Connection, Handler};
pub use link::Link;
pub use meters::TailClosed;
pub use params::Params;
pub use problem::{Challenge, Excerpt, Problem};
pub use reply::{Handled, Reply};
pub use request_body::{Request, RequestBody};

#[cfg(test)]
mod tests;
