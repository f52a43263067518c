//! Files of a node. A `disk` carries out a shard's file operations: the log through a writer of its
//! own, everything else on the threads of `files`, some of it by `erase`, under the names that
//! [`layout`] defines. A `reserve` keeps room for them. Clients' reads use the page cache,
//! through [`cached_files`]. [`archive`] reads events that have left the disk.
//!
//! [`data_dir`] locks the directory, and [`manifest`] describes it. [`open`] reads a shard at the
//! start, [`offline`] reads one without a server, a [`dry_run`] finds out whether a start would
//! succeed, and [`backup`] copies the directory of a running server. A `settings_file` keeps the
//! settings that operators have changed, and [`log_end`] how far each log reaches.
//! [`archive_memory`] keeps what the node knows of its archive, and [`starts`] counts its crashes.

pub mod archive;
pub mod archive_memory;
pub mod backup;
pub mod cached_files;
pub mod data_dir;
pub(crate) mod disk;
pub mod dry_run;
mod erase;
pub(crate) mod files;
pub(crate) mod inline_sync;
pub mod layout;
pub mod log_end;
pub mod manifest;
pub mod offline;
pub mod open;
mod reserve;
pub(crate) mod settings_file;
pub mod starts;
