//! Sessions that were deleted lately. Rounds of the archiver that began before may still bring
//! their events.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use model::ending::NumberedLife;

/// For how long they are remembered. A round of the archiver takes minutes at most.
const MEMORY: Duration = Duration::from_secs(60 * 60);

#[derive(Debug, Default)]
pub(crate) struct DeletedSessions {
    known: BTreeSet<NumberedLife>,
    /// The same sessions, the oldest deletion first.
    order: VecDeque<(Duration, NumberedLife)>,
}

impl DeletedSessions {
    /// Returns whether the session is new here.
    pub(crate) fn add(&mut self, life: NumberedLife, now: Duration) -> bool {
        let is_old = |(at, _): &mut (Duration, NumberedLife)| *at + MEMORY <= now;
        while let Some((_, life)) = self.order.pop_front_if(is_old) {
            self.known.remove(&life);
        }
        let is_new = self.known.insert(life.clone());
        if is_new {
            self.order.push_back((now, life));
        }
        is_new
    }

    pub(crate) fn has(&self, life: &NumberedLife) -> bool {
        self.known.contains(life)
    }
}
