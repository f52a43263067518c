//! Checkers that keep their own record during a run: of Raft's guarantees, and of patches and
//! lists. The crate `histories` checks appends, reads and tails.

pub(crate) mod admin;
pub(crate) mod invariants;
pub(crate) mod lists;
pub(crate) mod observe;
