//! Archives in object storage: the logic without any IO, so that the same code runs against a real
//! bucket and in a simulator.
//!
//! In reading order: [`store`] is the interface of every archive, and [`Objects`] implements it
//! with a [`bucket`]. [`event`] defines a line, [`chunk`] an object, [`keys`] its name, [`session`]
//! and [`context`] the data apart from events, [`timestamp`] their times. `paced` delays writes of
//! objects that the store throttles.
//! [`copying`] copies sessions from a node to the archive, with their [`record`]. [`packed`] is the
//! second layout. [`forgetting`] deletes a session and leaves a [`deletion`] mark, and
//! [`ownership`] says which cluster may do that. [`redacting`] replaces single events and leaves a
//! [`redaction`] mark. [`comparing`] precedes an eviction. [`digest`] and `sealed` detect damage.
//! [`archiver`] is the part of a node that uses all of these.
#![forbid(unsafe_code)]

pub mod archiver;
pub mod bucket;
pub mod chunk;
pub mod comparing;
pub mod context;
pub mod copying;
pub mod deletion;
pub mod digest;
pub mod event;
pub mod forgetting;
pub mod keys;
mod marks;
mod objects;
pub mod ownership;
mod paced;
pub mod packed;
pub mod record;
pub mod redacting;
pub mod redaction;
mod sealed;
pub mod session;
pub mod store;
pub mod timestamp;

pub use objects::Objects;

#[cfg(test)]
mod tests;
