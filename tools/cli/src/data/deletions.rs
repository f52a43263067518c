//! `deletions`: prints the deleted sessions that a data directory remembers, for `repeat`.

use std::path::PathBuf;

use clap::Args;
use node::storage::offline::OfflineDir;
use serde_json::json;

use crate::base::failure::Failure;
use crate::base::output::Lines;
use crate::data::losses::Losses;

#[derive(Debug, Args)]
pub(crate) struct Deletions {
    /// The data directory of a stopped node, or a backup.
    #[arg(value_name = "DIRECTORY")]
    dir: PathBuf,
}

impl Deletions {
    /// Prints each of them as a JSON object.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let dir = OfflineDir::open(&self.dir)?;
        let (mut lines, mut losses) = (Lines::new(), Losses::default());
        losses.read(&dir, |losses, shard, sessions| {
            losses.note_sessions(shard, sessions, |_| true);
            for deletion in sessions.deletions() {
                let line = json!({
                    "id": deletion.session.as_str(),
                    "tenant_id": deletion.creator.tenant_id,
                    "created_at": deletion.created_at.to_string(),
                    "deleted_at": deletion.deleted_at.to_string(),
                });
                lines.line(line.to_string().as_bytes())?;
            }
            Ok(())
        })?;
        lines.finish()?;
        losses.note_unassigned();
        losses.finish()
    }
}
