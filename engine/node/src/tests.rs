//! Tests with real files, io_urings and executors.

use services::TempDir;

mod condition_log;
mod data_dir;
mod files;
mod forward;
mod inline_sync;
mod leader_lookup;
mod lists;
mod manifest;
mod moves;
mod node;
mod node_status;
mod peers;
mod pieces;
mod reply_quota;
mod start_progress;
mod starts;
mod tick_clock;
mod watchdog;
