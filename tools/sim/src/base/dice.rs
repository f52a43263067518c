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
    /// Librarians, operators and the choice of a theme.
    Extras,
    /// Whether the run is light.
    Pace,
    /// The options that a theme sets.
    Theme,
    /// The faults of the archive's store.
    Archive,
    /// The behaviour of one client that deletes sessions.
    Eraser(usize),
    Worker(usize),
    Forker,
    Doubler,
    Script(usize),
    Rival,
    /// Damage on several nodes.
    Damage,
    /// The ailment that stays after the audits.
    Illness,
    /// What `features=all` and `features=some` add.
    Features,
    /// The settings of one feature.
    Feature(usize),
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
            Concern::Pace => (12, 0),
            Concern::Archive => (13, 0),
            Concern::Eraser(client) => (16, client),
            Concern::Worker(worker) => (18, worker),
            Concern::Forker => (21, 0),
            Concern::Script(script) => (23, script),
            Concern::Features => (24, 0),
            Concern::Feature(place) => (25, place),
            Concern::Rival => (27, 0),
            Concern::Damage => (28, 0),
            Concern::Scene => (30, 0),
            Concern::Load => (31, 0),
            Concern::Doubler => (33, 0),
            Concern::Illness => (34, 0),
            #[cfg(test)]
            Concern::Forgery => (9, 0),
        };
        Salt((kind << 32) + number as u64)
    }
}
