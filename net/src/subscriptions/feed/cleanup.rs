//! Removes the positions of deleted feeds. The node that leads the group of a feed's first leaf
//! does that, and deletes this leaf last, so that another node can continue after a crash.

use futures_util::future::try_join_all;
use http::Problem;
use model::api::{List, SessionRow, Visibility};
use model::call::Sessions;
use model::ids::SessionId;
use model::intent::FEED_STATE;

use super::positions::{BY_FEED, BY_NAME, FIRST, Owner, leaf_session};
use crate::subscriptions::store::{Store, session};

/// Leaves that are listed, and deleted at the same time.
const AT_ONCE: u32 = 64;

pub(in crate::subscriptions) async fn remove_orphans(store: &Store) -> Result<(), Problem> {
    let mut list = leaves((BY_NAME, FIRST));
    loop {
        let Sessions { rows, more, .. } = store.list_here(list.clone()).await?;
        for row in rows.iter().filter(|row| is_leaf(row)) {
            let Ok(owner) = serde_json::from_str::<Owner>(&row.metadata) else { continue };
            let feed = store.row(&session(&owner.subscription)).await?;
            if feed.is_none_or(|feed| feed.created_at.0 != owner.created_at) {
                remove(store, &owner).await?;
            }
        }
        match rows.last().filter(|row| more && is_leaf(row)) {
            Some(last) => list.cursor = Some(last.id.as_str().into()),
            None => return Ok(()),
        }
    }
}

/// The session of the feed whose positions a leaf holds.
pub fn feed_of_leaf(row: &SessionRow) -> Option<SessionId> {
    let owner = serde_json::from_str::<Owner>(&row.metadata).ok().filter(|_| is_leaf(row))?;
    Some(session(&owner.subscription))
}

async fn remove(store: &Store, owner: &Owner) -> Result<(), Problem> {
    let (mut list, first) = (leaves((BY_FEED, &owner.tag)), leaf_session(owner, FIRST));
    loop {
        let Sessions { rows, more, .. } = store.ask(list.clone()).await?;
        let others = rows.iter().filter(|row| is_leaf(row) && row.id != first);
        try_join_all(others.map(|row| store.delete(row.id.clone()))).await?;
        match rows.last().filter(|row| more && is_leaf(row)) {
            Some(last) => list.cursor = Some(last.id.as_str().into()),
            None => return store.delete(first).await,
        }
    }
}

fn leaves((name, value): (&str, &str)) -> List {
    List {
        cursor: Some(FEED_STATE.into()),
        limit: AT_ONCE,
        visibility: Visibility::Hidden,
        metadata: vec![(name.into(), value.into())],
        ..List::default()
    }
}

/// A client's session can have the same metadata.
fn is_leaf(row: &SessionRow) -> bool {
    row.id.as_str().starts_with(FEED_STATE)
}
