//! The OpenAPI documents of other parties' protocols, compared with the server's responses.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::harness::http::Request;
use crate::harness::server::Server;
use crate::harness::wait::until;

/// Sends requests as a document describes them, and checks each response against the document.
struct Described<'a> {
    server: &'a Server,
    document: Value,
    /// The texts of the parameters in paths.
    parameters: Vec<(&'static str, String)>,
    /// The operations that have not succeeded yet.
    untried: BTreeSet<String>,
}

impl Described<'_> {
    fn new<'a>(server: &'a Server, name: &str) -> Described<'a> {
        let document = server.api().get(&format!("/openapi/{name}.json")).expect(200);
        let untried = operations(&document).map(|(_, _, it)| text(&it["operationId"])).collect();
        Described { server, document, parameters: Vec::new(), untried }
    }

    fn call(&mut self, name: &str, body: Option<Value>, status: u16) -> Value {
        self.call_with(name, body, status, |request| request)
    }

    fn call_with(
        &mut self,
        name: &str,
        body: Option<Value>,
        status: u16,
        change: impl FnOnce(Request) -> Request,
    ) -> Value {
        let found = operations(&self.document).find(|(_, _, it)| it["operationId"] == name);
        let (path, method, operation) = found.expect("the document has the operation");
        let root = text(&self.document["servers"][0]["url"]);
        let path = format!("{}{path}", root.trim_end_matches('/'));
        let path = self.parameters.iter().fold(path, |path, (name, text)| path.replace(name, text));
        let mut request = Request::new(&method.to_uppercase(), &path);
        if let Some(body) = body {
            self.check_content(&operation["requestBody"], &body);
            request = request.json(&body);
        }
        let response = self.server.api().call(&change(request));
        assert_eq!(response.status, status, "{name}: {}", response.text());
        let key = if status < 400 { status.to_string() } else { "default".to_owned() };
        let described = &operation["responses"][key];
        assert!(described.is_object(), "{name} has no response {status}");
        assert_eq!(described["content"].is_null(), response.body.is_empty(), "{name}");
        let value = serde_json::from_slice(&response.body).unwrap_or_default();
        if !response.body.is_empty() {
            self.check_content(described, &value);
        }
        if status < 400 {
            self.untried.remove(name);
        }
        value
    }

    fn check_content(&self, described: &Value, value: &Value) {
        let content = described["content"].as_object().expect("a body is described");
        content.values().for_each(|media| self.check(&media["schema"], value));
    }

    /// Also refuses fields that the schema does not name.
    fn check(&self, schema: &Value, value: &Value) {
        if let Some(name) = schema["$ref"].as_str() {
            return self.check(self.document.pointer(&name[1..]).expect("a schema"), value);
        }
        if let Some(choices) = schema["anyOf"].as_array() {
            return self.check(&choices[usize::from(value.is_null())], value);
        }
        let kind = match value {
            Value::Null => "null",
            Value::Bool(_) => "boolean",
            Value::Number(_) => "integer",
            Value::String(_) => "string",
            Value::Array(_) => "array",
            Value::Object(_) => "object",
        };
        let kinds = &schema["type"];
        assert!(kinds.is_null() || kinds.to_string().contains(kind), "{value} is not {schema}");
        let words = schema["enum"].as_array();
        assert!(words.is_none_or(|words| words.contains(value)), "{value} is not {schema}");
        for name in schema["required"].as_array().into_iter().flatten() {
            assert!(value.get(text(name)).is_some(), "{value} lacks {name}");
        }
        if let Some(properties) = schema["properties"].as_object() {
            for (name, field) in value.as_object().into_iter().flatten() {
                assert!(properties.contains_key(name), "{name} is not described: {value}");
                self.check(&properties[name], field);
            }
        }
        value.as_array().into_iter().flatten().for_each(|item| self.check(&schema["items"], item));
    }
}

fn operations(document: &Value) -> impl Iterator<Item = (&String, &String, &Value)> {
    document["paths"].as_object().expect("there are paths").iter().flat_map(|(path, methods)| {
        let methods = methods.as_object().expect("a path has operations");
        methods.iter().map(move |(method, operation)| (path, method, operation))
    })
}

fn text(value: &Value) -> String {
    value.as_str().expect("a text").to_owned()
}

#[test]
fn openai_conversations_respond_as_described() {
    let server = Server::start_with(&[]);
    let mut api = Described::new(&server, "openai");
    let items = json!([{"role": "user", "content": "Hi"}]);
    let created = api.call("CreateConversation", Some(json!({"metadata": {"a": "b"}})), 200);
    api.parameters.push(("{id}", text(&created["id"])));
    api.call("ListItems", None, 200);
    let appended = api.call("AppendItems", Some(json!({"items": items})), 200);
    api.parameters.push(("{item}", text(&appended["first_id"])));
    api.call("UpdateConversation", Some(json!({"metadata": {"c": "d"}})), 200);
    for name in ["ReadConversation", "ListItems", "ReadItem", "DeleteItem", "DeleteConversation"] {
        api.call(name, None, 200);
    }
    api.call("ReadConversation", None, 404);
    assert_eq!(api.untried, BTreeSet::new());
}

#[test]
fn streams_respond_as_described() {
    let server = Server::start_with(&[]);
    let mut api = Described::new(&server, "streams");
    api.parameters.push(("{path}", "answers/1".to_owned()));
    api.call("CreateStream", Some(json!([])), 201);
    api.call("CreateStream", Some(json!([])), 200);
    api.call("AppendMessages", Some(json!([1])), 204);
    api.call_with("AppendMessages", Some(json!([2])), 200, |request| {
        request.header("Producer-Id", "p").header("Producer-Epoch", "0").header("Producer-Seq", "0")
    });
    assert_eq!(api.call("ReadMessages", None, 200), json!([1, 2]));
    api.call("ReadStream", None, 200);
    api.call("DeleteStream", None, 204);
    api.call("ReadMessages", None, 404);
    assert_eq!(api.untried, BTreeSet::new());
}

#[test]
fn subscriptions_respond_as_described() {
    let server = Server::start_with(&[]);
    let mut api = Described::new(&server, "subscriptions");
    api.parameters.extend([("{id}", "mailer".to_owned()), ("{path}", "mails/2".to_owned())]);
    let create = |path: &str, messages: Value| {
        let request = Request::new("PUT", &format!("/v1/stream/{path}")).json(&messages);
        assert_eq!(server.api().call(&request).status, 201);
    };
    create("wakes", json!([]));
    let settings = json!({"type": "pull-wake", "streams": ["mails/1"], "wake_stream": "wakes"});
    api.call("CreateSubscription", Some(settings.clone()), 201);
    api.call("CreateSubscription", Some(settings), 200);
    api.call("ReadKeys", None, 200);
    api.call("AddStreams", Some(json!({"streams": ["mails/2"]})), 204);
    api.call("RemoveStream", None, 204);
    create("mails/1", json!([{"to": "ada"}]));
    let lease = api.call("ClaimWork", Some(json!({"worker": "one"})), 200);
    api.call("ClaimWork", Some(json!({"worker": "other"})), 409);
    let acks = json!([{"stream": "mails/1", "offset": lease["streams"][0]["tail_offset"]}]);
    let report =
        json!({"wake_id": lease["wake_id"], "generation": lease["generation"], "acks": acks});
    let token = format!("Bearer {}", text(&lease["token"]));
    api.call("AcknowledgeWork", Some(report.clone()), 401);
    for (name, status) in [("AcknowledgeWork", 200), ("AcknowledgeCall", 200), ("ReleaseWork", 204)]
    {
        api.call_with(name, Some(report.clone()), status, |it| it.header("authorization", &token));
    }
    api.call("ReadSubscription", None, 200);
    api.call("DeleteSubscription", None, 204);
    api.call("ReadSubscription", None, 404);
    assert_eq!(api.untried, BTreeSet::new());
    let without_id = Request::new("DELETE", "/v1/stream/__ds/subscriptions//streams");
    assert_eq!(server.api().call(&without_id).status, 400);
}

#[test]
fn feeds_respond_as_described() {
    let server = Server::start_with(&[]);
    let mut api = Described::new(&server, "subscriptions");
    api.parameters.push(("{id}", "billing".to_owned()));
    server.api().append_numbered(&server.api().session("chat"), "p", 1, 1);
    let settings = json!({"type": "feed", "types": ["*"], "start": "beginning", "inherited": true});
    api.call("CreateSubscription", Some(settings), 201);
    until("a batch waits", || api.call("ReadSubscription", None, 200)["has_pending"] == true);
    let batch = api.call("ClaimWork", Some(json!({"worker": "one", "wait_ms": 1})), 200);
    let report = json!({
        "wake_id": batch["wake_id"], "generation": batch["generation"],
        "through": batch["changes"][1]["cursor"], "done": true,
    });
    let token = format!("Bearer {}", text(&batch["token"]));
    api.call_with("AcknowledgeWork", Some(report), 200, |it| it.header("authorization", &token));
    api.call("ClaimWork", Some(json!({"worker": "one"})), 204);
}
