//! Black-box tests: they start the real binary on a new data directory and talk to it over HTTP and
//! WebSocket. They check the contract, not the implementation.
//!
//! Each subject imports from `harness`, and from no other subject. `slow.rs` has the subject
//! `ecosystem`, and the slow modules of `cluster` and `storage`. Each further program would compile
//! the harness again.

#[cfg(test)]
mod api;
#[cfg(test)]
mod cluster;
#[cfg(test)]
#[expect(dead_code, reason = "`slow` uses the rest, and `tidy` finds what neither uses")]
mod harness;
#[cfg(test)]
mod program;
#[cfg(test)]
mod storage;
