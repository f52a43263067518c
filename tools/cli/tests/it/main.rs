//! Black-box tests: they start the real binary on a new data directory and talk to it over HTTP and
//! WebSocket. They check the contract, not the implementation.
//!
//! In reading order: `server`, `http`, `ws`, `phoenix` and `session` are the tools; the others are
//! tests.

#[cfg(test)]
mod activity;
#[cfg(test)]
mod ai_chat;
#[cfg(test)]
mod archive;
mod archive_faults;
#[cfg(test)]
mod archive_lives;
#[cfg(test)]
mod archiving;
#[cfg(test)]
mod auth;
#[cfg(test)]
mod auth_expiry;
#[cfg(test)]
mod auth_issue;
#[cfg(test)]
mod auth_limits;
#[cfg(test)]
mod auth_modes;
#[cfg(test)]
mod auth_table;
#[cfg(test)]
mod auth_tenants;
#[cfg(test)]
mod authority;
#[cfg(test)]
mod backup;
#[cfg(test)]
mod browser;
#[cfg(test)]
mod channels;
#[cfg(test)]
mod chat_app;
#[cfg(test)]
mod clients;
#[cfg(test)]
mod cluster;
#[cfg(test)]
mod cluster_divided;
#[cfg(test)]
mod cluster_dns;
#[cfg(test)]
mod cluster_fate;
#[cfg(test)]
mod cluster_members;
mod cluster_ops;
#[cfg(test)]
mod cluster_tls;
#[cfg(test)]
mod clusters;
#[cfg(test)]
mod command_input;
#[cfg(test)]
mod commands;
#[cfg(test)]
mod compressed;
#[cfg(test)]
mod config;
#[cfg(test)]
mod confined;
#[cfg(test)]
mod context_sockets;
#[cfg(test)]
mod contexts;
#[cfg(test)]
mod deletion;
#[cfg(test)]
mod demo;
#[cfg(test)]
mod deployment;
#[cfg(test)]
mod directory;
mod disk;
#[cfg(test)]
mod disks;
#[cfg(test)]
mod doubling;
#[cfg(test)]
mod drill;
#[cfg(test)]
mod drill_ledger;
#[cfg(test)]
mod durable_chat;
#[cfg(test)]
mod durable_streams;
#[cfg(test)]
mod ending;
#[cfg(test)]
mod erasure;
#[cfg(test)]
mod event_stream;
#[cfg(test)]
mod evicting;
#[cfg(test)]
mod expiry;
#[cfg(test)]
mod forks;
#[cfg(test)]
mod hostile_http;
#[cfg(test)]
mod hostile_json;
#[cfg(test)]
mod hostile_load;
#[cfg(test)]
mod hostile_ws;
#[cfg(test)]
mod http;
#[cfg(test)]
mod http2;
#[cfg(test)]
mod io_paths;
#[cfg(test)]
mod issuer;
#[cfg(test)]
mod lifecycle;
#[cfg(test)]
mod lives;
#[cfg(test)]
mod load;
#[cfg(test)]
mod logging;
#[cfg(test)]
mod manual;
mod memory;
#[cfg(test)]
mod migration;
#[cfg(test)]
mod newcomer;
#[cfg(test)]
mod official_client;
#[cfg(test)]
mod on_three_nodes;
#[cfg(test)]
mod openai;
#[cfg(test)]
mod openapi;
#[cfg(test)]
mod operator;
#[cfg(test)]
mod operator_page;
#[cfg(test)]
mod ops;
#[cfg(test)]
mod pages;
#[cfg(test)]
mod phoenix;
#[cfg(test)]
mod piping;
#[cfg(test)]
mod protocol_page;
#[cfg(test)]
mod provider_streams;
#[cfg(test)]
mod random;
#[cfg(test)]
mod reading;
#[cfg(test)]
mod ready;
#[cfg(test)]
mod release;
#[cfg(test)]
mod released_names;
#[cfg(test)]
mod rest_append;
#[cfg(test)]
mod rest_conventions;
#[cfg(test)]
mod rest_events;
#[cfg(test)]
mod rest_list;
#[cfg(test)]
mod rest_numbers;
#[cfg(test)]
mod rest_patch;
#[cfg(test)]
mod rest_sessions;
#[cfg(test)]
mod rest_together;
#[cfg(test)]
mod restoring;
#[cfg(test)]
mod rights;
#[cfg(test)]
mod run_command;
#[cfg(test)]
mod runs;
#[cfg(test)]
mod runs_drill;
#[cfg(test)]
mod s3_credentials;
#[cfg(test)]
mod server;
#[cfg(test)]
mod session;
#[cfg(test)]
mod shutdown;
#[cfg(test)]
mod sources;
#[cfg(test)]
mod sse;
#[cfg(test)]
mod status;
#[cfg(test)]
mod subscriptions;
#[cfg(test)]
mod tail;
#[cfg(test)]
mod tail_slow;
#[cfg(test)]
mod tls;
#[cfg(test)]
mod tokens;
#[cfg(test)]
mod transfer;
#[cfg(test)]
mod tutorial;
#[cfg(test)]
mod wait;
#[cfg(test)]
mod ws;
#[cfg(test)]
mod zones;
