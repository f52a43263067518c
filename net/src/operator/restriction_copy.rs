//! Keeps the suspensions and revocations in the metadata of a hidden session, which the archive
//! stores like any other. The orders' own session is never archived, because a restored cluster
//! must not inherit members, drains or doublings.

use std::sync::Arc;
use std::time::Duration;

use futures_lite::future::or;
use model::api::SessionRow;
use model::call;
use model::command::{Patch, Principal};
use model::error::{Code, Refusal};
use model::history::{Import, ImportWith, ImportedSession};
use model::ids::{Seq, SessionId};
use model::intent::{Restrictions, restriction_copies};
use model::json::Json;
use model::limits::BODY_BYTES_MAX;
use node::Gateway;
use runtime::rt;
use sessions::auth::callers::Callers;
use sessions::creation::{empty_part, plain_session};

use super::Operator;
use super::import::ArchiveLookup;

/// The pause between two checks. It doubles after each failure.
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Runs until the node stops. Every node does, since the one that took an order may have failed.
pub(crate) async fn copy_restrictions(gateway: Gateway, operator: Operator, callers: Arc<Callers>) {
    let Some(archive) = &operator.archive_lookup else { return };
    let copy = async {
        operator.await_first_look(&gateway).await;
        let mut copied = Arc::<Restrictions>::default();
        let mut pause = PAUSE_MIN;
        loop {
            rt::sleep(pause).await;
            let current = callers.restrictions();
            if current == copied {
                continue;
            }
            if let Err(refusal) = store(&gateway, archive, &current).await {
                // Nodes compete for each change, so the first failures are normal.
                if pause == PAUSE_MAX {
                    let cause = &*refusal.message;
                    tracing::warn!(cause, "cannot archive revocations and suspensions");
                }
                pause = PAUSE_MAX.min(2 * pause);
            } else {
                copied = current;
                pause = PAUSE_MIN;
            }
        }
    };
    or(copy, gateway.stopped()).await;
}

async fn store(
    gateway: &Gateway,
    archive: &Arc<dyn ArchiveLookup>,
    current: &Restrictions,
) -> Result<(), Refusal> {
    for session in restriction_copies() {
        if let Some(row) = call::found(gateway.request(call::session(session)).await)? {
            return update(gateway, &row, current).await;
        }
    }
    let session = unused_id(archive)
        .await
        .map_err(|why| Refusal::because(Code::ArchiveReadUnavailable, why))?;
    let plain = plain_session(gateway, Principal::service())?;
    let made =
        Some(Box::new(ImportedSession { metadata: encode(current)?, hidden: true, ..plain }));
    let part = Import { made, is_last: true, ..empty_part(&session, Seq(0)) };
    gateway.request(ImportWith::from(part)).await.map(drop)
}

/// Merges, so that a node which lags behind removes nothing.
async fn update(
    gateway: &Gateway,
    row: &SessionRow,
    current: &Restrictions,
) -> Result<(), Refusal> {
    let metadata = Json::parse(&*row.metadata).unwrap_or_default();
    let stored = Restrictions::from_json(metadata).unwrap_or_default();
    let mut merged = stored.clone();
    merged.merge(current.orders());
    if merged == stored {
        return Ok(());
    }
    let patch = Patch::of_metadata(row.id.clone(), encode(&merged)?, Some(row.version));
    gateway.request(patch).await.map(drop)
}

async fn unused_id(archive: &Arc<dyn ArchiveLookup>) -> Result<SessionId, String> {
    for session in restriction_copies() {
        if archive.session(session.clone()).await?.is_none() {
            return Ok(session);
        }
    }
    Err("earlier clusters have used all ids; run `starcite archive restore --all`".to_owned())
}

fn encode(restrictions: &Restrictions) -> Result<Box<str>, Refusal> {
    let text = restrictions.to_json().to_string();
    if BODY_BYTES_MAX < text.len() {
        let cause = format!("their names exceed {BODY_BYTES_MAX} bytes");
        return Err(Refusal::because(Code::InvalidParameter, cause));
    }
    Ok(text.into())
}
