//! Stored data: disks, memory, crashes, archives, backups, and the directories of releases.
//! `slow.rs` declares the other modules of this folder.

mod archiving;
mod backup;
mod damaged_replicas;
mod disk;
mod drill;
mod erasure;
mod idle_sessions;
mod io_paths;
mod memory;
mod pages;
mod release;
mod s3_credentials;
mod salvage;
mod scrub;
#[expect(dead_code, reason = "`slow` uses the rest, and `tidy` finds what neither uses")]
mod test_archive;
