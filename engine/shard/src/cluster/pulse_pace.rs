//! How often a shard sends its pulse to one other node.
//!
//! A leader and the members of its groups need each other's pulse in every round: failover depends
//! on it. All other nodes need it only for status and for operators' targets. They get it at once
//! if it says something new, and otherwise so seldom that their number does not change what a shard
//! sends. Each pulse says when the next one is due, so its receiver never has to guess the pace.

/// Rounds for which a node gets every pulse once it has needed them. The shard renews that each
/// second.
const HURRIED_ROUNDS: u8 = 20;

#[derive(Debug, Default)]
pub(crate) struct PulsePace {
    /// Rounds in which the node still gets every pulse.
    hurried: u8,
    /// Rounds until the next pulse is due.
    due_in: u8,
}

impl PulsePace {
    /// Has the node get every pulse for a while.
    pub(crate) fn hurry(&mut self) {
        self.hurried = HURRIED_ROUNDS;
    }

    /// Begins a round. If the node gets a pulse in it, returns in how many rounds it gets the next
    /// one at the latest. `slow_rounds` is that number for a node that does not need every pulse.
    pub(crate) fn next_round(&mut self, slow_rounds: u8, is_news: bool) -> Option<u8> {
        let is_hurried = 0 < self.hurried;
        self.hurried = self.hurried.saturating_sub(1);
        self.due_in = self.due_in.saturating_sub(1);
        if !is_hurried && !is_news && 0 < self.due_in {
            return None;
        }
        self.due_in = if is_hurried { 1 } else { slow_rounds };
        Some(self.due_in)
    }
}
