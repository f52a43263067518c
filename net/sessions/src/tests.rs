//! Tests of the parts that need no server.

mod append;
mod events_page;
mod fragment;
mod json_error;
mod json_fields;
mod render;
mod replay;
mod scan;
mod session;
mod stored_events;
mod view;
