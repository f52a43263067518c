//! The steps of `.github/workflows/release.yaml`. They start from the tarball and the Debian
//! package that [`package`](crate::package) has built, so all files hold the same server.

pub(crate) mod verify;

use std::env::consts::ARCH;
use std::path::{Path, PathBuf};
use std::process::{self, Command};
use std::{env, fs};

use crate::cargo;
use crate::package::{BINARY, VERSION, put, read, tar_name};

const USAGE: &str = "usage: `release build clients|chart|image|checksums...`, \
    `release verify glibc|tar|deb|clients|image|chart...` or `release publish`";
/// The machines of a release, as Rust names them, and as Debian and Docker do.
const MACHINES: [(&str, &str); 2] = [("x86_64", "amd64"), ("aarch64", "arm64")];
const CHECKSUMS: &str = "SHA256SUMS";

/// Runs the named steps in order.
///
/// # Errors
/// If a step fails, or if a workflow runs for the tag of another version.
pub(crate) fn run(root: &Path, words: &[&str]) -> Result<(), String> {
    check_tag(&env::var("GITHUB_REF").unwrap_or_default())?;
    let (verb, parts) = match words {
        ["publish"] => return Release::new(root, "publish")?.publish(),
        [verb, parts @ ..] if !parts.is_empty() => (*verb, parts),
        _ => return Err(USAGE.to_owned()),
    };

    for part in parts {
        let step = match (verb, *part) {
            ("build", "clients") => Release::build_clients,
            ("build", "chart") => Release::build_chart,
            ("build", "image") => Release::build_image,
            ("build", "checksums") => Release::build_checksums,
            ("verify", "glibc") => verify::glibc,
            ("verify", "tar") => verify::tar,
            ("verify", "deb") => verify::deb,
            ("verify", "clients") => verify::clients,
            ("verify", "image") => verify::image,
            ("verify", "chart") => verify::chart,
            _ => return Err(USAGE.to_owned()),
        };
        step(&Release::new(root, part)?).map_err(|error| format!("{verb} {part}: {error}"))?;
        println!("{verb} {part}: ok");
    }
    Ok(())
}

/// # Errors
/// If the git reference is a tag, but not this version's.
pub(crate) fn check_tag(reference: &str) -> Result<(), String> {
    match reference.strip_prefix("refs/tags/") {
        Some(tag) if tag != format!("v{VERSION}") => {
            Err(format!("the tag is {tag}, but the version in Cargo.toml needs v{VERSION}"))
        }
        _ => Ok(()),
    }
}

/// The directories of one step.
struct Release {
    root: PathBuf,
    /// The directory of the release's files.
    files: PathBuf,
    /// A new directory outside the checkout, which is deleted after the step.
    scratch: PathBuf,
}

impl Release {
    fn new(root: &Path, step: &str) -> Result<Release, String> {
        let files = root.join("target/package");
        let scratch = env::temp_dir().join(format!("starcite-{step}-{}", process::id()));
        fs::create_dir_all(&files).map_err(|error| format!("{}: {error}", files.display()))?;
        fs::create_dir(&scratch).map_err(|error| format!("{}: {error}", scratch.display()))?;
        Ok(Release { root: root.to_owned(), files, scratch })
    }

    fn build_clients(&self) -> Result<(), String> {
        let clients = self.root.join("tools/clients");
        let mut npm = self.command("npm pack --loglevel=warn --pack-destination");
        cargo::run(npm.arg(&self.files).arg(clients.join("typescript")))?;
        let mut pip = self.command("python3 -m pip wheel --quiet --no-deps --wheel-dir");
        cargo::run(pip.arg(&self.files).arg(clients.join("python")))
    }

    /// Packs the chart with the release's image as its default.
    fn build_chart(&self) -> Result<(), String> {
        let source = self.root.join("tools/package/helm/starcite");
        cargo::run(self.command("cp --recursive").arg(source).arg("."))?;
        let path = self.scratch.join("starcite/values.yaml");
        let values = with_image(&String::from_utf8_lossy(&read(&path)?), &image_name()?)?;
        put(&path, values.as_bytes(), 0o644)?;

        cargo::run(&mut self.command("helm package starcite"))?;
        // Helm and npm give their files the same name.
        let packed = read(&self.scratch.join(format!("starcite-{VERSION}.tgz")))?;
        put(&self.files.join(chart_file()), &packed, 0o644)
    }

    /// Builds the Dockerfile with the tarball's server in place of the stage that compiles one.
    fn build_image(&self) -> Result<(), String> {
        let stage = self.scratch.join("stage");
        put(&stage.join("starcite"), &read(&self.unpack()?.join(BINARY))?, 0o755)?;
        put(&stage.join("source/LICENSE"), &read(&self.root.join("LICENSE"))?, 0o644)?;

        let image = image_tag()?;
        let mut build = self.command("docker buildx build --load --provenance=false");
        build.args(["--build-context", "build=stage", "--tag", &image, "--label"]);
        // GitHub links the image to the repository that this label names.
        build.arg(format!("org.opencontainers.image.source={}", repository_url()?));
        build.arg("--file").arg(self.root.join("tools/package/Dockerfile"));
        cargo::run(build.arg(&self.root))?;

        let file = self.files.join(image_file(machine()?));
        let plain = file.with_extension("");
        cargo::run(self.command("docker save --output").arg(&plain).arg(&image))?;
        cargo::run(self.command("gzip --force").arg(&plain))
    }

    /// Lists the files that exist, since one machine builds only its own.
    fn build_checksums(&self) -> Result<(), String> {
        let names: Vec<String> =
            all_files().into_iter().filter(|name| self.files.join(name).is_file()).collect();
        if names.is_empty() {
            return Err(format!("{} has no file of version {VERSION}", self.files.display()));
        }
        let sums = cargo::output(self.command("sha256sum").args(names).current_dir(&self.files))?;
        print!("{sums}");
        put(&self.files.join(CHECKSUMS), sums.as_bytes(), 0o644)
    }

    /// Pushes one image for both machines, and creates the release with all files.
    fn publish(&self) -> Result<(), String> {
        let names = all_files().into_iter().chain([CHECKSUMS.to_owned()]);
        let files: Vec<PathBuf> = names.map(|name| self.file(&name)).collect::<Result<_, _>>()?;

        let image = image_tag()?;
        let mut combine = self.command("docker buildx imagetools create --tag");
        combine.arg(&image);
        for (_, machine) in MACHINES {
            let own = format!("{image}-{machine}");
            self.load_image(machine)?;
            cargo::run(self.command("docker tag").args([&image, &own]))?;
            cargo::run(self.command("docker push").arg(&own))?;
            combine.arg(own);
        }
        cargo::run(&mut combine)?;

        let (tag, url) = (format!("v{VERSION}"), repository_url()?);
        let changelog = format!("{url}/blob/{tag}/docs/CHANGELOG.md");
        let notes = format!("Read the [changelog]({changelog}). The image is `{image}`.");
        let mut create = self.command("gh release create --verify-tag");
        create.args(["--repo", &url, "--title", VERSION, "--notes", &notes, &tag]);
        cargo::run(create.args(files))
    }

    /// A command that runs in the scratch directory. `line` is split at spaces.
    fn command(&self, line: &str) -> Command {
        let mut words = line.split(' ');
        let mut command = Command::new(words.next().expect("a split has a first part"));
        command.args(words).current_dir(&self.scratch);
        command
    }

    /// The path of a file that an earlier step has built.
    fn file(&self, name: &str) -> Result<PathBuf, String> {
        let path = self.files.join(name);
        if !path.is_file() {
            let fix = "build it with `cargo xtask package` or `cargo xtask release build`";
            return Err(format!("{} is missing: {fix}", path.display()));
        }
        Ok(path)
    }

    /// Unpacks this machine's tarball, and returns its top directory.
    fn unpack(&self) -> Result<PathBuf, String> {
        cargo::run(self.command("tar --extract --file").arg(self.file(&tar_file(ARCH))?))?;
        Ok(self.scratch.join(tar_name(ARCH)))
    }

    fn load_image(&self, machine: &str) -> Result<(), String> {
        cargo::run(self.command("docker load --input").arg(self.file(&image_file(machine))?))
    }
}

impl Drop for Release {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.scratch) {
            eprintln!("xtask: {} is left behind: {error}", self.scratch.display());
        }
    }
}

/// The chart's values with a default for the image.
///
/// # Errors
/// If the values have no empty `repository`.
pub(crate) fn with_image(values: &str, image: &str) -> Result<String, String> {
    let (before, after) =
        values.split_once("repository: \"\"").ok_or("values.yaml has no empty `repository`")?;
    Ok(format!("{before}repository: {image}{after}"))
}

fn all_files() -> Vec<String> {
    let mut files = vec![chart_file(), npm_file(), wheel_file()];
    for (arch, machine) in MACHINES {
        files.extend([tar_file(arch), deb_file(machine), image_file(machine)]);
    }
    files
}

fn tar_file(arch: &str) -> String {
    format!("{}.tar.gz", tar_name(arch))
}

fn deb_file(machine: &str) -> String {
    format!("starcite_{VERSION}-1_{machine}.deb")
}

fn image_file(machine: &str) -> String {
    format!("starcite-image-{VERSION}-{machine}.tar.gz")
}

fn chart_file() -> String {
    format!("starcite-chart-{VERSION}.tgz")
}

fn npm_file() -> String {
    format!("starcite-{VERSION}.tgz")
}

fn wheel_file() -> String {
    format!("starcite-{VERSION}-py3-none-any.whl")
}

/// This machine, as Debian and Docker name it.
fn machine() -> Result<&'static str, String> {
    let found = MACHINES.iter().find(|(arch, _)| *arch == ARCH);
    found.map(|(_, machine)| *machine).ok_or_else(|| format!("a release has no files for {ARCH}"))
}

fn repository() -> Result<String, String> {
    env::var("GITHUB_REPOSITORY").map_err(|_| "set GITHUB_REPOSITORY to OWNER/NAME".to_owned())
}

fn repository_url() -> Result<String, String> {
    Ok(format!("https://github.com/{}", repository()?))
}

/// A registry accepts only lowercase names.
fn image_name() -> Result<String, String> {
    Ok(format!("ghcr.io/{}", repository()?.to_lowercase()))
}

fn image_tag() -> Result<String, String> {
    Ok(format!("{}:{VERSION}", image_name()?))
}
