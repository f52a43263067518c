//! Runs the tests for one server on clusters of three nodes, which get the requests in turn.

use std::env;

/// If set, each server of a test is a cluster.
const VARIABLE: &str = "IT_THREE_NODES";

/// Whether the variable is set.
pub(crate) fn is_wanted() -> bool {
    env::var_os(VARIABLE).is_some()
}
