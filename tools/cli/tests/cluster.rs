//! Several nodes: failures, changes of members, and what operators see. `slow.rs` declares the
//! other modules of this folder.

mod divided;
mod fate;
mod nodes;
mod replacement;
mod tls;
