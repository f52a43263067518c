//! The depth check against one that looks at every byte, and what is done with metadata against a
//! parser.

use std::collections::BTreeMap;

use proptest::prelude::*;
use serde_json::value::RawValue;

use crate::json::sliced_merge::SlicedMerge;
use crate::json::{self, growth, has_members, lossy_text, merge, too_deep};
use crate::limits::JSON_DEPTH_MAX;

/// The deepest level of a text that need not be valid.
fn depth(text: &str) -> usize {
    let (mut depth, mut deepest, mut in_string, mut escaped) = (0_usize, 0, false, false);
    for character in text.chars() {
        match character {
            _ if escaped => escaped = false,
            '\\' if in_string => escaped = true,
            '"' => in_string = !in_string,
            '[' | '{' if !in_string => depth += 1,
            ']' | '}' if !in_string => depth = depth.saturating_sub(1),
            _ => {}
        }
        deepest = deepest.max(depth);
    }
    deepest
}

proptest! {
    #[test]
    fn brackets_count_outside_strings_only(text in r#"([\[{]{0,9}["\\\]}a]{0,2}){0,60}"#) {
        prop_assert_eq!(too_deep(text.as_bytes()), JSON_DEPTH_MAX < depth(&text));
    }
}

proptest! {
    #[test]
    fn unpaired_surrogates_are_replaced_as_in_utf_16(
        units in prop::collection::vec(prop::sample::select(vec![0x5c_u16, 0x75, 0xd83d, 0xde00]), 0..8)
    ) {
        let escape = |unit: &u16| match unit {
            0x5c => "\\\\".to_owned(),
            0x75 => "u".to_owned(),
            _ => format!("\\u{unit:04X}"),
        };
        let json = format!("\"{}\"", units.iter().map(escape).collect::<String>());
        prop_assert_eq!(lossy_text(&json).unwrap(), String::from_utf16_lossy(&units));
    }
}

/// The members of an object as a parser sees them.
fn parsed(object: &str) -> BTreeMap<String, &RawValue> {
    serde_json::from_str(object).expect("a JSON object")
}

/// Text that the parser takes for an object, with little between the values or much.
fn object() -> impl Strategy<Value = String> {
    let name = r#""([a-c]|\\"|\\u00e9|\\\\|\\n|[\]}:,\x{e9}]){0,3}""#;
    let scalar = prop_oneof![name, "-?[1-9][0-9]{0,3}(\\.5)?(e3)?|true|null"];
    let value = scalar.prop_recursive(3, 12, 3, move |inner| {
        let list = prop::collection::vec(inner.clone(), 0..3)
            .prop_map(|items| format!("[ {}\n]", items.join(" , ")));
        let members = prop::collection::vec((name, inner), 0..3).prop_map(|members| {
            let members: Vec<String> =
                members.iter().map(|(name, value)| format!("{name}:{value}")).collect();
            format!("{{{}}}", members.join(","))
        });
        prop_oneof![list, members]
    });
    let space = "[ \n\t]{0,2}";
    prop::collection::vec((name, space, value, space), 0..6).prop_map(|members| {
        let member = |(name, before, value, behind): &(String, String, String, String)| {
            format!("{before}{name}{behind}:{before}{value}{behind}")
        };
        format!(" {{{} }}", members.iter().map(member).collect::<Vec<_>>().join(","))
    })
}

proptest! {
    /// Nodes of all versions must come to the same bytes.
    #[test]
    fn patched_metadata_is_what_a_parser_makes_of_it(old in object(), patch in object()) {
        let mut expected = parsed(&old);
        expected.extend(parsed(&patch));
        prop_assert_eq!(merge(&old, &patch, &[]), serde_json::to_string(&expected).unwrap());
    }

    #[test]
    fn a_removed_name_leaves_in_every_spelling(old in object(), step in 1..4_usize) {
        let mut expected = parsed(&old);
        let names = expected.keys().step_by(step);
        let removed: Vec<Box<str>> = names.map(|it| (**it).into()).collect();
        expected.retain(|name, _| !removed.iter().any(|it| **it == **name));
        prop_assert_eq!(merge(&old, "{}", &removed), serde_json::to_string(&expected).unwrap());
    }

    #[test]
    fn a_merge_in_slices_has_the_same_result(
        (old, patch) in (object(), object()),
        removed in "[a-c]{0,2}",
        bytes in 1..60_usize,
    ) {
        let (removed, mut sliced) = ([removed.into()], SlicedMerge::default());
        let merged = (0..10_000).find_map(|_| sliced.step((&old, &patch, &removed), bytes));
        prop_assert_eq!(merged, Some(merge(&old, &patch, &removed)));
    }

    #[test]
    fn growth_is_exact_but_for_a_comma(old in object(), patch in object(), gone in "[a-c]{0,2}") {
        let (old, removed) = (merge(&old, "{}", &[]), [gone.into()]);
        let expected = old.len().saturating_add_signed(growth(&old, &patch, &removed));
        prop_assert!(merge(&old, &patch, &removed).len().abs_diff(expected) <= 1);
    }

    #[test]
    fn texts_are_found_by_name(object in object(), name in "[a-c]{0,2}", value in "[a-c]{0,2}") {
        let texts: BTreeMap<String, String> = parsed(&object)
            .into_iter()
            .filter_map(|(name, value)| Some((name, serde_json::from_str(value.get()).ok()?)))
            .collect();
        let seen: Vec<(String, String)> =
            json::texts(&object).map(|(name, value)| (name.into(), value.into())).collect();
        prop_assert!(texts.iter().all(|(name, value)| seen.contains(&(name.clone(), value.clone()))));
        let asked = texts.iter().next().map_or((name, value), |(n, v)| (n.clone(), v.clone()));
        for (name, value) in [asked, ("a".to_owned(), "b".to_owned())] {
            let has = texts.get(&name) == Some(&value);
            prop_assert_eq!(has_members(&object, &[(name.into(), value.into())]), has);
        }
    }
}

#[test]
fn a_string_ends_at_its_first_quote_without_an_escape() {
    for escape in ["", "\\\"", "\\\\", "\u{e9}"] {
        for (before, after) in (0..20).flat_map(|before| (0..20).map(move |it| (before, it))) {
            let open = format!("\"{}{escape}{}", "#".repeat(before), "]".repeat(after));
            let end = |rest| crate::json::string_end([open.as_str(), rest].concat().as_bytes(), 1);
            assert_eq!([end("") + 1, end("\""), end("\"#\\\"]]]]]]")], [open.len() + 1; 3]);
        }
    }
}
