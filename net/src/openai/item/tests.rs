use model::ids::Seq;
use serde_json::{Value, json};

use super::{Item, seq_in};

const REQUEST: &str = "00000000000000ab";

fn read(payload: &Value) -> Value {
    let item = Item::read(Seq(7), &payload.to_string(), REQUEST).expect("it is an item");
    serde_json::from_str(&item.json).expect("it is JSON")
}

#[test]
fn an_item_gets_only_the_fields_that_a_model_requires() {
    let id = "msg_00000000000000ab7";
    let cases = [
        (
            json!({"role": "user", "content": "Hi"}),
            json!({"role": "user", "id": id, "type": "message", "status": "completed",
                "content": [{"type": "input_text", "text": "Hi"}]}),
        ),
        (
            json!({"role": "assistant", "content": "Hi", "status": "incomplete", "id": "msg_1"}),
            json!({"role": "assistant", "id": "msg_1", "type": "message", "status": "incomplete",
                "content": [{"type": "output_text", "text": "Hi", "annotations": []}]}),
        ),
        (
            json!({"type": "function_call", "call_id": "c", "arguments": "{}"}),
            json!({"type": "function_call", "call_id": "c", "arguments": "{}",
                "id": "fc_00000000000000ab7"}),
        ),
        (
            json!({"type": "reasoning", "id": "rs_1", "summary": []}),
            json!({"type": "reasoning", "id": "rs_1", "summary": []}),
        ),
    ];
    for (sent, shown) in cases {
        assert_eq!(read(&sent), shown);
    }
}

#[test]
fn numbers_and_escapes_stay_as_they_were_sent() {
    let sent = r#"{"id":"x_1","type":"mcp_call","n":1.50,"text":"\u00e9","a\"\\\n":0}"#;
    assert_eq!(Item::read(Seq(1), sent, REQUEST).expect("it is an item").json, sent);
}

#[test]
fn an_id_says_where_its_item_is() {
    let item = Item::read(Seq(12), r#"{"role":"user"}"#, REQUEST).expect("it is an item");
    assert_eq!(seq_in(item.id()), Some(Seq(12)));
    for other in ["msg_1", "msg_00000000000000ab", "00000000000000ab7", "msg_00000000000000ab+7"] {
        assert_eq!(seq_in(other), None, "{other}");
    }
}

#[test]
fn an_id_finds_its_item_with_any_prefix() {
    let item = Item::read(Seq(7), r#"{"type":"compaction"}"#, REQUEST).expect("it is an item");
    assert_eq!(item.id(), "cmp_00000000000000ab7");
    assert!(item.is(item.id()) && item.is("item_00000000000000ab7"));
    assert!(!item.is("cmp_00000000000000ac7") && !item.is("cmp_00000000000000ab8"));
}
