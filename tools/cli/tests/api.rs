//! What clients see: each API, its permissions, and its responses to bad input.

mod activity;
mod auth;
mod channels;
mod compressed;
mod contexts;
mod descriptions;
mod durable_streams;
mod event_stream;
mod extremes;
mod hostile;
mod http2;
mod lifecycle;
mod openai;
mod piping;
mod provider_streams;
mod reading;
mod rest;
mod rights;
mod runs;
mod sessions;
mod slow_readers;
mod subscriptions;
mod tail;
mod tls;
