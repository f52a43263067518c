//! Which changes of an expiry a user without `session:delete` may make.

use std::thread;

use model::ids::Micros;
use serde_json::{Value, json};

use super::{Deployment, REACH};
use crate::harness::http::Request;
use crate::harness::issuer::now;
use crate::harness::session::{Api, unique};
use crate::harness::tokens::with;

const USER: [&str; 4] = ["issuer", "user", "no", "no"];

fn patch(id: &str, body: &Value) -> Request {
    Request::new("PATCH", &format!("/v1/sessions/{id}")).json(body)
}

#[test]
fn a_user_extends_any_expiry_and_shortens_only_its_own() {
    let deployment = Deployment::start(&[(REACH, "tenant")]);
    let ttl = |seconds: u32| json!({"ttl_seconds": seconds});
    let at = |year: u32| json!({"expires_at": format!("{year}-01-01T00:00:00Z")});
    let soon = Micros((now() + 3_600) * 1_000_000);
    let soon = json!({"expires_at": soon.to_string()});
    let cases = [
        (json!({}), ttl(600), false),
        (json!({}), at(2100), false),
        (ttl(600), ttl(599), false),
        (ttl(600), ttl(600), true),
        (ttl(600), ttl(601), true),
        (ttl(600), at(2100), false),
        (ttl(600), json!({"ttl_seconds": null}), true),
        (at(2100), at(2099), false),
        (at(2100), at(2101), true),
        (soon.clone(), ttl(600), false),
        (soon, ttl(7_200), true),
    ];
    for (present, change, is_allowed) in cases {
        let user = deployment.token(&USER, "");
        for (creator, is_allowed) in [(&deployment.backend, is_allowed), (&user, true)] {
            let created = deployment.call(creator, Request::post("/v1/sessions").json(&present));
            let created = created.expect(201);
            let id = created["id"].as_str().expect("an id");
            let response = deployment.call(&user, patch(id, &change));
            assert_eq!(response.status == 200, is_allowed, "{present} to {change}: {response:?}");
            if !is_allowed {
                let refusal = response.refused(403, "forbidden_scope");
                assert!(refusal["message"].to_string().contains("session:delete"), "{refusal}");
                let row = deployment.call(creator, Request::get(&format!("/v1/sessions/{id}")));
                assert_eq!(row.expect(200)["expires_at"], created["expires_at"]);
            }
        }
    }
}

#[test]
fn an_extension_keeps_the_expected_version_of_the_client() {
    let deployment = Deployment::start(&[(REACH, "tenant")]);
    let (id, user) = (unique("expiry"), deployment.token(&USER, ""));
    let session = json!({"id": id, "ttl_seconds": 600});
    deployment.call(&deployment.backend, Request::post("/v1/sessions").json(&session)).expect(201);
    let extend = |version: u64| {
        deployment
            .call(&user, patch(&id, &json!({"ttl_seconds": 700, "expected_version": version})))
    };
    extend(2).refused(409, "expected_version_conflict");
    assert_eq!(extend(1).expect(200)["version"], 2);
}

/// The backend replaces a session that the user may let expire with one that the user may not.
#[test]
fn a_change_never_reaches_a_session_that_it_was_not_checked_against() {
    let deployment = Deployment::start(&[(REACH, "tenant")]);
    let (address, backend) = (deployment.server.address(), &deployment.backend);
    for round in 0..60 {
        let (id, user) = (unique("expiry"), deployment.token(&USER, ""));
        let path = format!("/v1/sessions/{id}");
        let create = |body: Value| Request::post("/v1/sessions").json(&body);
        let creator = if round % 3 == 0 { &user } else { backend };
        deployment.call(creator, create(json!({"id": id, "ttl_seconds": 600}))).expect(201);
        thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    let api = Api::new(address);
                    let request = with(&user, patch(&id, &json!({"ttl_seconds": 600})));
                    for _ in 0..4 {
                        api.call(&request);
                    }
                });
            }
            if round % 3 == 1 {
                deployment.call(backend, patch(&id, &json!({"ttl_seconds": null}))).expect(200);
            } else {
                deployment.call(backend, Request::new("DELETE", &path)).expect(200);
                deployment.call(backend, create(json!({"id": id}))).expect(201);
            }
        });
        let row = deployment.call(backend, Request::get(&path)).expect(200);
        assert_eq!(row.get("expires_at"), None, "round {round}: {row}");
    }
}
