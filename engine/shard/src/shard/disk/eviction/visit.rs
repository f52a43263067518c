//! Visits all sessions of a shard, some each turn, whether they are in memory or on disk.

use model::ids::SessionId;

use crate::shard::Shard;
use crate::state::residency::loading::Walk;
use crate::state::sessions::Slot;

const SESSIONS_PER_TURN: usize = 512;

#[derive(Debug, Default)]
pub(super) struct Visit {
    /// The last id, if all sessions stay in memory.
    after: Option<SessionId>,
    walk: Option<Walk>,
    pub(super) is_over: bool,
}

impl Shard {
    /// The next sessions. They stay in memory until the turn ends. There are none while pages are
    /// read, or cannot be.
    pub(super) fn visit_some(&mut self, visit: &mut Visit) -> Vec<Slot> {
        if visit.is_over {
            return Vec::new();
        }
        let slots = if self.machine.residency.is_on {
            let walk = visit.walk.get_or_insert_with(Walk::all);
            let Ok(slots) = self.machine.walk(&mut self.pages, walk) else { return Vec::new() };
            visit.is_over = walk.is_over();
            slots
        } else {
            let sessions = &self.machine.sessions;
            let next = sessions.after(visit.after.as_ref().map(SessionId::as_str));
            let slots: Vec<Slot> = next.take(SESSIONS_PER_TURN).map(|(_, slot)| slot).collect();
            visit.after = slots.last().map(|slot| sessions.id(*slot).clone());
            visit.is_over = slots.len() < SESSIONS_PER_TURN;
            slots
        };
        self.turn.more_work |= !visit.is_over;
        slots
    }
}
