//! The long version of the drills with real processes. `cargo xtask full` runs a short one.

use std::path::{Path, PathBuf};

use crate::cargo::cargo_with;
use crate::released::{self, Profile};
use crate::selection;

/// The options, the variables that the drills read, and the defaults.
const SIZES: [(&str, &str, u64); 12] = [
    ("--kills", "DRILL_KILLS", 200),
    ("--all", "DRILL_ALL", 50),
    ("--rounds", "DRILL_ROUNDS", 5),
    ("--cycles", "DRILL_CYCLES", 20),
    ("--seconds", "DRILL_SECONDS", 20),
    ("--memory", "DRILL_MEMORY", 0),
    ("--rest", "DRILL_REST_MS", 70),
    ("--seed", "DRILL_SEED", 1),
    ("--doublings", "DRILL_DOUBLINGS", 3),
    ("--per-zone", "DRILL_PER_ZONE", 3),
    ("--cuts", "DRILL_CUTS", 40),
    ("--shards", "DRILL_SHARDS", 16),
];

/// Runs the drills whose names contain one of the words, or all of them.
///
/// # Errors
/// If a size is not a number, or a drill fails.
pub(crate) fn run(root: &Path, words: &[&str]) -> Result<(), String> {
    let (old, words) = old_binary(words)?;
    let (mut sizes, names) = parse(&words)?;
    let test = ["test", "--release", "--test", "faults"];
    let drills = selection::named(selection::list(root, &test)?, &names)?;
    if drills.iter().any(|drill| drill.contains("upgrade")) {
        let binary = old.map_or_else(|| released(root), Ok)?;
        sizes.push(("DRILL_OLD_BINARY", binary.display().to_string()));
    }
    let words = [&test[..], &["--", "--include-ignored", "--nocapture"], &names].concat();
    cargo_with(root, &words, &sizes)
}

/// The binary after `--old`, and the other words.
///
/// # Errors
/// If the file does not exist.
pub(crate) fn old_binary<'a>(words: &[&'a str]) -> Result<(Option<PathBuf>, Vec<&'a str>), String> {
    let Some(place) = words.iter().position(|word| *word == "--old") else {
        return Ok((None, words.to_vec()));
    };
    let path = words.get(place + 1).ok_or("`--old` needs the path of a binary")?;
    let path = std::path::absolute(path).map_err(|error| format!("{path}: {error}"))?;
    if !path.is_file() {
        return Err(format!("{} is not a file", path.display()));
    }
    Ok((Some(path), [&words[..place], &words[place + 2..]].concat()))
}

/// The released server, optimized as the drills' other nodes are.
fn released(root: &Path) -> Result<PathBuf, String> {
    let missing = || format!("{} cannot be built; name its binary with --old", released::COMMIT);
    released::build(root, Profile::Release)?.ok_or_else(missing)
}

/// Variables with their values, and names.
type Parsed<'a> = (Vec<(&'static str, String)>, Vec<&'a str>);

/// Parses sizes and names.
pub(crate) fn parse<'a>(words: &[&'a str]) -> Result<Parsed<'a>, String> {
    let mut sizes = SIZES.map(|(_, variable, usual)| (variable, usual));
    let mut names = Vec::new();
    let mut words = words.iter();
    while let Some(word) = words.next() {
        let Some(place) = SIZES.iter().position(|(said, ..)| said == word) else {
            if word.starts_with('-') {
                return Err(format!("unknown flag `{word}`"));
            }
            names.push(*word);
            continue;
        };
        let number = words.next().and_then(|text| text.parse().ok());
        sizes[place].1 = number.ok_or_else(|| format!("`{word}` needs a number"))?;
    }
    Ok((sizes.map(|(variable, size)| (variable, size.to_string())).to_vec(), names))
}
