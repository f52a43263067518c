//! The order of the folders of a crate, and their size. A folder imports only from lower ones, so
//! no circle of imports can span two folders.

use std::collections::BTreeMap;

use crate::source::Source;
use crate::tidy::{Finding, Findings, is_test};
use crate::tree::File;

/// The layers of a crate, lowest first. A layer lists top-level modules, which must not import each
/// other. The crate's root is above all layers.
type Layers = &'static [&'static [&'static str]];

/// The crates that have an order, by the folder of their root.
const ORDERS: &[(&str, Layers)] = &[
    (
        "tools/cli/tests/",
        &[&["harness"], &["api", "cluster", "ecosystem", "program", "storage"], &["it", "slow"]],
    ),
    (
        "tools/cli/src/",
        &[
            &["base"],
            &["settings"],
            &["client"],
            &["operate"],
            &["data"],
            &["launch", "completions", "help"],
        ],
    ),
    (
        "engine/shard/src/",
        &[
            &["base"],
            &["cluster"],
            &["effect"],
            &["wal"],
            &["tables"],
            &["state"],
            &["files"],
            &["readers"],
            &["shard"],
            &["start"],
        ],
    ),
    (
        "tools/sim/src/",
        &[
            &["base"],
            &["machines"],
            &["checkers", "faults"],
            &["options"],
            &["clients"],
            &["world"],
            &["scene", "enumerate"],
            &["runner"],
            &["sabotage"],
        ],
    ),
    (
        "archive/objects/src/",
        &[
            &["error", "locked"],
            &["formats"],
            &["bucket", "store"],
            &["identity"],
            &["packed", "v1"],
            &["erasure", "objects", "ownership"],
            &["archiver"],
        ],
    ),
    (
        "archive/src/",
        &[
            &["blocking", "error"],
            &["calls", "retry", "tls"],
            &["clock", "directory", "postgres", "s3"],
            &["any_store"],
            &["browse"],
            &["archiver"],
        ],
    ),
    (
        "net/http/src/",
        &[
            &["chunks", "headers", "inbox", "origin", "problem"],
            &["link"],
            &["meters", "params", "reply", "socket"],
            &["compress", "lending", "multipart", "sse"],
            &["request_body"],
            &["body"],
            &["server"],
            &["connection"],
            &["first_request", "http1", "http2", "ws"],
            &["accept"],
        ],
    ),
    (
        "net/sessions/src/",
        &[
            &["changes", "json", "notices", "system"],
            &["identity", "input", "view"],
            &["auth", "event"],
            &["meters", "route"],
            &["openapi", "shared"],
            &["client"],
            &["append", "audit", "follow", "life"],
            &["events_page"],
            &["session"],
            &["creation", "render"],
            &["deletion"],
        ],
    ),
    (
        "net/src/",
        &[
            &["contexts", "openai", "streams"],
            &["subscriptions"],
            &["operator"],
            &["native", "phoenix"],
            &["router"],
        ],
    ),
];
/// A crate without an order, whose folder lies inside the folder of a crate with one.
const UNORDERED: &str = "tools/cli/tests/faults/";
/// The most Rust files in one folder.
const FILES_MAX: usize = 25;

pub(super) fn check_sizes(files: &[File], findings: &mut Findings) {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for file in files.iter().filter(|file| file.path.ends_with(".rs")) {
        let folder = file.path.rsplit_once('/').map_or("", |(folder, _)| folder);
        *counts.entry(folder).or_default() += 1;
    }
    for (folder, count) in counts.into_iter().filter(|(_, count)| FILES_MAX < *count) {
        let rule = format!("{count} Rust files; the limit is {FILES_MAX}: group them by subject");
        findings.0.push(Finding { path: folder.to_owned(), line: 0, rule });
    }
}

pub(super) fn check_imports(file: &File, source: &Source, findings: &mut Findings) {
    let order = |(root, layers): &(&str, Layers)| Some((file.path.strip_prefix(root)?, *layers));
    let Some((path, layers)) = ORDERS.iter().find_map(order) else { return };
    let is_root = ["lib.rs", "main.rs"].contains(&path);
    if is_root || is_test(&format!("/{path}")) || file.path.starts_with(UNORDERED) {
        return;
    }
    let module: Vec<&str> = path.trim_end_matches(".rs").split('/').collect();
    let own = module[0];
    let layer_of = |name| layers.iter().position(|layer| layer.contains(&name));
    let Some(own_layer) = layer_of(own) else {
        return findings.add(file, 0, format!("module `{own}` is missing in tidy's ORDERS"));
    };
    for (line, name) in imports(source, module.len()) {
        let place = match layer_of(name) {
            Some(layer) if layer < own_layer || name == own => continue,
            Some(layer) if layer == own_layer => "beside it",
            Some(_) => "above it",
            None => "in the crate's root",
        };
        findings.add(file, line, format!("`{own}` must not import `{name}`, which is {place}"));
    }
}

/// The top-level names that a file reaches through `crate::` or `super::`, each with its line.
/// `depth` is the number of modules between the crate's root and the file's items.
fn imports(source: &Source, depth: usize) -> Vec<(usize, &str)> {
    let tokens = tokens(source);
    let text = |place: usize| tokens.get(place).map_or("", |(_, text)| *text);
    let mut found = Vec::new();
    // For each open brace, whether it began a module.
    let mut braces: Vec<bool> = Vec::new();
    // How many `super::` are directly before the current token.
    let mut supers = 0;
    for place in 0..tokens.len() {
        let reaches_root = match (text(place), text(place + 1)) {
            ("::", _) => continue,
            ("crate", "::") => true,
            ("super", "::") => {
                supers += 1;
                supers == depth + braces.iter().filter(|is_module| **is_module).count()
            }
            (token, _) => {
                match token {
                    "{" => braces.push(2 <= place && text(place - 2) == "mod"),
                    "}" => drop(braces.pop()),
                    _ => {}
                }
                supers = 0;
                false
            }
        };
        if reaches_root {
            found.extend(first_names(&tokens[place + 2..]));
        }
    }
    found
}

/// The first name of a path, or of each path in braces.
fn first_names<'a>(tokens: &[(usize, &'a str)]) -> Vec<(usize, &'a str)> {
    let (mut names, mut open, mut begins) = (Vec::new(), 0, true);
    for &(line, token) in tokens {
        match token {
            "{" => open += 1,
            "}" if 0 < open => open -= 1,
            _ if begins => names.push((line, token)),
            _ => {}
        }
        if open == 0 {
            break;
        }
        begins = open == 1 && (token == "{" || token == ",");
    }
    names
}

/// Splits code into words, `::` and single characters, each with its line.
fn tokens(source: &Source) -> Vec<(usize, &str)> {
    let mut tokens = Vec::new();
    for (place, line) in source.code.iter().enumerate() {
        let mut rest = line.trim_start();
        while let Some(first) = rest.chars().next() {
            let word = rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
            let length = if rest.starts_with("::") { 2 } else { word.max(first.len_utf8()) };
            tokens.push((place + 1, &rest[..length]));
            rest = rest[length..].trim_start();
        }
    }
    tokens
}
