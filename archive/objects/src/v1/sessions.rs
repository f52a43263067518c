//! The objects of a session apart from its events. The first one holds the session as it was
//! created; it is written once, and other versions read it. The second one holds its current state.
//! The third one holds the state of a context or a conversation, and versions that do not know it
//! ignore it.

use model::api::SessionRow;
use model::history::ContextState;
use model::ids::SessionId;

use crate::bucket::{Bucket, Object, Only, Put, put_if};
use crate::error::{ArchiveError, ArchiveResult, Conflict};
use crate::formats::{ContextDocument, SessionDocument, keys};

/// Attempts of a write that conflicts with other writers.
pub(super) const TRIES: usize = 4;

/// Stores a session's current state, unless a newer one is there. `is_conditional` says whether the
/// store supports conditional writes.
pub(super) async fn write(
    bucket: &impl Bucket,
    (row, generation): (&SessionRow, u64),
    is_conditional: bool,
) -> ArchiveResult<()> {
    let document = SessionDocument::of(row, generation);
    let first = keys::session(&row.id);
    let create = || put_if(bucket, &first, document.as_made().into(), &Only::IfAbsent);
    // The first object says which incarnation the archive holds, so no other incarnation may
    // overwrite it.
    let mut is_checked = if is_conditional {
        create().await? != Put::Refused
    } else {
        match self::document(bucket, &first).await? {
            Some(there) => same(Some(&there), &document).map(|()| true)?,
            None => create().await? != Put::Refused,
        }
    };
    let mut check_first = async || {
        if std::mem::replace(&mut is_checked, true) {
            return Ok(());
        }
        same(self::document(bucket, &first).await?.as_ref(), &document)
    };
    let is_as_made = row.version == 1 && !row.hidden && row.updated_at == row.created_at;
    if is_as_made && !document.has_more_than_made() {
        return check_first().await;
    }
    let (key, json) = (keys::state(&row.id), document.as_is());
    for _ in 0..TRIES {
        let only = match bucket.get(&key).await? {
            None => check_first().await.map(|()| Only::IfAbsent)?,
            Some(object) => {
                let there = read_session(&key, &object)?;
                same(Some(&there), &document)?;
                if document.is_older_than(&there) || object.body == json {
                    return Ok(());
                }
                Only::IfUnchanged(object.tag)
            }
        };
        if let Put::Done(_) = put_if(bucket, &key, json.clone().into(), &only).await? {
            return Ok(());
        }
    }
    Err(always_conflicts(&key))
}

/// Checks that both are the same session. A session with the same id but another creation time is a
/// different one.
fn same(there: Option<&SessionDocument>, document: &SessionDocument) -> ArchiveResult<()> {
    if there.is_none_or(|there| there.is_same_session(document)) {
        return Ok(());
    }
    Err(ArchiveError::Conflict(Conflict::Incarnation))
}

/// Stores a context's current state, unless it is there. The session is written first, so a stored
/// context implies a stored session.
pub(super) async fn write_context(
    bucket: &impl Bucket,
    (row, generation): (&SessionRow, u64),
    state: &ContextState,
    is_conditional: bool,
) -> ArchiveResult<()> {
    let document = ContextDocument::new(row, state)?;
    let key = keys::context(&row.id);
    let mut has_session = false;
    for _ in 0..TRIES {
        let only = match bucket.get(&key).await? {
            None => Only::IfAbsent,
            Some(object) => {
                if !document.replaces(&read_context(&key, &object)?)? {
                    return Ok(());
                }
                Only::IfUnchanged(object.tag)
            }
        };
        if !has_session {
            write(bucket, (row, generation), is_conditional).await?;
            has_session = true;
        }
        if let Put::Done(_) = put_if(bucket, &key, document.json().into(), &only).await? {
            return Ok(());
        }
    }
    Err(always_conflicts(&key))
}

/// The state of a context or a conversation without its messages.
pub(super) async fn context(
    bucket: &impl Bucket,
    session: &SessionId,
) -> ArchiveResult<Option<ContextDocument>> {
    let key = keys::context(session);
    let there = bucket.get(&key).await?;
    there.map(|there| read_context(&key, &there)).transpose()
}

/// Reads the object of a session.
pub(super) async fn document(
    bucket: &impl Bucket,
    key: &str,
) -> ArchiveResult<Option<SessionDocument>> {
    bucket.get(key).await?.map(|object| read_session(key, &object)).transpose()
}

/// Every attempt conflicted with another writer.
pub(super) fn always_conflicts(key: &str) -> ArchiveError {
    ArchiveError::Transient(format!("{TRIES} writes of {key} lost races against other writers"))
}

fn read_session(key: &str, object: &Object) -> ArchiveResult<SessionDocument> {
    SessionDocument::parse(&object.body).map_err(|error| ArchiveError::damaged(key, &error))
}

fn read_context(key: &str, object: &Object) -> ArchiveResult<ContextDocument> {
    ContextDocument::parse(&object.body).map_err(|error| ArchiveError::damaged(key, &error))
}
