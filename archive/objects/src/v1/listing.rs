//! Listing the content of a bucket, for tools that read it without a server.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use model::ids::{Seq, SessionId};

use crate::bucket::{Bucket, REQUESTS_AT_ONCE, list_all};
use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::{SessionDocument, keys};
use crate::store::Listed;

/// A page of sessions in their current state.
pub(super) async fn sessions(bucket: &impl Bucket, after: Option<&str>) -> ArchiveResult<Listed> {
    let listing = bucket.list(keys::SESSIONS, after).await?;
    let (Some(first), Some(last)) = (listing.keys.first(), listing.keys.last()) else {
        return Ok(Listed::default());
    };
    let changed = changed_between(bucket, first, last).await?;
    let mut page = Listed::default();
    let current = |key: &String| Some(state_of(key)).filter(|it| changed.contains(it));
    let keys: Vec<String> =
        listing.keys.iter().map(|key| current(key).unwrap_or_else(|| key.clone())).collect();
    for some in keys.chunks(REQUESTS_AT_ONCE) {
        let objects = join_all(some.iter().map(|key| bucket.get(key))).await;
        for (key, object) in some.iter().zip(objects) {
            let Some(object) = object? else { continue };
            let document = SessionDocument::parse(&object.body);
            match document.and_then(|it| Ok((it.row(Seq(0))?, it.generation))) {
                Ok(row) => page.rows.push(row),
                Err(error) => {
                    let prefix =
                        if key.starts_with(keys::STATES) { keys::STATES } else { keys::SESSIONS };
                    // The tenant layout has a folder in the place of the session's name.
                    let session = match key[prefix.len()..].contains('/') {
                        true => key.clone(),
                        false => keys::describe_session(prefix, key),
                    };
                    page.damaged.push(format!("{session}: {}", ArchiveError::damaged(key, &error)));
                }
            }
        }
    }
    page.next = listing.more.then(|| last.clone());
    Ok(page)
}

/// The current states of sessions whose names are in a range.
async fn changed_between(
    bucket: &impl Bucket,
    first: &str,
    last: &str,
) -> ArchiveResult<BTreeSet<String>> {
    let (first, last) = (state_of(first), state_of(last));
    let mut changed = BTreeSet::new();
    // The name that sorts directly before the first one.
    let mut after = first.trim_end_matches(".json").to_owned();
    loop {
        let listing = bucket.list(keys::STATES, Some(&after)).await?;
        let more = listing.more;
        changed.extend(listing.keys.into_iter().filter(|key| *key <= last));
        match changed.last() {
            Some(end) if more && *end < last && after < *end => after.clone_from(end),
            Some(_) | None => return Ok(changed),
        }
    }
}

fn state_of(session_key: &str) -> String {
    let name = session_key.strip_prefix(keys::SESSIONS).unwrap_or(session_key);
    format!("{}{name}", keys::STATES)
}

/// The seqs in the names of a session's objects, ascending.
pub(super) async fn starts(bucket: &impl Bucket, folder: &str) -> ArchiveResult<Vec<Seq>> {
    let keys = list_all(bucket, folder).await?;
    let mut starts: Vec<Seq> = keys.iter().filter_map(|key| keys::start_in(folder, key)).collect();
    starts.sort_unstable();
    Ok(starts)
}

/// The same for the objects that have a checksum of their own.
pub(super) async fn checksum_starts(
    bucket: &impl Bucket,
    session: &SessionId,
) -> ArchiveResult<Vec<Seq>> {
    let folder = keys::checksums(session);
    let start = |key: &String| key.strip_prefix(&folder)?.strip_suffix(".json")?.parse().ok();
    let keys = list_all(bucket, &folder).await?;
    let mut starts: Vec<Seq> = keys.iter().filter_map(start).map(Seq).collect();
    starts.sort_unstable();
    Ok(starts)
}
