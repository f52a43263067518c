//! Adds to a backup's session what the archive has got since the backup.

use model::history::is_same_event;
use model::ids::Seq;
use model::redaction::{Ranges, redact};

use crate::data::export_format::{ArchivedSession, Pieces, SessionState};

/// The state and the digests of a session after the archive's later events and changes; `None` if
/// it has none. `shared` is the backup's text of the last event that both have.
///
/// # Errors
/// If the archive cannot be read, or has another history.
pub(super) fn with_later(
    own: &SessionState,
    pieces: &Pieces,
    shared: Option<&str>,
    archived: &ArchivedSession<'_>,
    redacted: &Ranges,
) -> Result<Option<(SessionState, Pieces)>, String> {
    let (last, theirs) = (own.last_seq(), archived.state(None)?);
    let is_newer = own.made().updated_at < theirs.made().updated_at;
    // A session that was being imported lacks the state that later events build on.
    if !own.rest.is_last || (archived.last <= last && !is_newer) {
        return Ok(None);
    }
    // Histories that have parted never meet again, since each event has its time.
    let seq = last.min(archived.last);
    if let Some(shared) = shared
        && !is_same_event(shared, &archived.event(seq)?)
    {
        return Err(format!("it has another event {seq}"));
    }
    let recorded = archived.recorded()?.map(|it| it.state).filter(|recorded| {
        (last, own.made().updated_at) < (recorded.last_seq(), recorded.made().updated_at)
            && recorded.last_seq() <= archived.last
    });
    let mut state = recorded.unwrap_or_else(|| own.clone());
    if state.made().updated_at < own.made().updated_at {
        state.take_row(own);
    }
    let known = state.last_seq();
    let (mut replay, mut pieces) = (archived.continuing(state)?, pieces.clone());
    for event in archived.events(last.next(), archived.last) {
        let (seq, json) = event?;
        let json = masked(redacted, seq, json);
        if known < seq {
            replay.add(seq, &json)?;
        }
        pieces.add(&json);
    }
    Ok(Some((replay.state(), pieces)))
}

/// An archived event as readers see it. A damaged directory can know of a redaction whose events it
/// has lost, and which the archive has yet to apply.
pub(super) fn masked(redacted: &Ranges, seq: Seq, json: String) -> String {
    if !redacted.contains(seq) {
        return json;
    }
    String::from_utf8_lossy(&redact(seq, json.as_bytes())).into_owned()
}
