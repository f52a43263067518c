//! Installs programs for tests once, with the ordinary clients of the package managers.

use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::gate::{directory, lock, needs};

/// Installs a PyPI package in the build directory, unless it is there; returns its directory.
///
/// # Panics
/// If the installation fails.
pub fn python_package(name: &str, version: &str) -> PathBuf {
    install(&format!("{name}-{version}"), |place| {
        run(pip(place).arg(format!("{name}=={version}")));
    })
}

/// Installs npm packages in the build directory, each given as `NAME@VERSION`; returns the
/// directory of their modules.
///
/// # Panics
/// If the installation fails.
pub fn node_packages(packages: &[&str]) -> PathBuf {
    let place = install(&packages.join("+").replace('/', "-"), |place| {
        fs::create_dir_all(place).expect("the build's directory can be written");
        let mut npm = Command::new("npm");
        npm.args([
            "install",
            "--silent",
            "--no-audit",
            "--no-fund",
            "--ignore-scripts",
            "--prefix",
        ]);
        run(npm.arg(place).args(packages));
    });
    place.join("node_modules")
}

/// Installs what the lock file of an npm project names; returns the directory of the modules.
///
/// # Panics
/// If the installation fails.
pub fn node_project(project: &Path) -> PathBuf {
    let files = ["package.json", "package-lock.json"].map(|name| project.join(name));
    let place = install(&named_by("node", &files[1]), |place| {
        fs::create_dir_all(place).expect("the build's directory can be written");
        for file in &files {
            let copy = place.join(file.file_name().expect("it has a name"));
            fs::copy(file, copy).expect("a project has both files");
        }
        let mut npm = Command::new("npm");
        npm.args(["ci", "--silent", "--no-audit", "--no-fund", "--ignore-scripts"]);
        // With `--prefix`, npm refuses the lock file if the path has a symbolic link.
        run(npm.current_dir(place));
    });
    place.join("node_modules")
}

/// Installs the Python packages that a file lists; returns the directory for `PYTHONPATH`.
///
/// # Panics
/// If the installation fails.
pub fn python_requirements(file: &Path) -> PathBuf {
    install(&named_by("python", file), |place| {
        run(pip(place).arg("--requirement").arg(file));
    })
}

/// The command that installs Python packages in a directory. Python compiles the few modules that
/// tests import when they do, which takes a fraction of the time for all modules.
fn pip(place: &Path) -> Command {
    let mut pip = Command::new("python3");
    pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-compile"]);
    pip.arg("--target").arg(place);
    pip
}

/// A name for what a file asks for: another content has another name.
fn named_by(kind: &str, file: &Path) -> String {
    let mut hasher = DefaultHasher::new();
    fs::read(file).expect("the file can be read").hash(&mut hasher);
    format!("{kind}-{:016x}", hasher.finish())
}

/// Runs `apt-get update` and `apt-get` with these arguments, unless `is_there` holds. Tests in
/// several processes may need packages at the same time. `apt-get` would fail in all but one of
/// them, so a lock makes them wait. This changes the machine, so it needs the permission of
/// `cargo xtask full --install`, which sets `TEST_INSTALL`.
///
/// # Errors
/// The missing permission, or the output of the failed command.
pub fn apt(
    directory: &Path,
    words: &[&str],
    is_there: impl FnOnce() -> bool,
) -> Result<(), String> {
    let package = words.last().expect("the last word names a package");
    needs(package);
    let _one_at_a_time = lock("apt");
    if is_there() {
        return Ok(());
    }
    if std::env::var_os("TEST_INSTALL").is_none() {
        return Err(format!("{package} is missing: install it, or run cargo xtask full --install"));
    }
    for words in [&["update"][..], words] {
        let mut command = Command::new("apt-get");
        command.args(["-qq", "-o", "DPkg::Lock::Timeout=300"]).args(words);
        command.current_dir(directory).env("DEBIAN_FRONTEND", "noninteractive");
        let output = command.output().map_err(|error| format!("apt-get: {error}"))?;
        if !output.status.success() {
            let said = String::from_utf8_lossy(&output.stderr);
            return Err(format!("apt-get {}: {said}", words.join(" ")));
        }
    }
    Ok(())
}

/// Installs a package of conda-forge in the build directory, unless it is there. Returns the
/// directory that holds its `bin`.
///
/// # Panics
/// If the installation fails, or lacks the permission of `cargo xtask full --install`.
pub fn conda_package(name: &str, version: &str) -> PathBuf {
    needs(name);
    install(&format!("{name}-{version}"), |place| {
        let is_permitted = std::env::var_os("TEST_INSTALL").is_some();
        assert!(is_permitted, "{name} is missing: install it, or run cargo xtask full --install");
        let mut micromamba = Command::new("micromamba");
        micromamba.args(["create", "--quiet", "--yes", "--override-channels"]);
        micromamba.args(["--channel", "conda-forge", "--prefix"]).arg(place);
        run(micromamba.arg(format!("{name}={version}")));
    })
}

/// Unpacks a Debian package and the libraries that the machine lacks in the build directory.
/// Returns the root of their files. An installation would start the package's service.
///
/// # Panics
/// If the download fails, or lacks the permission of `cargo xtask full --install`.
pub(crate) fn debian_package(name: &str) -> PathBuf {
    needs(name);
    install(&format!("debian-{name}"), |place| {
        let downloads = place.join("downloads");
        fs::create_dir_all(downloads.join("partial")).expect("the build directory is writable");
        let cache = format!("Dir::Cache::archives={}", downloads.display());
        let words = ["install", "-y", "--download-only", "--reinstall", "--no-install-recommends"];
        let words = [&words[..], &["-o", &cache, name]].concat();
        apt(place, &words, || false).unwrap_or_else(|why| panic!("{why}"));
        let unpack = r#"for file in downloads/*.deb; do dpkg --extract "$file" .; done"#;
        run(Command::new("sh").args(["-ec", unpack]).current_dir(place));
    })
}

/// Installs a package in a separate directory, unless it is there.
pub(crate) fn install(name: &str, bring: impl FnOnce(&Path)) -> PathBuf {
    needs("packages of npm or PyPI");
    let _one_at_a_time = lock(name);
    let all = directory();
    let place = all.join(name);
    if place.is_dir() {
        return place;
    }
    let unfinished = all.join(format!("{name}.unfinished"));
    // The rest of an interrupted installation.
    let _ = fs::remove_dir_all(&unfinished);
    bring(&unfinished);
    fs::rename(&unfinished, &place).expect("a directory can be renamed");
    place
}

/// Runs a command until it ends.
///
/// # Panics
/// If it fails, with its output.
pub(crate) fn run(command: &mut Command) {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let said = [&output.stdout[..], &output.stderr[..]].concat();
    let said = String::from_utf8_lossy(&said);
    assert!(output.status.success(), "{command:?}: {}\n{said}", output.status);
}
