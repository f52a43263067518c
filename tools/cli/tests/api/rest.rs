//! The native API's requests over plain HTTP.

mod append;
mod conventions;
mod events;
mod list;
mod names;
mod numbers;
mod patch;
mod removal;
mod sessions;
mod together;
