//! How full a node's memory for sessions is. Each shard has an equal share, so the fullest decides.

use model::config::SESSION_STORE_MAX_SIZE;
use model::health::Cause;
use model::limits::SESSION_STORE_BYTES_PER_SHARD_MIN;
use node::NodeStatus;
use shard::Condition;

/// With less room a shard counts as full before it has refused a session, as after a restart.
const ROOM_BYTES_MIN: u64 = 4096;

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct SessionStore {
    /// How much of its share the fullest shard uses.
    pub(super) percent: u64,
    is_full: bool,
}

impl SessionStore {
    /// `bytes_max` is the bound of the whole node.
    pub(super) fn of(status: &NodeStatus, bytes_max: u64) -> SessionStore {
        let shards: Vec<_> = status.shards().collect();
        let share = (bytes_max / shards.len() as u64).max(SESSION_STORE_BYTES_PER_SHARD_MIN);
        let shards = || shards.iter().flatten();
        let used = shards().map(|shard| shard.gauges.session_bytes).max().unwrap_or(0);
        let is_full = share < used + ROOM_BYTES_MIN
            || shards().any(|it| it.conditions.contains(&Condition::SessionsFull));
        SessionStore { percent: used * 100 / share, is_full }
    }

    /// The notice for operators if new sessions are refused.
    pub(super) fn notice(self) -> Option<(Cause, String)> {
        let text = || format!("has no memory for new sessions and refuses them; {}", remedy());
        self.is_full.then(|| (Cause::SessionStoreFull, text()))
    }
}

/// What gives a node room for sessions.
pub(super) fn remedy() -> String {
    format!("delete sessions, raise {} or add nodes", SESSION_STORE_MAX_SIZE.name)
}
