//! One pass over all sessions that wait for the archive, page by page. Each session has one turn,
//! so a round ends also if sessions cannot be copied or get new events all the time.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use model::api::{UnarchivedPage, UnarchivedRow};
use model::ids::SessionId;

#[derive(Debug, Default)]
pub(crate) struct Round {
    /// The sessions that waited when the round began.
    sessions: Option<u64>,
    /// Hashes of the ids that had their turn. A million ids would take too much memory.
    seen: BTreeSet<u64>,
    is_over: bool,
}

impl Round {
    /// Takes the next page, and returns the sessions whose turn it is.
    pub(crate) fn take(&mut self, page: UnarchivedPage) -> Vec<UnarchivedRow> {
        let sessions = *self.sessions.get_or_insert(page.sessions);
        let (is_all, before) = (page.sessions <= page.rows.len() as u64, self.seen.len());
        let mut rows = page.rows;
        // The shard takes the next watermark as proof that a changed row on a page was written.
        rows.retain(|row| self.seen.insert(hash(&row.row.id)) || row.row_changed);
        self.is_over = is_all || self.seen.len() == before || sessions <= self.seen.len() as u64;
        rows
    }

    pub(crate) fn is_over(&self) -> bool {
        self.is_over
    }

    pub(crate) fn has_seen(&self, session: &SessionId) -> bool {
        self.seen.contains(&hash(session))
    }

    /// The part of a round's time that some of its sessions get.
    pub(crate) fn share(&self, time: Duration, sessions: usize) -> Duration {
        let all = self.sessions.unwrap_or(0).max(1);
        let permille = (sessions as u64 * 1_000 / all).min(1_000);
        time * u32::try_from(permille).expect("it is at most 1,000") / 1_000
    }
}

fn hash(session: &SessionId) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(session)
}
