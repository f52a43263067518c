//! The scanner against `serde_json`: the same texts are valid.

use proptest::prelude::*;
use serde::de::IgnoredAny;

use crate::json::elements;
use crate::json::scan::{ANY_DEPTH, Scanner, scan};
use crate::limits::JSON_DEPTH_MAX;

/// Whether the text is valid. Checks that `serde_json` says the same.
fn check(text: &str) -> bool {
    let is_valid = scan(text, ANY_DEPTH, Scanner::value).is_some();
    assert_eq!(is_valid, serde_json::from_str::<IgnoredAny>(text).is_ok(), "{text:?}");
    is_valid
}

#[test]
fn valid_texts_are_accepted_and_others_are_not() {
    let valid = [
        "0",
        "-0",
        "-12.50e+7",
        "1E5",
        "true",
        " null\r\n",
        "\t[ ]",
        "{ }",
        r#"[1 , "a",{"b" : [ ]}]"#,
        r#""\"\\\/\b\f\n\r\t\u00e9\ud800""#,
        "\"\u{7f}\u{e9}\u{1f600}\"",
    ];
    for text in valid {
        assert!(check(text), "{text:?}");
    }
    let invalid = [
        "",
        " ",
        "01",
        "-",
        "+1",
        "1.",
        ".1",
        "1e",
        "1e+",
        "--1",
        "0x1",
        "tru",
        "nul",
        "True",
        "truee",
        "[1,]",
        "[,1]",
        "[1 2]",
        "[",
        "]",
        "{\"a\"}",
        "{\"a\":}",
        "{\"a\":1,}",
        "{a:1}",
        "{1:1}",
        "{\"a\" 1}",
        "\"",
        "\"\\\"",
        "\"\\x\"",
        "\"\\u12g4\"",
        "\"\\u12\"",
        "\"\n\"",
        "\"\0\"",
        "1 2",
        "{}{}",
        "\u{a0}1",
        "\u{feff}1",
        "'a'",
        "NaN",
    ];
    for text in invalid {
        assert!(!check(text), "{text:?}");
    }
}

#[test]
fn every_byte_of_a_string_is_looked_at() {
    for length in 0..80 {
        for at in 0..length {
            for byte in ["\"", "\\", "\n", "\u{1f}", " ", "!", "#", "[", "]", "\u{7f}", "\u{e9}"] {
                let mut text = "x".repeat(length);
                text.replace_range(at..=at, byte);
                check(&format!("\"{text}\""));
            }
        }
    }
}

#[test]
fn the_depth_is_bounded() {
    let nested = |levels: usize| "[".repeat(levels) + &"]".repeat(levels);
    assert!(scan(&nested(JSON_DEPTH_MAX), JSON_DEPTH_MAX, Scanner::value).is_some());
    assert!(scan(&nested(JSON_DEPTH_MAX + 1), JSON_DEPTH_MAX, Scanner::value).is_none());
    // Levels beside each other do not add up.
    let beside = format!("[{0},{0}]", nested(JSON_DEPTH_MAX - 1));
    assert!(scan(&beside, JSON_DEPTH_MAX, Scanner::value).is_some());
}

#[test]
fn a_list_has_a_bound() {
    assert_eq!(elements(r#"[ 1 ,"a" ,[ ] ]"#, 3), Some(vec!["1", "\"a\"", "[ ]"]));
    assert_eq!(elements("[1,2,3,4]", 3), None);
    assert_eq!(elements("[]", 3), Some(Vec::new()));
    assert_eq!(elements("{}", 3), None);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 4096, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_text_is_judged_as_by_serde(text in "[\\[\\]{}:,\"\\\\ eE0-2.+u\n-]{0,12}|(true|null|\"a\"|1|[\\[\\]{}:, ]){0,12}") {
        check(&text);
    }
}

proptest! {
    #[test]
    fn each_level_of_a_deep_text_needs_its_own_bracket(
        levels in prop::collection::vec(any::<bool>(), 1..300),
        wrong: prop::sample::Index,
    ) {
        let open: String = levels.iter().map(|it| if *it { r#"{"a":"# } else { "[0," }).collect();
        let close = |levels: &[bool]| -> String {
            levels.iter().rev().map(|it| if *it { r#","b":[1]}"# } else { ",{}]" }).collect()
        };
        let text = format!("{open}1{}", close(&levels));
        prop_assert!(check(&text));

        let mut mixed = levels.clone();
        mixed[wrong.index(levels.len())] ^= true;
        let text = format!("{open}1{}", close(&mixed));
        prop_assert!(!check(&text));
    }
}
