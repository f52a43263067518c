//! Three real processes, each in a network namespace, connected by a switch that loses, delays and
//! cuts packets. Clients record all requests and responses. The records are checked after the
//! faults.
//!
//! In reading order: `ground` has the requirements on the machine; `switch` and `throttle` simulate
//! faults; `fleet` puts the cluster of `harness` behind the switch; `client` connects to it;
//! `record`, `load` and `chats` are the clients; `judge` and `figures` evaluate the records;
//! `stage` combines all of them; `formats` checks the formats of a node's files. The other
//! modules are tests.
//!
//! The drills are small by default. `cargo xtask drill` runs larger ones.

#[cfg(test)]
mod chats;
#[cfg(test)]
mod client;
#[cfg(test)]
mod damage;
#[cfg(test)]
mod doubling;
#[cfg(test)]
mod figures;
#[cfg(test)]
mod fleet;
#[cfg(test)]
mod formats;
#[cfg(test)]
mod ground;
#[cfg(test)]
mod judge;
#[cfg(test)]
mod kills;
#[cfg(test)]
mod load;
#[cfg(test)]
mod network;
#[cfg(test)]
mod overload;
#[cfg(test)]
mod record;
#[cfg(test)]
mod restarts;
#[cfg(test)]
mod sick;
#[cfg(test)]
mod stage;
#[cfg(test)]
mod switch;
#[cfg(test)]
mod throttle;
#[cfg(test)]
mod timing;
#[cfg(test)]
mod upgrades;
#[cfg(test)]
mod upgrades_then_archive;
#[cfg(test)]
mod upkeep;
#[cfg(test)]
mod zones;

/// The part of the black-box tests' harness that runs real nodes.
#[cfg(test)]
#[path = "../harness"]
#[expect(dead_code, reason = "only the black-box tests use all of it")]
mod harness {
    pub(crate) mod cluster;
    pub(crate) mod confined;
    pub(crate) mod directory;
    pub(crate) mod http;
    pub(crate) mod on_three_nodes;
    pub(crate) mod operator;
    pub(crate) mod random;
    pub(crate) mod server;
    pub(crate) mod session;
    pub(crate) mod wait;
    pub(crate) mod ws;

    /// The timeout of a start, a stop or a response. Drills slow their nodes down on purpose.
    pub(crate) const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(180);
}
