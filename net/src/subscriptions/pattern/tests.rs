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
