//! The identity of the archive in a bucket.

use model::ids::ArchiveId;
use serde_json::{Value, json};

use super::conditions;
use crate::bucket::{Bucket, Only, put_if};
use crate::keys;
use crate::store::{Identity, Trouble};

/// Reads the archive's id, and creates one for a new archive.
pub(super) async fn find(
    bucket: &impl Bucket,
    known: Option<Identity>,
) -> Result<Identity, Trouble> {
    let id = read(bucket).await?;
    if let Some(known) = known.filter(|known| Some(known.id) == id) {
        return Ok(known);
    }
    let conditional = conditions::are_kept(bucket).await?;
    // The test of conditions takes long. A store without conditions would let this node overwrite
    // an id that another node has created meanwhile.
    let id = if id.is_none() { read(bucket).await? } else { id };
    let id = match id {
        Some(id) => id,
        None => make(bucket).await?,
    };
    Ok(Identity { id, conditional })
}

/// The id, if the archive has one.
pub(super) async fn read(bucket: &impl Bucket) -> Result<Option<ArchiveId>, Trouble> {
    let Some(object) = bucket.get(keys::ARCHIVE).await? else { return Ok(None) };
    let document: Option<Value> = serde_json::from_slice(&object.body).ok();
    let id = document.as_ref().and_then(|document| document.get("id")?.as_str());
    let id = id.and_then(|id| u64::from_str_radix(id, 16).ok()).filter(|id| *id != 0);
    let damaged = || Trouble::Lasting(format!("object {} holds no id", keys::ARCHIVE));
    id.map(ArchiveId).map(Some).ok_or_else(damaged)
}

async fn make(bucket: &impl Bucket) -> Result<ArchiveId, Trouble> {
    let id = ArchiveId(bucket.random().max(1));
    let document = json!({ "format": 1, "id": id.to_string() }).to_string();
    match put_if(bucket, keys::ARCHIVE, document.into(), &Only::IfAbsent).await {
        // Another node is writing it now.
        Ok(_) | Err(Trouble::Throttled(_)) => {}
        Err(trouble) => return Err(trouble),
    }
    // Another node may have been faster. Without conditional writes the last one wins, and nodes
    // that read an earlier id notice it at their next check.
    let vanished = || Trouble::Vanished(format!("object {}", keys::ARCHIVE));
    read(bucket).await?.ok_or_else(vanished)
}
