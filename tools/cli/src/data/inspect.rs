//! Shows the contents of a data directory's files. All files are opened read-only, and no lock is
//! taken. So it works on the directory of a crashed server, on a copy, and next to a running
//! server, whose files may change in the meantime.

mod checkpoint;
mod files;
mod session;
mod wal;

use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::base::failure::Failure;

#[derive(Debug, Subcommand)]
pub(crate) enum Inspect {
    /// Show the log of each shard: its segments, and whether it is intact.
    Wal(wal::Wal),
    /// Show the checkpoints of each shard.
    Checkpoint(checkpoint::Checkpoint),
    /// Show everything the files contain about one session, and the space that it takes.
    Session(session::Session),
}

impl Inspect {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Inspect::Wal(wal) => wal.run(),
            Inspect::Checkpoint(checkpoint) => checkpoint.run(),
            Inspect::Session(session) => session.run(),
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct DataDirFlag {
    /// The data directory. Defaults to the directory that `serve` would use.
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: Option<PathBuf>,
}
