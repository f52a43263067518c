//! Compaction policies: which messages leave a window whose tokens exceed the trigger. There is one
//! pass for each append, so the rest may still exceed the budget.

use model::context::{Compacted, Policy};

use crate::state::context::window::Window;

/// Runs a policy once. Returns whether the policy compacts at all, even if no message had to leave.
pub(crate) fn run(window: &mut Window, policy: &Policy) -> bool {
    let (limit, skipped) = match policy {
        Policy::Manual => return false,
        Policy::LastN(limit) => (*limit, None),
        Policy::SkipParts(skip) => (skip.limit, Some(window.skip(&skip.prefixes))),
    };
    window.keep_newest(limit as usize);
    window.set_compacted(Some(Compacted { limit, skipped }));
    true
}
