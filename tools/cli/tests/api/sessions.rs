//! A session's life: forks, expiry, deletion, redaction, and ids that are used again.

mod ending;
mod expiry;
mod forks;
mod lives;
mod redaction;
