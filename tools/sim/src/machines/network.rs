//! The network between nodes. Messages are delayed, lost, duplicated, reordered, or held back for
//! so long that their sender has restarted by then. Each direction between two nodes is a separate
//! link.

use crate::base::count::{Counters, Fault};
use crate::base::dice::Dice;
use crate::base::queue::{SECOND, Time};

/// The behaviour of the network. Chances are per thousand.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Weather {
    /// Minimum delay in microseconds.
    pub(crate) delay_min: u64,
    /// Maximum delay, except for stragglers.
    pub(crate) delay_max: u64,
    /// Chance that a message is lost.
    pub(crate) loss: u32,
    /// Chance that a message is duplicated.
    pub(crate) doubling: u32,
    /// Chance that a message arrives much later.
    pub(crate) straggling: u32,
    /// Maximum extra delay of such stragglers.
    pub(crate) straggle_max: u64,
    /// Whether messages of a lane arrive in order, except for stragglers and duplicates.
    pub(crate) ordered: bool,
}

impl Weather {
    /// A network without faults.
    pub(crate) fn calm() -> Weather {
        Weather {
            delay_min: 100,
            delay_max: 1_000,
            loss: 0,
            doubling: 0,
            straggling: 0,
            straggle_max: 1,
            ordered: true,
        }
    }
}

/// Messages of different lanes do not delay each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lane {
    /// Raft's messages and pulses.
    Log,
    /// Snapshots.
    Bulk,
}

const LANES: usize = 2;
/// Microseconds of traffic that wait for a narrow link. Further messages are dropped.
const BACKLOG_MAX: u64 = 4 * SECOND;

/// One direction between two nodes.
#[derive(Debug, Clone, Copy, Default)]
struct Link {
    /// Whether all messages are lost.
    cut: bool,
    /// No message arrives before this time; they queue up.
    clogged_until: Time,
    /// Extra delay.
    slowness: u64,
    /// When the newest message of each lane arrives.
    newest: [Time; LANES],
    /// The bytes that each lane carries in a second, if the link is narrow.
    bandwidth: Option<u64>,
    /// When each lane of a narrow link has sent its backlog.
    busy_until: [Time; LANES],
}

#[derive(Debug)]
pub(crate) struct Network {
    nodes: usize,
    links: Vec<Link>,
    weather: Weather,
    dice: Dice,
}

impl Network {
    /// All links between `nodes` nodes, without faults.
    pub(crate) fn new(nodes: usize, weather: Weather, dice: Dice) -> Network {
        Network { nodes, links: vec![Link::default(); nodes * nodes], weather, dice }
    }

    fn place(&self, from: usize, to: usize) -> usize {
        assert!(from < self.nodes && to < self.nodes, "nodes of this cluster");
        from * self.nodes + to
    }

    /// When a message has left its sender; `None` if a narrow link has no room for it.
    pub(crate) fn departure(
        &mut self,
        (from, to): (usize, usize),
        lane: Lane,
        bytes: impl FnOnce() -> usize,
        now: Time,
    ) -> Option<Time> {
        let place = self.place(from, to);
        let link = &mut self.links[place];
        let Some(bandwidth) = link.bandwidth else { return Some(now) };
        let busy_until = &mut link.busy_until[lane as usize];
        (*busy_until <= now + BACKLOG_MAX).then(|| {
            *busy_until = now.max(*busy_until) + bytes() as u64 * SECOND / bandwidth;
            *busy_until
        })
    }

    /// Sends a message: returns when it arrives, which may be once, twice or never.
    pub(crate) fn send(
        &mut self,
        (from, to): (usize, usize),
        lane: Lane,
        now: Time,
        counters: &mut Counters,
    ) -> [Option<Time>; 2] {
        let Weather { loss, doubling, .. } = self.weather;
        if self.is_cut(from, to) {
            counters.count(Fault::CutMessage);
            return [None; 2];
        }
        if self.dice.permille(loss) {
            counters.count(Fault::LostMessage);
            return [None; 2];
        }
        let first = self.arrival((from, to), lane, now, counters);
        if !self.dice.permille(doubling) {
            return [Some(first), None];
        }
        counters.count(Fault::DoubledMessage);
        let again = first + self.dice.below(20 * self.weather.delay_max + 1);
        [Some(first), Some(again)]
    }

    fn arrival(
        &mut self,
        (from, to): (usize, usize),
        lane: Lane,
        now: Time,
        counters: &mut Counters,
    ) -> Time {
        let Weather { delay_min, delay_max, straggling, straggle_max, ordered, .. } = self.weather;
        let place = self.place(from, to);
        let link = &mut self.links[place];
        let at = now + self.dice.between(delay_min, delay_max) + link.slowness;
        let at = at.max(link.clogged_until);
        if self.dice.permille(straggling) {
            counters.count(Fault::StraggledMessage);
            return at + self.dice.between(1, straggle_max);
        }
        let newest = &mut link.newest[lane as usize];
        if ordered {
            *newest = at.max(*newest);
            return *newest;
        }
        if at < *newest {
            counters.count(Fault::OvertakenMessage);
        }
        *newest = at.max(*newest);
        at
    }

    /// Whether a direction loses all messages.
    pub(crate) fn is_cut(&self, from: usize, to: usize) -> bool {
        self.links[self.place(from, to)].cut
    }

    /// Cuts or restores one direction.
    pub(crate) fn set_cut(&mut self, from: usize, to: usize, cut: bool) {
        let place = self.place(from, to);
        self.links[place].cut = cut;
    }

    /// Cuts exactly the links for which `cut` holds, by sender and receiver.
    pub(crate) fn shape(&mut self, cut: impl Fn(usize, usize) -> bool) {
        for from in 0..self.nodes {
            for to in (0..self.nodes).filter(|to| *to != from) {
                self.set_cut(from, to, cut(from, to));
            }
        }
    }

    /// Holds back the messages of a link until a time.
    pub(crate) fn clog(&mut self, from: usize, to: usize, until: Time) {
        let place = self.place(from, to);
        self.links[place].clogged_until = until;
    }

    /// Adds an extra delay to a link.
    pub(crate) fn slow(&mut self, from: usize, to: usize, micros: u64) {
        let place = self.place(from, to);
        self.links[place].slowness = micros;
    }

    pub(crate) fn narrow(&mut self, from: usize, to: usize, bytes_per_second: u64) {
        let place = self.place(from, to);
        self.links[place].bandwidth = Some(bytes_per_second);
    }

    /// Ends the faults of all links.
    pub(crate) fn clear_faults(&mut self) {
        self.links.fill(Link::default());
    }

    pub(crate) fn set_weather(&mut self, weather: Weather) {
        self.weather = weather;
    }

    pub(crate) fn has_cuts(&self) -> bool {
        self.links.iter().any(|link| link.cut)
    }
}
