//! `deletions` and `redactions`: print what a data directory has erased, for `repeat`.

use std::path::PathBuf;

use clap::Args;
use model::intent::is_private;
use node::storage::offline::OfflineDir;
use serde_json::{Value, json};
use shard::offline::{StoredSession, StoredSessions};

use crate::base::failure::Failure;
use crate::base::output::Lines;
use crate::data::losses::Losses;

#[derive(Debug, Args)]
pub(crate) struct Erased {
    /// The data directory of a stopped node, or a backup.
    #[arg(value_name = "DIRECTORY")]
    dir: PathBuf,
}

impl Erased {
    /// Prints a JSON object for each deleted session that the directory remembers.
    pub(crate) fn deletions(self) -> Result<(), Failure> {
        self.list(|sessions, lines| {
            for deletion in sessions.deletions().filter(|it| !is_private(it.session.as_str())) {
                let line = json!({
                    "id": deletion.session.as_str(),
                    "tenant_id": deletion.creator.tenant_id,
                    "created_at": deletion.created_at.to_string(),
                    "deleted_at": deletion.deleted_at.to_string(),
                });
                lines.line(line.to_string().as_bytes())?;
            }
            Ok(())
        })
    }

    /// Prints a JSON object for each session that has redacted events.
    pub(crate) fn redactions(self) -> Result<(), Failure> {
        self.list(|sessions, lines| {
            for line in sessions.iter().filter_map(|session| redaction_line(&session)) {
                lines.line(line.to_string().as_bytes())?;
            }
            Ok(())
        })
    }

    fn list(
        self,
        print: impl Fn(&StoredSessions, &mut Lines) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let dir = OfflineDir::open(&self.dir)?;
        let mut lines = Lines::new();
        let mut losses = Losses::default();
        losses.read(&dir, |losses, shard, sessions| {
            losses.note_sessions(shard, sessions, |_| true);
            print(sessions, &mut lines)
        })?;
        lines.finish()?;
        losses.note_unassigned();
        losses.finish()
    }
}

/// `None` for a session without redacted events.
pub(super) fn redaction_line(session: &StoredSession<'_>) -> Option<Value> {
    if session.redacted().is_empty() || is_private(session.id.as_str()) {
        return None;
    }
    let ranges = session.redacted().iter().map(|(from, to)| json!({"from": from.0, "to": to.0}));
    Some(json!({
        "id": session.id.as_str(),
        "created_at": session.life().created_at.to_string(),
        "ranges": Value::from_iter(ranges),
    }))
}
