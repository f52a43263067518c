//! Several nodes: failures, changes of members, and what operators see.

mod console;
mod cores;
mod divided;
mod dns;
mod doubling;
mod fate;
mod ill_node;
mod members;
mod nodes;
mod ops;
mod read_rounds;
mod replacement;
mod runs_drill;
mod sick;
mod silent_leader;
mod status;
mod tls;
mod zones;
