use proptest::prelude::*;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::json::{Json, JsonBuf};

fn any_value() -> impl Strategy<Value = Value> {
    let text = || "[a\"\\\\\n \u{e9}\\[\\]{},:]{0,4}";
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<u64>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        text().prop_map(Value::from),
    ];
    leaf.prop_recursive(4, 32, 4, move |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
            prop::collection::btree_map(text(), inner, 0..4).prop_map(Value::from_iter),
        ]
    })
}

fn assert_same(json: Json<'_>, value: &Value) {
    assert_eq!(json.is_null(), value.is_null());
    assert_eq!(json.as_bool(), value.as_bool());
    assert_eq!(json.as_u64(), value.as_u64());
    assert_eq!(json.as_f64(), value.as_f64());
    assert_eq!(json.as_str().as_deref(), value.as_str());

    assert_eq!(json.as_array().map(|all| all.len()), value.as_array().map(Vec::len));
    for (index, element) in json.as_array().into_iter().flatten().enumerate() {
        assert_same(element, &value[index]);
    }
    assert_eq!(json.as_object().map(|all| all.len()), value.as_object().map(|all| all.len()));
    for (name, member) in json.as_object().into_iter().flatten() {
        assert_eq!(json.member(&name).text(), member.text());
        assert_same(member, &value[&*name]);
    }
}

proptest! {
    #[test]
    fn it_reads_what_a_tree_would_hold(value in any_value()) {
        for text in [value.to_string(), format!(" {value:#}\n")] {
            assert_same(Json::parse(&text).unwrap(), &value);
        }
    }
}

#[test]
fn the_last_member_counts_and_null_is_present() {
    let json = Json::parse(r#"{"a":1,"\u0061":null,"b":null,"b":2}"#).unwrap();
    assert!(json.get("a").unwrap().is_null() && json.as_object().unwrap()["a"].is_null());
    assert_eq!(json.member("b").as_u64(), Some(2));
    assert!(json.get("c").is_none() && json.member("c").member("d").is_null());
}

#[test]
fn the_private_names_of_serde_are_only_names() {
    for name in ["$serde_json::private::RawValue", "$serde_json::private::Number"] {
        let text = json!({"a": {name: "1"}}).to_string();
        let inner = Json::parse_strict(text.as_bytes()).unwrap()["a"];
        assert!(inner.as_u64().is_none() && inner.member(name).is_str("1"));
    }
}

/// This fails if `serde_json` changes the private name by which it passes raw text.
#[test]
fn a_field_keeps_its_text_through_serde() {
    #[derive(Serialize, Deserialize)]
    struct Line<'a> {
        #[serde(borrow)]
        borrowed: Json<'a>,
        owned: Option<JsonBuf>,
    }
    let line = |json: &str| format!(r#"{{"borrowed":{json},"owned":{json}}}"#);

    let deep = "[".repeat(100_000) + &"]".repeat(100_000);
    for json in [
        r#"{"$serde_json::private::RawValue":"1"}"#,
        r#"[{"a": {"$serde_json::private::RawValue":"{"}}]"#,
        r#"{"\u0024serde_json::private::RawValue":1.0}"#,
        r#""\ud83d""#,
        &deep,
    ] {
        let text = line(json);
        let read: Line<'_> = serde_json::from_str(&text).unwrap();
        assert_eq!(read.borrowed.text(), json);
        assert_eq!(read.owned, JsonBuf::parse(json).ok());
        assert_eq!(serde_json::to_string(&read).unwrap(), text);
    }
    for invalid in ["{", "[1,]", "01", "\"\\x\"", "tru"] {
        assert!(serde_json::from_str::<Line<'_>>(&line(invalid)).is_err(), "{invalid}");
    }
}

#[test]
fn the_strict_form_accepts_what_a_tree_would() {
    let nested = |depth: usize| format!("{{\"a\":{}{}}}", "[".repeat(depth), "]".repeat(depth));
    let others = [r#"{"a":"\ud83d"}"#, r#"{"\udc00":1}"#, r#"{"a":1e999}"#, "[]", "{} x", ""];
    for text in (125..130).map(nested).chain(others.map(String::from)) {
        let tree = serde_json::from_str::<serde_json::Map<String, Value>>(&text);
        assert_eq!(Json::parse_strict(text.as_bytes()).is_ok(), tree.is_ok(), "{text}");
    }
    assert!(Json::parse_strict(b"{\"a\":\"\xff\"}").is_err());
    assert!(Json::parse(&nested(100_000)).is_ok(), "nothing recurses");
}
