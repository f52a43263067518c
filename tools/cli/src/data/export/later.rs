//! Adds to a backup's session what the archive has got since the backup.

use model::history::{ContextState, is_same_event};

use crate::data::archive::messages::Messages;
use crate::data::export_format::{ArchivedSession, Pieces, Replay, SessionState};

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
    let mut state = own.clone();
    if is_newer {
        state.take_row(&theirs);
    }
    let messages = match own.rest.kind.zip(own.made().context.clone()) {
        None => None,
        Some((kind, context)) => {
            let window = own.rest.window.clone().map(|it| it.entries).unwrap_or_default();
            let later =
                archived.context()?.filter(|(at, _)| last < *at || (last == *at && is_newer));
            let start = later.unwrap_or((last, ContextState { kind, context, window }));
            Some(Messages::from_state(start, last.max(archived.last)))
        }
    };
    let (mut replay, mut pieces) = (Replay::new(state, messages), pieces.clone());
    for event in archived.events(last.next(), archived.last) {
        let (seq, json) = event?;
        replay.add(seq, &json)?;
        pieces.add(&json);
    }
    Ok(Some((replay.state(), pieces)))
}
