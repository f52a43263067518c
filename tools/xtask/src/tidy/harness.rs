//! The black-box tests use every item of their harness. Each of their programs uses only a part of
//! it, so the compiler cannot tell.

use std::collections::BTreeMap;

use crate::tidy::{Findings, numbered, words};
use crate::tree::File;

const TESTS: &str = "tools/cli/tests/";
/// The modules that several programs compile.
const SHARED: [&str; 2] = ["harness", "storage/test_archive"];
const KEYWORDS: [&str; 5] = ["fn", "const", "struct", "enum", "type"];

pub(super) fn check(files: &[File], findings: &mut Findings) {
    let tests: Vec<(&File, &str)> = files
        .iter()
        .filter(|file| file.path.ends_with(".rs"))
        .filter_map(|file| Some((file, file.path.strip_prefix(TESTS)?)))
        .collect();
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for word in tests.iter().flat_map(|(file, _)| words(&file.text)) {
        *counts.entry(word).or_default() += 1;
    }

    let is_shared = |path: &str| SHARED.iter().any(|module| path.starts_with(module));
    for (file, _) in tests.iter().filter(|(_, path)| is_shared(path)) {
        for (number, line) in numbered(&file.text) {
            if let Some(name) = exported_item(line).filter(|name| counts[name] == 1) {
                findings.add(file, number, format!("no test uses `{name}`"));
            }
        }
    }
}

fn exported_item(line: &str) -> Option<&str> {
    let (_visibility, rest) = line.trim_start().strip_prefix("pub(")?.split_once(") ")?;
    let mut words = words(rest);
    words.next().filter(|word| KEYWORDS.contains(word))?;
    words.next()
}
