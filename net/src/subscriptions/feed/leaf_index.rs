//! Finds the leaf of an id without a walk along all earlier leaves. Each leaf has an entry: a small
//! hidden session whose id sorts in the reverse order of the leaf's lowest id. The first row of a
//! list is then the last leaf that begins at or before an id.
//!
//! Entries are hints. In a feed that 0.5.0 has changed, some may be missing or stale.

use std::fmt::Write;

use futures_util::future::join_all;
use http::Problem;
use model::api::{List, Visibility};
use model::command::Principal;
use model::ids::SessionId;
use model::limits::LIST_LIMIT_MAX;
use serde_json::json;

use super::positions::{BY_FEED, Neighbour, Owner, leaf_session};
use crate::subscriptions::store::{self, Store};

/// The member of an entry's metadata by which lists find the entries of a feed.
const BY_INDEX: &str = "feed_index";
/// A leaf whose lowest id is longer gets no entry.
const LOW_BYTES_MAX: usize = 256;
/// Entries that are created at the same time.
const AT_ONCE: usize = 64;

#[derive(Debug)]
pub(super) struct LeafIndex {
    pub(super) store: Store,
    pub(super) owner: Owner,
    pub(super) creator: Principal,
}

impl LeafIndex {
    /// The last leaves that begin at or before an id, in descending order. `None` follows all ids.
    pub(super) async fn last_entries(
        &self,
        id: Option<&str>,
        count: usize,
    ) -> Result<Vec<Neighbour>, Problem> {
        let list = List {
            cursor: id.map(|id| leaf_session(&self.owner, &cursor(id)).as_str().into()),
            limit: u32::try_from(count).unwrap_or(u32::MAX).min(LIST_LIMIT_MAX),
            visibility: Visibility::Hidden,
            metadata: vec![(BY_INDEX.into(), self.owner.tag.clone())],
            ..List::default()
        };
        let rows = self.store.ask(list).await?.rows;

        let entries = rows.iter().filter_map(|row| {
            let entry: Neighbour = serde_json::from_str(&row.metadata).ok()?;
            // A client's session can have the same metadata.
            (row.id == self.session(&entry)).then_some(entry)
        });
        Ok(entries.collect())
    }

    /// Adds leaves that are linked. Failures are dropped, since the next comparison tries again.
    pub(super) async fn add(&self, leaves: impl Iterator<Item = &Neighbour>) {
        let leaves: Vec<_> = leaves.filter(|leaf| leaf.low.len() <= LOW_BYTES_MAX).collect();
        for leaves in leaves.chunks(AT_ONCE) {
            join_all(leaves.iter().map(|leaf| self.create(leaf))).await;
            // The cleanup after the feed's deletion may have missed these entries.
            if self.is_feed_deleted().await {
                join_all(leaves.iter().map(|leaf| self.remove(leaf))).await;
                return;
            }
        }
    }

    async fn is_feed_deleted(&self) -> bool {
        let row = self.store.row(&store::session(&self.owner.subscription)).await;
        row.is_ok_and(|row| row.is_none_or(|row| row.created_at.0 != self.owner.created_at))
    }

    pub(super) async fn remove(&self, leaf: &Neighbour) -> Result<(), Problem> {
        self.store.delete(self.session(leaf)).await
    }

    async fn create(&self, leaf: &Neighbour) -> Result<(), Problem> {
        let tag = &self.owner.tag;
        let metadata = json!({BY_FEED: tag, BY_INDEX: tag, "low": leaf.low, "name": leaf.name});
        let metadata = metadata.to_string().into();
        self.store.create_hidden(&self.session(leaf), self.creator.clone(), metadata).await
    }

    fn session(&self, leaf: &Neighbour) -> SessionId {
        leaf_session(&self.owner, &entry_name(leaf))
    }
}

/// `z` follows all digits, so an id sorts after the longer ids that begin with it.
pub(super) fn entry_name(leaf: &Neighbour) -> String {
    format!("{}z{}", descending(&leaf.low), leaf.name)
}

/// Sorts after the entries of all higher ids, and before all others.
pub(super) fn cursor(id: &str) -> String {
    descending(id) + "y"
}

fn descending(id: &str) -> String {
    let mut name = String::from("index/");
    for byte in id.bytes().take(LOW_BYTES_MAX) {
        write!(name, "{:02x}", !byte).expect("it is in memory");
    }
    name
}
