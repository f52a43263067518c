//! The commands that start a server or check whether one can start, and the server's wiring.

pub(crate) mod archive_access;
pub(crate) mod archiving;
pub(crate) mod backlog;
pub(crate) mod certificates;
pub(crate) mod check;
pub(crate) mod cluster;
pub(crate) mod copied;
pub(crate) mod demo;
pub(crate) mod disk_budget;
pub(crate) mod disk_watch;
pub(crate) mod doctor;
pub(crate) mod init;
pub(crate) mod listeners;
pub(crate) mod logging;
pub(crate) mod machine;
pub(crate) mod notify;
pub(crate) mod ports;
pub(crate) mod serve;
pub(crate) mod setting_warnings;
pub(crate) mod shards;
pub(crate) mod signals;
