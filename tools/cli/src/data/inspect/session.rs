//! `inspect session`: shows everything the files contain about one session, oldest first.

use clap::Args;
use model::command::Decoder;
use model::ids::{Micros, Placement};
use model::json::{Json, merge};
use serde_json::json;
use shard::session::Extent;
use shard::wal::{Record, RecordKind};

use super::DataDirFlag;
use super::files::{Files, ShardFiles};
use super::wal::describe;
use crate::base::failure::Failure;
use crate::base::output;

#[derive(Debug, Args)]
pub(crate) struct Session {
    /// The session's id.
    id: String,
    #[command(flatten)]
    place: DataDirFlag,
}

impl Session {
    /// Shows the newest checkpoint's row, the blocks that hold events, and the later log.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let files = Files::open(&self.place)?;
        let placement = files.manifest.placement;
        let group = placement.founding_group(&self.id);
        let shard = files.shard(placement.shard(group));
        let (group_number, shard_number) = (group.0, shard.identity.shard.0);
        output::escaped_line(&format!(
            "session {} group {group_number} shard {shard_number}",
            self.id
        ))?;
        let seen = self.checkpoint(&shard, placement)? | self.log(&shard)?;
        if seen { Ok(()) } else { Err(Failure::failed(format!("there is no session {}", self.id))) }
    }

    /// Shows the session in the newest checkpoint; returns whether it is there.
    fn checkpoint(&self, shard: &ShardFiles, placement: Placement) -> Result<bool, Failure> {
        let Some((number, bytes)) = shard.checkpoints()?.pop_last() else { return Ok(false) };
        let (only, mut found) = (Some(self.id.as_str()), None);
        let head =
            shard.visit_sessions((number, &bytes), placement, only, |_, it| found = Some(it))?;
        let Some(session) = found else { return Ok(false) };
        output::escaped_line(&format!("checkpoint {number}: {}", row(&session.row(&self.id))))?;
        if session.group != placement.founding_group(&self.id) {
            output::escaped_line(&format!(
                "  in group {} since groups were doubled",
                session.group.0
            ))?;
        }
        if let Some(base) = session.base() {
            let (last, base) = (session.shared_seq(), base.as_str());
            output::escaped_line(&format!("  events up to {last} shared with session {base:?}"))?;
        }
        // A checkpoint lacks the blocks of the chunk that was written with it.
        let newest = head.newest_chunk.map(|chunk| shard.directory(chunk)).transpose()?;
        let own = newest.iter().flatten().filter(|entry| *entry.session == *self.id);
        let extents = session.extents.iter().copied().chain(own.map(|entry| entry.extent));
        self.blocks(shard, extents)?;
        Ok(true)
    }

    /// Shows where the events are, and what they take in chunks. Reads each block.
    fn blocks(
        &self,
        shard: &ShardFiles,
        extents: impl Iterator<Item = Extent>,
    ) -> Result<(), Failure> {
        let (mut events, mut blocks, mut bytes, mut json_bytes) = (0, 0, 0, 0);
        for extent in extents {
            let Extent { first, chunk, offset, .. } = extent;
            if let Some(archive) = extent.archive() {
                output::escaped_line(&format!("  events from {first} in archive {archive}"))?;
                continue;
            }
            output::escaped_line(&format!(
                "  events from {first} in chunk {chunk} at byte {offset}, {} bytes",
                extent.bytes
            ))?;
            let block = shard.block(&self.id, extent)?;
            events += block.len() as u64;
            blocks += 1;
            bytes += u64::from(extent.bytes);
            json_bytes += block.iter().map(|event| event.json.len()).sum::<usize>();
        }
        let Some(tenths) = (10 * bytes + events / 2).checked_div(events) else { return Ok(()) };
        output::escaped_line(&format!(
            "in chunks: events={events} blocks={blocks} bytes={bytes} json_bytes={json_bytes} \
             bytes_per_event={}.{}",
            tenths / 10,
            tenths % 10
        ))
    }

    /// Shows the log records that name the session; returns whether there are any. Retries and
    /// conflicts have a record too: their outcome is decided when they are applied.
    fn log(&self, shard: &ShardFiles) -> Result<bool, Failure> {
        let (mut lines, mut bytes) = (Vec::new(), 0);
        let images = shard.segments()?;
        shard.recover(&images, &mut |record: &Record<'_>| {
            let RecordKind::Entry { payload, .. } = record.kind else { return };
            if Decoder::default().decode(payload).is_ok_and(|it| it.session() == self.id) {
                lines.push(describe(record));
                bytes += payload.len();
            }
        })?;
        lines.iter().try_for_each(|line| output::escaped_line(&format!("log: {line}")))?;
        if !lines.is_empty() {
            output::escaped_line(&format!("in the log: entries={} bytes={bytes}", lines.len()))?;
        }
        Ok(!lines.is_empty())
    }
}

fn row(row: &model::api::SessionRow) -> String {
    let time = |at: Micros| at.to_string();
    let fields = json!({
        "id": row.id.as_str(),
        "title": row.title,
        "tenant_id": row.creator.tenant_id,
        "last_seq": row.last_seq.0,
        "created_at": time(row.created_at),
        "updated_at": time(row.updated_at),
        "version": row.version,
        "archived": row.hidden,
    });
    let metadata = Json::parse(&*row.metadata).unwrap_or_default();
    merge(&fields.to_string(), &format!("{{\"metadata\":{metadata}}}"), &[])
}
