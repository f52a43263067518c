//! Remembers the deletion of a stream that has forks, in a form that a restore brings back.
//!
//! The forks of a stream name their ancestors by id alone. The receipt of a deletion keeps such an
//! id reserved, and tells which life it meant. Neither an export nor an archive has receipts, so a
//! hidden session without events repeats this one, and expires when the receipt does.

use http::Problem;
use model::api::{List, SessionRow, Visibility};
use model::call;
use model::command::Principal;
use model::ending::Delete;
use model::expiry::Expiry;
use model::fork::BRIDGE_PREFIX;
use model::history::{ImportedSession, OptionalFields};
use model::ids::{Micros, SessionId};
use model::limits::DELETIONS_KEPT_DAYS;
use node::Gateway;

use crate::client::Client;
use crate::creation::{SessionBeginning, begin, holder, plain_session};

const SECONDS_PER_DAY: u64 = 24 * 60 * 60;

/// The last deleted stream with an id that had forks.
#[derive(Debug)]
pub(super) struct DeletedStream {
    creator: Principal,
    pub(super) created_at: Micros,
}

/// Whether a stream has a tombstone within the caller's reach.
///
/// # Errors
/// The shard's refusal, here and below.
pub async fn is_reached(client: &Client<'_>, stream: &SessionId) -> Result<bool, Problem> {
    let deleted = find(&client.shared.gateway, stream).await?;
    Ok(deleted.is_some_and(|deleted| client.caller.reaches(&deleted.creator)))
}

pub(super) async fn find(
    gateway: &Gateway,
    stream: &SessionId,
) -> Result<Option<DeletedStream>, Problem> {
    let tombstone = call::found(gateway.request(call::session(id(stream))).await)?;
    Ok(tombstone.and_then(|row| {
        let created_at = row.title.as_deref()?.parse().ok()?;
        Some(DeletedStream { creator: row.creator, created_at })
    }))
}

/// Writes the tombstone of a stream that is going to be deleted, unless it has no forks.
pub(super) async fn write(client: &Client<'_>, stream: &SessionRow) -> Result<(), Problem> {
    let (gateway, id) = (&client.shared.gateway, id(&stream.id));
    let descendants_of = Some(stream.id.clone());
    let forks = List { limit: 1, visibility: Visibility::All, descendants_of, ..List::default() };
    if gateway.request(forks).await?.rows.is_empty() {
        return Ok(());
    }

    if let Some(earlier) = holder(client, &id).await? {
        let (session, created_at) = (id.clone(), Some(earlier.created_at.0));
        client.as_server().ask(Delete { session, created_at, life: 0, at: 0 }).await?;
    }
    let title = Some(stream.created_at.to_string().into());
    let plain = plain_session(gateway, stream.creator.clone())?;
    let made = ImportedSession { title, hidden: true, ..plain };
    let seconds = u32::try_from(DELETIONS_KEPT_DAYS * SECONDS_PER_DAY).expect("it is some weeks");
    let extras = OptionalFields { expiry: Some(Expiry::After(seconds)), ..Default::default() };
    let beginning = SessionBeginning { from: None, more: Vec::new(), extras };
    begin(&client.as_server(), &id, made, beginning).await.map(drop)
}

/// Nodes of 0.7.0 hide ids with this prefix too. The id of a bridge continues with a number.
fn id(stream: &SessionId) -> SessionId {
    SessionId::new(format!("{BRIDGE_PREFIX}stream/{stream}")).expect("it has a prefix")
}
