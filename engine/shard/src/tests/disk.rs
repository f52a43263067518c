//! Files, restarts, eviction and erasure.

mod archive_erasure;
mod compression;
mod erasure;
mod eviction;
mod full_eviction;
mod idle_eviction;
mod locks;
mod log_end;
mod log_reads;
mod log_writes;
mod malformed;
mod merging;
mod opening;
mod overdue_erasure;
mod packing;
mod restart;
mod salvage;
mod space;
mod start;
mod tables;
