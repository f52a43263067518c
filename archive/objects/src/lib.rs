//! Archives in object storage: the logic without any IO, so that the same code runs against a real
//! bucket and in a simulator.
//!
//! In reading order: [`store`] is the interface of every archive, and [`Objects`] implements it
//! with a [`bucket`]. [`event`] defines a line, [`chunk`] an object, [`keys`] its name, [`session`]
//! and [`context`] the data apart from events, [`timestamp`] their times. `open_objects` caches the
//! objects that are still growing. `paced` delays writes of objects that the store throttles.
//! [`copying`] copies sessions from a node to the archive.
#![forbid(unsafe_code)]

pub mod bucket;
pub mod chunk;
pub mod context;
pub mod copying;
pub mod event;
pub mod keys;
mod objects;
mod open_objects;
mod paced;
pub mod session;
pub mod store;
pub mod timestamp;

pub use objects::Objects;

#[cfg(test)]
mod tests;
