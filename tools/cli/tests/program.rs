//! The program itself: its commands, settings, log, health checks, start and stop.

mod append_batches;
mod command_input;
mod commands;
mod config;
mod import_batches;
mod init;
mod list;
mod logging;
mod migration;
mod node_settings;
mod ops;
mod options;
mod pinning;
mod proxy_timeouts;
mod ready;
mod released_names;
mod run_command;
mod shutdown;
mod token_file;
