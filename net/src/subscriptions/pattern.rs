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
mod tests {
    use super::{beginning, matches};

    #[test]
    fn wildcards_stand_for_whole_segments() {
        for (pattern, path, expected) in [
            ("events/*", "events/a", true),
            ("events/*", "events", false),
            ("events/*", "events/a/b", false),
            ("events/*", "other/a", false),
            ("events/*", "events-2/a", false),
            ("*", "a", true),
            ("*", "a/b", false),
            ("a/*/c", "a/b/c", true),
            ("a/*/c", "a/c", false),
            ("a*", "ab", false),
            ("a", "a", true),
            ("a", "a/b", false),
            ("**", "a/b/c", true),
            ("a/**", "a", true),
            ("a/**", "a/b/c", true),
            ("a/**", "b", false),
            ("**/log", "log", true),
            ("**/log", "a/b/log", true),
            ("**/log", "a/log/b", false),
            ("a/**/c/*", "a/c/c/d", true),
            ("a/**/c/*", "a/b/c", false),
            ("**/a/**/b", "x/a/y/a/z/b", true),
            ("**/a/**/b", "x/b/a", false),
        ] {
            assert_eq!(matches(pattern, path), expected, "{pattern} and {path}");
        }
    }

    #[test]
    fn many_wildcards_take_no_longer() {
        let pattern = ["**", "a"].repeat(500).join("/");
        let path = ["a"; 2_000].join("/") + "/b";
        assert!(!matches(&pattern, &path));
    }

    #[test]
    fn a_pattern_tells_where_to_look() {
        for (pattern, expected) in
            [("events/*", "events"), ("a/b/**/c", "a/b"), ("*", ""), ("**/a", ""), ("a/b", "a/b")]
        {
            assert_eq!(beginning(pattern), expected, "{pattern}");
        }
    }
}
