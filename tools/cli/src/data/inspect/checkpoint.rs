//! `inspect checkpoint`: shows the state from which each shard would start.

use clap::Args;

use super::DataDirFlag;
use super::files::{Files, ShardFiles};
use crate::base::failure::Failure;
use crate::base::output;

#[derive(Debug, Args)]
pub(crate) struct Checkpoint {
    #[command(flatten)]
    place: DataDirFlag,
    /// Show only this shard.
    #[arg(long, value_name = "NUMBER")]
    shard: Option<u32>,
    /// Show every group and every session.
    #[arg(long)]
    all: bool,
}

impl Checkpoint {
    /// Reads every checkpoint completely.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let files = Files::open(&self.place)?;
        for shard in files.shards(self.shard)? {
            self.show(&shard, files.manifest.placement)?;
        }
        Ok(())
    }

    fn show(&self, shard: &ShardFiles, placement: model::ids::Placement) -> Result<(), Failure> {
        output::escaped_line(&format!("shard {}", shard.identity.shard.0))?;
        let checkpoints = shard.checkpoints()?;
        if checkpoints.is_empty() {
            output::escaped_line("  no checkpoint: a start replays the log from its beginning")?;
        }
        for (number, bytes) in checkpoints {
            let (mut lines, mut sessions, mut events) = (Vec::new(), 0_u64, 0_u64);
            let head = shard.visit_sessions((number, &bytes), placement, None, |id, session| {
                sessions += 1;
                events += session.last_seq.0;
                if self.all {
                    lines.push(format!("    session {id} last_seq {}", session.last_seq));
                }
            })?;
            let groups = head.groups.iter().filter(|_| self.all).map(|mark| {
                let (group, index) = (mark.group.0, mark.last.index.0);
                format!("    group {group} applied index {index} term {}", mark.last.term.0)
            });
            let tables = head.stored.iter().flat_map(|stored| &stored.tables).map(|table| {
                format!(
                    "    table {}: {} pages, {} bytes",
                    table.number, table.pages, table.index.end
                )
            });
            lines.splice(..0, tables.chain(groups));
            output::escaped_line(&format!(
                "  checkpoint {number}: {sessions} sessions with {events} events, {} groups, \
                 chunks {:?}, log from segment {} batch {}",
                head.groups.len(),
                head.chunks,
                head.floor.segment.0,
                head.floor.batch.0
            ))?;
            lines.iter().try_for_each(|line| output::escaped_line(line))?;
        }
        output::escaped_line(&format!("  chunks on disk: {:?}", shard.chunks()?))
    }
}
