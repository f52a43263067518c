//! A ceiling of words for each part of the manual. Without one, each change leaves a sentence.

use crate::tidy::{Finding, Findings, markdown};
use crate::tree::File;

/// How the paths of each part's pages begin, and their most words, code included. A page belongs to
/// the first part that matches.
pub(crate) const CEILINGS: [(&str, usize); 7] = [
    ("README.md", 850),
    ("docs/start/", 2_500),
    ("docs/guides/", 12_200),
    ("docs/operating/", 14_800),
    ("docs/reference/", 14_700),
    ("docs/internals/", 11_900),
    ("", 2_100),
];
/// It grows with each release.
const CHANGELOG: &str = "docs/CHANGELOG.md";

pub(super) fn check(files: &[File], findings: &mut Findings) {
    let mut counts = [0; CEILINGS.len()];
    for page in files.iter().filter(|file| is_written_page(file)) {
        let part = CEILINGS.iter().position(|(start, _)| page.path.starts_with(start));
        counts[part.expect("the last part takes any page")] += page.text.split_whitespace().count();
    }
    for ((start, ceiling), words) in CEILINGS.into_iter().zip(counts) {
        if ceiling < words {
            let path = if start.is_empty() { "the other pages" } else { start }.to_owned();
            let rule = format!(
                "{words} words; the ceiling is {ceiling}. Remove facts that change nothing for a \
                 reader, and make no sentence denser"
            );
            findings.0.push(Finding { path, line: 0, rule });
        }
    }
}

fn is_written_page(file: &File) -> bool {
    file.path.ends_with(".md") && file.path != CHANGELOG && !markdown::is_generated(&file.text)
}
