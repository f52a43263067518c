//! Removing keys of a session's metadata.

use serde_json::{Value, json};

use crate::harness::cluster::Cluster;
use crate::harness::http::Request;
use crate::harness::server::Server;
use crate::harness::session::{Api, unique};
use crate::harness::sse::Stream;
use crate::harness::wait::until;

/// Creates a session, and returns its id and its path.
fn create(api: &Api, metadata: &Value) -> (String, String) {
    let id = unique("removal");
    api.post("/v1/sessions", &json!({"id": id, "metadata": metadata})).expect(201);
    let path = format!("/v1/sessions/{id}");
    (id, path)
}

#[test]
fn a_removed_key_is_gone_and_null_stays_a_value() {
    let server = Server::shared();
    let api = server.api();
    let (id, path) = create(&api, &json!({"a": 1, "b": {"a": 2}, "": 3, "c": 4}));
    let row = api.patch(&path, &json!({"metadata": {"c": null}})).expect(200);
    assert_eq!(row["metadata"], json!({"a": 1, "b": {"a": 2}, "": 3, "c": null}));
    let row = api.patch(&path, &json!({"remove_metadata": ["a", "", "a", "b.a", "x"]})).expect(200);
    assert_eq!(row["metadata"], json!({"b": {"a": 2}, "c": null}));
    assert_eq!(row["version"], 3);

    let mut change = json!({
        "remove_metadata": ["c"], "metadata": {"d": 5}, "title": "T", "ttl_seconds": 600,
        "expected_version": 2,
    });
    api.patch(&path, &change).refused(409, "expected_version_conflict");
    assert_eq!(api.row(&id), row);
    change["expected_version"] = json!(3);
    let row = api.patch(&path, &change).expect(200);
    assert_eq!(row["metadata"], json!({"b": {"a": 2}, "d": 5}));
    assert!(row["title"] == "T" && row["version"] == 4 && row["expires_at"].is_string(), "{row}");

    let kept = api.patch(&path, &json!({"remove_metadata": ["b"]})).expect(200);
    assert_eq!(kept["expires_at"], row["expires_at"]);
    let row = api.patch(&path, &json!({"remove_metadata": ["d"], "ttl_seconds": null})).expect(200);
    assert_eq!((&row["metadata"], row.get("expires_at")), (&json!({}), None));
}

#[test]
fn a_key_is_removed_in_every_spelling() {
    let server = Server::shared();
    let (api, id) = (server.api(), unique("spelling"));
    let body = format!(r#"{{"id": "{id}", "metadata": {{"a": 1, "\u0061": 2, "n": 1.50}}}}"#);
    api.call(&Request::post("/v1/sessions").json_text(body)).expect(201);
    let patch = Request::new("PATCH", &format!("/v1/sessions/{id}"));
    let row = api.call(&patch.json_text(r#"{"remove_metadata": ["\u0061"]}"#)).text();
    assert!(row.contains(r#""metadata":{"n":1.50}"#), "{row}");
}

#[test]
fn an_invalid_removal_changes_nothing() {
    let server = Server::shared();
    let api = server.api();
    let (id, path) = create(&api, &json!({"a": 1}));
    let before = api.row(&id);
    for (keys, cause) in [
        (json!("a"), "`remove_metadata` is \"a\"; it must be a list"),
        (json!({"a": true}), "it must be a list"),
        (json!(["a", 1]), "`remove_metadata[1]` is 1; it must be a string"),
        (json!(vec!["a"; 1_001]), "at most 1000 keys"),
        (json!(["a", "b"]), "the key \"b\" is in `metadata` and in `remove_metadata`"),
    ] {
        let change = json!({"remove_metadata": keys, "metadata": {"b": null}});
        let refusal = api.patch(&path, &change).refused(400, "invalid_metadata");
        assert!(refusal["message"].as_str().is_some_and(|it| it.contains(cause)), "{refusal}");
    }
    let half = Request::new("PATCH", &path).json_text(r#"{"remove_metadata": ["\ud83d"]}"#);
    api.call(&half).refused(400, "invalid_json");
    api.patch(&path, &json!({"remove_metadata": []})).refused(400, "invalid_session");
    assert_eq!(api.row(&id), before);
    let change = json!({"remove_metadata": vec!["a"; 1_000]});
    api.patch("/v1/sessions/missing", &change).refused(404, "session_not_found");
    assert_eq!(api.patch(&path, &change).expect(200)["metadata"], json!({}));
}

#[test]
fn lists_forks_and_the_change_feed_follow_a_removal() {
    let server = Server::start();
    let api = server.api();
    let (id, path) = create(&api, &json!({"folder": "work", "user": "7"}));
    let fork = api.post("/v1/sessions", &json!({"fork": {"session": id}})).expect(201);
    let listed = |filter: &str| {
        let page = api.get(&format!("/v1/sessions?metadata.{filter}")).expect(200);
        let rows = page["sessions"].as_array().expect("a list").iter();
        rows.map(|row| row["id"].clone()).collect::<Vec<Value>>()
    };
    assert_eq!(listed("folder=work").len(), 2);
    let mut changes = Stream::open(&server, "/v1/changes", &[]);
    while !changes.line().expect("the stream goes on").starts_with("retry:") {}
    api.patch(&path, &json!({"remove_metadata": ["folder"]})).expect(200);
    assert_eq!(listed("folder=work"), [fork["id"].clone()]);
    assert_eq!(listed("user=7").len(), 2);
    let update =
        std::iter::from_fn(|| changes.line()).find(|it| it.contains("\"session.updated\""));
    let update = update.expect("the stream goes on");
    assert!(update.contains(r#""metadata":{"user":"7"}"#), "{update}");
}

#[test]
fn a_removal_survives_the_kill_of_all_nodes() {
    let mut cluster = Cluster::start();
    let api = cluster.nodes[0].api();
    let (id, path) = create(&api, &json!({"a": "1", "b": "2"}));
    let removal = json!({"remove_metadata": ["a"]});
    api.patch(&path, &removal).expect(200);
    (0..3).for_each(|node| cluster.kill(node));
    let cluster = cluster.started();
    for node in &cluster.nodes {
        let api = node.api();
        until("the group has a leader", || api.get(&path).status == 200);
        assert_eq!(api.row(&id)["metadata"], json!({"b": "2"}));
    }
}
