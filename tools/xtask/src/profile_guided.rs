//! Builds the server with profile-guided optimization: once with instrumentation, then with the
//! recorded profile.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::cargo::{cargo_with, target};
use crate::package::{build_harness, call};

/// The loads for the profile. The compiler treats code that none of them runs as cold. Each must
/// stop its servers in order, because a killed server writes no counts. A load fails the build if
/// the server crashes, responds wrongly or loses an event. A slow server only makes it take longer.
const LOADS: [&str; 12] = [
    "product --users 10 --seconds 20",
    "product --users 5 --seconds 10 --answers 50 --visits 25 --nodes 3",
    "bulk --seconds 1 --warmup 0",
    "cluster-appends --seconds 2 --warmup 0 --clients 1,64",
    "append --closed --seconds 2 --warmup 0 --clients 1 --producer without,with",
    "append --closed --seconds 3 --warmup 0 --clients 64 --producer without,with",
    "append --closed --seconds 3 --warmup 0 --clients 256",
    "append --closed --seconds 2 --warmup 0 --to contexts,conversations",
    "append --closed --seconds 3 --warmup 0 --to streams",
    "tail --rate 500 --seconds 4 --tails 20 --replay 50000",
    "answers --answers 100,600 --seconds 3 --warmup 0 --way pipe,run",
    "answers --answers 100,300 --seconds 5 --warmup 0 --way production",
];

/// What the compiler brings for it.
pub(crate) struct Tools {
    /// The machine that the compiler runs on.
    host: String,
    /// Merges the counts of several processes into a profile.
    merger: PathBuf,
}

impl Tools {
    /// `None` if the merger is not installed.
    ///
    /// # Errors
    /// If the compiler cannot be asked.
    pub(crate) fn find() -> Result<Option<Tools>, String> {
        let compiler = printed("rustc", &["--version", "--verbose"])?;
        let host = compiler.lines().find_map(|line| line.strip_prefix("host: "));
        let host = host.ok_or("rustc does not report its host")?.to_owned();
        let sysroot = printed("rustc", &["--print", "sysroot"])?;
        let merger = format!("lib/rustlib/{host}/bin/llvm-profdata");
        // Distributions ship it apart from the compiler.
        let given = std::env::var_os("LLVM_PROFDATA").map(PathBuf::from);
        let merger = given.unwrap_or_else(|| Path::new(sysroot.trim()).join(merger));
        Ok(merger.exists().then_some(Tools { host, merger }))
    }

    /// Returns the path of the binary.
    ///
    /// # Errors
    /// If a step fails.
    pub(crate) fn build(&self, root: &Path) -> Result<PathBuf, String> {
        // Absolute, because the server and the benchmark run in different directories.
        let folder = std::path::absolute(target(root).join("profile-guided"));
        let folder = folder.map_err(|error| format!("no current directory: {error}"))?;
        let (counts, profile) = (folder.join("counts"), folder.join("server.profdata"));
        if counts.exists() {
            fs::remove_dir_all(&counts)
                .map_err(|error| format!("{}: {error}", counts.display()))?;
        }
        let flag = format!("-Cprofile-generate={}", counts.display());
        let counting = compile(root, &folder, &self.host, &flag)?;
        let harness = build_harness(root)?;
        for load in LOADS {
            println!("starcite-bench {load}");
            let mut bench = Command::new(&harness);
            bench.args(load.split(' ')).args(["--runs", "1", "--server"]).arg(&counting);
            call(bench.arg("--dir").arg(&folder))?;
        }
        call(Command::new(&self.merger).arg("merge").arg("-o").arg(&profile).arg(&counts))?;
        compile(root, &folder, &self.host, &format!("-Cprofile-use={}", profile.display()))
    }
}

/// Builds the server with a compiler flag. The target is named explicitly, so that the flag does
/// not apply to build scripts and macros.
fn compile(root: &Path, folder: &Path, host: &str, flag: &str) -> Result<PathBuf, String> {
    let folder = folder.display().to_string();
    let words = ["build", "--release", "--package", "starcite-cli", "--target", host];
    let words = [&words[..], &["--target-dir", &folder]].concat();
    // The variable `RUSTFLAGS` would be split at spaces.
    cargo_with(root, &words, &[("CARGO_ENCODED_RUSTFLAGS", flag.to_owned())])?;
    Ok(Path::new(&folder).join(host).join("release/starcite"))
}

fn printed(program: &str, words: &[&str]) -> Result<String, String> {
    let printed = call(Command::new(program).args(words))?;
    String::from_utf8(printed).map_err(|error| format!("{program}: {error}"))
}
