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
    pub(crate) fn add(&mut self, incarnation: NumberedLife, now: Duration) -> bool {
        let is_old = |(at, _): &mut (Duration, NumberedLife)| *at + MEMORY <= now;
        while let Some((_, incarnation)) = self.order.pop_front_if(is_old) {
            self.known.remove(&incarnation);
        }
        let is_new = self.known.insert(incarnation.clone());
        if is_new {
            self.order.push_back((now, incarnation));
        }
        is_new
    }

    pub(crate) fn has(&self, incarnation: &NumberedLife) -> bool {
        self.known.contains(incarnation)
    }
}
