//! The measured programs that are not optimized. Their figures would mislead without a note.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use crate::process::version;

/// Whether each server of this run is optimized. Scenarios choose servers in many places.
static SERVERS: Mutex<BTreeMap<PathBuf, bool>> = Mutex::new(BTreeMap::new());

/// Registers a server's binary, and asks it once how it was built.
pub(crate) fn register(program: &Path) {
    let mut servers = SERVERS.lock().unwrap_or_else(PoisonError::into_inner);
    // The start reports a program that cannot be run.
    let is_optimized = || !version(program).is_ok_and(|text| text.ends_with("(not optimized)"));
    servers.entry(program.to_owned()).or_insert_with(is_optimized);
}

/// A note for this program and for each registered server that is not optimized.
pub(crate) fn notes() -> Vec<String> {
    let servers = SERVERS.lock().unwrap_or_else(PoisonError::into_inner);
    let slow = servers.iter().filter(|(_, is_optimized)| !**is_optimized);
    let slow = slow.map(|(path, _)| format!("the server {}", path.display()));
    let own = (!cfg!(optimized)).then(|| "starcite-bench".to_owned());
    let advice =
        "so these figures understate the speed; build it with `cargo build --release --workspace`";
    own.into_iter().chain(slow).map(|name| format!("{name} is not optimized, {advice}")).collect()
}
