//! Input that no client should send.

mod http;
mod json;
mod load;
mod odd;
mod private_names;
mod ws;
