//! Searches for faults with fresh seeds of the simulator. The gate repeats fixed ones.

use std::hash::{BuildHasher, RandomState};
use std::num::{NonZeroU64, NonZeroUsize};
use std::path::Path;
use std::thread;

use crate::cargo::cargo_with;

/// Enough first seeds that two searches hardly ever overlap.
const FIRST_SEEDS: u64 = 1_000_000_000_000;

/// # Errors
/// If the arguments are wrong, or a run fails. The simulator prints how to repeat that run.
pub(crate) fn run(root: &Path, words: &[&str]) -> Result<(), String> {
    let cores = thread::available_parallelism().unwrap_or(NonZeroUsize::MIN);
    let line = command_line(words, RandomState::new().hash_one(()) % FIRST_SEEDS, cores)?;
    println!("cargo {line}");
    cargo_with(root, &line.split(' ').collect::<Vec<_>>(), &[])
}

/// Cargo's arguments. `seed` and `jobs` are the defaults of their flags.
///
/// # Errors
/// If a flag is unknown or lacks its number, or `--minutes` is missing.
pub(crate) fn command_line(
    words: &[&str],
    mut seed: u64,
    mut jobs: NonZeroUsize,
) -> Result<String, String> {
    let mut minutes: Option<NonZeroU64> = None;
    for pair in words.chunks(2) {
        let (flag, value) = (pair[0], pair.get(1).copied().unwrap_or_default());
        let no_number = |_| format!("`{flag}` needs a positive number");
        match flag {
            "--minutes" => minutes = Some(value.parse().map_err(no_number)?),
            "--seed" => seed = value.parse().map_err(no_number)?,
            "--jobs" => jobs = value.parse().map_err(no_number)?,
            _ => return Err(format!("`soak` has no flag `{flag}`")),
        }
    }
    let minutes = minutes.ok_or("`soak` needs `--minutes N`")?;
    let end = seed.saturating_add(FIRST_SEEDS);
    Ok(format!("sim --seeds {seed}..{end} features=some --threads {jobs} --minutes {minutes}"))
}
