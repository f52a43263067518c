//! The default reach of an issuer's users.

use serde_json::{Value, json};

use super::Deployment;
use crate::harness::http::Request;
use crate::harness::phoenix::Phoenix;

const USERS: (&str, &str) = ("STARCITE_AUTH_JWT_PRINCIPAL", "user");

#[test]
fn users_of_an_issuer_see_only_their_own_sessions() {
    let deployment = Deployment::start(&[USERS]);
    let [alice, bob] =
        ["alice", "bob"].map(|sub| deployment.issuer.token("acme", &json!({"sub": sub})));
    let mut socket = Phoenix::with(deployment.server.address(), &format!("vsn=2.0.0&token={bob}"));
    assert_eq!(socket.join("1", "lifecycle", &json!({"activity": true}))["status"], "ok");
    for (token, id) in [(&alice, "a"), (&bob, "b"), (&alice, "c"), (&bob, "d"), (&alice, "e")] {
        deployment.call(token, Request::post("/v1/sessions").json(&json!({"id": id}))).expect(201);
    }
    let list = |query: &str| {
        let page =
            deployment.call(&bob, Request::get(&format!("/v1/sessions?{query}"))).expect(200);
        let rows = page["sessions"].as_array().expect("a list").iter();
        (rows.map(|row| row["id"].clone()).collect::<Value>(), page["next_cursor"].clone())
    };
    assert_eq!(list(""), (json!(["b", "d"]), Value::Null));
    assert_eq!(list("limit=1"), (json!(["b"]), json!("b")));
    assert_eq!(list("limit=1&cursor=b"), (json!(["d"]), Value::Null));
    assert_eq!(list("order=recent").0, json!(["d", "b"]));
    deployment.call(&bob, Request::get("/v1/sessions/b/events")).expect(200);
    deployment.call(&bob, Request::get("/v1/sessions/a/events")).refused(403, "forbidden_session");
    let change = socket.hear()[4].to_string();
    assert!(change.contains("\"b\"") || change.contains("\"d\""), "{change}");
}
