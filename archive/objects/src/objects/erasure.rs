//! Removes the objects of one life from the layout `v1`, whose names do not tell lives apart.

use futures_util::future::{try_join, try_join4};
use model::ending::NumberedLife;
use model::ids::Seq;

use super::{checksums, listing, records, sessions};
use crate::bucket::{Bucket, delete_all, list_all};
use crate::event::Members;
use crate::session::SessionDocument;
use crate::store::Trouble;
use crate::{chunk, keys, marks};

pub(super) async fn erase(bucket: &impl Bucket, life: &NumberedLife) -> Result<(), Trouble> {
    // A life writes its session's object first. So the objects that are found before that one is
    // read belong to no later life, even if one begins meanwhile.
    let (session, folder) = (life.session(), keys::folder(life.session()));
    let (record, context) = (keys::record(session), keys::context(session));
    let (starts, checksums, has_record, has_context) = try_join4(
        listing::starts(bucket, &folder),
        list_all(bucket, &keys::checksums(session)),
        bucket.get(&record),
        bucket.get(&context),
    )
    .await?;
    let mut found: Vec<String> = starts.iter().map(|start| keys::object(&folder, *start)).collect();
    found.extend(checksums);
    found.extend(has_record.map(|_| record).into_iter().chain(has_context.map(|_| context)));
    let (state, first) = try_join(
        sessions::document(bucket, &keys::state(session)),
        sessions::document(bucket, &keys::session(session)),
    )
    .await?;
    if let Some(holder) = first.as_ref().or(state.as_ref()).filter(|it| !it.is_of(life)) {
        return erase_beside(bucket, life, holder, state.as_ref()).await;
    }
    delete_all(bucket, &found).await?;
    // A repetition recognizes the life by these, so they go last.
    for (document, key) in [(state, keys::state(session)), (first, keys::session(session))] {
        if document.is_some() {
            bucket.delete(&key).await?;
        }
    }
    Ok(())
}

/// Deletes the event objects of a folder. Folders inside it stay: they hold the sessions of a tenant
/// with the same name.
pub(super) async fn erase_folder(bucket: &impl Bucket, folder: &str) -> Result<(), Trouble> {
    let starts = listing::starts(bucket, folder).await?;
    let keys: Vec<String> = starts.iter().map(|start| keys::object(folder, *start)).collect();
    delete_all(bucket, &keys).await
}

/// Removes what a late writer has put among the objects of a later life, as far as it provably
/// belongs to the deleted one.
async fn erase_beside(
    bucket: &impl Bucket,
    life: &NumberedLife,
    holder: &SessionDocument,
    state: Option<&SessionDocument>,
) -> Result<(), Trouble> {
    let session = life.session();
    let Some(mark) = marks::read(bucket, &keys::mark(life, true)).await? else { return Ok(()) };
    if state.is_some_and(|state| state.is_of(life)) {
        bucket.delete(&keys::state(session)).await?;
    }
    if records::read(bucket, session).await?.is_some_and(|record| record.is_of(life)) {
        bucket.delete(&keys::record(session)).await?;
    }
    let Ok(later) = state.filter(|it| !it.is_of(life)).unwrap_or(holder).row(Seq(0)) else {
        return Ok(());
    };
    // The events of a fork, and of an import of the deleted session, are older than their session.
    if later.created_at <= mark.deleted_at || later.forked_from.is_some() {
        return Ok(());
    }
    if sessions::context(bucket, session).await?.is_some_and(|it| it.is_of(&life.life)) {
        bucket.delete(&keys::context(session)).await?;
    }
    let checked = listing::checksum_starts(bucket, session).await?;
    for start in listing::starts(bucket, &keys::folder(session)).await? {
        let key = keys::events(session, start);
        if checked.binary_search(&start).is_ok() {
            let writer = checksums::of_complete(bucket, session, start).await?;
            if writer.is_some_and(|(writer, _)| !mark.is_of(&writer)) {
                continue;
            }
        }
        let Some(object) = bucket.get(&key).await? else { continue };
        let lines = chunk::parse(&key, &object.body).unwrap_or_default();
        let at = lines.last().and_then(|line| Members::read(&line.json).ok()?.at().ok());
        if at.is_some_and(|at| (life.life.created_at..=mark.deleted_at).contains(&at)) {
            bucket.delete(&keys::checksum(session, start)).await?;
            bucket.delete(&key).await?;
        }
    }
    Ok(())
}
