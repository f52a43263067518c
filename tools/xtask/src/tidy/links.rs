//! Relative links in Markdown lead to a file or folder of the tree, and their anchors to a heading.

use std::collections::{BTreeMap, BTreeSet};

use crate::tidy::{Findings, markdown, numbered};
use crate::tree::File;

/// What stands before and after the target of a link or an image.
const DELIMITERS: [(&str, char); 3] = [("](", ')'), (" href=\"", '"'), (" src=\"", '"')];

pub(super) fn check(files: &[File], findings: &mut Findings) {
    let pages = files.iter().filter(|file| file.path.ends_with(".md"));
    let anchors: BTreeMap<&str, BTreeSet<String>> =
        pages.clone().map(|page| (page.path.as_str(), anchors(&page.text))).collect();
    for page in pages {
        for (number, line) in markdown::prose(numbered(&page.text)) {
            for target in targets(&markdown::without_code(line)) {
                let (path, anchor) = target.split_once('#').unwrap_or((target, ""));
                let Some(path) = resolve(&page.path, path).filter(|it| exists(files, it)) else {
                    findings.add(page, number, format!("the link `{target}` leads to no file"));
                    continue;
                };
                let headings = anchors.get(path.as_str());
                if !anchor.is_empty() && headings.is_some_and(|all| !all.contains(anchor)) {
                    findings.add(page, number, format!("the link `{target}` leads to no heading"));
                }
            }
        }
    }
}

/// The targets of a line's links, except those with a scheme such as `https:`.
fn targets(line: &str) -> impl Iterator<Item = &str> {
    let inline = DELIMITERS.into_iter().flat_map(|(before, after)| {
        line.split(before).skip(1).filter_map(move |rest| rest.split([after, ' ']).next())
    });
    let definition = line.strip_prefix('[').and_then(|rest| rest.split_once("]: "));
    let defined = definition.map(|(_, target)| target).filter(|target| !target.contains(' '));
    inline.chain(defined).filter(|target| !target.contains(':'))
}

/// The path of a link's target from the top of the tree; `None` if the link leaves the tree.
fn resolve(page: &str, link: &str) -> Option<String> {
    if link.is_empty() {
        return Some(page.to_owned());
    }
    let mut parts: Vec<&str> = page.split('/').collect();
    parts.truncate(if link.starts_with('/') { 0 } else { parts.len() - 1 });
    for part in link.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()?),
            name => parts.push(name),
        }
    }
    Some(parts.join("/"))
}

fn exists(files: &[File], path: &str) -> bool {
    let is_at_or_below = |file: &File| {
        file.path.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    path.is_empty() || files.iter().any(is_at_or_below)
}

/// The anchors that GitHub gives to a page's headings. It numbers those that repeat.
fn anchors(text: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for (_, line) in markdown::prose(numbered(text)).filter(|(_, line)| line.starts_with('#')) {
        let Some(heading) = line.trim_start_matches('#').strip_prefix(' ') else { continue };
        let mut heading = heading.trim().to_lowercase().replace(' ', "-");
        heading.retain(|character| character.is_alphanumeric() || "-_".contains(character));
        let (mut anchor, mut repeats) = (heading.clone(), 0);
        while !anchors.insert(anchor) {
            repeats += 1;
            anchor = format!("{heading}-{repeats}");
        }
    }
    anchors
}
