//! The simulated clients. Each one turns responses into its next requests, and `world` delivers
//! both.

mod blocks;
pub(crate) mod client;
pub(crate) mod eraser;
pub(crate) mod forker;
pub(crate) mod ground;
pub(crate) mod key_window;
mod librarian;
pub(crate) mod scripts;
mod tailer;
pub(crate) mod worker;
