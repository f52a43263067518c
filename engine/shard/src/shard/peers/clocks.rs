//! Compares this node's wall clock with those of the other nodes. A node with a
//! [wrong clock](crate::cluster::clocks) dates no command, and gives up its leaderships.

use model::cluster::NameTag;
use model::ids::{Now, ShardId};

use crate::cluster::clocks::{ClockRange, ClockSample};
use crate::cluster::peer::PeerMessage;
use crate::cluster::tag;
use crate::shard::Shard;

impl Shard {
    /// The times that this node may store.
    pub fn clock_range(&self) -> ClockRange {
        self.health.clock.range
    }

    /// By how many seconds this node's clock is ahead, or behind if negative, if it is wrong.
    pub fn clock_error_seconds(&self) -> Option<i64> {
        self.health.clock.error_seconds
    }

    /// The data nodes whose clocks differ from this node's, whichever is right.
    pub fn differing_clocks(&self, now: Now) -> Vec<NameTag> {
        let differs = |it: &ClockSample| it.is_fresh(now.monotonic) && it.differs_from(now);
        self.data_clocks().filter(|(_, sample)| differs(sample)).map(|(name, _)| name).collect()
    }

    #[inline]
    pub(crate) fn trusts_clock(&self, now: Now) -> bool {
        self.health.clock.range.contains(now)
    }

    #[inline]
    pub(crate) fn may_clock_be_slow(&self, now: Now) -> bool {
        self.health.clock.may_be_slow(now)
    }

    /// Called before each round of pulses.
    pub(super) fn check_clock(&mut self, now: Now) {
        let samples: Vec<ClockSample> = self.data_clocks().map(|(_, sample)| sample).collect();
        let was_wrong = self.clock_error_seconds().is_some();
        self.health.clock.observe(&samples, self.targets.write.len(), now);
        if !was_wrong && self.clock_error_seconds().is_some() {
            self.neighbours.order_soon();
        }
    }

    /// The receivers pass a clock to all their shards, so the first shard sends it for the node.
    pub(super) fn send_clock(&mut self, now: Now) {
        if self.options.shard == ShardId(0) {
            let receivers = self.neighbours.take_clock_receivers(now.monotonic);
            self.turn.sends.extend(receivers.map(|node| (node, PeerMessage::Clock(now.wall))));
        }
    }

    /// Routers are judged, but their clocks do not count.
    fn data_clocks(&self) -> impl Iterator<Item = (NameTag, ClockSample)> {
        let own = tag(self.options.cluster.own);
        let others = self.targets.write.iter().map(|node| node.name).filter(move |it| *it != own);
        others.filter_map(|name| Some((name, self.neighbours.clock_of_name(name)?)))
    }
}
