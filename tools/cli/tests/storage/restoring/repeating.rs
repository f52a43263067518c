//! The operator repeats deletions and redactions, without a token of any tenant.

use std::fs;

use serde_json::{Value, json};

use super::{Ended, create, exported, import};
use crate::harness::archive::borrowed;
use crate::harness::http::Request;
use crate::harness::issuer::Issuer;
use crate::harness::server::{Server, starcite};
use crate::harness::session::loose;
use crate::harness::tokens::{event, with};
use crate::harness::wait::until;

/// Only a file of settings names the server.
pub(super) fn repeat(server: &Server, flag: &str, lines: &[Value]) -> Ended {
    let write = |name, text: String| fs::write(server.directory().join(name), text).unwrap();
    write("settings", format!("STARCITE_DATA_DIR={}", server.data().display()));
    write("list", Vec::from_iter(lines.iter().map(Value::to_string)).join("\n"));
    let words = ["repeat", "--env-file=settings", flag, "list"];
    Ended::of(starcite().args(words).current_dir(server.directory()))
}

#[test]
#[ignore = "slow"]
fn lists_reach_all_tenants_and_no_later_session() {
    const EARLIER: &str = "2020-01-01T00:00:00Z";
    let issuer = Issuer::start();
    let server = Server::start_with(&borrowed(&issuer.environment()));
    let call =
        |tenant, request| server.api().call(&with(&issuer.token(tenant, &json!({})), request));
    let events = |id| call(id, Request::get(&format!("/v1/sessions/{id}/events")));
    let [a, _, c] = ["a", "b", "c"].map(|id| {
        let mut row = call(id, Request::post("/v1/sessions").json(&json!({"id": id}))).expect(201);
        call(id, Request::post(&format!("/v1/sessions/{id}/append")).json(&event(1))).expect(201);
        row["created_at"].take()
    });
    for target in ["/ops/delete/c", "/ops/redact/c"] {
        call("c", Request::post(target)).refused(401, "unauthorized");
    }

    let receipt = |id, at| json!({"id": id, "created_at": at, "ranges": [{"from": 1, "to": 9}]});
    let redactions = [receipt("c", c), receipt("a", EARLIER.into())];
    repeat(&server, "--deletions", &redactions).says(64, "has redactions");
    repeat(&server, "--redactions", &redactions).says(0, "redacted=1 deleted=0 missing=1");
    assert_eq!(events("a").expect(200)["events"][0]["payload"]["n"], 1);
    let redacted = events("c").expect(200)["events"].take();
    assert_eq!(redacted[0]["payload"], json!({}));
    assert_eq!([&redacted[1]["actor"], &redacted[1]["tenant_id"]], ["service:operator", "c"]);

    let deletions = [
        json!({"id": "a", "created_at": a}),
        json!({"id": "b", "deleted_at": redacted[1]["inserted_at"]}),
        json!({"id": "c", "created_at": EARLIER}),
        json!({"id": "c", "deleted_at": EARLIER}),
    ];
    repeat(&server, "--deletions", &deletions).says(0, "deleted=2 missing=2");
    repeat(&server, "--deletions", &deletions).says(0, "missing=");
    repeat(&server, "--deletions", &[json!({"id": "c"})]).says(1, "c: the line needs `created_at`");
    assert_eq!(["a", "b", "c"].map(|id| events(id).status), [404, 404, 200]);
    for action in ["session.delete", "session.redact"] {
        let is_it = |line: &str| line.contains(action) && line.contains("ops_token");
        until("the audit log names the operator", || server.log().lines().any(is_it));
    }
}

#[test]
#[ignore = "slow"]
fn forks_lose_exactly_the_text_that_they_had_lost() {
    let (old, new) = (Server::start_with(&[]), Server::start_with(&[]));
    create(&old, "chat");
    let texts = ["by a request", "only in the chat", "by a command"];
    for text in texts {
        old.api().append("chat", &loose(text)).expect(201);
    }
    let fork = json!({"id": "fork", "fork": {"session": "chat", "seq": 3}});
    old.api().post("/v1/sessions", &fork).expect(201);
    import(&new, &[&exported(&old, "monday")]).says(0, "imported=2");

    let url = format!("http://{}", old.address());
    let command = |words: &[&str]| {
        let ended = Ended::of(starcite().args(["redact", "--url", &url, "chat"]).args(words));
        serde_json::from_str(&ended.says(0, "ranges").output).unwrap()
    };
    let request =
        old.api().post("/v1/sessions/chat/redact?forks=true", &json!({"from": 1, "to": 1}));
    let receipts = [request.expect(200), command(&["2", "--forks=false"]), command(&["3"])];
    repeat(&new, "--redactions", &receipts).says(0, "text of chat is kept by");
    let shown = |id| texts.map(|text| json!(new.api().events(id)).to_string().contains(text));
    assert_eq!([shown("chat"), shown("fork")], [[false; 3], [false, true, false]]);
}
