//! The layout `packed`. Each object is written once, is compressed, and has a hash in its name.
//!
//! ```text
//!  each flush interval   a node --> a pack: one part for each session with news
//!  minutes later         a node --> a session's own object: one part, from the disks
//!  then                  the pack is covered, and goes
//! ```
//!
//! In reading order: a [`part`] holds events and the state of one life. [`name`] is what the key of
//! a session's object says, and a [`folder`] is the chain of those objects. [`packs`] are many
//! parts in one object. A [`history`] joins both, and the [`catalog`] finds all histories.
//! [`orphans`] are packs that their writer has not removed. `replacing` rewrites objects after a
//! redaction. The archiver's `copier` decides what a node writes and when.

pub mod catalog;
pub mod folder;
pub mod history;
pub mod name;
pub mod orphans;
pub mod packs;
pub mod part;
pub(crate) mod replacing;
