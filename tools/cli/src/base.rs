//! What all commands share: input, output, progress, failures, threads, signals and TLS.

pub(crate) mod arguments;
pub(crate) mod failure;
pub(crate) mod input;
pub(crate) mod memory;
pub(crate) mod output;
pub(crate) mod parallel;
pub(crate) mod progress;
pub(crate) mod second_signal;
pub(crate) mod secret;
pub(crate) mod text;
pub(crate) mod tls;
