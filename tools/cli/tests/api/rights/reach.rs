//! The setting for the reach of an issuer's users.

use serde_json::{Value, json};

use super::{Deployment, REACH};
use crate::harness::directory::Directory;
use crate::harness::http::Request;
use crate::harness::issuer::Issuer;
use crate::harness::operator::run;
use crate::harness::phoenix::Phoenix;
use crate::harness::server::starcite;
use crate::harness::wait::until;

const USERS: (&str, &str) = ("STARCITE_AUTH_JWT_PRINCIPAL", "user");

#[test]
fn users_of_an_issuer_see_only_their_own_sessions() {
    let deployment = Deployment::start(&[USERS, (REACH, "own")]);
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

#[test]
fn operators_are_warned_until_they_choose_a_reach() {
    for (settings, warns) in [
        (&[USERS][..], true),
        (&[USERS, (REACH, "tenant")], false),
        (&[USERS, (REACH, "own")], false),
        (&[], false),
    ] {
        let (issuer, directory) = (Issuer::start(), Directory::new());
        let mut check = starcite();
        check.args(["serve", "--check", "--data-dir"]).arg(directory.path());
        check.env("PORT", crate::harness::server::free_port().to_string());
        let check = check.envs(issuer.environment()).envs(settings.iter().copied()).output();
        let check = check.expect("it runs");
        let server = Deployment::start(settings).server;
        let (_, status) = run(&server, &["status"]);
        // The warning does not make the cluster degraded.
        assert!(status.contains("healthy"), "{status}");
        // The warning would be before this line.
        until("the log has the start", || server.log().contains("server started"));
        for text in [format!("{check:?}"), status, server.log()] {
            assert_eq!(
                text.contains(&format!("{REACH} is not set")),
                warns,
                "{settings:?}: {text}"
            );
        }
    }
}
