//! Tells a command how much the cluster has of some sessions, so that it sends only the rest.

use futures_util::future::try_join_all;
use model::call;
use model::error::{Code, Refusal};
use model::ids::{ArchiveId, Micros, SessionId};
use node::Gateway;
use serde::{Deserialize, Serialize};

use super::{IMPORT_BATCH_SESSIONS_MAX, is_deleted};

/// A session whose position is requested.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PositionQuery {
    pub session: String,
    /// Requests [`Position::is_deleted`] for the life that was created at this time.
    pub created_at: Option<u64>,
}

/// What the cluster has under an id.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct Position {
    pub found: Option<FoundSession>,
    /// Whether the cluster remembers a deletion of the requested life.
    pub is_deleted: bool,
}

/// A session of any kind, or a keeper. Times are wall-clock microseconds.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct FoundSession {
    pub created_at: u64,
    pub generation: u64,
    pub updated_at: u64,
    pub last_seq: u64,
    pub last_event_at: Option<u64>,
    pub is_importing: bool,
}

/// Responds to a JSON list of [`PositionQuery`].
///
/// # Errors
/// `InvalidParameter`, or why a session cannot be read now.
pub(crate) async fn positions(gateway: &Gateway, body: &[u8]) -> Result<Vec<Position>, Refusal> {
    let queries: Vec<PositionQuery> = serde_json::from_slice(body)
        .map_err(|error| Refusal::because(Code::InvalidParameter, error))?;
    if IMPORT_BATCH_SESSIONS_MAX < queries.len() {
        let cause = format_args!("a request has at most {IMPORT_BATCH_SESSIONS_MAX} sessions");
        return Err(Refusal::because(Code::InvalidParameter, cause));
    }
    try_join_all(queries.into_iter().map(|query| position(gateway, query))).await
}

async fn position(gateway: &Gateway, query: PositionQuery) -> Result<Position, Refusal> {
    let empty = || Refusal::because(Code::InvalidParameter, "a session's id is empty");
    let id = SessionId::new(query.session).ok_or_else(empty)?;
    // No archive has the id 0; the row does not depend on the archive.
    let record = gateway.request(call::record(ArchiveId(0), id.clone())).await;
    let found = call::found(record)?.map(|it| FoundSession {
        created_at: it.row.created_at.0,
        generation: it.generation,
        updated_at: it.row.updated_at.0,
        last_seq: it.row.last_seq.0,
        last_event_at: it.row.last_event_at.map(|at| at.0),
        is_importing: it.row.importing,
    });
    let is_deleted = match query.created_at {
        Some(created_at) => is_deleted(gateway, &id, Micros(created_at)).await?,
        None => false,
    };
    Ok(Position { found, is_deleted })
}
