//! Archives in object storage: the logic without any IO, so that the same code runs against a real
//! bucket and in a simulator.
//!
//! Each module imports only those before it: `error` and [`locked`], the stored [`formats`], the
//! interface of every archive in [`store`], the interface to a [`bucket`], and a bucket's
//! `identity`. The layouts `v1` and [`packed`] know nothing of each other, and [`Objects`] joins
//! them to a store. [`erasure`] deletes and redacts in any store, and [`ownership`] says which
//! cluster may do that. A node's [`archiver`] uses them all.
//!
//! Three words recur:
//!
//! * An *incarnation* is one session among all that have had its id.
//! * A *watermark* is replicated in the cluster, and says up to which event a session is archived.
//! * A *tombstone* is stored in the archive, and records a deletion or a redaction. Messages to
//!   users call it a mark.
#![forbid(unsafe_code)]

pub mod archiver;
pub mod bucket;
pub mod erasure;
mod error;
pub mod formats;
mod identity;
pub mod locked;
mod objects;
pub mod ownership;
pub mod packed;
pub mod store;
mod v1;

pub use objects::Objects;

#[cfg(test)]
mod tests;
