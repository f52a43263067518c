//! Builds the packages: one tree of files, as a tar archive and as a Debian package.

use std::env::consts::ARCH;
use std::ffi::OsStr;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use model::config::{AUTH_MODE, Kind, SECRET_KEY_BASE, Variable, used};

use crate::cargo::{cargo_with, target};
use crate::profile_guided::Tools;

pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");
/// As in `tools/cli/Cargo.toml`. Debian requires an address; this one is in a reserved domain.
pub(crate) const MAINTAINER: &str = "The Starcite authors <maintainers@starcite.invalid>";
/// The tree's directory, which `tools/cli/Cargo.toml` also names for the Debian package.
const TREE: &str = "target/package/tree";

/// Files that are installed unchanged: source, destination and mode.
const FILES: [(&str, &str, u32); 12] = [
    ("tools/package/starcite.service", "usr/lib/systemd/system/starcite.service", 0o644),
    ("tools/package/sysusers.conf", "usr/lib/sysusers.d/starcite.conf", 0o644),
    ("tools/package/tmpfiles.conf", "usr/lib/tmpfiles.d/starcite.conf", 0o644),
    ("tools/package/starcite.env", "etc/starcite/starcite.env", 0o600),
    ("tools/package/alerts.yaml", "usr/share/starcite/alerts.yaml", 0o644),
    ("tools/package/grafana.json", "usr/share/starcite/grafana.json", 0o644),
    ("tools/package/nginx.conf", "usr/share/starcite/nginx.conf", 0o644),
    ("tools/package/Caddyfile", "usr/share/starcite/Caddyfile", 0o644),
    ("tools/package/haproxy.cfg", "usr/share/starcite/haproxy.cfg", 0o644),
    // Outside systemd's directories, so that no upgrade enables the timer.
    ("tools/package/starcite-backup.service", "usr/share/starcite/starcite-backup.service", 0o644),
    ("tools/package/starcite-backup.timer", "usr/share/starcite/starcite-backup.timer", 0o644),
    ("LICENSE", "usr/share/doc/starcite/LICENSE", 0o644),
];
/// The directories of shell completions.
const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "usr/share/bash-completion/completions/starcite"),
    ("zsh", "usr/share/zsh/vendor-completions/_starcite"),
    ("fish", "usr/share/fish/vendor_completions.d/starcite.fish"),
];
pub(crate) const BINARY: &str = "usr/bin/starcite";
/// The harness finds the server in its own directory.
pub(crate) const HARNESS: &str = "usr/bin/starcite-bench";
const MAN_PAGES: &str = "usr/share/man/man1";
/// The manual keeps the source's layout below this directory, so that its links work.
pub(crate) const MANUAL: &str = "usr/share/doc/starcite";

/// The source of the server's binary.
enum Source<'a> {
    ProfileGuided,
    Plain,
    Given(&'a str),
}

/// Builds the server with profile-guided optimization and packs it. `--plain` omits that
/// optimization, and `--binary` uses an existing binary. The word `tar` omits the Debian package.
/// The harness is built too, unless it is in the directory of the existing binary.
///
/// # Errors
/// If a step fails.
pub(crate) fn run(root: &Path, words: &[&str]) -> Result<(), String> {
    let (words, source) = match words {
        ["--binary", binary, rest @ ..] => (rest, Source::Given(binary)),
        ["--plain", rest @ ..] => (rest, Source::Plain),
        _ => (words, Source::ProfileGuided),
    };
    let with_deb = match words {
        [] => true,
        ["tar"] => false,
        _ => {
            return Err("usage: `package [--binary FILE | --plain] [tar]`".to_owned());
        }
    };
    let binary = match source {
        Source::Given(binary) => PathBuf::from(binary),
        Source::Plain => plain(root)?,
        Source::ProfileGuided => match Tools::find()? {
            Some(tools) => tools.build(root)?,
            None => {
                println!(
                    "without profile-guided optimization, which needs `rustup component add llvm-tools`"
                );
                plain(root)?
            }
        },
    };
    let beside = binary.with_file_name("starcite-bench");
    let is_given = matches!(source, Source::Given(_)) && beside.is_file();
    let harness = if is_given { beside } else { build_harness(root)? };
    let tree = root.join(TREE);
    stage(root, &binary, &harness, &tree)?;
    println!("{}", tar(&tree, &root.join("target/package"))?.display());
    if with_deb {
        deb(root)?;
    }
    Ok(())
}

fn plain(root: &Path) -> Result<PathBuf, String> {
    cargo_with(root, &["build", "--release", "--package", "starcite-cli"], &[])?;
    Ok(target(root).join("release/starcite"))
}

/// Builds `starcite-bench`, and returns its path.
///
/// # Errors
/// If the build fails.
pub(crate) fn build_harness(root: &Path) -> Result<PathBuf, String> {
    cargo_with(root, &["build", "--release", "--package", "starcite-bench"], &[])?;
    Ok(target(root).join("release/starcite-bench"))
}

/// Creates the tree of installed files in `tree`, which is emptied first.
///
/// # Errors
/// If a file cannot be created.
pub(crate) fn stage(root: &Path, binary: &Path, harness: &Path, tree: &Path) -> Result<(), String> {
    if tree.exists() {
        fs::remove_dir_all(tree).map_err(|error| format!("{}: {error}", tree.display()))?;
    }
    let installed = tree.join(BINARY);
    put(&installed, &read(binary)?, 0o755)?;
    call(Command::new("strip").arg("--strip-debug").arg(&installed))?;
    put(&tree.join(HARNESS), &read(harness)?, 0o755)?;
    call(Command::new("strip").arg(tree.join(HARNESS)))?;
    for (from, to, mode) in FILES {
        put(&tree.join(to), &read(&root.join(from))?, mode)?;
    }
    for file in manual_files(root)? {
        put(&tree.join(MANUAL).join(&file), &read(&root.join(&file))?, 0o644)?;
    }
    for (shell, to) in COMPLETIONS {
        let script = call(Command::new(&installed).args(["completions", shell]))?;
        put(&tree.join(to), &script, 0o644)?;
    }
    let pages = tree.join(MAN_PAGES);
    fs::create_dir_all(&pages).map_err(|error| format!("{}: {error}", pages.display()))?;
    call(Command::new(&installed).arg("manual").arg(&pages)).map(drop)
}

/// The manual's pages and pictures, relative to `root`. The examples stay out, because running them
/// leaves dependencies and data in their directories.
///
/// # Errors
/// If a directory cannot be read.
pub(crate) fn manual_files(root: &Path) -> Result<Vec<PathBuf>, String> {
    let (mut files, mut folders) = (vec![PathBuf::from("README.md")], vec![PathBuf::from("docs")]);
    while let Some(folder) = folders.pop() {
        let explain = |error: io::Error| format!("{}: {error}", folder.display());
        for entry in fs::read_dir(root.join(&folder)).map_err(explain)? {
            let path = folder.join(entry.map_err(explain)?.file_name());
            if matches!(path.extension().and_then(OsStr::to_str), Some("md" | "png" | "svg")) {
                files.push(path);
            } else if root.join(&path).is_dir() && !path.ends_with("docs/examples") {
                folders.push(path);
            }
        }
    }
    Ok(files)
}

/// Packs the tree into an archive with one top-level directory. Returns the file.
///
/// # Errors
/// If `tar` fails.
pub(crate) fn tar(tree: &Path, folder: &Path) -> Result<PathBuf, String> {
    let name = tar_name(ARCH);
    let file = folder.join(format!("{name}.tar.gz"));
    let mut command = Command::new("tar");
    command.args(["--sort=name", "--owner=0", "--group=0", "--numeric-owner", "--gzip"]);
    command.arg(format!("--transform=s,^[.],{name},")).arg("--directory").arg(tree);
    call(command.arg("--create").arg("--file").arg(&file).arg("."))?;
    Ok(file)
}

/// The name of the archive without its extension, and of its top-level directory.
pub(crate) fn tar_name(arch: &str) -> String {
    format!("starcite-{VERSION}-{arch}-linux")
}

fn deb(root: &Path) -> Result<(), String> {
    let found = Command::new("cargo").args(["deb", "--version"]).stderr(Stdio::null()).output();
    if !found.is_ok_and(|found| found.status.success()) {
        let fix = "install it with `cargo install cargo-deb`, or run `package tar`";
        return Err(format!("the Debian package needs cargo-deb: {fix}"));
    }
    let changelog = root.join("target/package/changelog");
    put(&changelog, changelog_text(root)?.as_bytes(), 0o644)?;
    let words = ["deb", "--quiet", "--package", "starcite-cli", "--no-build", "--no-strip"];
    cargo_with(root, &[&words[..], &["--output", "target/package/"]].concat(), &[])
}

/// The changelog that Debian requires, with one entry.
///
/// # Errors
/// If the source has no date.
pub(crate) fn changelog_text(root: &Path) -> Result<String, String> {
    let mut date = Command::new("date");
    let date = call(date.arg("--rfc-email").arg("--reference").arg(root.join("Cargo.toml")))?;
    let date = String::from_utf8_lossy(&date).trim().to_owned();
    Ok(format!(
        "starcite ({VERSION}-1) unstable; urgency=medium\n\n  * Version {VERSION}.\n\n -- {MAINTAINER}  {date}\n"
    ))
}

/// The file from which systemd reads the server's settings: every variable, with an explanation.
pub(crate) fn environment() -> String {
    let first = [AUTH_MODE, SECRET_KEY_BASE];
    let mut text = String::from(
        "# Settings of the Starcite server; `systemctl restart starcite` applies a change.\n\
         # Each line shows a default. Remove the # in front to set another value.\n\
         # Written by `cargo xtask docs` from the table of variables.\n\n\
         # What has to be set: the first always, the second where there is more than one node.\n",
    );
    first.iter().for_each(|variable| setting(&mut text, variable));
    text.push_str("\n# What may be set.\n");
    used()
        .filter(|variable| !first.contains(variable))
        .for_each(|variable| setting(&mut text, variable));
    text
}

fn setting(text: &mut String, variable: &Variable) {
    const WIDTH: usize = 100;
    let words = match variable.kind {
        Kind::Word(words) => format!(" One of: {}.", words.join(", ")),
        _ => String::new(),
    };
    let value = variable.default.strip_prefix('`').and_then(|rest| rest.strip_suffix('`'));
    let value = value.filter(|value| !value.contains('`'));
    let unset = match value {
        Some(_) => String::new(),
        None => format!(" When not set: {}.", variable.default),
    };
    let meaning = format!("{}{words}{unset}", variable.meaning).replace('`', "");
    let mut line = String::from("\n#");
    for word in meaning.split_whitespace() {
        if WIDTH < line.len() + word.len() {
            text.push_str(&line);
            line = String::from("\n#");
        }
        line.push(' ');
        line.push_str(word);
    }
    text.push_str(&format!("{line}\n#{}={}\n", variable.name, value.unwrap_or_default()));
}

pub(crate) fn read(path: &Path) -> Result<Vec<u8>, String> {
    fs::read(path).map_err(|error| format!("{}: {error}", path.display()))
}

pub(crate) fn put(path: &Path, content: &[u8], mode: u32) -> Result<(), String> {
    let write = || {
        fs::create_dir_all(path.parent().expect("a file lies in a folder"))?;
        fs::write(path, content)?;
        fs::set_permissions(path, Permissions::from_mode(mode))
    };
    write().map_err(|error| format!("{}: {error}", path.display()))
}

/// Runs a program and returns its output.
pub(crate) fn call(command: &mut Command) -> Result<Vec<u8>, String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = command.output().map_err(|error| format!("{name} cannot be run: {error}"))?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    Err(format!("{name}: {}", String::from_utf8_lossy(&output.stderr).trim()))
}
