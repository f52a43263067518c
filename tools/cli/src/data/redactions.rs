//! `redactions`: prints the redacted events of a data directory, for `repeat`.

use std::path::PathBuf;

use clap::Args;
use model::intent::is_private;
use node::storage::offline::OfflineDir;
use serde_json::{Value, json};

use crate::base::failure::Failure;
use crate::base::output::Lines;
use crate::data::losses::Losses;

#[derive(Debug, Args)]
pub(crate) struct Redactions {
    /// The data directory of a stopped node, or a backup.
    #[arg(value_name = "DIRECTORY")]
    dir: PathBuf,
}

impl Redactions {
    /// Prints a JSON object for each session that has redacted events.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let dir = OfflineDir::open(&self.dir)?;
        let (mut lines, mut losses) = (Lines::new(), Losses::default());
        losses.read(&dir, |losses, shard, sessions| {
            losses.note_sessions(shard, sessions, |_| true);
            for session in sessions.iter() {
                if session.redacted().is_empty() || is_private(session.id.as_str()) {
                    continue;
                }
                let ranges = session.redacted().iter();
                let ranges = ranges.map(|(from, to)| json!({"from": from.0, "to": to.0}));
                let line = json!({
                    "id": session.id.as_str(),
                    "created_at": session.life().created_at.to_string(),
                    "ranges": Value::from_iter(ranges),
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
