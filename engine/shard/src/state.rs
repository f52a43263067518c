//! The replicated state: sessions, and what each command does to them. `machine` is the entry.

pub(crate) mod append;
pub(crate) mod archived;
pub(crate) mod context;
mod creation;
pub(crate) mod encoding;
pub(crate) mod ending;
pub mod extras;
pub(crate) mod forks;
pub(crate) mod group_lists;
pub(crate) mod hot;
mod import;
pub(crate) mod index;
pub(crate) mod machine;
mod patch;
pub mod record;
pub(crate) mod redaction;
pub(crate) mod residency;
pub mod session;
pub(crate) mod session_budget;
pub(crate) mod sessions;
pub(crate) mod snapshot_frames;
pub(crate) mod splits;
mod timetable;
pub(crate) mod unarchived;
