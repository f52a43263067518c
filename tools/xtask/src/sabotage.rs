//! Tests of the checkers: with a rule broken on purpose, the simulator must find a violation.

use std::path::Path;
use std::process::Command;

use crate::cargo;

/// The name of the search, among those of the tests.
pub(crate) const NAME: &str = "sabotage::all";
/// The search for a bug ends at the first seed that reveals it.
const SEEDS: &str = "0..2000";

/// Builds the simulator with the feature `sabotage`, and searches for every deliberate bug.
///
/// # Errors
/// If the build fails, or a bug is not detected.
pub(crate) fn search(root: &Path) -> Result<(), String> {
    let place = cargo::target(root).join("sabotage");
    let mut build = cargo::variant_command(root, "starcite-sim", &place);
    // Tests with real servers run meanwhile, and must meet their deadlines.
    cargo::run(build.args(["--features", "starcite-sim/sabotage", "--jobs", "1"]))?;
    let mut search = Command::new(place.join("debug/starcite-sim"));
    search.args(["--sabotage", "all", "--seeds", SEEDS, "--threads", "1", "load=light"]);
    cargo::run(search.current_dir(root))
}
