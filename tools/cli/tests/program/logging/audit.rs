//! Audit lines: what is logged through each API, what never is, and what a flood does.

use serde_json::{Value, json};
use tungstenite::{ClientRequestBuilder, Message};

use crate::harness::http::{Connection, Request};
use crate::harness::issuer::Issuer;
use crate::harness::operator::{left, run};
use crate::harness::phoenix::Phoenix;
use crate::harness::server::Server;
use crate::harness::tokens::{start, with};
use crate::harness::wait::until;

/// In every title and text.
const PRIVATE: &str = "what a person has said";

fn delete(target: &str) -> Request {
    Request::new("DELETE", target)
}

fn create(body: &Value) -> Request {
    Request::post("/v1/sessions").json(body)
}

fn service(issuer: &Issuer, tenant: &str) -> String {
    let scopes = ["session:create", "session:read", "session:append", "session:delete"];
    issuer.token(tenant, &json!({"scopes": scopes}))
}

/// Stops the server, and returns its audit lines and its notices about them.
fn lines(server: &mut Server) -> Vec<Value> {
    assert_eq!(server.terminate().code(), Some(0));
    let log = server.log();
    assert!(!log.contains(PRIVATE) && !log.contains("eyJ") && !log.contains("scp1."), "{log}");
    let lines = log.lines().map(|line| serde_json::from_str::<Value>(line).expect("it is JSON"));
    lines.filter(|line| line["target"].as_str().is_some_and(|it| it.starts_with("audit"))).collect()
}

/// Checks that these are all audit lines, in this order. Each has at least the expected fields.
#[track_caller]
fn check(server: &mut Server, expected: &[Value]) {
    let lines = lines(server);
    assert_eq!(lines.len(), expected.len(), "{lines:#?}");
    for (line, expected) in lines.iter().zip(expected) {
        for (field, value) in expected.as_object().expect("an object") {
            assert_eq!(&line[field], value, "{field} of {line}");
        }
    }
}

#[test]
fn deletions_and_issued_tokens_are_logged_at_every_level() {
    let issuer = Issuer::start();
    let secret = ("SECRET_KEY_BASE", "a secret of more than thirty-two bytes");
    let settings = [secret, ("FASTPACA_API_KEY", "the key"), ("STARCITE_LOG_LEVEL", "error")];
    let mut server = start(&issuer, &settings);
    let (api, token) = (server.api(), service(&issuer, "acme"));
    let call = |request: Request| {
        let response = api.call(&with(&token, request));
        assert!(response.status < 300, "{}", response.text());
        serde_json::from_str(&response.text()).unwrap_or(Value::Null)
    };
    let origin = call(create(&json!({"id": "chat", "title": PRIVATE})));
    let event = json!({"type": "t", "payload": {"text": PRIVATE}, "idempotency_key": "k"});
    call(Request::post("/v1/sessions/chat/append").json(&event));
    call(Request::get("/v1/sessions/chat/events"));
    call(create(&json!({"id": "fork", "fork": {"session": "chat"}})));
    call(delete("/v1/sessions/chat?forks=true"));

    let item = json!({"id": "msg_1", "type": "message", "role": "user", "content": PRIVATE});
    let conversation =
        call(Request::post("/openai/v1/conversations").json(&json!({"items": [item]})));
    let id = conversation["id"].as_str().expect("an id");
    call(delete(&format!("/openai/v1/conversations/{id}/items/msg_1")));
    call(delete(&format!("/openai/v1/conversations/{id}")));

    call(Request::new("PUT", "/v1/stream/a/b").json(&json!([])));
    let settings = json!({"type": "pull-wake", "pattern": "x/*", "wake_stream": "a/b"});
    call(Request::new("PUT", "/v1/stream/__ds/subscriptions/feed").json(&settings));
    call(delete("/v1/stream/__ds/subscriptions/feed"));
    call(delete("/v1/stream/a/b"));

    call(create(&json!({"id": "brief"})));
    call(Request::new("PATCH", "/v1/sessions/brief").json(&json!({"ttl_seconds": 600})));
    let user = json!({"tenant_id": "acme", "type": "user", "id": "ann"});
    call(
        Request::post("/v1/auth/issue")
            .json(&json!({"principal": user, "scopes": ["session:read"]})),
    );

    let with_key = |request| api.call(&with("the key", request)).status;
    assert_eq!(with_key(Request::new("PUT", "/v1/conversations/old").json(&json!({}))), 200);
    assert_eq!(with_key(delete("/v1/conversations/old")), 204);
    check(
        &mut server,
        &[
            json!({"action": "session.delete", "session": "fork", "deleted_with": "chat", "outcome": "ok"}),
            json!({
                "target": "audit::change", "action": "session.delete", "outcome": "ok",
                "credential": "jwt", "principal": "service:api", "tenant": "acme", "client": "127.0.0.1",
                "session": "chat", "created_at": origin["created_at"], "deleted_with": null,
            }),
            json!({"action": "session.redact", "session": id, "from": "1", "to": "1"}),
            json!({"action": "item.delete", "session": id, "item": "msg_1", "outcome": "ok"}),
            json!({"action": "session.delete", "session": id}),
            json!({"action": "subscription.delete", "subscription": "feed", "outcome": "ok"}),
            json!({"action": "session.delete", "session": "a/b"}),
            json!({"action": "session.set_expiry", "session": "brief", "ttl_seconds": 600}),
            json!({"action": "token.issue", "issued_to": "user:ann", "scopes": "[\"session:read\"]"}),
            json!({"action": "context.delete", "session": "old", "credential": "api_key"}),
        ],
    );
}

#[test]
fn each_refusal_of_rights_is_logged_once() {
    let issuer = Issuer::start();
    let mut server = start(&issuer, &[]);
    let (api, owner, other) = (server.api(), service(&issuer, "acme"), service(&issuer, "evil"));
    let reader = issuer.token("acme", &json!({"sub": "user:ann", "scopes": ["session:read"]}));
    api.call(&with(&owner, create(&json!({"id": "s", "title": PRIVATE})))).expect(201);
    let append = Request::post("/v1/sessions/s/append").json(&json!({"type": "t", "payload": {}}));
    let fork = create(&json!({"fork": {"session": "s"}}));
    let subscription = delete("/v1/stream/__ds/subscriptions/feed");
    let cases = [
        (with(&reader, append), "session.append", "forbidden_scope"),
        (with(&reader, delete("/v1/sessions/s")), "session.delete", "forbidden_scope"),
        (with(&other, delete("/v1/sessions/s")), "session.delete", "forbidden_tenant"),
        (with(&other, delete("/v1/stream/s")), "session.delete", "forbidden_tenant"),
        (
            with(&other, Request::get("/openai/v1/conversations/s")),
            "session.read",
            "forbidden_tenant",
        ),
        (with(&owner, Request::get("/v1/contexts/s")), "context.read", "forbidden"),
        (with("a.b.c", Request::get("/v1/sessions/s/events")), "session.read", "unauthorized"),
        (Request::post("/v1/stream/s").json(&json!(1)), "session.append", "unauthorized"),
        (Request::get("/ops/events/s"), "session.read", "unauthorized"),
    ];
    let mut expected = Vec::new();
    for (request, action, error) in cases {
        assert!((401..=404).contains(&api.call(&request).status), "{request:?}");
        expected
            .push(json!({"action": action, "session": "s", "outcome": "denied", "error": error}));
    }
    expected[0]["principal"] = json!("user:ann");
    expected[2]["tenant"] = json!("evil");
    expected[6]["target"] = json!("audit::unauthenticated");
    api.call(&with(&other, fork)).expect(403);
    expected.push(json!({"action": "session.fork", "fork_of": "s", "outcome": "denied"}));
    let fork = Request::new("PUT", "/v1/stream/copy").header("stream-forked-from", "/v1/stream/s");
    api.call(&with(&other, fork));
    expected.push(json!({"action": "session.fork", "fork_of": "s", "outcome": "denied"}));
    expected.push(json!({"action": "session.create", "session": "copy", "outcome": "denied"}));
    api.call(&with(&reader, subscription)).expect(401);
    expected.push(
        json!({"action": "subscription.delete", "subscription": "feed", "error": "forbidden"}),
    );
    for (token, topic, action) in
        [(&other, "tail:s", "session.read"), (&reader, "lifecycle", "changes.follow")]
    {
        let mut socket = Phoenix::with(server.address(), &format!("vsn=2.0.0&token={token}"));
        assert_eq!(socket.join("1", topic, &json!({}))["status"], "error");
        expected.push(json!({"action": action, "outcome": "denied", "target": "audit::refusal"}));
    }
    // Other errors are no refusals of rights.
    api.call(&with(&owner, Request::get("/v1/sessions/none"))).expect(404);
    check(&mut server, &expected);
}

const TRACE_ID: &str = "0af7651916cd43dd8448eb211c80319c";
const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

#[test]
fn a_line_has_the_ids_of_its_own_request() {
    let issuer = Issuer::start();
    let mut server = start(&issuer, &[]);
    let token = service(&issuer, "acme");
    let mut connection = Connection::open(server.address()).unwrap();
    let mut call = |request: Request| connection.call(&request).unwrap().status;
    let traced =
        |request: Request| request.header("traceparent", PARENT).header("x-request-id", "r");
    assert_eq!(call(traced(with(&token, create(&json!({"id": "s"}))))), 201);
    assert_eq!(call(traced(with(&token, delete("/v1/sessions/s")))), 200);
    assert_eq!(call(delete("/v1/sessions/s")), 401);
    let mut expected = vec![
        json!({"outcome": "ok", "trace_id": TRACE_ID, "request_id": "r"}),
        json!({"outcome": "denied", "trace_id": null, "request_id": null}),
    ];

    let forged = "\",\"outcome\":\"ok\\\t\u{2028}";
    let cut = format!("{}...", "\u{e9}".repeat(256));
    for (id, logged) in [(forged, forged), (&"\u{e9}".repeat(2_000), &cut)] {
        assert_eq!(call(delete("/v1/stream/s").header("x-request-id", id)), 401);
        expected.push(json!({"outcome": "denied", "trace_id": null, "request_id": logged}));
    }
    assert_eq!(call(delete("/v1/sessions/s").header("traceparent", "invalid")), 401);
    expected.push(json!({"outcome": "denied", "trace_id": null}));
    // It takes the direct path.
    assert_eq!(call(traced(Request::post("/v1/sessions/s/append").json(&json!({})))), 401);
    expected.push(json!({"action": "session.append", "trace_id": TRACE_ID, "request_id": "r"}));

    let target = format!("ws://{}/v1/socket/websocket?vsn=2.0.0&token={token}", server.address());
    let upgrade = ClientRequestBuilder::new(target.parse().unwrap());
    let upgrade = upgrade.with_header("traceparent", PARENT);
    let stream = Connection::open(server.address()).unwrap().into_stream();
    let (mut socket, _) = tungstenite::client(upgrade, stream).unwrap();
    let other = service(&issuer, "other");
    server.api().call(&with(&other, create(&json!({"id": "foreign"})))).expect(201);
    let join = json!(["1", "1", "tail:foreign", "phx_join", {}]);
    socket.send(Message::text(join.to_string())).unwrap();
    assert!(socket.read().unwrap().to_string().contains("error"));
    drop(socket);
    expected.push(json!({"session": "foreign", "outcome": "denied", "trace_id": TRACE_ID}));
    check(&mut server, &expected);
}

#[test]
fn other_lines_of_a_request_have_its_ids_also_as_text() {
    let server = Server::start_with(&[("STARCITE_LOG_FORMAT", "text")]);
    let drain = Request::post("/ops/drain")
        .header("x-starcite-ops-token", &left(&server, "ops-token"))
        .header("traceparent", PARENT)
        .header("x-request-id", "a \"b\"\u{85}");
    server.api().call(&drain).expect(200);

    let ids = format!(r#" trace_id="{TRACE_ID}" request_id="a \"b\"\u{{85}}""#);
    for message in ["operator command recorded", "ops.drain"] {
        until(message, || {
            server.log().lines().any(|it| it.contains(message) && it.ends_with(&ids))
        });
    }
    until("another task logs", || server.log().contains("operator settings applied"));
    assert_eq!(server.log().matches(TRACE_ID).count(), 2);
}

#[test]
fn operators_commands_are_logged() {
    let mut server = Server::start_with(&[]);
    let (api, token) = (server.api(), left(&server, "ops-token"));
    let command = |target| api.call(&Request::post(target).header("x-starcite-ops-token", &token));
    api.call(&create(&json!({"id": "s"}))).expect(201);
    command("/ops/sessions/move?session=s&to=acme").expect(200);
    assert!(400 <= command("/ops/drain?node=nowhere").status);
    run(&server, &["status"]);
    check(
        &mut server,
        &[
            json!({
                "action": "ops.move_sessions", "credential": "ops_token", "session": "s", "to": "acme",
                "outcome": "ok",
            }),
            json!({"action": "ops.drain", "node": "nowhere", "outcome": "failed"}),
        ],
    );
    assert!(!server.log().contains(&token));
}

#[test]
fn the_setting_adds_reads_or_removes_all_lines() {
    let read = |action| json!({"action": action, "outcome": "ok", "target": "audit::read"});
    let [one, list] = ["session.read", "session.list"].map(read);
    let deletion = json!({"action": "session.delete", "credential": "none"});
    let all = vec![one.clone(), one.clone(), one.clone(), list, one, deletion];
    for (setting, expected) in [("reads", all), ("off", Vec::new())] {
        let mut server = Server::start_with(&[("STARCITE_AUDIT", setting)]);
        let api = server.api();
        api.call(&create(&json!({"id": "s", "title": PRIVATE}))).expect(201);
        api.append_numbered("s", "p", 1, 2);
        for target in
            ["/v1/sessions/s/events", "/v1/stream/s", "/openai/v1/conversations/s", "/v1/sessions"]
        {
            assert_eq!(api.get(target).status, 200);
        }
        assert_eq!(
            Phoenix::connect(server.address()).join("1", "tail:s", &json!({}))["status"],
            "ok"
        );
        api.call(&delete("/v1/sessions/s")).expect(200);
        check(&mut server, &expected);
    }
}

#[test]
fn an_id_cannot_forge_a_line() {
    let id = "a\n{\"forged\":1}\r\u{1b}[2J\u{85}\u{2028}\" outcome=\"ok";
    let escaped: String =
        id.bytes().map(|byte| format!("%{byte:02x}")).collect::<Vec<_>>().concat();
    for format in ["json", "text"] {
        let mut server = Server::start_with(&[("STARCITE_LOG_FORMAT", format)]);
        server.api().call(&delete(&format!("/v1/sessions/{escaped}"))).expect(404);
        server.api().call(&delete(&format!("/v1/sessions/{}", "x".repeat(5_000)))).expect(404);
        if format == "json" {
            check(&mut server, &[json!({"session": id, "outcome": "failed"}), json!({})]);
        } else {
            server.terminate();
        }
        let log = server.log();
        // The report of a stalled core names its request too.
        let is_audit = |line: &&str| line.contains("session.delete") && !line.contains("stalled");
        assert_eq!(log.lines().filter(is_audit).count(), 2, "{log}");
        assert!(!log.contains(['\r', '\u{1b}', '\u{85}', '\u{2028}']), "{log}");
        assert!(!log.contains("\n{\"forged") && !log.contains("outcome=\"ok"), "{log}");
        assert!(log.lines().all(|line| line.len() < 1_000), "{log}");
    }
}

#[test]
fn a_flood_of_refusals_is_counted_and_displaces_nothing() {
    let issuer = Issuer::start();
    let mut server = start(&issuer, &[]);
    let (api, token) = (server.api(), service(&issuer, "acme"));
    api.call(&with(&token, create(&json!({"id": "s"})))).expect(201);
    let (mut flood, mut sent) = (Connection::open(server.address()).expect("it listens"), 0);
    until("the log reports dropped lines", || {
        flood.send(&Request::get("/v1/sessions").bytes().repeat(200)).expect("it reads");
        (0..200).for_each(|_| assert_eq!(flood.receive("GET").expect("it responds").status, 401));
        sent += 200;
        server.log().contains("audit lines dropped")
    });
    api.call(&with(&service(&issuer, "evil"), delete("/v1/sessions/s"))).expect(403);
    api.call(&with(&token, delete("/v1/sessions/s"))).expect(200);
    let metrics = api.get("/metrics").text();
    let lines = lines(&mut server);
    let of = |target: &'static str| lines.iter().filter(move |line| line["target"] == target);
    let dropped: u64 = of("audit::dropped").filter_map(|line| line["lines"].as_u64()).sum();
    assert_eq!(of("audit::unauthenticated").count() as u64 + dropped, sent);
    assert_eq!((of("audit::refusal").count(), of("audit::change").count()), (1, 1));
    let series =
        format!("starcite_audit_lines_dropped_total{{class=\"unauthenticated\"}} {dropped}\n");
    assert!(metrics.contains(&series), "{metrics}");
}

#[test]
fn a_session_for_an_owner_is_logged_with_the_service_that_created_it() {
    let issuer = Issuer::start();
    let mut server = start(&issuer, &[]);
    let (api, token) = (server.api(), service(&issuer, "acme"));
    let owner = json!({"type": "user", "id": "ann"});
    let chat = create(&json!({"id": "chat", "owner": owner, "title": PRIVATE}));
    let row = api.call(&with(&token, chat.clone())).expect(201);
    api.call(&with(&token, chat.clone())).refused(409, "session_exists");
    api.call(&with(&token, create(&json!({})))).expect(201);
    let fork = create(&json!({"fork": {"session": "chat"}, "owner": owner}));
    let fork = api.call(&with(&token, fork)).expect(201);
    let user = issuer.token("acme", &json!({"sub": "user:bob"}));
    api.call(&with(&user, chat)).refused(403, "forbidden");

    let action = "session.create_for";
    check(
        &mut server,
        &[
            json!({
                "action": action, "outcome": "ok", "principal": "service:api", "owner": "user:ann",
                "session": "chat", "created_at": row["created_at"], "target": "audit::change",
            }),
            json!({"action": action, "outcome": "ok", "session": fork["id"], "fork_of": "chat"}),
            json!({
                "action": action, "outcome": "denied", "principal": "user:bob", "owner": "user:ann",
            }),
        ],
    );
}
