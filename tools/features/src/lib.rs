//! Has no code. Its manifest enables the features that dependencies have in a build of the whole
//! workspace, so that `cargo test -p` of one crate reuses that build.
//!
//! Only `[dev-dependencies]` name it, so it does not change the shipped server.
#![forbid(unsafe_code)]
