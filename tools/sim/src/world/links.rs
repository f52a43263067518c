//! The connections between nodes. A node retries each connection until it is up. If a link is cut,
//! the nodes notice the loss of the connection only after a while. The end of a process is noticed
//! at once, unless the link is cut.

use raft::NodeId;

use crate::base::queue::{MILLI, SECOND, Time};
use crate::world::World;
use crate::world::event::Event;

/// Microseconds between two tries.
const RETRY: u64 = 100 * MILLI;
/// Maximum microseconds until a node notices that a connection was opened or lost.
const NOTICE: u64 = 5 * MILLI;
/// Microseconds until a cut is noticed, or the end of a process behind a cut.
const KEEP_ALIVE: u64 = 2 * SECOND;

/// One direction of a connection, as the receiver sees it.
#[derive(Debug, Clone, Copy, Default)]
struct Connection {
    /// The processes of receiver and sender that it connects, and the sender's id; `None` if it is
    /// down.
    lives: Option<(u32, u32, NodeId)>,
    /// Time of the last notification to the receiver, since notifications arrive in order.
    notified_at: Time,
    cut_since: Option<Time>,
}

#[derive(Debug)]
pub(crate) struct Links {
    nodes: usize,
    connections: Vec<Connection>,
}

impl Links {
    pub(crate) fn new(nodes: usize) -> Links {
        Links { nodes, connections: vec![Connection::default(); nodes * nodes] }
    }

    /// Forgets the connections of a process that has ended.
    pub(crate) fn ended(&mut self, node: usize) {
        for sender in 0..self.nodes {
            self.connections[node * self.nodes + sender].lives = None;
        }
    }
}

impl World {
    /// Retries all connections now, and again later.
    pub(crate) fn dial_again(&mut self) {
        self.dial();
        let at = self.now() + RETRY;
        self.queue.plan(at, Event::Dial);
    }

    /// Opens each connection that is possible, and closes each that is not.
    pub(crate) fn dial(&mut self) {
        for to in 0..self.nodes.len() {
            for from in (0..self.nodes.len()).filter(|from| *from != to) {
                if self.nodes[to].is_up() {
                    self.look_at(to, from);
                }
            }
        }
    }

    fn look_at(&mut self, to: usize, from: usize) {
        let now = self.now();
        let cut = self.network.is_cut(from, to) || self.network.is_cut(to, from);
        let sender_up = self.nodes[from].is_up();
        let lives = (self.nodes[to].life, self.nodes[from].life, self.nodes[from].id());
        let connection = &mut self.links.connections[to * self.links.nodes + from];
        connection.cut_since = cut.then(|| connection.cut_since.unwrap_or(now));
        let cut_for = connection.cut_since.map_or(0, |since| now - since);
        let noticed = !cut || KEEP_ALIVE <= cut_for;
        let stands = connection.lives == Some(lives) && sender_up;
        if let Some((.., id)) = connection.lives
            && (!stands || cut)
            && noticed
        {
            connection.lives = None;
            self.tell((to, from), id, false);
        }
        let connection = &mut self.links.connections[to * self.links.nodes + from];
        if connection.lives.is_none() && sender_up && !cut {
            connection.lives = Some(lives);
            self.tell((to, from), lives.2, true);
        }
    }

    fn tell(&mut self, (to, from): (usize, usize), node: NodeId, up: bool) {
        let soon = self.now() + 100 + self.turns.below(NOTICE);
        let connection = &mut self.links.connections[to * self.links.nodes + from];
        connection.notified_at = soon.max(connection.notified_at + 1);
        let at = connection.notified_at;
        self.queue.plan(at, Event::Link { to, node, up });
    }
}
