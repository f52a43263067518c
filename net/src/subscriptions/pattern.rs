//! Patterns of paths: `*` stands for one segment, `**` for any number of them.

pub(super) fn matches(pattern: &str, path: &str) -> bool {
    // Most paths differ in the first segment.
    let first = pattern.split('/').next();
    if !matches!(first, Some("*" | "**")) && first != path.split('/').next() {
        return false;
    }
    let pattern: Vec<&str> = pattern.split('/').collect();
    let path: Vec<&str> = path.split('/').collect();
    let (mut at, mut next) = (0, 0);
    // The last `**`, and the first segment that it does not stand for so far.
    let mut tried: Option<(usize, usize)> = None;
    while next < path.len() {
        match pattern.get(at) {
            Some(&"**") => {
                tried = Some((at, next));
                at += 1;
            }
            Some(part) if *part == "*" || *part == path[next] => {
                at += 1;
                next += 1;
            }
            _ => {
                // Let it stand for one segment more.
                let Some((any, first)) = tried else { return false };
                tried = Some((any, first + 1));
                (at, next) = (any + 1, first + 1);
            }
        }
    }
    pattern[at..].iter().all(|part| *part == "**")
}

/// What all matching paths begin with: whole segments without wildcards.
pub(super) fn beginning(pattern: &str) -> &str {
    let segments = pattern.split('/').take_while(|part| !matches!(*part, "*" | "**"));
    let bytes: usize = segments.map(|part| part.len() + 1).sum();
    pattern[..bytes.min(pattern.len())].trim_end_matches('/')
}

#[cfg(test)]
mod tests;
