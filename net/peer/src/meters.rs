//! Metrics of one core's connections with other nodes.

use metrics::{Counter, Gauge, counter, gauge};
use model::metric::Metric;

use super::frame::Lane;
use super::queue::lanes_of;

/// The direction of a connection: the node that dialed sends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    Out,
    In,
}

impl Direction {
    fn name(self) -> &'static str {
        match self {
            Direction::Out => "out",
            Direction::In => "in",
        }
    }
}

#[derive(Debug)]
pub(crate) struct PeerMeters {
    core: String,
    lanes: Vec<(Lane, Direction, LaneMeters)>,
    too_large: Counter,
}

#[derive(Debug)]
struct LaneMeters {
    open: Gauge,
    bytes: Counter,
    frames: Counter,
}

/// Counts a connection as open until it is dropped.
#[derive(Debug)]
pub(crate) struct Open(Gauge);

impl Drop for Open {
    fn drop(&mut self) {
        self.0.decrement(1.0);
    }
}

impl PeerMeters {
    pub(crate) fn new(core: usize) -> PeerMeters {
        let core = core.to_string();
        let mut lanes = Vec::new();
        for lane in lanes_of(Lane::Client) {
            for direction in [Direction::Out, Direction::In] {
                let labels = [
                    ("core", core.clone()),
                    ("lane", lane.name().to_owned()),
                    ("direction", direction.name().to_owned()),
                ];
                let meters = LaneMeters {
                    open: gauge!(Metric::PeerConnections.name(), &labels),
                    bytes: counter!(Metric::PeerBytes.name(), &labels),
                    frames: counter!(Metric::PeerFrames.name(), &labels),
                };
                lanes.push((lane, direction, meters));
            }
        }
        let dropped = Metric::PeerMessagesDropped.name();
        let too_large = counter!(dropped, "core" => core.clone(), "reason" => "too_large");
        PeerMeters { core, lanes, too_large }
    }

    /// Counts an open connection, until the returned value is dropped.
    pub(crate) fn opened(&self, lane: Lane, direction: Direction) -> Open {
        let gauge = self.lane(lane, direction).open.clone();
        gauge.increment(1.0);
        Open(gauge)
    }

    /// Counts a frame that was sent or received.
    pub(crate) fn frame(&self, lane: Lane, direction: Direction, bytes: usize) {
        let meters = self.lane(lane, direction);
        meters.frames.increment(1);
        meters.bytes.increment(bytes as u64);
    }

    /// Counts messages that were dropped because they do not fit into a frame.
    pub(crate) fn too_large(&self, messages: usize) {
        self.too_large.increment(messages as u64);
    }

    pub(crate) fn handshake_failed(&self, direction: Direction, reason: &'static str) {
        let (name, core) = (Metric::PeerHandshakesFailed.name(), self.core.clone());
        let direction = direction.name();
        counter!(name, "core" => core, "direction" => direction, "reason" => reason).increment(1);
    }

    fn lane(&self, lane: Lane, direction: Direction) -> &LaneMeters {
        let is_it = |known: Lane| known == lane || (known.is_of_clients() && lane.is_of_clients());
        let found = self.lanes.iter().find(|(known, d, _)| is_it(*known) && *d == direction);
        &found.expect("every lane that is dialed has its meters").2
    }
}
