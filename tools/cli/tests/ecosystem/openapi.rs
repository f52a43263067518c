//! The description of the clients' routes, and a third-party fuzzer that uses it.

mod clients;

use std::process::Command;

use services::python_package;

use crate::harness::http::Request;
use crate::harness::random;
use crate::harness::server::Server;

/// The default number of requests for each operation; `OPENAPI_REQUESTS` overrides it.
const REQUESTS: &str = "8";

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
    let place = python_package("schemathesis", "4.32.5");
    let requests = std::env::var("OPENAPI_REQUESTS").unwrap_or_else(|_| REQUESTS.to_owned());
    let seed = random::announced("described requests").bits() >> 32;
    let checks = "not_a_server_error,status_code_conformance,content_type_conformance,\
                  response_schema_conformance";
    let output = Command::new("python3")
        .args(["-m", "schemathesis.cli", "run", "--no-color", "--phases", "examples,fuzzing"])
        .args(["--checks", checks, "--max-examples", &requests, "--seed", &seed.to_string()])
        // A stream of events does not end.
        .args(["--exclude-operation-id", "FollowSession"])
        .arg(format!("http://{}/openapi.json", server.address()))
        .current_dir(server.directory())
        .env("PYTHONPATH", place)
        .output()
        .expect("there is Python");
    let said = String::from_utf8_lossy(&output.stdout);
    println!("{said}");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{said}\n{errors}");
}
