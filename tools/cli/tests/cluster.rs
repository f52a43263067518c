//! Several nodes: failures, changes of members, and what operators see.

mod divided;
mod dns;
mod doubling;
mod fate;
mod members;
mod nodes;
mod operator_page;
mod ops;
mod runs_drill;
mod status;
mod tls;
mod zones;
