//! Tokens that the server signs: who may request them, and what they allow.

use serde_json::{Value, json};

use crate::harness::http::{Request, Response};
use crate::harness::issuer::Issuer;
use crate::harness::server::Server;
use crate::harness::session::Api;
use crate::harness::tokens::{event, start, with};
use crate::harness::wait::until;

const SECRET: (&str, &str) = ("SECRET_KEY_BASE", "a secret of more than thirty-two bytes");

fn issue(api: &Api, by: &str, body: &Value) -> Response {
    api.call(&with(by, Request::post("/v1/auth/issue")).json(body))
}

/// A request for a token of a user with all scopes, with changed members.
fn wanted(kind: &str, id: &str, other: &Value) -> Value {
    let mut body = json!({
        "principal": {"tenant_id": "acme", "id": id, "type": kind},
        "scopes": ["session:create", "session:read", "session:append"],
    });
    let all = body.as_object_mut().expect("it is one");
    all.extend(other.as_object().expect("an object").clone());
    body
}

fn token(answer: &Response) -> String {
    answer.expect(200)["token"].as_str().expect("a token").to_owned()
}

#[test]
fn a_service_has_tokens_issued_for_its_tenant() {
    let issuer = Issuer::start();
    let server = start(&issuer, &[SECRET]);
    let api = server.api();
    let with_scopes = |scopes: &[&str]| issuer.token("acme", &json!({"scopes": scopes}));
    let service = with_scopes(&["auth:issue"]);
    let user = wanted("user", "u1", &json!({"ttl_seconds": 60, "owner_principal_ids": ["a7"]}));
    let given = issue(&api, &service, &user).expect(200);
    assert_eq!((&given["token_type"], &given["expires_in"]), (&json!("Bearer"), &json!(60)));
    assert_eq!((&given["principal"], &given["scopes"]), (&user["principal"], &user["scopes"]));
    assert_eq!(
        (&given["session_ids"], &given["owner_principal_ids"]),
        (&json!(null), &json!(["a7"]))
    );
    let usual = issue(&api, &service, &wanted("user", "u1", &json!({}))).expect(200);
    assert_eq!(usual["expires_in"], 600);

    for other in [
        json!({"principal": null}),
        json!({"principal": {"tenant_id": "acme", "id": "", "type": "user"}}),
        json!({"principal": {"tenant_id": "acme", "id": "u1", "type": "service"}}),
        json!({"scopes": []}),
        json!({"scopes": null}),
        json!({"scopes": [5]}),
        json!({"ttl_seconds": 0}),
        json!({"ttl_seconds": 901}),
        json!({"ttl_seconds": "60"}),
        json!({"session_ids": [""]}),
        json!({"session_ids": ["\0starcite.intent"]}),
        json!({"session_ids": []}),
        json!({"owner_principal_ids": "a7"}),
    ] {
        let answer = issue(&api, &service, &wanted("user", "u1", &other));
        assert_eq!(answer.status, 400, "{other}");
        answer.refused(400, "invalid_issue_request");
    }
    for sessions in [json!({}), json!({"session_ids": ["a", "b"]})] {
        issue(&api, &service, &wanted("agent", "a7", &sessions))
            .refused(400, "invalid_issue_request");
    }

    let elsewhere = json!({"principal": {"tenant_id": "other", "id": "u1", "type": "user"}});
    issue(&api, &service, &wanted("user", "u1", &elsewhere)).refused(403, "forbidden_tenant");
    let creates = with_scopes(&["session:create"]);
    issue(&api, &creates, &user).refused(403, "forbidden_scope");
    issue(&api, &creates, &wanted("user", "u1", &json!({"scopes": ["session:create"]})))
        .expect(200);
    issue(&api, &with_scopes(&["session:read", "session:append"]), &user)
        .refused(403, "forbidden_scope");
    for kind in ["user:u", "agent:a"] {
        let claims = json!({"sub": kind, "scopes": ["auth:issue"]});
        issue(&api, &issuer.token("acme", &claims), &user).refused(403, "forbidden");
    }
    let locked = issuer.token("acme", &json!({"session_id": "s", "scopes": ["auth:issue"]}));
    issue(&api, &locked, &user).refused(403, "forbidden_session");
    let own = given["token"].as_str().expect("a token");
    issue(&api, own, &user).refused(401, "unauthorized");
    api.call(&Request::post("/v1/auth/issue").json(&user)).refused(401, "unauthorized");
    assert!(!server.log().contains(own), "no token reaches the log");
}

#[test]
fn users_reach_what_they_created_and_agents_one_session() {
    let issuer = Issuer::start();
    let server = start(&issuer, &[SECRET]);
    let api = server.api();
    let service = issuer.token("acme", &json!({"scopes": ["auth:issue", "session:create"]}));
    let made = |kind: &str, id: &str, other: &Value| {
        token(&issue(&api, &service, &wanted(kind, id, other)))
    };
    let ask = |token: &str, request: Request| api.call(&with(token, request));
    let create =
        |token: &str, id: &str| ask(token, Request::post("/v1/sessions").json(&json!({"id": id})));
    let get = |token: &str, id: &str| ask(token, Request::get(&format!("/v1/sessions/{id}")));
    let append = |token: &str, id: &str, body: &Value| {
        ask(token, Request::post(&format!("/v1/sessions/{id}/append")).json(body))
    };
    let (one, two) = (made("user", "u1", &json!({})), made("user", "u2", &json!({})));
    let row = create(&one, "s1").expect(201);
    assert_eq!(row["creator_principal"], json!({"tenant_id": "acme", "id": "u1", "type": "user"}));
    create(&two, "s2").expect(201);
    create(&service, "s3").expect(201);
    append(&one, "s1", &event(1)).expect(201);
    get(&two, "s1").refused(403, "forbidden_session");
    append(&two, "s1", &event(2)).refused(403, "forbidden_session");
    let both = made("user", "u1", &json!({"owner_principal_ids": ["u2"]}));
    let named = made("user", "u2", &json!({"session_ids": ["s1", "s3", "none"]}));
    let agent = made("agent", "a7", &json!({"session_ids": ["s1"]}));
    let listed = |token: &str| {
        let list = ask(token, Request::get("/v1/sessions")).expect(200)["sessions"].clone();
        let ids = list.as_array().expect("a list").iter().map(|row| row["id"].clone());
        Value::from(ids.collect::<Vec<Value>>())
    };
    assert_eq!(listed(&one), json!(["s1"]));
    assert_eq!(listed(&both), json!(["s1", "s2"]));
    assert_eq!(listed(&named), json!(["s1", "s3"]));
    get(&both, "s2").expect(200);
    get(&named, "s3").expect(200);
    get(&named, "s2").refused(403, "forbidden_session");
    append(&agent, "s1", &event(1)).refused(409, "producer_replay_conflict");
    let own = json!({"type": "t", "payload": {}, "producer_id": "a", "producer_seq": 1});
    append(&agent, "s1", &own).expect(201);
    let spoofed = json!({"type": "t", "payload": {}, "producer_id": "a", "producer_seq": 2, "actor": "user:u1"});
    append(&agent, "s1", &spoofed).refused(400, "invalid_event");
    get(&agent, "s2").refused(403, "forbidden_session");
    create(&agent, "s1").refused(403, "forbidden");
    ask(&agent, Request::get("/v1/sessions")).refused(403, "forbidden");
}

#[test]
fn a_token_is_worth_nothing_elsewhere() {
    let issuer = Issuer::start();
    let list = |server: &Server, token: &str| {
        server.api().call(&with(token, Request::get("/v1/sessions"))).status
    };
    let open = Server::start_with(&[SECRET]);
    let body = wanted("user", "u1", &json!({}));
    let of_open = token(&open.api().post("/v1/auth/issue", &body));
    let (first, twin) = (start(&issuer, &[SECRET]), start(&issuer, &[SECRET]));
    let other =
        start(&issuer, &[("SECRET_KEY_BASE", "another secret of more than thirty-two bytes")]);
    let salted = start(&issuer, &[SECRET, ("STARCITE_AUTH_PRINCIPAL_TOKEN_SALT", "new")]);
    let service = issuer.token("acme", &json!({"scopes": ["auth:issue"]}));
    let good = token(&issue(&first.api(), &service, &body));
    assert_eq!((list(&first, &good), list(&twin, &good)), (200, 200), "nodes share a secret");
    assert_eq!((list(&other, &good), list(&salted, &good)), (401, 401));
    assert_eq!(list(&first, &of_open), 401, "an open server issues any token");
    let (claims, tag) = good.rsplit_once('.').expect("it has parts");
    for bad in [format!("{claims}x.{tag}"), format!("{claims}.{}", &tag[1..]), claims.to_owned()] {
        assert_eq!(list(&first, &bad), 401, "{bad}");
    }
    let weak = start(&issuer, &[("SECRET_KEY_BASE", "less than thirty-two bytes")]);
    until("the log warns", || weak.log().contains("/v1/auth/issue is off"));
    for without in [weak, start(&issuer, &[])] {
        issue(&without.api(), &service, &body).refused(404, "not_found");
        assert_eq!(list(&without, &good), 401);
    }
}
