//! Conversations for OpenAI's clients.

mod deletions;

use std::process::Command;

use serde_json::{Value, json};
use services::{node_packages, python_package};

use crate::harness::http::Request;
use crate::harness::server::Server;

/// The Agents SDK's own session class, with nothing but another address.
#[test]
#[ignore = "needs Python"]
fn a_python_agent_keeps_its_conversation_here() {
    let packages = python_package("openai-agents", "0.32.0");
    let server = Server::start_with(&[]);
    let output = Command::new("python3")
        .args(["-c", include_str!("openai/agents.py")])
        .arg(format!("http://{}/openai/v1", server.address()))
        .env("PYTHONPATH", packages)
        .output()
        .expect("there is Python");
    assert!(output.status.success() && output.stdout == b"done\n", "{output:?}");
}

#[test]
#[ignore = "needs Node.js"]
fn a_javascript_agent_keeps_its_conversation_here() {
    let packages = node_packages(&["@openai/agents@0.20.0", "openai@7.83.0", "zod@4.7.4"]);
    let server = Server::start_with(&[]);
    let folder = server.directory();
    // Node looks for packages beside the source.
    std::os::unix::fs::symlink(packages, folder.join("node_modules")).expect("there is none yet");
    std::fs::write(folder.join("agents.mjs"), include_str!("openai/agents.mjs")).unwrap();
    let output = Command::new("node")
        .arg("agents.mjs")
        .arg(format!("http://{}/openai/v1", server.address()))
        .current_dir(folder)
        .output()
        .expect("there is Node");
    assert!(output.status.success() && output.stdout == b"done\n", "{output:?}");
}

#[test]
fn a_conversation_is_a_session_and_an_item_an_event() {
    let server = Server::shared();
    let api = server.api();
    let base = "/openai/v1/conversations";
    let said = json!({"role": "user", "content": "Hi"});
    let body = json!({"items": [said], "metadata": {"user": "7"}});
    let made = api.call(&Request::post(base).json(&body)).expect(200);
    let id = made["id"].as_str().expect("a text");
    assert_eq!(made["object"], "conversation");
    assert_eq!(made["metadata"], json!({"user": "7"}));

    // What was sent is stored as it was, and shown as a model takes it.
    let event = &api.events(id)[0];
    assert_eq!((&event["type"], &event["payload"]), (&json!("item"), &said));
    let items = format!("{base}/{id}/items");
    let page = api.get(&items).expect(200);
    let item = &page["data"][0];
    let parts = json!([{"type": "input_text", "text": "Hi"}]);
    assert_eq!(item["content"], parts);
    assert_eq!((&item["type"], &item["status"]), (&json!("message"), &json!("completed")));
    assert_eq!((&page["first_id"], &page["has_more"]), (&item["id"], &json!(false)));

    // Events of other programs are items too.
    let event = json!({"type": "item", "payload": {"type": "compaction", "id": "cmp_1"}});
    api.call(&Request::post(&format!("/v1/sessions/{id}/append")).json(&event)).expect(201);
    let ids = |query: &str| -> Vec<Value> {
        let page = api.get(&format!("{items}?{query}")).expect(200);
        page["data"].as_array().into_iter().flatten().map(|item| item["id"].clone()).collect()
    };
    let first = item["id"].clone();
    assert_eq!(ids("order=asc"), [first.clone(), json!("cmp_1")]);
    assert_eq!(ids("limit=1"), ["cmp_1"]);
    assert_eq!(ids("after=cmp_1"), std::slice::from_ref(&first));
    let last = api.get(&format!("{items}?limit=1")).expect(200);
    assert_eq!(last["has_more"], true);
    assert_eq!(
        ids(&format!("after={}", last["last_id"].as_str().unwrap())),
        std::slice::from_ref(&first)
    );

    // A deleted item is gone for these clients, and its event is redacted.
    let path = format!("{items}/{}", first.as_str().unwrap());
    api.call(&Request::new("DELETE", &path)).expect(200);
    assert_eq!(ids("order=asc"), ["cmp_1"]);
    assert_eq!(api.call(&Request::new("DELETE", &path)).status, 404);
    let types = Value::from_iter(api.events(id).iter().map(|event| event["type"].clone()));
    assert_eq!(types, json!(["redacted", "item", "events.redacted", "item.deleted"]));
}

#[test]
fn refusals_have_the_form_of_openai() {
    let server = Server::shared();
    let api = server.api();
    let base = "/openai/v1/conversations";
    let made = api.call(&Request::post(base).json(&json!({}))).expect(200);
    let id = made["id"].as_str().expect("a text");
    let items = format!("{base}/{id}/items");
    for (request, status, code, says) in [
        (Request::get(&format!("{base}/none")), 404, "session_not_found", "Session"),
        (Request::get(&format!("{items}?limit=101")), 400, "invalid_parameter", "limit"),
        (Request::get(&format!("{items}?order=up")), 400, "invalid_parameter", "order"),
        (Request::get(&format!("{items}?after=x")), 400, "invalid_parameter", "after"),
        (Request::get(&format!("{items}?after[]=x")), 400, "invalid_parameter", "after"),
        (Request::post(&items).json(&json!({"items": 1})), 400, "invalid_parameter", "items"),
        (Request::post(&items).json(&json!({"items": [1]})), 400, "invalid_parameter", "items[0]"),
        // Half of a pair of escapes is no character.
        (
            Request::post(&format!("{base}/{id}")).json_text(r#"{"metadata":{"\ud800":"x"}}"#),
            400,
            "invalid_json",
            "JSON",
        ),
        // The operators' own session.
        (Request::get(&format!("{base}/%00starcite.intent")), 400, "invalid_session_id", ""),
        (Request::post(&items).json_text("{"), 400, "invalid_json", "JSON"),
        (Request::get("/openai/v1/responses"), 404, "not_found", ""),
        (Request::new("DELETE", base), 405, "method_not_allowed", ""),
    ] {
        let answer = api.call(&request);
        let body: Value = serde_json::from_slice(&answer.body).expect("it is JSON");
        let error = &body["error"];
        assert_eq!((answer.status, &error["code"]), (status, &json!(code)), "{error}");
        assert!(error["message"].as_str().unwrap().contains(says), "{error}");
        assert_eq!(error["type"], "invalid_request_error");
    }
}
