//! Sessions that later versions of the reference implementation stored in a folder of their tenant.
//! This version reads and erases them, and never writes there.

use model::ending::NumberedLife;
use model::ids::SessionId;
use serde::Deserialize;

use super::erasure::erase_folder;
use super::{listing, sessions};
use crate::bucket::Bucket;
use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::keys;

/// The names of a session's objects.
pub(super) struct Names {
    pub(super) folder: String,
    pub(super) session: String,
    /// The object that names the tenant.
    index: String,
}

/// The objects of the session with this id, if the layout has one.
pub(super) async fn find(
    bucket: &impl Bucket,
    session: &SessionId,
) -> ArchiveResult<Option<Names>> {
    #[derive(Deserialize)]
    struct Index {
        tenant_id: String,
    }
    let Some(index) = keys::tenant(session) else { return Ok(None) };
    let Some(object) = bucket.get(&index).await? else { return Ok(None) };
    let Index { tenant_id } = serde_json::from_slice(&object.body)
        .map_err(|error| ArchiveError::BadData(format!("object {index} is damaged: {error}")))?;
    let folder = keys::folder_of_tenant(&tenant_id, session);
    Ok(Some(Names { folder, session: keys::session_of_tenant(&tenant_id, session), index }))
}

/// Deletes the objects of an incarnation that was restored from this layout. Any client can create
/// a session with the id of one that was never restored, so the id proves nothing.
pub(super) async fn erase(bucket: &impl Bucket, incarnation: &NumberedLife) -> ArchiveResult<()> {
    let Some(names) = find(bucket, incarnation.session()).await? else { return Ok(()) };
    let is_own = match sessions::document(bucket, &names.session).await? {
        Some(document) => document.is_of(incarnation),
        // An interrupted erasure leaves only the index.
        None => listing::starts(bucket, &names.folder).await?.is_empty(),
    };
    if !is_own {
        return Ok(());
    }
    erase_folder(bucket, &names.folder).await?;
    bucket.delete(&names.session).await?;
    bucket.delete(&names.index).await
}
