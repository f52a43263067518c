//! Sessions and forks that a service creates for an owner.

use serde_json::{Value, json};

use super::{Deployment, SCOPES};
use crate::harness::http::Request;
use crate::harness::server::Server;
use crate::harness::tokens::event;

fn create(body: &Value) -> Request {
    Request::post("/v1/sessions").json(body)
}

fn user(id: &str) -> Value {
    json!({"type": "user", "id": id})
}

fn path(row: &Value) -> String {
    format!("/v1/sessions/{}", row["id"].as_str().expect("an id"))
}

impl Deployment {
    fn listed(&self, token: &str) -> Vec<Value> {
        let page = self.call(token, Request::get("/v1/sessions")).expect(200);
        page["sessions"].as_array().expect("a list").iter().map(|row| row["id"].clone()).collect()
    }
}

#[test]
fn an_owner_has_the_rights_of_a_creator() {
    let deployment = Deployment::start(&[]);
    let backend = |request| deployment.call(&deployment.backend, request);
    backend(create(&json!({"id": "source"}))).expect(201);
    backend(Request::post("/v1/sessions/source/append").json(&event(1))).expect(201);
    let stranger = deployment.issuer.token("acme", &json!({"sub": "user:p2", "scopes": SCOPES}));
    let requests = [
        json!({}),
        json!({"ttl_seconds": 600}),
        json!({"fork": {"session": "source"}}),
        json!({"fork": {"session": "source"}, "id": "copied"}),
    ];
    for signer in ["server", "issuer"] {
        let owner = deployment.token(&[signer, "user", "no", "yes"], "");
        for mut body in requests.clone() {
            body["owner"] = user("p1");
            body["creator_principal"] = json!({"tenant_id": "other", "type": "user", "id": "p2"});
            let row = backend(create(&body)).expect(201);
            let creator = json!({"tenant_id": "acme", "type": "user", "id": "p1"});
            assert_eq!(row["creator_principal"], creator, "{body}");
            let path = path(&row);

            deployment.call(&stranger, Request::get(&path)).refused(403, "forbidden_session");
            assert_eq!(deployment.listed(&stranger), [] as [Value; 0]);
            assert_eq!(deployment.listed(&owner), [row["id"].clone()]);
            let append = Request::post(&format!("{path}/append")).json(&event(1));
            let seq = deployment.call(&owner, append).expect(201)["seq"].clone();
            let page = deployment.call(&owner, Request::get(&format!("{path}/events"))).expect(200);
            assert_eq!(page["events"].as_array().map(|all| json!(all.len())), Some(seq));
            backend(Request::get(&path)).expect(200);
            deployment.call(&owner, Request::new("DELETE", &path)).expect(200);
        }
        let source = deployment.call(&owner, Request::get("/v1/sessions/source"));
        source.refused(403, "forbidden_session");
    }
}

#[test]
fn only_a_service_names_an_owner_and_only_in_its_tenant() {
    let deployment = Deployment::start(&[]);
    let backend = |request| deployment.call(&deployment.backend, request);
    backend(create(&json!({"id": "source"}))).expect(201);
    let kinds =
        [("issuer", "user", "no"), ("issuer", "agent", "no"), ("server", "user", "no")].into_iter();
    for (signer, kind, names) in kinds.chain([("server", "agent", "yes")]) {
        let token = deployment.token(&[signer, kind, names, "yes"], "source");
        for request in [
            create(&json!({"owner": user("p2")})),
            create(&json!({"owner": {"type": kind, "id": "p1"}})),
            create(&json!({"owner": user("p2"), "fork": {"session": "source"}})),
            Request::post("/v1/sessions?owner[type]=user&owner[id]=p2").json(&json!({})),
        ] {
            deployment.call(&token, request).refused(403, "forbidden");
        }
    }
    let of = |tenant: &str| json!({"owner": {"tenant_id": tenant, "type": "agent", "id": "a"}});
    backend(create(&of("other"))).refused(403, "forbidden_tenant");
    let foreign = deployment.token(&["foreign", "service", "no", "yes"], "");
    let fork = create(&json!({"owner": user("p1"), "fork": {"session": "source"}}));
    deployment.call(&foreign, fork).refused(403, "forbidden_tenant");
    let reader = deployment.issuer.token("acme", &json!({"scopes": ["session:read"]}));
    deployment.call(&reader, create(&of("acme"))).refused(403, "forbidden_scope");
    assert_eq!(deployment.listed(&deployment.backend), ["source"]);

    assert_eq!(backend(create(&of("acme"))).expect(201)["creator_principal"], of("acme")["owner"]);
    let token = deployment.token(&["server", "user", "no", "yes"], "");
    deployment.call(&token, create(&json!({"owner": null}))).expect(201);
}

#[test]
fn an_idempotency_key_belongs_to_one_service_and_one_owner() {
    let deployment = Deployment::start(&[]);
    let backend = |request| deployment.call(&deployment.backend, request);
    backend(create(&json!({"id": "source"}))).expect(201);
    let own = deployment.token(&["server", "user", "no", "yes"], "");
    let own = deployment.call(&own, create(&json!({"idempotency_key": "k"}))).expect(201);
    let service = deployment.token(&["issuer", "service", "no", "yes"], "");
    for fork in [Value::Null, json!({"session": "source"})] {
        let request =
            |id| create(&json!({"idempotency_key": "k", "owner": user(id), "fork": fork}));
        let first = backend(request("p1")).expect(201);
        assert_ne!(first["id"], own["id"]);
        assert_eq!(backend(request("p1")).expect(200), first);
        assert_eq!(backend(request("p2")).expect(201)["creator_principal"]["id"], "p2");
        assert_ne!(deployment.call(&service, request("p1")).expect(201)["id"], first["id"]);
    }
}

#[test]
fn a_server_without_authentication_checks_and_stores_the_owner() {
    let server = Server::shared();
    let api = server.api();
    let creator = |body: Value| api.call(&create(&body)).expect(201)["creator_principal"].take();
    let ann = |tenant: &str| json!({"tenant_id": tenant, "type": "user", "id": "ann"});
    assert_eq!(creator(json!({"owner": user("ann")})), ann("service"));
    assert_eq!(creator(json!({"owner": ann("acme")})), ann("acme"));
    let backend = json!({"tenant_id": "acme", "type": "service", "id": "api"});
    assert_eq!(creator(json!({"owner": user("ann"), "creator_principal": backend})), ann("acme"));

    for (owner, cause) in [
        (json!("user:ann"), "`owner` is \"user:ann\""),
        (json!({"id": "ann"}), "`owner.type` is missing"),
        (json!({"type": "admin", "id": "ann"}), "`owner.type` is \"admin\""),
        (json!({"type": "user"}), "`owner.id` is missing"),
        (json!({"type": "user", "id": ""}), "`owner.id` is \"\""),
        (json!({"type": "user", "id": 7}), "`owner.id` is 7"),
        (ann(""), "`owner.tenant_id` is \"\""),
    ] {
        let refusal = api.call(&create(&json!({"owner": owner}))).refused(400, "invalid_parameter");
        assert!(refusal["message"].as_str().is_some_and(|it| it.contains(cause)), "{refusal}");
    }
}
