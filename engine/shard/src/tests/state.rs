//! What commands do to sessions.

mod append_outcome;
mod command_formats;
mod conditional_retry;
pub(crate) mod contexts;
mod creation;
mod durable_streams;
pub(crate) mod ending;
mod expiry;
pub(super) mod forks;
mod group_lists;
mod packed_marks;
pub(crate) mod records;
mod released_commands;
pub(crate) mod restore;
pub(crate) mod runs;
mod session_budget;
mod sessions;
mod snapshot_frames;
mod unarchived;
