//! The descriptions of the clients' routes, and a third-party fuzzer that uses them.

mod clients;

use std::fs;
use std::process::Command;

use serde_json::Value;
use services::python_package;

use crate::harness::http::Request;
use crate::harness::random;
use crate::harness::server::Server;

/// The default number of requests for each operation; `OPENAPI_REQUESTS` overrides it.
const REQUESTS: &str = "8";

/// The documents of sessions and of contexts as one, because the fuzzer takes long to start.
fn both_documents(server: &Server) -> Value {
    let mut both = server.api().get("/openapi.json").expect(200);
    // Each document has its own `ErrorResponse`.
    let contexts = server.api().get("/openapi/contexts.json").expect(200).to_string();
    let contexts = contexts.replace("ErrorResponse", "ContextErrorResponse");
    let contexts: Value = serde_json::from_str(&contexts).unwrap();
    for part in ["/paths", "/components/schemas"] {
        let members = both.pointer_mut(part).and_then(Value::as_object_mut).unwrap();
        for (name, member) in contexts.pointer(part).and_then(Value::as_object).unwrap() {
            let replaced = members.insert(name.clone(), member.clone());
            assert!(replaced.is_none_or(|other| other == *member), "{name} has two meanings");
        }
    }
    both
}

#[test]
#[ignore = "needs Python"]
fn every_described_request_gets_a_described_response() {
    // Tokens are issued only if there is a secret to sign them with.
    let server =
        Server::start_with(&[("SECRET_KEY_BASE", "a secret of more than thirty-two bytes")]);
    // Existing sessions that the fuzzer may hit, since it generates short ids. An empty page would
    // fit any description of events.
    for id in ["0", "1", "a"] {
        let body = format!("{{\"id\":\"{id}\"}}");
        server.api().call(&Request::post("/v1/sessions").json_text(body)).expect(201);
        let append = Request::post(&format!("/v1/sessions/{id}/append"));
        server.api().call(&append.json_text(r#"{"type":"note","payload":{}}"#)).expect(201);
    }
    let document = server.directory().join("described.json");
    fs::write(&document, both_documents(&server).to_string()).unwrap();
    let place = python_package("schemathesis", "4.32.5");
    let requests = std::env::var("OPENAPI_REQUESTS").unwrap_or_else(|_| REQUESTS.to_owned());
    let seed = random::announced("described requests").bits() >> 32;
    let checks = "not_a_server_error,status_code_conformance,content_type_conformance,\
                  response_schema_conformance";
    let output = Command::new("python3")
        .args(["-m", "schemathesis.cli", "run", "--no-color", "--phases", "examples,fuzzing"])
        .args(["--checks", checks, "--max-examples", &requests, "--seed", &seed.to_string()])
        // A busy machine exceeds the fuzzer's limits for a response and for generating a request.
        .args(["--request-timeout", "120", "--suppress-health-check", "too_slow"])
        // A stream of events does not end.
        .args(["--exclude-operation-id", "FollowSession"])
        .args(["--url", &format!("http://{}", server.address())])
        .arg(document)
        .current_dir(server.directory())
        .env("PYTHONPATH", place)
        .output()
        .expect("there is Python");
    let said = String::from_utf8_lossy(&output.stdout);
    println!("{said}");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{said}\n{errors}");
}
