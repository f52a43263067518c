//! Random requests, compared with the permission tables in docs/reference/auth.md.

use std::collections::{BTreeMap, BTreeSet};

use histories::dice::Dice;
use serde_json::{Value, json};

use crate::harness::cluster::Cluster;
use crate::harness::http::Request;
use crate::harness::issuer::Issuer;
use crate::harness::phoenix::Phoenix;
use crate::harness::random;
use crate::harness::server::Server;
use crate::harness::session::Api;
use crate::harness::tokens::{start, with};

const SCOPES: [&str; 3] = ["session:create", "session:read", "session:append"];
const SECRET: (&str, &str) = ("SECRET_KEY_BASE", "a secret of more than thirty-two bytes");

/// With this reach, an issuer's tokens differ most from the server's own.
const REACH: (&str, &str) = ("STARCITE_AUTH_JWT_REACH", "tenant");
/// The initial sessions and their creators: tenant, type and name.
const SESSIONS: [(&str, [&str; 3]); 5] = [
    ("a1", ["a", "user", "u1"]),
    ("a2", ["a", "user", "u2"]),
    ("a3", ["a", "agent", "u1"]),
    ("b1", ["b", "user", "u1"]),
    ("b2", ["b", "user", "u2"]),
];

/// All sessions by id, and their creators.
type Made = BTreeMap<String, [String; 3]>;

/// A caller with a token.
#[derive(Debug)]
struct Caller {
    tenant: &'static str,
    kind: &'static str,
    id: &'static str,
    scopes: BTreeSet<&'static str>,
    /// The session that the token is restricted to.
    only: Option<&'static str>,
    /// Whether the server signed it, rather than the issuer.
    is_own: bool,
    /// Another principal whose sessions a token of the server can access.
    owner: Option<&'static str>,
}

fn one_of(dice: &mut Dice, from: &[&'static str]) -> &'static str {
    let place = dice.below(from.len() as u64);
    from[usize::try_from(place).expect("it is below a length")]
}

fn draw(dice: &mut Dice) -> Caller {
    let mut one_of = |from: &[&'static str]| one_of(dice, from);
    let given = |text: &'static str| Some(text).filter(|text| !text.is_empty());
    let is_own = one_of(&["yes", "no"]) == "yes";
    let kind = one_of(if is_own { &["user", "agent"] } else { &["user", "agent", "service"] });
    let (tenant, id) = (one_of(&["a", "b"]), one_of(&["u1", "u2"]));
    let only = given(one_of(&["", "", "a1", "b2", "missing"]));
    // The server restricts agents to one session.
    let only = if is_own && kind == "agent" { only.or(Some("a2")) } else { only };
    let owner = given(one_of(&["", "u1", "u2"])).filter(|_| is_own);
    let mut scopes: BTreeSet<&str> =
        SCOPES.into_iter().filter(|_| one_of(&["", "x", "x"]) == "x").collect();
    if scopes.is_empty() {
        scopes.insert("session:read");
    }
    Caller { tenant, kind, id, scopes, only, is_own, owner }
}

impl Caller {
    /// Requests a token. Each one is new, so that the limit for refused requests is not reached.
    fn token(&self, issuer: &Issuer, api: &Api, n: u64) -> String {
        if !self.is_own {
            let claims = json!({
                "sub": format!("{}:{}", self.kind, self.id), "scopes": self.scopes,
                "session_id": self.only, "jti": n,
            });
            return issuer.token(self.tenant, &claims);
        }
        let service = issuer.token(self.tenant, &json!({"scopes": ["auth:issue"]}));
        let owners: Vec<String> =
            self.owner.map(str::to_owned).into_iter().chain([format!("nobody-{n}")]).collect();
        let body = json!({
            "principal": {"tenant_id": self.tenant, "id": self.id, "type": self.kind},
            "scopes": self.scopes, "session_ids": self.only.map(|only| [only]),
            "owner_principal_ids": owners,
        });
        let issued = api.call(&with(&service, Request::post("/v1/auth/issue")).json(&body));
        issued.expect(200)["token"].as_str().expect("a token").to_owned()
    }

    /// Whether tenant and creator of a session permit access; else the error code.
    fn reaches(&self, [tenant, kind, id]: &[String; 3]) -> Result<(), &'static str> {
        let made_it = (kind.as_str(), id.as_str()) == (self.kind, self.id);
        let is_reached = made_it || self.owner == Some(id.as_str());
        match () {
            () if tenant != self.tenant => Err("forbidden_tenant"),
            // An issuer's token permits access to all sessions of its tenant. A token of the server
            // permits access to its session, or to those of certain principals.
            () if self.is_own && self.only.is_none() && !is_reached => Err("forbidden_session"),
            () => Ok(()),
        }
    }

    /// The result of a request about a session.
    fn may(&self, made: &Made, session: &str, scope: &str) -> Result<(), &'static str> {
        match made.get(session) {
            _ if !self.scopes.contains(scope) => Err("forbidden_scope"),
            _ if self.only.is_some_and(|only| only != session) => Err("forbidden_session"),
            None => Err("session_not_found"),
            Some(maker) => self.reaches(maker),
        }
    }

    /// The result of a request that is about no particular session.
    fn may_in_general(&self, scope: &str) -> Result<(), &'static str> {
        match () {
            () if !self.scopes.contains(scope) => Err("forbidden_scope"),
            () if self.is_own && self.kind == "agent" => Err("forbidden"),
            () => Ok(()),
        }
    }

    fn may_create(&self, made: &Made, session: &str) -> Result<(), &'static str> {
        self.may_in_general("session:create")?;
        match () {
            () if self.only.is_some_and(|only| only != session) => Err("forbidden_session"),
            () if made.contains_key(session) => Err("session_exists"),
            () => Ok(()),
        }
    }

    fn may_issue(&self) -> Result<(), &'static str> {
        match () {
            () if self.is_own => Err("unauthorized"),
            () if self.kind != "service" => Err("forbidden"),
            () if self.only.is_some() => Err("forbidden_session"),
            () if !self.scopes.contains("session:create") => Err("forbidden_scope"),
            () => Ok(()),
        }
    }

    fn may_hear_of_all(&self) -> Result<(), &'static str> {
        match () {
            () if self.only.is_some() => Err("forbidden_session"),
            () if self.kind != "service" => Err("forbidden"),
            () if !self.scopes.contains("session:read") => Err("forbidden_scope"),
            () => Ok(()),
        }
    }
}

/// Requests about a session, and the scope that each needs.
fn requests(session: &str, n: u64) -> [(&'static str, Request); 8] {
    let path = |rest: &str| format!("/v1/sessions/{session}{rest}");
    let event =
        json!({"type": "t", "payload": {}, "producer_id": format!("p{n}"), "producer_seq": 1});
    [
        ("session:read", Request::get(&path(""))),
        ("session:read", Request::get(&path("/events"))),
        ("session:read", Request::get(&path("/tail")).upgrade()),
        ("session:append", Request::post(&path("/append")).json(&event)),
        ("session:create", Request::new("PATCH", &path("")).json(&json!({"title": "t"}))),
        ("session:create", Request::post(&path("")).form("_method=PATCH&title=t")),
        ("session:create", Request::post(&path("/archive"))),
        ("session:create", Request::post(&path("/unarchive"))),
    ]
}

/// Tries all requests with random tokens.
fn compare(issuer: &Issuer, api: &Api, draws: u64) {
    let mut dice = random::announced("who may what");
    let mut made = Made::new();
    for (id, maker) in SESSIONS {
        let [tenant, kind, name] = maker;
        let token = issuer.token(tenant, &json!({"sub": format!("{kind}:{name}")}));
        api.call(&with(&token, Request::post("/v1/sessions")).json(&json!({"id": id}))).expect(201);
        made.insert(id.to_owned(), maker.map(str::to_owned));
    }
    for n in 0..draws {
        let who = draw(&mut dice);
        let token = who.token(issuer, api, n);
        let ask = |request: &Request, expected: Result<(), &'static str>| {
            let answer = api.call(&with(&token, request.clone()));
            let body: Value = serde_json::from_str(&answer.text()).unwrap_or_default();
            let found = if answer.status < 300 { Ok(()) } else { Err(body["error"].clone()) };
            assert_eq!(found, expected.map_err(|code| json!(code)), "{who:?}: {request:?}");
            body
        };
        let session = one_of(&mut dice, &["a1", "a2", "a3", "b1", "b2", "missing"]);
        for (scope, request) in requests(session, n) {
            ask(&request, who.may(&made, session, scope));
        }
        let listed = who.may_in_general("session:read");
        let list = ask(&Request::get("/v1/sessions?archived=all&limit=1000"), listed);
        if listed.is_ok() {
            let rows = list["sessions"].as_array().expect("a list");
            let found: Vec<&str> = rows.iter().filter_map(|row| row["id"].as_str()).collect();
            let is_shown = |(id, maker): &(&String, &[String; 3])| {
                who.only.is_none_or(|only| only == id.as_str()) && who.reaches(maker).is_ok()
            };
            let expected: Vec<&str> =
                made.iter().filter(is_shown).map(|(id, _)| id.as_str()).collect();
            assert_eq!(found, expected, "{who:?}");
        }
        for id in [session.to_owned(), format!("new-{n}")] {
            // A missing session must stay missing for the other requests.
            if id != "missing" {
                let expected = who.may_create(&made, &id);
                ask(&Request::post("/v1/sessions").json(&json!({"id": id})), expected);
                if expected.is_ok() {
                    made.insert(id, [who.tenant, who.kind, who.id].map(str::to_owned));
                }
            }
        }
        let wanted = json!({
            "principal": {"tenant_id": who.tenant, "id": "u3", "type": "user"},
            "scopes": ["session:create"],
        });
        ask(&Request::post("/v1/auth/issue").json(&wanted), who.may_issue());
        let join = |topic: &str, expected: Result<(), &'static str>| {
            let mut socket = Phoenix::with(api.address(), &format!("vsn=2.0.0&token={token}"));
            let answer = socket.join(topic, topic, &json!({}));
            let reason = answer["response"]["reason"].clone();
            let found = if answer["status"] == "ok" { Ok(()) } else { Err(reason) };
            assert_eq!(found, expected.map_err(|code| json!(code)), "{who:?}: {topic}");
        };
        join("lifecycle", who.may_hear_of_all());
        join(&format!("tail:{session}"), who.may(&made, session, "session:read"));
    }
}

#[test]
#[ignore = "slow"]
fn random_requests_get_the_responses_of_the_table() {
    let issuer = Issuer::start();
    let server = start(&issuer, &[SECRET, REACH]);
    compare(&issuer, &server.api(), 60);
}

#[test]
#[ignore = "slow"]
fn three_nodes_respond_as_the_table_says() {
    let issuer = Issuer::start();
    let environment = issuer.environment();
    let mut all: Vec<(&str, &str)> = environment.iter().map(|(k, v)| (*k, v.as_str())).collect();
    all.extend([SECRET, REACH]);
    let mut cluster = Cluster::stopped(3);
    cluster.nodes.iter_mut().for_each(|node| node.add_environment(&all));
    let cluster = cluster.started();
    compare(&issuer, &Api::by_turns(cluster.nodes.iter().map(Server::address).collect()), 30);
}
