//! `backup`: copies a node's data directory while the node runs.

mod catch_up;
pub(super) mod series;

use std::path::{Path, PathBuf};

use clap::Args;
use node::Resources;
use node::storage::backup::{self, CopyError, Shortage};
use node::storage::offline::Checked;
use server::terminal::size;

use crate::base::failure::Failure;
use crate::base::output;
use crate::base::text::escaped;
use crate::data::export_format::now;
use crate::settings;
use catch_up::Freshness;
use series::Series;

#[derive(Debug, Args)]
pub(crate) struct Backup {
    /// The directory for the copy. Without `--keep` it must not exist, or be empty.
    #[arg(value_name = "DIRECTORY")]
    to: PathBuf,
    /// Create the copy in a subdirectory that is named by its time. After a success, remove all but
    /// this many copies.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    keep: Option<u16>,
    /// The node's data directory. Defaults to the directory that `serve` would use.
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: Option<PathBuf>,
}

impl Backup {
    /// Copies the directory, and checks that the copy can be read.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let from = settings::data_dir(self.data_dir)?;
        let series = self.keep.map(|keep| Series::open(&self.to, keep)).transpose()?;
        let to = series.as_ref().map_or(self.to, Series::unfinished);
        let (began, mut freshness) = (now(), catch_up::wait(&from));
        let Checked { archives, damage, sessions, events, changed_at } =
            copy(&from, &to, series.as_ref())?;
        // A single node has all events, even if it does not respond.
        if matches!(freshness, Freshness::Behind(_)) && backup::is_of_single_node(&to) {
            freshness = Freshness::CaughtUp { other_groups: 0 };
        }
        for archive in archives {
            output::note(&format!(
                "the copy needs archive {archive}, which alone holds older events: back it up \
                 too, and give `export` its settings"
            ));
        }
        damage.iter().for_each(|place| output::note(&escaped(place)));
        let newest = changed_at.map(|at| format!(", last changed at {at}")).unwrap_or_default();
        output::line(&format!("the copy holds {sessions} sessions with {events} events{newest}"))?;
        let is_stopped = matches!(freshness, Freshness::Stopped);
        let mut faults = Vec::new();
        if !damage.is_empty() {
            faults.push(format!("is damaged in {} places", damage.len()));
        }
        match freshness {
            Freshness::Behind(why) => faults.push(format!(
                "may be stale: the node did not catch up with its cluster within {} seconds ({why})",
                catch_up::TIMEOUT.as_secs()
            )),
            _ if !damage.is_empty() => {}
            Freshness::CaughtUp { other_groups: 0 } => {
                output::line(&format!("it is up to date as of {began}"))?;
            }
            Freshness::CaughtUp { other_groups } => output::line(&format!(
                "it is up to date as of {began}, but lacks {other_groups} groups of other nodes"
            ))?,
            Freshness::Stopped => output::line("the node is stopped, so the copy ends at that stop")?,
        }
        if faults.is_empty() {
            if let Some(series) = &series
                && is_stopped
                && !backup::is_of_single_node(&to)
            {
                series.mark_unconfirmed()?;
            }
            let to = series.map_or(Ok(to), |series| series.finish(began))?;
            warn_of_growth(&from);
            return output::line(&format!("{} copied to {}", from.display(), to.display()));
        }
        let to = to.display();
        let until = if self.keep.is_some() { " until the next attempt" } else { "" };
        let faults = faults.join(", and ");
        Err(Failure::failed(format!(
            "the copy {to} is kept{until}, but {faults}; keep earlier backups too"
        )))
    }
}

fn copy(from: &Path, to: &Path, series: Option<&Series>) -> Result<Checked, Failure> {
    let mut outcome = backup::copy(from, to);
    // After `--keep` was lowered, the surplus copies could prevent every further success.
    if let (Err(CopyError::NoSpace(_)), Some(series)) = (&outcome, series)
        && series.remove_surplus(from)?
    {
        outcome = backup::copy(from, to);
    }

    outcome.map_err(|error| match error {
        CopyError::Failed(error) => error.into(),
        CopyError::NoSpace(Shortage { needed_bytes, free_bytes, spare_bytes }) => {
            // A copy that begins with links has needed nothing yet.
            let needs = match needed_bytes {
                0 => String::new(),
                bytes => format!("it needs at least {}, ", size(bytes)),
            };
            Failure::failed(format!(
                "no room for a copy in {}: {needs}the disk has {} free, and {} must stay free; \
                 free some space or choose another directory",
                to.display(),
                size(free_bytes),
                size(spare_bytes),
            ))
        }
    })
}

/// Such a copy is not refused: on a nearly full disk, links may be the only way to a backup.
fn warn_of_growth(data_dir: &Path) {
    let shared_bytes = backup::shared_bytes(data_dir);
    let free_bytes = Resources::look(data_dir).disk_free_bytes;
    if free_bytes < shared_bytes {
        output::note(&format!(
            "backups share {} with the node, but its disk has only {} free: move them elsewhere, \
             or the disk can fill up as the node replaces those files",
            size(shared_bytes),
            size(free_bytes),
        ));
    }
}
