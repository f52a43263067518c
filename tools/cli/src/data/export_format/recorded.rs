//! A session's record, as the commands use it.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use model::history::CutRun;
use shard::record::SessionRecord;

use super::SessionState;

/// The state after the record's last event.
#[derive(Debug)]
pub(crate) struct Recorded {
    pub(crate) state: SessionState,
    /// The run that was active.
    pub(crate) run: Option<CutRun>,
}

impl Recorded {
    /// # Errors
    /// If the record is damaged, or comes from a later version.
    pub(crate) fn read(bytes: &[u8]) -> Result<Recorded, String> {
        let record = SessionRecord::read(bytes)?;
        let row = record.row();
        let state = SessionState {
            on_lost: record.on_lost(),
            redacted: record.redacted(),
            record: Some(bytes.into()),
            ..SessionState::new(record.state(), record.extras(), row.expires_at)
        };
        let run = row.run.map(|run| CutRun {
            session: row.id,
            last_seq: row.last_seq,
            run: run.run,
            first: run.first,
            worker: run.worker,
            on_lost: None,
            wait_seconds: 0,
        });
        Ok(Recorded { state, run })
    }
}

/// The record for an export, if the session's line cannot show all of it. An import leaves it to
/// the events whether a run is open, so a record with an active run is not exported.
pub(super) fn exported(bytes: &[u8]) -> Option<String> {
    let record = SessionRecord::read(bytes).ok()?;
    (record.has_more_than_state() && record.row().run.is_none()).then(|| STANDARD.encode(bytes))
}

/// Reads the record in the line of a session that has this state.
pub(super) fn imported(text: &str, state: &SessionState) -> Result<Box<[u8]>, String> {
    let bytes = STANDARD.decode(text).map_err(|error| error.to_string())?;
    let row = SessionRecord::read(&bytes)?.row();
    let is_own = (&row.id, row.created_at.0, row.last_seq)
        == (&state.rest.session, state.made().created_at, state.last_seq());
    if is_own { Ok(bytes.into()) } else { Err("it belongs to another session".to_owned()) }
}
