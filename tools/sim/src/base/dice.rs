//! Random streams drawn from the seed, one for each concern. A new draw for one concern changes
//! nothing for the others.

use histories::dice::Salt;
pub(crate) use histories::dice::{Dice, Digest};

/// What a random stream is used for.
#[derive(Debug, Clone, Copy)]
pub enum Concern {
    /// The options of a run.
    Swarm,
    /// Delays, losses and duplicates of messages.
    Network,
    /// The faults of one node's writes.
    Disk(usize),
    /// The speed of the nodes' clocks.
    Clocks,
    /// Which fault happens when.
    Nemesis,
    Client(usize),
    /// The duration of shards' turns.
    Turns,
    /// Values that a node is given once: ids of logs, seeds of elections.
    Identity,
    /// Options that were added later.
    Extras,
    /// The options that a theme sets.
    Theme,
    /// Whether the run has one of the newest themes.
    Rare,
    /// Whether the run has an archive, and the faults of its store.
    Archive,
    Archiving,
    /// Whether sessions are deleted.
    Deletions,
    /// The behaviour of one client that deletes sessions.
    Eraser(usize),
    /// Whether workers compete for runs.
    Runs,
    /// Whether the nodes stand in zones.
    Zones,
    Worker(usize),
    /// Whether sessions are forked, and the client that does it.
    Forks,
    Forker,
    /// Whether groups are doubled, and the operator who does it.
    Doublings,
    Doubler,
    /// Which scripts a run has, and the behaviour of each.
    Scripts,
    Script(usize),
    /// When the nodes learn that all of them speak the newest protocol.
    Upgrade,
    /// Whether a second cluster uses the archive, and what that cluster does.
    Drill,
    Rival,
    /// What `features=all` and `features=some` add.
    Features,
    /// The options of a scene, and its requests and faults.
    Scene,
    Load,
    /// Forged histories, for tests of the checkers.
    #[cfg(test)]
    Forgery,
}

impl From<Concern> for Salt {
    fn from(concern: Concern) -> Salt {
        let (kind, number) = match concern {
            Concern::Swarm => (1, 0),
            Concern::Network => (2, 0),
            Concern::Disk(node) => (3, node),
            Concern::Clocks => (4, 0),
            Concern::Nemesis => (5, 0),
            Concern::Client(client) => (6, client),
            Concern::Turns => (7, 0),
            Concern::Identity => (8, 0),
            Concern::Extras => (10, 0),
            Concern::Theme => (11, 0),
            Concern::Rare => (12, 0),
            Concern::Archive => (13, 0),
            Concern::Archiving => (14, 0),
            Concern::Deletions => (15, 0),
            Concern::Eraser(client) => (16, client),
            Concern::Runs => (17, 0),
            Concern::Worker(worker) => (18, worker),
            Concern::Zones => (19, 0),
            Concern::Forks => (20, 0),
            Concern::Forker => (21, 0),
            Concern::Scripts => (22, 0),
            Concern::Script(script) => (23, script),
            Concern::Features => (24, 0),
            Concern::Upgrade => (25, 0),
            Concern::Drill => (26, 0),
            Concern::Rival => (27, 0),
            Concern::Scene => (30, 0),
            Concern::Load => (31, 0),
            Concern::Doublings => (32, 0),
            Concern::Doubler => (33, 0),
            #[cfg(test)]
            Concern::Forgery => (9, 0),
        };
        Salt((kind << 32) + number as u64)
    }
}
