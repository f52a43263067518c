//! Tests of the parts that need no server.

mod append;
mod events_page;
mod fragment;
mod json_error;
mod json_scan;
mod render;
mod scan;
mod session;
mod view;
