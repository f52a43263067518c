//! The server of the last release, built from its commit for the upgrade drills.

use std::env;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{self, Command};

use crate::cargo::{self, succeeds};

/// The commit of 0.7.0, whose nodes serve together with today's.
pub(crate) const COMMIT: &str = "1ec0dfa9";
/// The changes to the release's test profile.
const OVERRIDES: [&str; 4] = [
    // As in today's profile, so that both builds share their dependencies.
    r#"--config=profile.dev.lto="off""#,
    r#"--config=profile.dev.package."*".codegen-units=1"#,
    // Optimizing these takes longer than it saves in a few drills.
    "--config=profile.dev.package.starcite-model.opt-level=0",
    "--config=profile.dev.package.starcite-shard.opt-level=0",
];

#[derive(Debug, Clone, Copy)]
pub(crate) enum Profile {
    Debug,
    Release,
}

/// Builds the server unless it exists, and returns its path; `None` if this clone lacks the commit.
/// A release never changes, so the clones of one user share a copy in that user's cache.
///
/// # Errors
/// If its sources cannot be unpacked or built.
pub(crate) fn build(root: &Path, profile: Profile) -> Result<Option<PathBuf>, String> {
    let place = cargo::target(root).join(format!("released-{COMMIT}"));
    let (directory, flags) = match profile {
        Profile::Debug => ("debug", &OVERRIDES[..]),
        Profile::Release => ("release", &["--release"][..]),
    };
    let binary = place.join(directory).join("starcite");
    let cached = cache().map(|cache| cache.join(format!("released-{COMMIT}-{directory}")));
    if binary.is_file() || cached.as_ref().is_some_and(|cached| copy(cached, &binary).is_ok()) {
        return Ok(Some(binary));
    }
    if !succeeds(Command::new("git").current_dir(root).args(["cat-file", "-e", COMMIT])) {
        println!("this clone lacks the commit {COMMIT} of the last release");
        return Ok(None);
    }
    let source = place.join("source");
    fs::create_dir_all(&source).map_err(|error| format!("{}: {error}", source.display()))?;
    let mut unpack = Command::new("sh");
    unpack.current_dir(root).args(["-c", r#"git archive "$0" | tar -x -C "$1""#, COMMIT]);
    if !succeeds(unpack.arg(&source)) {
        return Err(format!("{COMMIT} cannot be unpacked into {}", source.display()));
    }
    let mut build = cargo::variant_command(root, "starcite", &place);
    // A wrapper is part of the names of compiled crates. This one changes nothing else, and keeps
    // the release's crates apart from today's even if both have the same version.
    build.env("RUSTC_WORKSPACE_WRAPPER", "env");
    cargo::run(build.current_dir(&source).arg("--locked").args(flags))?;

    if let Some(cached) = cached
        && let Err(error) = copy(&binary, &cached)
    {
        println!("{}: {error}; the next clone builds the release again", cached.display());
    }
    Ok(Some(binary))
}

fn cache() -> Option<PathBuf> {
    let named = env::var_os("XDG_CACHE_HOME").map(PathBuf::from).filter(|it| it.is_absolute());
    let all = named.or_else(|| Some(env::home_dir()?.join(".cache")))?;
    Some(all.join("starcite").join(env::consts::ARCH))
}

/// Another clone never sees a part of the file.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let unfinished = to.with_extension(process::id().to_string());
    fs::create_dir_all(to.parent().expect("it names a file"))?;
    fs::copy(from, &unfinished)?;
    fs::rename(&unfinished, to)
}
