//! Three real processes, each in a network namespace, connected by a switch that loses, delays and
//! cuts packets. Clients record all requests and responses. The records are checked after the
//! faults.
//!
//! In reading order: `ground` has the requirements on the machine; `switch` and `throttle`
//! simulate faults; `node` and `fleet` run the real cluster; `client` and `balancer`
//! connect to it; `record`, `load` and `chats` are the clients; `judge` and `figures` evaluate the
//! records; `stage` combines all of them. The other modules are tests.
//!
//! The drills are small by default. `cargo xtask drill` runs larger ones.

#[cfg(test)]
mod balancer;
#[cfg(test)]
mod chats;
#[cfg(test)]
mod client;
#[cfg(test)]
mod doubling;
#[cfg(test)]
mod figures;
#[cfg(test)]
mod fleet;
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
mod node;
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
mod upgrades;
#[cfg(test)]
mod upgrades_then_archive;
#[cfg(test)]
mod upkeep;
#[cfg(test)]
mod zones;
