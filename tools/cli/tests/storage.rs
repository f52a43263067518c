//! Stored data: disks, memory, crashes, archives, backups, and the directories of releases.

mod archive_faults;
mod archive_lives;
mod archive_progress;
mod archiving;
mod backup;
mod damaged_replicas;
mod disasters;
mod disk;
mod drill;
mod erasure;
mod evicting;
mod footprint;
mod idle_sessions;
mod io_paths;
mod layouts;
mod memory;
mod pages;
mod release;
mod restoring;
mod s3_credentials;
mod salvage;
mod scrub;
mod space;
mod test_archive;
mod transfer;
