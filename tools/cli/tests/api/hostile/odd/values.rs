//! Odd names and JSON values, alone or within a request that is otherwise correct.

use histories::dice::Dice;
use model::json::quoted;
use model::limits::{BODY_BYTES_MAX, JSON_DEPTH_MAX};
use serde_json::Value;

/// `serde_json::Value` parses the string behind this name again.
const RAW_NAME: &str = "$serde_json::private::RawValue";
/// `serde_json::Value` demands a number behind this name.
const NUMBER_NAME: &str = "$serde_json::private::Number";

/// None of these is a URL, so no server calls one.
const TEXTS: [&str; 20] = [
    RAW_NAME,
    NUMBER_NAME,
    "",
    " ",
    "\0",
    "\r\n",
    "\u{e9}\u{20ac}\u{1f600}",
    "*",
    "..",
    "a.b,,c",
    "[]",
    "%",
    "-1",
    "0",
    "4294967296",
    "9223372036854775807",
    "18446744073709551615",
    "0001-01-01T00:00:00Z",
    "9999-12-31T23:59:59.999999Z",
    "__ds/",
];
const LITERALS: [&str; 17] = [
    "null",
    "true",
    "0",
    "-0",
    "-1",
    "0.5",
    "1e999",
    "4294967295",
    "4294967296",
    "9223372036854775807",
    "18446744073709551615",
    "340282366920938463463374607431768211456",
    "[]",
    "{}",
    "[null]",
    r#""\ud83d""#,
    r#"{"\udc00":1,"a":1,"a":2}"#,
];

/// An object that has `texts` JSON texts within each other, each of 126 levels.
pub(crate) fn nested_texts(texts: usize) -> String {
    let (open, close) = ("[".repeat(125), "]".repeat(125));
    let mut text = "0".to_owned();
    for _ in 0..texts {
        // These escapes keep the growth linear.
        let inner = text.replace('\\', "\\u005c").replace('"', "\\u0022");
        text = format!("{open}{{\"{RAW_NAME}\":\"{inner}\"}}{close}");
    }
    format!("{{\"a\":{text}}}")
}

pub(super) fn text(dice: &mut Dice) -> String {
    match dice.below(12) {
        0 => "\u{e9}".repeat(dice.pick(&[16, 128, 513, 2_000])),
        1..4 => dice.pick(&[RAW_NAME, NUMBER_NAME]).to_owned(),
        _ => dice.pick(&TEXTS).to_owned(),
    }
}

/// A JSON text of less than 64 KiB.
pub(super) fn value(dice: &mut Dice) -> String {
    match dice.below(16) {
        0 => nested_texts(56),
        1 => {
            let depth = JSON_DEPTH_MAX - dice.index(4);
            let depth = dice.pick(&[depth, 2 * depth, 10_000]);
            let (open, close) = dice.pick(&[("[", "]"), ("{\"\":", "}")]);
            format!("{}0{}", open.repeat(depth), close.repeat(depth))
        }
        2 | 3 => format!("{{{}:{}}}", name(dice), value(dice)),
        4 => format!("[{}]", value(dice)),
        5..10 => quoted(&text(dice)),
        _ => dice.pick(&LITERALS).to_owned(),
    }
}

/// A member's name as a JSON string, possibly with escapes.
fn name(dice: &mut Dice) -> String {
    let name = quoted(&text(dice));
    if dice.permille(300) { name.replace('$', "\\u0024") } else { name }
}

/// An object with these members, some of them odd, repeated or accompanied by an odd one.
pub(super) fn object(dice: &mut Dice, members: &[(&str, String)]) -> String {
    let mut parts = Vec::new();
    if dice.permille(300) {
        parts.push(format!("{}:{}", name(dice), value(dice)));
    }
    for (name, usual) in members {
        parts.push(format!("{}:{usual}", quoted(name)));
        if dice.permille(80) {
            parts.push(format!("{}:{}", quoted(name), value(dice)));
        }
    }
    format!("{{{}}}", parts.join(","))
}

/// Fills the schemas of an OpenAPI document.
pub(super) struct Schemas<'a> {
    pub(super) document: &'a Value,
    /// JSON that a request needs to get past its first checks, by the member's name.
    pub(super) usual: &'a [(&'a str, String)],
}

impl Schemas<'_> {
    /// A JSON text for a member, which mostly fits its schema.
    pub(super) fn fill(&self, dice: &mut Dice, name: &str, schema: &Value) -> String {
        if dice.permille(60) {
            return value(dice);
        }
        if let Some(reference) = schema["$ref"].as_str() {
            let named = self.document.pointer(&reference[1..]).expect("the reference resolves");
            return self.fill(dice, name, named);
        }
        if let Some(choices) = schema["enum"].as_array() {
            return choices[dice.index(choices.len())].to_string();
        }
        if let Some((_, usual)) = self.usual.iter().find(|(known, _)| *known == name) {
            return usual.clone();
        }
        if let Some(choices) = schema["oneOf"].as_array().or(schema["anyOf"].as_array()) {
            let choice = &choices[dice.index(choices.len())];
            return self.fill(dice, name, choice);
        }

        let kind = &schema["type"];
        match kind.as_str().or(kind[0].as_str()) {
            Some("string") if dice.permille(2) => quoted(&"x".repeat(BODY_BYTES_MAX - 1_000)),
            Some("string") => quoted("text"),
            Some("integer" | "number") => dice.between(1, 3).to_string(),
            Some("boolean") => dice.permille(500).to_string(),
            Some("array") => format!("[{}]", self.fill(dice, "", &schema["items"])),
            _ => self.fill_object(dice, schema),
        }
    }

    fn fill_object(&self, dice: &mut Dice, schema: &Value) -> String {
        let required = schema["required"].as_array().cloned().unwrap_or_default();
        let mut members = Vec::new();
        for (name, property) in schema["properties"].as_object().into_iter().flatten() {
            let is_usual = matches!(name.as_str(), "type" | "payload" | "pattern" | "producer_id");
            if is_usual || required.iter().any(|it| it == name) || dice.permille(150) {
                members.push((name.as_str(), self.fill(dice, name, property)));
            }
        }
        object(dice, &members)
    }
}
