//! The gate. `cargo xtask ci` and `cargo xtask full` run all checks that a change must pass; only
//! `cargo xtask fix` and `cargo xtask docs` change files.
//!
//! In reading order: [`tier`] runs the tests through cargo and [`nextest`], [`selection`] chooses
//! them, [`released`] builds the last release, [`sabotage`] searches for deliberate bugs, and
//! [`times`] shows where the time goes.
//!
//! [`gate`] has the other stages, [`cargo`] runs cargo, [`tidy`] checks the code rules, [`source`]
//! separates code from strings and comments, [`manifest`] reads the dependencies between crates,
//! [`tree`] reads the files, [`documents`] generates documents from tables, [`drill`] runs long
//! drills, [`soak`] tries fresh seeds, [`performance`] measures the manual's figures, [`package`]
//! builds the packages, and [`release`] has the other steps of a release.
#![forbid(unsafe_code)]
#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a program that talks to a terminal"
)]

mod cargo;
mod documents;
mod drill;
mod gate;
mod manifest;
mod monitoring;
mod nextest;
mod package;
mod performance;
mod profile_guided;
mod release;
mod released;
mod sabotage;
mod selection;
mod soak;
mod source;
mod tidy;
mod tier;
mod times;
mod tree;

#[cfg(test)]
mod tests;

use std::env;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use crate::tier::Tier;

const USAGE: &str = "\
cargo xtask check       format, clippy, tidy and the libraries' tests, while you work
cargo xtask ci          format, clippy, tidy and all tests that are not ignored; installs nothing
cargo xtask full        the ignored tests: slow ones, browsers, clients,
                        PostgreSQL, S3, drills, upgrades and sabotage; --install lets it install
                        system packages, --old BINARY names the released server, and --short
                        leaves out sabotage and some long tests
                        All three take --seed N, --jobs N, and parts of the names of tests.
cargo xtask ci --fast   format, clippy, tidy
cargo xtask tidy        the code rules only
cargo xtask docs        generates documents from tables
cargo xtask drill       long tests with real processes and faults; --kills 200 --all 50 --rounds 5
                        --cycles 20 --seconds 20 --memory 0 --rest 70 --seed 1, --doublings N, --per-zone N,
                        --cuts 40, --old BINARY of an older version, and names of drills may follow
cargo xtask soak        the simulator with fresh seeds and random features, for --minutes N; also
                        takes --jobs N, and --seed N for the first seed
cargo xtask performance measures this machine for 30 minutes, and rewrites the performance page's
                        tables, or those that are named; `profile` measures the packages' gain
cargo xtask package     builds the tar archive and the Debian package; `tar` for the archive only,
                        `--plain` before it for a server without profile-guided optimization
cargo xtask release     the steps of a release, after `package`: `build clients chart image checksums`,
                        `verify glibc tar deb clients image chart`, or some of these, and `publish`
cargo xtask fix         applies clippy's fixes, formats the code, and generates documents";

fn main() -> ExitCode {
    let words: Vec<String> = env::args().skip(1).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    match root().and_then(|root| run(&root, &words)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("xtask: {message}");
            ExitCode::FAILURE
        }
    }
}

fn run(root: &Path, words: &[&str]) -> Result<(), String> {
    match words {
        ["ci", "--fast"] => gate::run(root, gate::FAST),
        ["check", rest @ ..] => tier::run(root, Tier::Check, rest),
        ["ci", rest @ ..] => tier::run(root, Tier::Ci, rest),
        ["full", rest @ ..] => tier::run(root, Tier::Full, rest),
        ["tidy"] => gate::run(root, gate::TIDY),
        ["docs"] => gate::run(root, gate::DOCS),
        ["drill", rest @ ..] => drill::run(root, rest),
        ["soak", rest @ ..] => soak::run(root, rest),
        ["performance", rest @ ..] => performance::run(root, rest),
        ["package", rest @ ..] => package::run(root, rest),
        ["release", rest @ ..] => release::run(root, rest),
        ["fix"] => gate::run(root, gate::FIX),
        _ => Err(format!("unknown command\n{USAGE}")),
    }
}

/// The root of the working tree. Cargo sets the path of this package; without cargo it is the
/// current directory.
fn root() -> Result<PathBuf, String> {
    let root = match env::var_os("CARGO_MANIFEST_DIR") {
        Some(package) => Path::new(&package).join("../.."),
        None => PathBuf::from("."),
    };
    root.canonicalize().map_err(|error| format!("{}: {error}", root.display()))
}
