//! As much of Markdown's syntax as the rules about pages need.

/// Whether a program writes the whole page. It then says so below the title.
pub(super) fn is_generated(text: &str) -> bool {
    text.lines().nth(2).is_some_and(|line| line.starts_with("<!-- Written by `"))
}

/// The numbered lines that are outside fenced code blocks.
pub(super) fn prose<'a>(
    lines: impl Iterator<Item = (usize, &'a str)>,
) -> impl Iterator<Item = (usize, &'a str)> {
    // The number of backticks that opened the current block.
    let mut fence = None;
    lines.filter(move |(_, line)| {
        let line = line.trim();
        let count = backticks(line);
        match fence {
            None if 3 <= count && !line[count..].contains('`') => fence = Some(count),
            None => return true,
            Some(opened) if opened <= count && count == line.len() => fence = None,
            Some(_) => {}
        }
        false
    })
}

/// The characters of a line that are outside inline code.
pub(super) fn without_code(line: &str) -> String {
    let (mut kept, mut rest) = (String::new(), line);
    while let Some(start) = rest.find('`') {
        kept.push_str(&rest[..start]);
        rest = &rest[start..];
        let count = backticks(rest);
        let (opening, after) = rest.split_at(count);
        rest = after.find(opening).map_or(after, |end| &after[end + count..]);
        kept.push('`');
    }
    kept + rest
}

fn backticks(text: &str) -> usize {
    text.len() - text.trim_start_matches('`').len()
}
