//! One line width for comments in Rust and prose in Markdown. rustfmt keeps the code within it.

use crate::source::Source;
use crate::tidy::{Findings, markdown, numbered};
use crate::tree::File;

const COLUMNS_MAX: usize = 100;

pub(super) fn check_comments(file: &File, source: &Source, findings: &mut Findings) {
    let texts = source.comments.iter().map(|(line, comment)| {
        let text = comment.trim_start_matches('/');
        (*line, text.strip_prefix('!').unwrap_or(text))
    });
    check(file, texts, findings);
}

pub(super) fn check_page(file: &File, findings: &mut Findings) {
    if !markdown::is_generated(&file.text) {
        check(file, numbered(&file.text), findings);
    }
}

/// `texts` has the Markdown of each line, without the code or the comment marker before it.
fn check<'a>(file: &File, texts: impl Iterator<Item = (usize, &'a str)>, findings: &mut Findings) {
    let lines: Vec<&str> = file.text.lines().collect();
    for (number, text) in markdown::prose(texts) {
        let columns = lines[number - 1].chars().count();
        if COLUMNS_MAX < columns && can_wrap(text.trim()) {
            findings.add(file, number, format!("{columns} columns; wrap it at {COLUMNS_MAX}"));
        }
    }
}

/// A table's row, HTML, and a single word, link or piece of inline code cannot be wrapped.
fn can_wrap(text: &str) -> bool {
    if text.starts_with(['|', '<']) {
        return false;
    }
    let mut open = 0_usize;
    markdown::without_code(without_list_marker(text)).chars().any(|character| {
        match character {
            '[' => open += 1,
            ']' => open = open.saturating_sub(1),
            _ => {}
        }
        character == ' ' && open == 0
    })
}

fn without_list_marker(text: &str) -> &str {
    let is_marker = |word: &str| {
        let is_number = word.strip_suffix('.').is_some_and(|it| it.parse::<u32>().is_ok());
        is_number || ["*", "-", ">"].contains(&word)
    };
    text.split_once(' ').filter(|(first, _)| is_marker(first)).map_or(text, |(_, rest)| rest)
}
