//! Lists and deletions by owner.

use serde_json::{Value, json};

use super::{Deployment, SCOPES};
use crate::harness::http::Request;
use crate::harness::server::{Server, starcite};

fn ids(page: &Value) -> String {
    let rows = page["sessions"].as_array().unwrap().iter();
    rows.map(|row| row["id"].as_str().unwrap()).collect::<Vec<_>>().join(" ")
}

/// Deletes the sessions of `user:ann`. Returns the status, the number of deletions, and the notes.
fn delete(url: &str, token: &str, more: &[&str]) -> (i32, usize, String) {
    let mut command = starcite();
    command.args(["delete", "--owner", "user:ann", "--url", url]).args(more);
    let output = command.env("STARCITE_TOKEN", token).output().unwrap();
    let [out, notes] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
    (output.status.code().unwrap(), out.lines().count(), notes)
}

impl Deployment {
    fn create_for(&self, owner: &str, id: &str, source: Option<&str>) {
        let (kind, name) = owner.split_once(':').unwrap();
        let fork = source.map(|session| json!({"session": session}));
        let body = json!({"id": id, "owner": {"type": kind, "id": name}, "fork": fork});
        self.call(&self.backend, Request::post("/v1/sessions").json(&body)).expect(201);
    }

    fn token_of_ann(&self, mut grant: Value) -> String {
        grant["principal"] = json!({"tenant_id": "acme", "type": "user", "id": "ann"});
        grant["scopes"] = json!(SCOPES);
        let issued = self.call(&self.backend, Request::post("/v1/auth/issue").json(&grant));
        issued.expect(200)["token"].as_str().unwrap().to_owned()
    }
}

#[test]
fn the_filter_only_narrows_a_tokens_reach() {
    let deployment = Deployment::start(&[]);
    let owners = [("user:ann", "a"), ("agent:ann", "b"), ("user:idp:7", "c")];
    owners.iter().for_each(|(owner, id)| deployment.create_for(owner, id, None));
    let list = |token: &str, query: &str| {
        deployment.call(token, Request::get(&format!("/v1/sessions?{query}")))
    };
    for (token, expected) in [
        (deployment.backend.clone(), ["a", "b", "c"]),
        (deployment.token(&["foreign", "service", "no", "yes"], ""), ["", "", ""]),
        (deployment.token_of_ann(json!({})), ["a", "", ""]),
        (deployment.token_of_ann(json!({"owner_principal_ids": ["idp:7"]})), ["a", "", "c"]),
        (deployment.token_of_ann(json!({"session_ids": ["b", "c"]})), ["", "b", "c"]),
    ] {
        let listed = |(owner, _)| ids(&list(&token, &format!("owner={owner}")).expect(200));
        assert_eq!(owners.map(listed), expected);
    }
    for rest in ["", "=", "=ann", "=user:", "=admin:a", "[id]=a"] {
        list(&deployment.backend, &format!("owner{rest}")).refused(400, "invalid_list_query");
    }
    for query in ["owner.id=a", "owner=user:a&owner=user:b"] {
        list(&deployment.backend, query).refused(400, "invalid_parameter");
    }
}

#[test]
fn deleting_an_owner_takes_all_their_chats_and_names_the_forks_of_others() {
    let deployment = Deployment::start(&[]);
    let (ann, backend) = (deployment.token_of_ann(json!({})), &deployment.backend);
    deployment.call(&ann, Request::post("/v1/sessions").json(&json!({"id": "own"}))).expect(201);
    deployment.create_for("user:ann", "hidden", None);
    deployment.call(&ann, Request::post("/v1/sessions/hidden/archive")).expect(200);
    deployment.create_for("user:bob", "bobs", Some("own"));
    deployment.create_for("user:ann", "again", Some("bobs"));
    deployment.create_for("agent:ann", "agents", None);
    let url = format!("http://{}", deployment.server.address());

    let (status, deleted, notes) = delete(&url, backend, &[]);
    assert!((status, deleted) == (64, 0) && notes.contains("3 sessions would be"), "{notes}");
    let (status, deleted, notes) = delete(&url, backend, &["--yes"]);
    assert_eq!((status, deleted), (0, 3), "{notes}");
    assert!(notes.contains("bobs, a fork of own, belongs to user:bob"), "{notes}");
    let left = deployment.call(backend, Request::get("/v1/sessions?archived=all"));
    assert_eq!(ids(&left.expect(200)), "agents bobs");
}

#[test]
fn the_command_fails_if_its_token_cannot_reach_the_named_tenant() {
    let deployment = Deployment::start(&[]);
    deployment.create_for("user:ann", "chat", None);
    let url = format!("http://{}", deployment.server.address());
    for (token, tenant) in [
        (deployment.token(&["foreign", "service", "no", "yes"], ""), "acme"),
        (deployment.backend.clone(), "globex"),
        (deployment.token_of_ann(json!({})), "globex"),
        (deployment.token_of_ann(json!({"session_ids": ["chat"]})), "globex"),
    ] {
        let (status, deleted, notes) = delete(&url, &token, &["--yes", "--tenant", tenant]);
        let is_named = notes.contains(&format!("cannot reach tenant `{tenant}`"));
        assert!((status, deleted) == (1, 0) && is_named, "{notes}");
    }
    for expected in [1, 0] {
        let (status, deleted, notes) =
            delete(&url, &deployment.backend, &["--yes", "--tenant", "acme"]);
        assert_eq!((status, deleted), (0, expected), "{notes}");
    }
}

#[test]
fn the_command_checks_the_tenant_type_and_id_of_each_row() {
    let server = Server::start();
    let api = server.api();
    let rows = [["a", "acme", "user", "ann"], ["b", "other", "user", "ann"]];
    let others = [["c", "acme", "agent", "ann"], ["d", "acme", "user", "bob"]];
    for [session, tenant, kind, id] in rows.into_iter().chain(others) {
        let owner = json!({"tenant_id": tenant, "type": kind, "id": id});
        api.post("/v1/sessions", &json!({"id": session, "owner": owner})).expect(201);
    }
    // Like a server of 0.3.0, this one ignores the filter.
    let unfiltered = services::publish(api.get("/v1/sessions").text());
    let (_, _, notes) = delete(&unfiltered, "", &["--tenant", "acme"]);
    assert!(notes.contains("1 sessions would be"), "{notes}");

    let url = format!("http://{}", server.address());
    let (status, _, notes) = delete(&url, "", &["--yes"]);
    assert!(status == 64 && notes.contains("--tenant must be one of acme, other"), "{notes}");
    assert_eq!(delete(&url, "", &["--yes", "--tenant", "acme"]).0, 0);
    assert_eq!(ids(&api.get("/v1/sessions").expect(200)), "b c d");
}
