//! Code rules that neither the compiler nor clippy checks. A finding names file, line and rule.

mod cited_tests;
mod harness;
mod json_values;
pub(crate) mod length;
mod links;
mod markdown;
mod order;
mod width;

use std::fmt;

use model::error::Code;
use model::metric::Metric;

use crate::manifest::Manifest;
use crate::source::Source;
use crate::tree::File;

/// The largest size of a file, in bytes.
const BYTES_MAX: usize = 512 * 1024;
/// All files and folders allowed at the top, apart from hidden ones.
const TOP: [&str; 11] = [
    "Cargo.toml",
    "Cargo.lock",
    "LICENSE",
    "README.md",
    "archive",
    "bench",
    "docs",
    "engine",
    "net",
    "raft",
    "tools",
];
/// Where `unsafe` may be written.
const UNSAFE_ALLOWED: &str = "engine/runtime/src/";
/// The module of the background jobs.
const JOBS: &str = "engine/shard/src/shard/jobs";
/// The crates without IO.
const PURE: [&str; 3] = ["raft", "model", "shard"];
/// Who may know whom, always downward. A new edge is a change of the design.
const EDGES: &[(&str, &[&str])] = &[
    ("archive", &["objects", "tls", "model", "services"]),
    ("tls", &["model"]),
    ("objects", &["model"]),
    ("hyper-rustls", &[]),
    ("raft", &["histories"]),
    ("model", &[]),
    ("shard", &["raft", "model", "histories"]),
    ("runtime", &["model", "services"]),
    ("node", &["runtime", "shard", "model", "services"]),
    ("peer", &["tls", "node", "runtime", "shard", "raft", "model", "histories", "services"]),
    ("http", &["tls", "node", "runtime", "model"]),
    ("sessions", &["http", "tls", "node", "runtime", "model", "services"]),
    (
        "net",
        &[
            "sessions",
            "http",
            "peer",
            "tls",
            "node",
            "runtime",
            "shard",
            "model",
            "histories",
            "services",
        ],
    ),
    ("server", &["archive", "net", "tls", "node", "runtime", "shard", "model"]),
    ("histories", &[]),
    ("services", &[]),
    ("features", &[]),
    ("pure-features", &[]),
    (
        "cli",
        &[
            "server",
            "tls",
            "archive",
            "net",
            "node",
            "runtime",
            "shard",
            "model",
            "histories",
            "services",
        ],
    ),
    ("bench", &["archive", "net", "tls", "runtime", "shard", "model", "histories", "services"]),
    ("sim", &["objects", "shard", "raft", "model", "histories"]),
    ("xtask", &["model", "services"]),
];
/// Markers of unfinished work, each written in two parts, so that this file passes its own rule.
const UNFINISHED: [&str; 2] = [concat!("TO", "DO"), concat!("FIX", "ME")];
const UNFINISHED_CODE: [&str; 2] = ["todo!", "unimplemented!"];
/// Paths of a particular machine.
const MACHINE_PATHS: [&str; 3] =
    [concat!("/wo", "rk/"), concat!("/tm", "p/"), concat!("/ho", "me/")];
const ENVIRONMENT_PREFIX: &str = concat!("STAR", "CITE_");

/// A violation of a rule.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Finding {
    pub(crate) path: String,
    /// The line, from 1; 0 for the whole file.
    pub(crate) line: usize,
    /// The rule, and how to follow it.
    pub(crate) rule: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 => write!(f, "{}: {}", self.path, self.rule),
            line => write!(f, "{}:{line}: {}", self.path, self.rule),
        }
    }
}

pub(crate) fn check(files: &[File]) -> Vec<Finding> {
    let mut findings = Findings(Vec::new());
    for file in files {
        any_file(file, &mut findings);
        if file.path.ends_with(".rs") {
            rust_file(file, &mut findings);
        } else if file.path.ends_with(".md") {
            width::check_page(file, &mut findings);
        }
    }
    order::check_sizes(files, &mut findings);
    length::check(files, &mut findings);
    links::check(files, &mut findings);
    cited_tests::check(files, &mut findings);
    harness::check(files, &mut findings);
    edges(files, &mut findings);
    findings.0
}

/// Compares generated documents with their expected text.
pub(crate) fn documents(files: &[File], texts: &[(&str, String)]) -> Vec<Finding> {
    let stale = texts.iter().filter(|(path, text)| {
        let found = files.iter().find(|file| file.path == *path);
        found.is_none_or(|file| file.text != *text)
    });
    let rule = "is out of date; run `cargo xtask docs`";
    stale
        .map(|(path, _)| Finding { path: (*path).to_owned(), line: 0, rule: rule.to_owned() })
        .collect()
}

struct Findings(Vec<Finding>);

impl Findings {
    fn add(&mut self, file: &File, line: usize, rule: impl Into<String>) {
        self.0.push(Finding { path: file.path.clone(), line, rule: rule.into() });
    }
}

fn any_file(file: &File, findings: &mut Findings) {
    if BYTES_MAX < file.bytes {
        findings.add(file, 0, format!("{} bytes; the limit is {BYTES_MAX}", file.bytes));
    }
    let top = file.path.split('/').next().expect("a split has a first part");
    if !top.starts_with('.') && !TOP.contains(&top) {
        findings.add(file, 0, format!("`{top}` is not allowed at the top of the tree"));
    }
    if file.path == "Cargo.lock" {
        return;
    }
    for (number, line) in numbered(&file.text) {
        for word in UNFINISHED.iter().filter(|word| line.contains(**word)) {
            findings.add(
                file,
                number,
                format!("{word}: finish it, or document it as a known limit"),
            );
        }
        for path in MACHINE_PATHS.iter().filter(|path| line.contains(**path)) {
            findings.add(file, number, format!("`{path}` is a path of a particular machine"));
        }
    }
}

fn rust_file(file: &File, findings: &mut Findings) {
    for (number, line) in numbered(&file.text) {
        if let Some(character) = line.chars().find(|character| !character.is_ascii()) {
            findings.add(file, number, format!("`{}` is not ASCII", character.escape_unicode()));
        }
    }
    let source = Source::parse(&file.text);
    code(file, &source, findings);
    if !is_test(&file.path) {
        literals(file, &source, findings);
    }
    forbids_unsafe(file, &source, findings);
    json_values::check(file, &source, findings);
    order::check_imports(file, &source, findings);
    width::check_comments(file, &source, findings);
}

fn code(file: &File, source: &Source, findings: &mut Findings) {
    let is_job = file.path.starts_with(JOBS) && !is_test(&file.path);
    let unsafe_allowed = file.path.starts_with(UNSAFE_ALLOWED);
    for (place, line) in source.code.iter().enumerate() {
        for word in UNFINISHED_CODE.iter().filter(|word| line.contains(**word)) {
            findings.add(file, place + 1, format!("`{word}` must not be committed"));
        }
        if line.contains("#[ignore]") {
            findings.add(file, place + 1, "an ignored test needs a reason".to_owned());
        }
        if is_job && words(line).any(|word| word == "Shard") {
            findings.add(file, place + 1, "a job must not name `Shard`: add to its `Parts`");
        }
        if is_job && line.contains("sessions.get_mut") {
            findings.add(file, place + 1, "a job must change a session through `Machine`");
        }
        if !unsafe_allowed && words(line).any(|word| word == "unsafe") {
            let rule = format!("unsafe code is written in {UNSAFE_ALLOWED} only");
            findings.add(file, place + 1, rule);
        }
    }
}

/// Names that others depend on are written in one file each.
fn literals(file: &File, source: &Source, findings: &mut Findings) {
    for (line, literal) in &source.strings {
        let home = if Code::ALL.iter().any(|code| code.name() == literal) {
            ("an error code", "engine/model/src/error.rs")
        } else if Metric::ALL.iter().any(|metric| metric.name() == literal) {
            ("a metric", "engine/model/src/metric.rs")
        } else if literal.starts_with(ENVIRONMENT_PREFIX) {
            ("an environment variable", "engine/model/src/config")
        } else {
            continue;
        };
        if !file.path.starts_with(home.1) {
            let rule = format!("\"{literal}\" names {}, which only {} may contain", home.0, home.1);
            findings.add(file, *line, rule);
        }
    }
}

fn forbids_unsafe(file: &File, source: &Source, findings: &mut Findings) {
    let root = file.path.ends_with("/src/lib.rs") || file.path.ends_with("/src/main.rs");
    let exempt = file.path.starts_with(UNSAFE_ALLOWED);
    let forbidden = source.code.iter().any(|line| line.contains("#![forbid(unsafe_code)]"));
    if root && !exempt && !forbidden {
        findings.add(file, 0, "the crate's root lacks #![forbid(unsafe_code)]");
    }
}

fn edges(files: &[File], findings: &mut Findings) {
    let members: Vec<(&File, Manifest)> = files
        .iter()
        .filter(|file| file.path.ends_with("/Cargo.toml"))
        .map(|file| (file, Manifest::parse(&file.text)))
        .collect();
    for (file, manifest) in &members {
        // These have no code, and Cargo permits no exception beside the workspace's lints.
        let is_empty = ["features", "pure-features"].contains(&manifest.name.as_str());
        if !manifest.workspace_lints && !is_empty {
            findings.add(file, 0, "lacks `[lints] workspace = true`");
        }
        let Some((_, allowed)) = EDGES.iter().find(|(name, _)| *name == manifest.name) else {
            findings.add(file, 0, format!("crate `{}` is missing in tidy's EDGES", manifest.name));
            continue;
        };
        for dependency in &manifest.dependencies {
            let ours = members.iter().any(|(_, other)| other.name == *dependency);
            let is_pure = PURE.contains(&manifest.name.as_str());
            let has_no_code =
                dependency == "pure-features" || (dependency == "features" && !is_pure);
            if ours && !has_no_code && !allowed.contains(&dependency.as_str()) {
                let rule = format!("`{}` must not depend on `{dependency}`", manifest.name);
                findings.add(file, 0, rule);
            }
        }
    }
}

fn numbered(text: &str) -> impl Iterator<Item = (usize, &str)> {
    text.lines().enumerate().map(|(place, line)| (place + 1, line))
}

fn words(line: &str) -> impl Iterator<Item = &str> {
    line.split(|character: char| !character.is_alphanumeric() && character != '_')
}

fn is_test(path: &str) -> bool {
    path.ends_with("/tests.rs") || path.contains("/tests/")
}
