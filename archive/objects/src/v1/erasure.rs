//! Removes the objects of one incarnation from the layout `v1`, whose names do not tell
//! incarnations apart.

use futures_util::future::{try_join, try_join4};
use model::ending::NumberedLife;
use model::ids::{Micros, Seq};

use super::{checksums, listing, records, sessions};
use crate::bucket::{Bucket, REQUESTS_AT_ONCE, delete_all, deletion_objects, list_all};
use crate::error::ArchiveResult;
use crate::formats::{DeletionTombstone, Members, SessionDocument, chunk, keys};

pub(super) async fn erase(bucket: &impl Bucket, incarnation: &NumberedLife) -> ArchiveResult<()> {
    // An incarnation writes its session's object first. So the objects that are found before that
    // one is read belong to no later incarnation, even if one begins meanwhile.
    let (session, folder) = (incarnation.session(), keys::folder(incarnation.session()));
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
    let holder = first.as_ref().or(state.as_ref());
    if holder.is_none() && found.is_empty() {
        return Ok(());
    }
    if !holder.is_some_and(|holder| holder.is_of(incarnation)) {
        match deletion_objects::read(bucket, &keys::deletion(incarnation, true)).await? {
            Some(tombstone) => {
                return erase_beside(bucket, &tombstone, holder, state.as_ref()).await;
            }
            None if holder.is_some() => return Ok(()),
            // Without a tombstone, the id's next incarnation waits until this one is erased.
            None => return delete_all(bucket, &found).await,
        }
    }
    // A repetition recognizes the incarnation by its documents, so they go last.
    let documents = [state.map(|_| keys::state(session)), first.map(|_| keys::session(session))];
    let last = documents.iter().flatten().map(std::slice::from_ref);
    let holder = documents.iter().flatten().next_back().expect("one of them names the incarnation");
    for (step, some) in found.chunks(REQUESTS_AT_ONCE).chain(last).enumerate() {
        // Another node may have finished meanwhile, and the next incarnation may have these names
        // now.
        let is_own = |it: SessionDocument| it.is_of(incarnation);
        if 0 < step && !sessions::document(bucket, holder).await?.is_some_and(is_own) {
            break;
        }
        delete_all(bucket, some).await?;
    }
    Ok(())
}

/// Deletes the event objects of a folder. Folders inside it stay: they hold the sessions of a
/// tenant with the same name.
pub(super) async fn erase_folder(bucket: &impl Bucket, folder: &str) -> ArchiveResult<()> {
    let starts = listing::starts(bucket, folder).await?;
    let keys: Vec<String> = starts.iter().map(|start| keys::object(folder, *start)).collect();
    delete_all(bucket, &keys).await
}

/// Removes what a late writer has left of an erased incarnation, as far as it provably belongs to
/// that incarnation. `holder` is the id's next incarnation.
async fn erase_beside(
    bucket: &impl Bucket,
    tombstone: &DeletionTombstone,
    holder: Option<&SessionDocument>,
    state: Option<&SessionDocument>,
) -> ArchiveResult<()> {
    let (incarnation, session) = (&tombstone.incarnation, tombstone.incarnation.session());
    if state.is_some_and(|state| state.is_of(incarnation)) {
        bucket.delete(&keys::state(session)).await?;
    }
    if records::read(bucket, session).await?.is_some_and(|record| record.is_of(incarnation)) {
        bucket.delete(&keys::record(session)).await?;
    }
    // The events of a fork, and of an import of the deleted session, are older than their session.
    let is_younger = |later: &SessionDocument| {
        later
            .row(Seq(0))
            .is_ok_and(|it| tombstone.deleted_at < it.created_at && it.forked_from.is_none())
    };
    if !state.filter(|it| !it.is_of(incarnation)).or(holder).is_none_or(is_younger) {
        return Ok(());
    }
    if sessions::context(bucket, session).await?.is_some_and(|it| it.is_of(&incarnation.life)) {
        bucket.delete(&keys::context(session)).await?;
    }
    let checked = listing::checksum_starts(bucket, session).await?;
    for start in listing::starts(bucket, &keys::folder(session)).await? {
        let key = keys::events(session, start);
        if checked.binary_search(&start).is_ok() {
            let writer = checksums::of_complete(bucket, session, start).await?;
            if writer.is_some_and(|(writer, _)| !tombstone.is_of(&writer)) {
                continue;
            }
        }
        let Some(object) = bucket.get(&key).await? else { continue };
        let lines = chunk::parse(&key, &object.body).unwrap_or_default();
        let at = lines.last().and_then(|line| Members::read(&line.json).ok()?.at().ok());
        // Without a next incarnation, the events may be those that a deleted fork has inherited.
        let since = holder.map_or(Micros(0), |_| incarnation.life.created_at);
        if at.is_some_and(|at| (since..=tombstone.deleted_at).contains(&at)) {
            bucket.delete(&keys::checksum(session, start)).await?;
            bucket.delete(&key).await?;
        }
    }
    Ok(())
}
