//! Archives in object storage: the logic without any IO, so that the same code runs against a real
//! bucket and in a simulator.
//!
//! Each module imports only those before it: `error` and [`locked`], the stored [`formats`], the
//! interface to a [`bucket`], the layout [`packed`], and [`store`], which is the interface of every
//! archive. [`Objects`] implements that with a bucket. [`erasure`] deletes and redacts in any
//! store, and [`ownership`] says which cluster may do that. A node's [`archiver`] uses them all.
#![forbid(unsafe_code)]

pub mod archiver;
pub mod bucket;
pub mod erasure;
mod error;
pub mod formats;
pub mod locked;
mod objects;
pub mod ownership;
pub mod packed;
pub mod store;

pub use objects::Objects;

#[cfg(test)]
mod tests;
