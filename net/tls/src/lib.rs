//! TLS for servers and clients.
//!
//! [`pem`] reads and reloads certificates and keys, [`certificate`] parses a certificate, and
//! `expiry` finds when it expires.
//! [`ServerTls`] is the server side. [`ClientTls`] and [`ClientStream`] are the client side of this
//! repository's programs, and [`https`] is that of the server's own requests. A [`Trust`] decides
//! which certificates a client accepts, and [`proxy`] which proxy it uses.
#![forbid(unsafe_code)]

pub mod certificate;
mod client;
mod client_stream;
mod expiry;
pub mod https;
pub mod pem;
mod provider;
pub mod proxy;
mod server;
mod verifier;

pub use client::{ClientTls, ClientTlsStream};
pub use client_stream::ClientStream;
pub use expiry::{Expiry, InUse};
pub use provider::provider;
pub use server::{Announce, HTTP2, ServerTls};
pub use verifier::Trust;

#[cfg(test)]
mod tests;
