//! What all APIs share: the way from an authenticated request to the shards, and back.
//!
//! In reading order: [`route`] matches requests to an API's table; [`auth`] authenticates callers,
//! and [`audit`] logs what they delete and what they are refused; [`client`] sends their requests
//! to shards; [`input`] and [`json`] parse what they send, [`event`] and [`session`] validate it;
//! [`append`], [`creation`] and [`deletion`] change sessions; [`events_page`] reads
//! a page through a [`view`], [`follow`] reads live, and [`changes`] watches many sessions;
//! [`render`] writes JSON.
//!
//! # Invariants
//! - `bytes-kept`: payload, metadata and refs are stored byte for byte as the client wrote them, or
//!   refused.
//!
//! # Absences
//! No lock on the way of a request, except on what all cores share: the state of other nodes, the
//! issuer's keys, the callers' rates, tails and lists, and the routes of changes.
#![forbid(unsafe_code)]

pub mod append;
pub mod audit;
pub mod auth;
pub mod changes;
pub mod client;
pub mod creation;
pub mod deletion;
pub mod event;
pub mod events_page;
pub mod follow;
pub mod identity;
pub mod input;
pub mod json;
pub mod life;
pub mod meters;
pub mod notices;
pub mod openapi;
pub mod render;
pub mod route;
pub mod session;
pub mod shared;
pub mod system;
pub mod view;

pub use auth::{Caller, Scope};
pub use client::Client;
pub use identity::Identity;
pub use input::Input;
pub use notices::Notices;
pub use route::Route;
pub use shared::Shared;
pub use view::View;

#[cfg(test)]
mod tests;
