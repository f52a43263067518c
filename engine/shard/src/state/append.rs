//! Kinds of appends beside that of one event, and the outcomes of appends.

mod batch;
pub(crate) mod durable_streams;
mod lines;
pub(crate) mod outcome;
pub(crate) mod runs;
