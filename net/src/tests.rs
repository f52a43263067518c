//! Tests of the listeners: requests of clients become commands and queries, and replies become
//! responses.

mod allocations;
mod delegated;
mod direct;
mod follow;
mod health;
mod lending;
mod lines;
mod openapi;
mod operator;
mod ordinary;
mod origin;
mod overview;
mod rest;
mod room;
mod route;
mod server;
mod startup_listener;
mod tls;
mod wire;
