//! A chat that no token reaches could not be deleted with its owner's other chats.

use std::fs;

use serde_json::json;

use crate::harness::http::Request;
use crate::harness::operator::run;
use crate::harness::server::Server;
use crate::harness::tokens::{OWN_TOKENS, backend_token, with};

#[test]
fn a_server_with_tokens_imports_no_chat_without_a_tenant() {
    let server = Server::start_with(&OWN_TOKENS);
    let file = server.directory().join("chats.jsonl");
    let import = |owner| {
        let chat = json!({"id": "trip", "owner": owner, "created_at": 1, "events": []});
        fs::write(&file, format!("{chat}\n")).unwrap();
        run(&server, &["import", file.to_str().unwrap()])
    };
    for owner in [json!(null), json!({"type": "user", "id": "ann"})] {
        let (status, text) = import(owner);
        assert!(status == 1 && text.contains("`owner.tenant_id` is missing"), "{text}");
    }
    let (status, text) = import(json!({"type": "user", "id": "ann", "tenant_id": "acme"}));
    assert!(status == 0 && text.contains("imported=1"), "{text}");
    let read = with(&backend_token(&server, "app"), Request::get("/v1/sessions/trip"));
    server.api().call(&read).expect(200);
}
