//! Who may do what: one table for all kinds of tokens, operations and APIs.

mod backends;
mod expiry;
mod headers;
mod origins;
mod owner_filter;
mod owners;
mod posting;
mod reach;
mod revocation;
mod texts;

use serde_json::{Value, json};

use crate::harness::http::{Request, Response};
use crate::harness::issuer::{Issuer, now};
use crate::harness::phoenix::Phoenix;
use crate::harness::server::Server;
use crate::harness::session::unique;
use crate::harness::tokens::{backend_token, revoke, start, with};
use crate::harness::wait::until;

const SECRET: (&str, &str) = ("SECRET_KEY_BASE", "a secret of more than thirty-two bytes");
const BACKENDS: (&str, &str) = ("STARCITE_AUTH_BACKEND_TOKENS", "true");
const REACH: &str = "STARCITE_AUTH_JWT_REACH";
/// All scopes for sessions. The last one deletes.
const SCOPES: [&str; 4] = ["session:create", "session:read", "session:append", "session:delete"];

/// What each kind of token may do with a session that the backend created. A token has all scopes
/// for sessions, unless `delete` says no. `names` says whether it names that session. `create`
/// creates that session, and `new` one whose id the request leaves open. `ops` signs backend
/// tokens. `foreign` and `ops-far` sign for another tenant. `ops-old` signs tokens that are then
/// revoked, and `revoked` tokens were requested with one of those.
const TABLE: &str = "
signer  type     names  delete  reach   | use expire erase create new fork list subscribe follow issue
issuer  service  no     yes     any     | +   +      +     +      +   +    +    +         +      +
issuer  service  no     no      any     | +   +      -     +      +   +    +    +         +      +
issuer  service  yes    yes     any     | +   +      +     +      +   -    +    -         -      -
foreign service  no     yes     any     | -   -      -     +      +   -    -    +         +      -
ops     service  no     yes     own     | +   +      +     +      +   +    +    +         +      +
ops     service  no     no      tenant  | +   +      -     +      +   +    +    +         +      +
ops-far service  no     yes     tenant  | -   -      -     +      +   -    -    +         +      -
issuer  user     no     yes     tenant  | +   +      +     +      +   +    +    -         -      -
issuer  user     no     no      tenant  | +   -      -     +      +   +    +    -         -      -
issuer  user     no     yes     own     | -   -      -     +      +   -    -    -         -      -
issuer  user     yes    yes     any     | +   +      +     +      +   -    +    -         -      -
issuer  user     yes    no      any     | +   -      -     +      +   -    +    -         -      -
issuer  agent    no     yes     tenant  | +   +      +     +      +   +    +    -         -      -
issuer  agent    no     no      tenant  | +   -      -     +      +   +    +    -         -      -
issuer  agent    no     yes     own     | -   -      -     -      -   -    -    -         -      -
issuer  agent    yes    no      tenant  | +   -      -     +      +   -    +    -         -      -
issuer  agent    yes    no      own     | +   -      -     -      -   -    -    -         -      -
server  user     no     yes     any     | -   -      -     +      +   -    -    -         -      -
server  user     yes    yes     any     | +   +      +     +      -   +    +    -         -      -
server  user     yes    no      any     | +   -      -     +      -   +    +    -         -      -
server  agent    yes    yes     any     | +   +      +     -      -   -    -    -         -      -
server  agent    yes    no      any     | +   -      -     -      -   -    -    -         -      -
ops-old service  no     yes     tenant  | -   -      -     -      -   -    -    -         -      -
revoked user     yes    yes     own     | -   -      -     -      -   -    -    -         -      -
revoked agent    yes    yes     tenant  | -   -      -     -      -   -    -    -         -      -
";

/// How an operation is requested.
enum Attempt {
    Http(Request),
    /// A list, which must show the session.
    List(Request),
    /// A join of a Phoenix channel, with its payload.
    Join(String, Value),
}

/// All operations on the session `id`, each with the columns of the table that it needs. No token
/// has the right `contexts`.
fn operations(id: &str) -> Vec<(&'static str, Attempt)> {
    let http = |method: &str, path: &str| Attempt::Http(Request::new(method, path));
    let send = |method: &str, path: &str, body: Value| {
        Attempt::Http(Request::new(method, path).json(&body))
    };
    let (session, stream) = (format!("/v1/sessions/{id}"), format!("/v1/stream/{id}"));
    let conversation = format!("/openai/v1/conversations/{id}");
    let subscription = format!("/v1/stream/__ds/subscriptions/{id}");
    let event = json!({"type": "t", "payload": {}, "idempotency_key": "k"});
    let items = json!({"items": [{"role": "user", "content": "Hi"}]});
    let fork = json!({"id": format!("{id}-fork"), "fork": {"session": id}});
    let stream_fork = Request::new("PUT", &format!("{stream}-fork"));
    let user = json!({"tenant_id": "acme", "id": "u9", "type": "user"});
    vec![
        ("use", http("GET", &session)),
        ("use", http("GET", &format!("{session}/events"))),
        ("use", Attempt::Http(Request::get(&format!("{session}/tail")).upgrade())),
        ("use", send("POST", &format!("{session}/append"), event)),
        ("use", send("POST", &format!("{session}/runs"), json!({}))),
        ("use", send("PATCH", &session, json!({"title": "t"}))),
        ("use", send("PATCH", &session, json!({"ttl_seconds": null}))),
        ("use", http("POST", &format!("{session}/archive"))),
        ("use", http("POST", &format!("{session}/close"))),
        ("expire", send("PATCH", &session, json!({"ttl_seconds": 600}))),
        ("expire", send("PATCH", &session, json!({"expires_at": "2100-01-01T00:00:00Z"}))),
        ("expire", send("PATCH", &format!("{session}?ttl_seconds=600"), json!({}))),
        ("expire", Attempt::Http(Request::post(&session).form("_method=PATCH&ttl_seconds=600"))),
        ("use", send("PATCH", &session, json!({"remove_metadata": ["a"]}))),
        ("expire", send("PATCH", &session, json!({"remove_metadata": ["a"], "ttl_seconds": 600}))),
        ("erase", http("DELETE", &session)),
        ("erase", send("POST", &format!("{session}/redact"), json!({"from": 1, "to": 1}))),
        ("erase", http("GET", &format!("/v1/redactions/{id}"))),
        ("create", send("POST", "/v1/sessions", json!({"id": id}))),
        ("new", send("POST", "/v1/sessions", json!({"ttl_seconds": 600}))),
        ("fork", send("POST", "/v1/sessions", fork)),
        ("list", Attempt::List(Request::get(&format!("/v1/sessions?metadata.id={id}")))),
        ("list", Attempt::List(Request::get("/v1/sessions?order=recent"))),
        ("list", Attempt::List(Request::get("/v1/sessions?order=recent&owner=service:backend"))),
        (
            "issue",
            send("POST", "/v1/auth/issue", json!({"principal": user, "scopes": [SCOPES[1]]})),
        ),
        ("use", Attempt::Join(format!("tail:{id}"), json!({}))),
        ("follow", Attempt::Join("lifecycle".to_owned(), json!({}))),
        ("contexts", Attempt::Join(format!("context:{id}"), json!({}))),
        ("contexts", Attempt::Join(format!("conversation:{id}"), json!({}))),
        ("contexts", send("PUT", &format!("/v1/contexts/{id}-c"), json!({"token_budget": 10}))),
        ("contexts", send("PUT", &format!("/v1/conversations/{id}-c"), json!({}))),
        ("contexts", http("GET", &format!("/v1/contexts/{id}"))),
        ("use", http("GET", &conversation)),
        ("use", send("POST", &conversation, json!({"metadata": {"a": "b"}}))),
        ("use", http("GET", &format!("{conversation}/items"))),
        ("use", send("POST", &format!("{conversation}/items"), items.clone())),
        ("use", http("GET", &format!("{conversation}/items/first"))),
        ("erase", http("DELETE", &format!("{conversation}/items/first"))),
        ("erase", http("DELETE", &conversation)),
        ("new", send("POST", "/openai/v1/conversations", items)),
        ("use", http("GET", &stream)),
        ("use", send("POST", &stream, json!([1]))),
        ("erase", http("DELETE", &stream)),
        ("create", send("PUT", &stream, json!([1]))),
        ("create", Attempt::Http(Request::new("PUT", &stream).header("stream-ttl", "600"))),
        ("fork", Attempt::Http(stream_fork.header("stream-forked-from", &stream))),
        ("subscribe", send("PUT", &format!("{subscription}-new"), subscription_settings())),
        ("subscribe use", http("GET", &subscription)),
        (
            "subscribe use",
            send("POST", &format!("{subscription}/streams"), json!({"streams": ["a"]})),
        ),
        ("subscribe use", http("DELETE", &format!("{subscription}/streams/a"))),
        ("subscribe use", send("POST", &format!("{subscription}/claim"), json!({"worker": "w"}))),
        ("subscribe erase", http("DELETE", &subscription)),
    ]
}

fn subscription_settings() -> Value {
    json!({"type": "pull-wake", "pattern": "none/*", "wake_stream": "wakes"})
}

/// A server that takes tokens, and its backend.
struct Deployment {
    issuer: Issuer,
    server: Server,
    backend: String,
}

impl Deployment {
    fn start(settings: &[(&str, &str)]) -> Deployment {
        let issuer = Issuer::start();
        let server = start(&issuer, &[&[SECRET, BACKENDS], settings].concat());
        let claims = json!({"sub": "service:backend", "scopes": SCOPES, "exp": now() + 3_600});
        let backend = issuer.token("acme", &claims);
        Deployment { issuer, server, backend }
    }

    fn call(&self, token: &str, request: Request) -> Response {
        self.server.api().call(&with(token, request))
    }

    /// A token of the kind that the first cells of a row describe. Each is new, so that none
    /// reaches the limit on refused requests.
    fn token(&self, kind: &[&str], session: &str) -> String {
        let scopes = if kind[3] == "yes" { &SCOPES[..] } else { &SCOPES[..3] };
        self.token_with(kind, scopes, session)
    }

    /// The same with other scopes.
    fn token_with(&self, kind: &[&str], scopes: &[&str], session: &str) -> String {
        let [signer, principal, names, ..] = kind else { panic!("a row is short") };
        let named = (*names == "yes").then_some(session);
        if *signer == "ops-old" {
            return self.revoked(str::to_owned);
        }
        if signer.starts_with("ops") {
            let tenant = if *signer == "ops" { "acme" } else { "other" };
            let (name, scopes) = (unique("backend"), scopes.join(","));
            let query = format!("tenant={tenant}&name={name}&scopes={scopes}&ttl_seconds=3600");
            let issued = backends::request(&self.server, &query).expect(200);
            return issued["token"].as_str().expect("a token").to_owned();
        }
        if ["issuer", "foreign"].contains(signer) {
            let claims = json!({
                "sub": format!("{principal}:p1"), "scopes": scopes, "session_id": named,
                "jti": unique("token"),
            });
            return self.issuer.token(if *signer == "foreign" { "other" } else { "acme" }, &claims);
        }
        let sessions = named.map(|id| match *principal {
            "agent" => json!([id]),
            _ => json!([id, format!("{id}-fork")]),
        });
        let wanted = json!({
            "principal": {"tenant_id": "acme", "id": "p1", "type": principal}, "scopes": scopes,
            "session_ids": sessions, "owner_principal_ids": [unique("other")],
        });
        let issue = |backend: &str| {
            let issued = self.call(backend, Request::post("/v1/auth/issue").json(&wanted));
            issued.expect(200)["token"].as_str().expect("a token").to_owned()
        };
        if *signer == "revoked" { self.revoked(issue) } else { issue(&self.backend) }
    }

    /// Derives a token from a new backend token, and revokes the latter.
    fn revoked(&self, derive: impl Fn(&str) -> String) -> String {
        let token = derive(&backend_token(&self.server, "leaked"));
        revoke(&self.server, "leaked", &[]);
        let (api, list) = (self.server.api(), with(&token, Request::get("/v1/sessions")));
        until("all nodes know it", || (0..3).all(|_| api.call(&list).status == 401));
        token
    }

    /// Creates what an operation with these rights works on.
    fn prepare(&self, id: &str, rights: &str) {
        let call = |request| self.call(&self.backend, request);
        if rights.starts_with("subscribe ") {
            let path = format!("/v1/stream/__ds/subscriptions/{id}");
            call(Request::new("PUT", &path).json(&subscription_settings())).expect(201);
        } else if ["use", "expire", "erase", "fork", "list"].contains(&rights) {
            let session = json!({"id": id, "metadata": {"id": id}});
            call(Request::post("/v1/sessions").json(&session)).expect(201);
            let items = Request::post(&format!("/openai/v1/conversations/{id}/items"));
            call(items.json(&json!({"items": [{"id": "first"}]}))).expect(200);
        }
    }

    /// Tries an operation. An error is the code of its refusal.
    fn attempt(&self, token: &str, id: &str, attempt: &Attempt) -> Result<(), String> {
        let response = match attempt {
            Attempt::Http(request) | Attempt::List(request) => self.call(token, request.clone()),
            Attempt::Join(topic, payload) => {
                let query = format!("vsn=2.0.0&token={token}");
                let handshake = Request::get(&format!("/v1/socket/websocket?{query}")).upgrade();
                if [401, 403].contains(&self.server.api().call(&handshake).status) {
                    return Err("unauthorized".to_owned());
                }
                let reply = Phoenix::with(self.server.address(), &query).join("1", topic, payload);
                let reason = reply["response"]["reason"].as_str();
                return reason.map_or(Ok(()), |reason| Err(reason.to_owned()));
            }
        };
        let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        let code = body["error"].as_str().or(body["error"]["code"].as_str()).unwrap_or_default();
        match attempt {
            // The claim itself was allowed.
            _ if code == "NO_PENDING_WORK" => Ok(()),
            _ if 300 <= response.status => Err(code.to_ascii_lowercase()),
            Attempt::List(_) if !response.text().contains(&format!("\"{id}\"")) => {
                Err("not_listed".to_owned())
            }
            _ => Ok(()),
        }
    }
}

/// Tries each operation with each kind of token.
fn check(reach: &str, settings: &[(&str, &str)]) {
    let deployment = Deployment::start(settings);
    let mut rows = TABLE.trim().lines().map(|row| row.split_whitespace().collect::<Vec<&str>>());
    let columns = rows.next().expect("the table has a head");
    let mut wrong = Vec::new();
    for row in rows.filter(|row| ["any", reach].contains(&row[4])) {
        let has = |right: &str| columns.iter().zip(&row).any(|cell| cell == (&right, &"+"));
        for number in 0..operations("").len() {
            let id = unique("rights");
            let (rights, attempt) = operations(&id).swap_remove(number);
            deployment.prepare(&id, rights);
            let state = || {
                let session = Request::get(&format!("/v1/sessions/{id}"));
                deployment.call(&deployment.backend, session).text()
            };
            let before = state();
            let outcome = deployment.attempt(&deployment.token(&row, &id), &id, &attempt);
            let is_refusal = |code: &str| {
                code.starts_with("forbidden")
                    || ["not_listed", "subscription_not_found", "unauthorized"].contains(&code)
            };
            let is_right = match &outcome {
                Ok(()) => rights.split(' ').all(has),
                Err(code) => !rights.split(' ').all(has) && is_refusal(code) && state() == before,
            };
            if !is_right {
                wrong.push(format!("{:?}, operation {number} ({rights}): {outcome:?}", &row[..5]));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
#[ignore = "slow"]
fn the_table_holds_with_the_reach_tenant() {
    check("tenant", &[(REACH, "tenant")]);
}

#[test]
fn the_table_holds_with_the_default_reach() {
    check("own", &[]);
}
