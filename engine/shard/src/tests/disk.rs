//! Files, restarts, eviction and erasure.

mod aligned;
mod erasure;
mod eviction;
mod log_end;
mod log_reads;
mod opening;
mod packing;
mod restart;
mod start;
