use super::{fails, passes};

const PATH: &str = "net/src/native/a.rs";
const RULE: &str = "can overflow the stack";

#[test]
fn a_file_that_parses_names_no_tree() {
    fails(PATH, "fn a() {\n    let a: Value = serde_json::from_slice(b);\n}\n", 2, RULE);
    fails(PATH, "fn a() -> Params {\n    serde_json::from_str(b)\n}\n", 1, RULE);
    fails(PATH, "fn a() {\n    b.parse::<Value>()\n}\n", 2, RULE);
    fails(PATH, "fn a() {\n    Value::deserialize(b)\n}\n", 2, RULE);
    passes(PATH, "fn a() -> Row {\n    serde_json::from_str(b)\n}\n");
    passes(PATH, "fn a() -> Value {\n    json!(Json::parse(b).is_ok())\n}\n");
    passes("net/src/tests/a.rs", "fn a() -> Value {\n    serde_json::from_str(b)\n}\n");
}

#[test]
fn a_parsed_struct_holds_no_tree() {
    fails(PATH, "#[derive(Deserialize)]\nstruct A {\n    a: Option<Value>,\n}\n", 3, RULE);
    passes(PATH, "#[derive(Deserialize)]\nstruct A(u64);\nstruct B(Value);\n");
    passes(PATH, "#[derive(Serialize)]\nstruct A {\n    a: Value,\n}\n");
}

#[test]
fn no_file_uses_a_raw_value() {
    fails(PATH, "struct A {\n    a: Box<RawValue>,\n}\n", 2, "refuses some objects");
    passes(PATH, "const A: &str = \"RawValue\";\n");
}
