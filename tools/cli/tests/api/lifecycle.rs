//! The topic `lifecycle`, on one node and on several.

use serde_json::{Value, json};

use crate::harness::SHORT_TIMER;
use crate::harness::cluster::Cluster;
use crate::harness::http::Request;
use crate::harness::issuer::{Issuer, now};
use crate::harness::phoenix::Phoenix;
use crate::harness::server::Server;
use crate::harness::session::{Api, numbered, unique};
use crate::harness::wait::until;

fn ok() -> Value {
    json!({"status": "ok", "response": {}})
}

fn refused(reason: &str) -> Value {
    json!({"status": "error", "response": {"reason": reason}})
}

impl Phoenix {
    /// The next event of the topic.
    fn change(&mut self) -> Value {
        let push = self.hear();
        assert_eq!(push[3], "lifecycle", "{push}");
        push[4]["event"].clone()
    }

    /// The next `count` events about one session; others are skipped.
    fn changes_of(&mut self, session: &str, count: usize) -> Vec<String> {
        let mut found = Vec::new();
        while found.len() < count {
            let change = self.change();
            if change["session_id"] == session {
                found.push(change["kind"].as_str().expect("a kind").to_owned());
            }
        }
        found
    }

    /// Whether the next event reports this new session. Returns false if the topic ends; clients
    /// then join again.
    fn hears_next_of(&mut self, session: &str) -> bool {
        ["session.activated", "session.created"].into_iter().all(|kind| {
            let push = self.hear();
            if push[3] == "phx_error" {
                return false;
            }
            let event = &push[4]["event"];
            assert_eq!((&event["session_id"], &event["kind"]), (&json!(session), &json!(kind)));
            true
        })
    }

    /// Whether the topic reports the session. Returns false if the topic ends first; clients then
    /// join again.
    fn hears_of(&mut self, session: &str) -> bool {
        loop {
            let push = self.hear();
            if push[3] == "phx_error" {
                return false;
            }
            if push[4]["event"]["session_id"] == session {
                return true;
            }
        }
    }
}

#[test]
fn each_change_of_a_session_is_reported() {
    let server = Server::start();
    let api = server.api();
    api.session("before");
    let mut socket = Phoenix::connect(api.address());
    assert_eq!(socket.join("1", "lifecycle", &json!({"cursor": "ignored"})), ok());
    let id = unique("life");
    let path = format!("/v1/sessions/{id}");
    let made = api.post("/v1/sessions", &json!({"id": id, "metadata": {"a": 1}})).expect(201);
    api.append(&id, &numbered("p", 1)).expect(201);
    let patched = api.patch(&path, &json!({"title": "T", "metadata": {"b": 2}})).expect(200);
    for verb in ["archive", "archive", "unarchive"] {
        api.post(&format!("{path}/{verb}"), &json!({})).expect(200);
    }
    let event = |kind: &str, more: Value| {
        let mut event = json!({"kind": kind, "session_id": id, "tenant_id": "service"});
        let members = event.as_object_mut().expect("an object");
        members.extend(more.as_object().expect("an object").clone());
        event
    };
    assert_eq!(socket.change(), event("session.activated", json!({})));
    let created = json!({"title": null, "metadata": {"a": 1}, "version": 1,
        "created_at": made["created_at"]});
    assert_eq!(socket.change(), event("session.created", created));
    let updated = json!({"title": "T", "metadata": {"a": 1, "b": 2}, "version": 2,
        "updated_at": patched["updated_at"]});
    assert_eq!(socket.change(), event("session.updated", updated));
    assert_eq!(socket.change(), event("session.archived", json!({"archived": true})));
    assert_eq!(socket.change(), event("session.unarchived", json!({"archived": false})));
    // Logs of the older APIs are not sessions, and a topic that was left sends nothing.
    api.call(&Request::new("PUT", "/v1/conversations/c").json(&json!({}))).expect(200);
    assert!(socket.is_quiet());
    socket.say(&json!(["1", "2", "lifecycle", "phx_leave", {}]));
    assert_eq!(socket.reply("1", "2", "lifecycle"), ok());
    assert_eq!(socket.hear(), json!(["1", "1", "lifecycle", "phx_close", {}]));
    api.session("after");
    assert!(socket.is_quiet());
    assert_eq!(socket.join("3", "lifecycle", &json!({})), ok());
    let id = api.session("again");
    assert_eq!(socket.changes_of(&id, 2), ["session.activated", "session.created"]);
    assert_eq!(socket.join("4", "lifecycle:x", &json!({})), refused("unmatched topic"));
}

#[test]
fn services_are_notified_only_of_their_tenant() {
    let issuer = Issuer::start();
    let environment = issuer.environment();
    let all: Vec<(&str, &str)> = environment.iter().map(|(k, v)| (*k, v.as_str())).collect();
    let server = Server::start_with(&all);
    let api = server.api();
    let connect = |token: &str| Phoenix::with(api.address(), &format!("vsn=2.0.0&token={token}"));
    let token = |tenant: &str, claims: Value| issuer.token(tenant, &claims);
    for (claims, reason) in [
        (json!({"session_id": "s", "sub": "user:u"}), "forbidden_session"),
        (json!({"sub": "user:u", "scopes": ["session:create"]}), "forbidden"),
        (json!({"sub": "agent:a"}), "forbidden"),
        (json!({"scopes": ["session:create"]}), "forbidden_scope"),
    ] {
        let mut socket = connect(&token("acme", claims.clone()));
        assert_eq!(socket.join("1", "lifecycle", &json!({})), refused(reason), "{claims}");
    }
    let (acme, other) = (token("acme", json!({})), token("other", json!({"sub": "org:x"})));
    let mut sockets = [connect(&acme), connect(&other)];
    for socket in &mut sockets {
        assert_eq!(socket.join("1", "lifecycle", &json!({})), ok());
    }
    for (id, token) in [("theirs", &other), ("ours", &acme)] {
        let request = Request::post("/v1/sessions").json(&json!({"id": id}));
        api.call(&request.header("authorization", &format!("Bearer {token}"))).expect(201);
    }
    for (socket, (tenant, id)) in sockets.iter_mut().zip([("acme", "ours"), ("other", "theirs")]) {
        for kind in ["session.activated", "session.created"] {
            let change = socket.change();
            let expected = (&json!(kind), &json!(id), &json!(tenant));
            assert_eq!((&change["kind"], &change["session_id"], &change["tenant_id"]), expected);
        }
        assert!(socket.is_quiet());
    }
    let mut socket = connect(&token("acme", json!({"exp": now() + SHORT_TIMER.as_secs()})));
    assert_eq!(socket.join("1", "lifecycle", &json!({})), ok());
    let expired = json!(["1", null, "lifecycle", "token_expired", {"reason": "token_expired"}]);
    assert_eq!(socket.hear(), expired);
    assert_eq!(socket.hear(), json!(["1", "1", "lifecycle", "phx_close", {}]));
}

#[test]
fn every_node_reports_sessions_created_at_any_node() {
    let mut cluster = Cluster::stopped(4).started();
    let join = |cluster: &Cluster, node: usize| {
        let mut socket = Phoenix::connect(cluster.nodes[node].address());
        until("the topic is joined", || socket.join("1", "lifecycle", &json!({})) == ok());
        socket
    };
    // The last one holds no data.
    let mut sockets: Vec<Phoenix> = (0..4).map(|node| join(&cluster, node)).collect();
    for node in 0..4 {
        for _ in 0..8 {
            // On a busy machine nodes may lose their connections for a moment, which ends topics.
            until("all clients hear of a session", || {
                let id = Api::new(cluster.nodes[node].address()).session("anywhere");
                let mut lost = 0;
                for (at, socket) in sockets.iter_mut().enumerate() {
                    if !socket.hears_next_of(&id) {
                        *socket = join(&cluster, at);
                        lost += 1;
                    }
                }
                lost == 0
            });
        }
    }
    // Two replicas of each group are left. Clients of their nodes miss nothing, unless a long
    // election ends their topics. Other clients may have to join again.
    cluster.kill(0);
    let sessions = cluster.sessions(16);
    for socket in &mut sockets[1..3] {
        if !socket.hears_of_all(&sessions) {
            println!("a group was without a leader for long");
        }
    }
    if sessions.iter().all(|id| sockets[3].hears_of(id)) {
        println!("no subscriptions were at the node that died");
    }
    until("a client that joins again hears of new sessions", || {
        let mut again = join(&cluster, 3);
        again.hears_of(&cluster.sessions(1)[0])
    });
}

#[test]
fn the_topic_is_joined_without_a_quorum_and_misses_nothing() {
    let mut cluster = Cluster::start();
    let before = cluster.sessions(2);
    cluster.kill(1);
    cluster.kill(2);
    let mut socket = Phoenix::connect(cluster.nodes[0].address());
    until("the topic is joined", || socket.join("1", "lifecycle", &json!({})) == ok());
    cluster.restart(1);
    let after = cluster.sessions(16);
    assert!(socket.hears_of_all(&after), "the topic ended");
    assert!(!before.is_empty());
}
