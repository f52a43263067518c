//! Gives a node an ailment.

use crate::base::queue::{MILLI, SECOND};
use crate::faults::ailment::Ailment;
use crate::machines::disk::{Disk, End};
use crate::world::World;
use crate::world::event::Event;

/// The longest time between two starts in a restart loop. The node runs long enough to get groups,
/// and ends before a run is lost.
pub(crate) const RESTART_PERIOD_MAX: u64 = 4_500 * MILLI;
const RESTART_PERIOD_MIN: u64 = 3_500 * MILLI;
const RESTART_TIME: u64 = 300 * MILLI;
const NARROW_BYTES_PER_SECOND: u64 = 40_000;

impl World {
    pub(crate) fn infect(&mut self, node: usize, ailment: Ailment) {
        let others: Vec<usize> = (0..self.nodes.len()).filter(|other| *other != node).collect();
        let links = others.iter().flat_map(|other| [(node, *other), (*other, node)]);
        match ailment {
            Ailment::Down => self.end(node, End::Kill, None),
            Ailment::Full if self.turns.permille(500) => self.health(node, |disk| disk.full = true),
            Ailment::Full => self.nodes[node].disks.iter_mut().for_each(Disk::take_free_space),
            Ailment::StuckDisk => self.health(node, |disk| disk.stuck = true),
            Ailment::SlowDisk => {
                self.health(node, |disk| disk.write_micros = (150 * MILLI, 250 * MILLI));
            }
            Ailment::SlowNetwork => {
                links.for_each(|(from, to)| self.network.slow(from, to, 200 * MILLI));
            }
            Ailment::Mute => others.iter().for_each(|to| self.network.set_cut(node, *to, true)),
            Ailment::Deaf => others.iter().for_each(|from| self.network.set_cut(*from, node, true)),
            Ailment::BrokenLink => {
                let other = self.turns.pick(&others);
                self.network.set_cut(node, other, true);
                self.network.set_cut(other, node, true);
            }
            Ailment::NarrowLink => {
                links.for_each(|(from, to)| self.network.narrow(from, to, NARROW_BYTES_PER_SECOND));
            }
            Ailment::RestartLoop => {
                let period = self.turns.between(RESTART_PERIOD_MIN, RESTART_PERIOD_MAX);
                self.crash(node, period);
            }
            Ailment::NoArchive => self.archive_store.refused_node = Some(node),
            Ailment::WrongClock => {
                let error = self.turns.spread(15 * SECOND, 7_200 * SECOND).cast_signed();
                let error = if self.turns.permille(500) { error } else { -error };
                self.nodes[node].clock.jump(error);
            }
        }
    }

    /// Ends a process, and its successor after one period.
    pub(crate) fn crash(&mut self, node: usize, period: u64) {
        self.end(node, End::Kill, Some(RESTART_TIME));
        self.queue.plan(self.now() + period, Event::Crash { node, period });
    }
}
