//! The tests that the manual cites exist.
//!
//! A citation is inline code in snake case that the product does not contain, or a module such as
//! `lives::`. Like a filter of `cargo xtask ci`, it may be a part of a test's name.

use std::collections::BTreeSet;

use crate::tidy::{Findings, is_test, markdown, numbered, words};
use crate::tree::File;

/// Outside the internals, names with fewer words are often the settings of other programs.
const WORDS_MIN: usize = 4;
/// The manual also names metrics that only other implementations have.
const METRIC_PREFIXES: [&str; 2] = ["starcite_", "fastpaca_"];

pub(super) fn check(files: &[File], findings: &mut Findings) {
    let (pages, sources): (Vec<&File>, Vec<&File>) =
        files.iter().partition(|file| file.path.ends_with(".md"));
    let (tests, product): (Vec<&File>, Vec<&File>) =
        sources.into_iter().partition(|file| is_test(&file.path));
    let functions: Vec<&str> =
        tests.iter().flat_map(|file| file.text.lines()).filter_map(defined_function).collect();
    // The gate lists tests by name, which does not show that they exist.
    let product = product.into_iter().filter(|file| !file.path.starts_with("tools/xtask/"));
    let other_names: BTreeSet<&str> =
        product.flat_map(|file| words(&file.text)).filter(|word| word.contains('_')).collect();
    let is_missing = |code: &str, words_min: usize| {
        if let Some(module) = code.strip_suffix("::") {
            let end = format!("/{}.rs", module.replace("::", "/"));
            return is_name(&module.replace("::", "_"), 1)
                && !tests.iter().any(|file| file.path.ends_with(&end));
        }
        is_name(code, words_min)
            && !other_names.contains(code)
            && !functions.iter().any(|function| function.contains(code))
            && !tests.iter().any(|file| file.path.contains(code))
    };
    for page in pages.into_iter().filter(|page| page.path.starts_with("docs/")) {
        let words_min = if page.path.starts_with("docs/internals/") { 2 } else { WORDS_MIN };
        for (number, line) in markdown::prose(numbered(&page.text)) {
            let spans = line.split('`').skip(1).step_by(2);
            for code in spans.filter(|code| is_missing(code, words_min)) {
                let rule = format!("`{code}` names no test, and nothing in the product");
                findings.add(page, number, rule);
            }
        }
    }
}

/// Any function counts, because macros turn some into one test for each kind of archive.
fn defined_function(line: &str) -> Option<&str> {
    let mut parts = line.split_whitespace().skip_while(|part| part.starts_with("pub"));
    parts.next().filter(|part| *part == "fn")?;
    words(parts.next()?).next()
}

fn is_name(code: &str, words_min: usize) -> bool {
    code.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'))
        && words_min <= code.split('_').filter(|word| !word.is_empty()).count()
        && !METRIC_PREFIXES.iter().any(|prefix| code.starts_with(prefix))
}
