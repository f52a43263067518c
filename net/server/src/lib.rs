//! The server: one process with its data directory, shards, archiver and listeners.
//!
//! Start with [`run`] in `serve`, which calls the other modules:
//!
//! | step | modules |
//! | --- | --- |
//! | check the settings | [`preflight`], [`setting_warnings`], [`machine`], `ports` |
//! | set up the process | `logging`, `notify` for systemd, `signals`, [`ops_files`] |
//! | join the cluster, open the data | `cluster`, `copied`, `shards` |
//! | start the archiver | `archiving`, `disk_budget` |
//! | watch for problems | `backlog`, `backup_watch`, `certificates`, `disk_watch` |
//! | serve | `listeners` |
//!
//! The commands share [`failure`], [`second_signal`], [`secret`] and [`terminal`] with the server.
#![forbid(unsafe_code)]

mod archiving;
mod backlog;
mod backup_watch;
mod certificates;
mod cluster;
mod copied;
mod disk_budget;
mod disk_watch;
pub mod failure;
mod listeners;
mod logging;
pub mod machine;
mod notify;
pub mod ops_files;
mod ports;
pub mod preflight;
pub mod second_signal;
pub mod secret;
mod serve;
pub mod setting_warnings;
mod shards;
mod signals;
pub mod terminal;

pub use serve::{Audience, IS_OPTIMIZED, Remarks, cores_default, run};

#[cfg(test)]
mod tests;
