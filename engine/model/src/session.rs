//! The features of a session, each with its commands and records. The crate's root exports them.

pub mod archived;
pub mod ending;
pub mod expiry;
pub mod fork;
pub mod history;
pub mod life;
pub mod reconcile;
pub mod redaction;
pub mod run;
pub mod stream;
