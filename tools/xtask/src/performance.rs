//! Measures this machine, and rewrites the figures of the performance page.
//!
//! The [`sections`] name the benchmarks and their figures. The [`results`] are what the benchmarks
//! print, and become a [`table`]. The page's prose stays as it is.

#[path = "../../../bench/src/report/plot.rs"]
#[expect(dead_code, reason = "the benchmarks draw the other kinds of plots")]
mod plot;
pub(crate) mod results;
pub(crate) mod sections;
pub(crate) mod table;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use self::plot::{Point, Series};
use self::results::Results;
use self::sections::{LATENCY, SECTIONS, Section};
use crate::cargo::{self, cargo_with, target};
use crate::profile_guided::Tools;

pub(crate) const PAGE: &str = "docs/reference/performance.md";
pub(crate) const MACHINE: &str = "machine";
const PROFILE: &str = "profile";
const END: &str = "<!-- end -->";
const PEERS: [&str; 4] = ["valkey-server", "redis-server", "nats-server", "postgres"];

/// Measures the named sections, or all that have a table. The page is saved after each.
///
/// # Errors
/// If a name is unknown, a peer is missing, or a benchmark fails or doubts its figures.
pub(crate) fn run(root: &Path, names: &[&str]) -> Result<(), String> {
    let known: Vec<&str> = SECTIONS.iter().map(|it| it.name).chain([PROFILE]).collect();
    if let Some(name) = names.iter().find(|name| !known.contains(name)) {
        return Err(format!("the page has no section `{name}`, only {}", known.join(", ")));
    }
    let machine = machine()?;
    cargo_with(root, &["build", "--release", "-p", "starcite-cli", "-p", "starcite-bench"], &[])?;
    let mut bench = Bench::new(root)?;

    for section in SECTIONS.iter().filter(|it| names.is_empty() || names.contains(&it.name)) {
        bench.measure(section)?;
        rewrite(root, MACHINE, &machine)?;
        rewrite(root, section.name, &table::draw(section, &bench.results)?)?;
        if section.name == LATENCY.name {
            write(&root.join("docs/reference/appends.svg"), &latency_chart(&bench.results)?)?;
        }
    }
    if names.contains(&PROFILE) {
        println!("{}", gain_of_profile(root, &bench)?);
    }
    println!("Check that the prose of {PAGE} and of README.md agrees with the new figures.");
    Ok(())
}

struct Bench<'a> {
    root: &'a Path,
    /// It has the servers' data, and each benchmark's JSON with the figures of all rounds.
    folder: PathBuf,
    /// By command. Several sections can share one.
    results: BTreeMap<String, Results>,
}

impl Bench<'_> {
    fn new(root: &Path) -> Result<Bench<'_>, String> {
        let folder = target(root).join("performance");
        fs::create_dir_all(&folder).map_err(|error| format!("{}: {error}", folder.display()))?;
        Ok(Bench { root, folder, results: BTreeMap::new() })
    }

    fn measure(&mut self, section: &Section) -> Result<(), String> {
        for command in section.rows().map(|row| row.command) {
            if !self.results.contains_key(&command) {
                let results = self.run(&command, &[])?;
                self.results.insert(command, results);
            }
        }
        Ok(())
    }

    fn run(&self, command: &str, paths: &[(&str, &Path)]) -> Result<Results, String> {
        println!("starcite-bench {command}");
        let mut bench = Command::new(target(self.root).join("release/starcite-bench"));
        bench.current_dir(self.root).args(command.split(' ')).arg("--json");
        for (flag, path) in [("--dir", self.folder.as_path())].iter().chain(paths) {
            bench.arg(flag).arg(path);
        }
        // A machine's count of CPUs must not change the comparisons with peers of one thread.
        let json = cargo::output(bench.env(model::config::CORES.name, "1"))?;
        let name = command.replace(|it: char| !it.is_ascii_alphanumeric(), "-");
        write(&self.folder.join(name + ".json"), &json)?;
        Results::parse(&json).map_err(|why| format!("`starcite-bench {command}`: {why}"))
    }
}

/// The version, the machine and the peers.
fn machine() -> Result<String, String> {
    let read = |path| fs::read_to_string(path).map_err(|error| format!("{path}: {error}"));
    let cpus = read("/proc/cpuinfo")?;
    let cpu = cpus.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    let count = thread::available_parallelism().map_err(|error| error.to_string())?;
    let kernel = read("/proc/sys/kernel/osrelease")?;
    let kernel = kernel.split(['-', '\n']).next().unwrap_or_default();

    let version = |program: &str| {
        let printed = cargo::output(Command::new(program).arg("--version"))?;
        let words = printed.split([' ', '\n']).map(|it| it.trim_start_matches(['v', '=']));
        let mut numbers = words.filter(|it| it.starts_with(|first: char| first.is_ascii_digit()));
        let name = program.trim_end_matches("-server");
        Ok(format!("`{name}` {}", numbers.next().ok_or(format!("{program} has no version"))?))
    };
    let peers = PEERS.into_iter().map(version).collect::<Result<Vec<_>, String>>()?;
    Ok(format!(
        "* Starcite {}, from `cargo build --release`\n* {count} CPUs of an {}, with Linux {kernel}\n\
         * {}",
        env!("CARGO_PKG_VERSION"),
        cpu.map_or("unknown model", |it| it.1),
        peers.join(", ")
    ))
}

fn latency_chart(results: &BTreeMap<String, Results>) -> Result<String, String> {
    let series = [("one node", 0, ""), ("three nodes", 1, ""), ("the disk", 0, "device ")];
    let mut all = Vec::new();
    for (color, (name, load, prefix)) in series.into_iter().enumerate() {
        let load = &LATENCY.loads[load];
        let mut points = Vec::new();
        for (rate, row) in load.values.iter().zip(load.rows()) {
            let case = results[&row.command].case("")?;
            let median = |name| case.median(&format!("{prefix}{name}"));
            points.push(Point {
                load: *rate,
                p50_micros: median("p50")?,
                p99_micros: median("p99")?,
                is_limited: false,
            });
        }
        all.push(Series { name: name.to_owned(), color, points });
    }
    Ok(plot::against_load(plot::APPENDS, &all, plot::NARROW))
}

/// Builds the packages' server, and measures it in turns with the plain one.
fn gain_of_profile(root: &Path, bench: &Bench<'_>) -> Result<String, String> {
    let tools = Tools::find()?.ok_or("llvm-profdata is missing: set LLVM_PROFDATA")?;
    let (packaged, plain) = (tools.build(root)?, target(root).join("release/starcite"));
    let paths = [("--server", packaged.as_path()), ("--versus", plain.as_path())];
    let ratio = |command, case, figure| {
        let results = bench.run(command, &paths)?;
        results.case(case)?.figure(figure).map(table::ratio).ok_or(format!("no figure `{figure}`"))
    };
    let append = "append --production 1 --closed --seconds 3 --warmup 0.5";
    let answers = "answers --answers 300 --seconds 3 --warmup 0.5";
    Ok(format!(
        "With its profile, a package's server takes {} times the CPU time for an append,\n\
         and {} times for a token.",
        ratio(append, "", "server cpu/append / versus")?,
        ratio(answers, "300 answers, Starcite", "server cpu/token / versus starcite")?
    ))
}

fn rewrite(root: &Path, name: &str, text: &str) -> Result<(), String> {
    let path = root.join(PAGE);
    let page = fs::read_to_string(&path).map_err(|error| format!("{PAGE}: {error}"))?;
    let (before, _, after) = split(&page, name)?;
    write(&path, &format!("{before}\n{text}\n{after}"))
}

/// The page before a measured part, that part, and the rest. The markers lie outside of it.
///
/// # Errors
/// If a marker is missing.
pub(crate) fn split<'a>(page: &'a str, name: &str) -> Result<(&'a str, &'a str, &'a str), String> {
    let marker = format!("<!-- Written by `cargo xtask performance`: {name} -->");
    let start = page.find(&marker).ok_or(format!("{PAGE} lacks `{marker}`"))? + marker.len();
    let length = page[start..].find(END).ok_or(format!("{PAGE} lacks `{END}` after `{marker}`"))?;
    Ok((&page[..start], &page[start..start + length], &page[start + length..]))
}

fn write(path: &Path, text: &str) -> Result<(), String> {
    fs::write(path, text).map_err(|error| format!("{}: {error}", path.display()))
}
