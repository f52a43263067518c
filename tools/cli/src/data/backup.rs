//! `backup`: copies a node's data directory while the node runs.

use std::path::PathBuf;

use clap::Args;
use node::storage::offline::Checked;

use crate::base::failure::Failure;
use crate::base::output;
use crate::base::text::escaped;
use crate::settings;

#[derive(Debug, Args)]
pub(crate) struct Backup {
    /// The directory for the copy. It must not exist, or be empty.
    #[arg(value_name = "DIRECTORY")]
    to: PathBuf,
    /// The node's data directory. Defaults to the directory that `serve` would use.
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: Option<PathBuf>,
}

impl Backup {
    /// Copies the directory, and checks that the copy can be read.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let from = settings::data_dir(self.data_dir)?;
        let Checked { archives, damage } = node::storage::backup::copy(&from, &self.to)?;
        for archive in archives {
            output::note(&format!(
                "the copy needs archive {archive}, which alone holds older events: back it up \
                 too, and give `export` its settings"
            ));
        }
        damage.iter().for_each(|place| output::note(&escaped(place)));
        if !damage.is_empty() {
            return Err(Failure::failed(format!(
                "{} is copied to {}, but is damaged in {} places; keep earlier backups too",
                from.display(),
                self.to.display(),
                damage.len()
            )));
        }
        output::line(&format!("{} copied to {}", from.display(), self.to.display()))
    }
}
