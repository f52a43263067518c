//! Messages and comments name only pages that the packages ship, and headings that exist. They
//! quote a heading in the form `"Heading" in docs/page.md`.

use std::fs;
use std::path::PathBuf;

use crate::{package, root, tree};

/// The text as one line, without escapes, backticks and the markers of comments.
fn flattened(text: &str) -> String {
    let text = text.replace(['\\', '`'], "").replace(['\u{201c}', '\u{201d}'], "\"");
    let words = text.split_whitespace().filter(|word| !["//", "///", "//!", "#"].contains(word));
    words.collect::<Vec<_>>().join(" ")
}

/// The pages that a flattened text names, each with the heading that is quoted before it.
fn citations(text: &str) -> Vec<(&str, Option<&str>)> {
    let mut found = Vec::new();
    for (start, _) in text.match_indices("docs/") {
        let (before, rest) = text.split_at(start);
        let end = rest.find(|it: char| !it.is_ascii_alphanumeric() && !"/-_.".contains(it));
        let page = rest[..end.unwrap_or(rest.len())].trim_end_matches('.');
        if page.ends_with(".md") {
            let heading = before.strip_suffix("\" in ").and_then(|it| it.rsplit('"').next());
            found.push((page, heading));
        }
    }
    found
}

fn has_heading(page: &str, heading: &str) -> bool {
    let mut headings = page.lines().filter(|line| line.starts_with('#'));
    headings.any(|line| flattened(line.trim_start_matches('#')) == heading)
}

#[test]
fn citations_are_found_across_lines() {
    let text = flattened(
        "see \\\"A b\\\" in \\\n  docs/a.md. // \u{201c}C\n// d\u{201d} in `docs/b/c.md`, \
         docs/d.md and docs/e.png",
    );
    let expected = [("docs/a.md", Some("A b")), ("docs/b/c.md", Some("C d")), ("docs/d.md", None)];
    assert_eq!(citations(&text), expected);
    assert!(has_heading("# A\n\n## `B` c\n", "B c") && !has_heading("# A b\n\nA\n", "A"));
}

#[test]
fn each_cited_page_is_shipped_and_has_the_quoted_heading() {
    let root = root().expect("the top of the tree");
    let shipped = package::manual_files(&root).expect("the manual can be listed");
    let is_test =
        |path: &str| path.split('/').any(|it| ["test", "tests", "tests.rs"].contains(&it));
    let files = tree::read(&root).expect("the tree can be read");
    let (mut faults, mut headings) = (Vec::new(), 0);

    for file in files.iter().filter(|file| !file.path.ends_with(".md") && !is_test(&file.path)) {
        let text = flattened(&file.text);
        for (page, heading) in citations(&text) {
            if !shipped.contains(&PathBuf::from(page)) {
                faults.push(format!("{}: the packages have no {page}", file.path));
            } else if let Some(heading) = heading {
                headings += 1;
                if !has_heading(&fs::read_to_string(root.join(page)).expect(page), heading) {
                    faults.push(format!("{}: {page} has no heading {heading:?}", file.path));
                }
            }
        }
    }

    assert!(faults.is_empty(), "{}", faults.join("\n"));
    assert!(headings > 0, "no quoted heading was found");
}
