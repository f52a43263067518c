//! Listing the content of a bucket, for tools that read it without a server.

use std::collections::BTreeSet;

use model::ids::Seq;

use crate::bucket::Bucket;
use crate::keys;
use crate::session::SessionDocument;
use crate::store::{Sessions, Trouble};

/// A page of sessions in their current state.
pub(super) async fn sessions(
    bucket: &impl Bucket,
    after: Option<&str>,
) -> Result<Sessions, Trouble> {
    let listing = bucket.list(keys::SESSIONS, after).await?;
    let (Some(first), Some(last)) = (listing.keys.first(), listing.keys.last()) else {
        return Ok(Sessions::default());
    };
    let changed = changed_between(bucket, first, last).await?;
    let mut page = Sessions::default();
    for key in &listing.keys {
        let state = state_of(key);
        let key = if changed.contains(&state) { &state } else { key };
        let Some(object) = bucket.get(key).await? else { continue };
        match SessionDocument::parse(&object.body).and_then(|document| document.row(Seq(0))) {
            Ok(row) => page.rows.push(row),
            Err(error) => page.damaged.push(format!("object {key} is damaged: {error}")),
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
) -> Result<BTreeSet<String>, Trouble> {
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
pub(super) async fn starts(bucket: &impl Bucket, folder: &str) -> Result<Vec<Seq>, Trouble> {
    let mut starts = Vec::new();
    let mut after: Option<String> = None;
    loop {
        let listing = bucket.list(folder, after.as_deref()).await?;
        starts.extend(listing.keys.iter().filter_map(|key| keys::start_in(folder, key)));
        after = listing.keys.last().cloned();
        if !listing.more {
            starts.sort_unstable();
            return Ok(starts);
        }
    }
}
