//! Tokens: which are accepted, and what each of them allows, on one node and on three.

mod callers;
mod connections;
mod expiry;
mod issue;
mod limits;
mod modes;
mod proxies;
mod table;
mod tenants;

use std::time::Duration;
use std::{fs, thread};

use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use crate::harness::SHORT_TIMER;
use crate::harness::http::{Connection, Request, Response};
use crate::harness::issuer::{Issuer, Serve, now};
use crate::harness::operator::run;
use crate::harness::phoenix::Phoenix;
use crate::harness::server::Server;
use crate::harness::session::Api;
use crate::harness::tokens::{event, start, with};
use crate::harness::wait::{once_within, until};

#[test]
fn a_request_has_one_token_in_one_place() {
    let issuer = Issuer::start();
    let server = start(&issuer, &[]);
    let (api, token) = (server.api(), issuer.token("acme", &json!({})));
    let list = || Request::get("/v1/sessions");
    let refused = |request: Request, header: &str| {
        let answer = api.call(&request);
        answer.refused(401, "unauthorized");
        answer.is_readable_from_any_origin();
        assert_eq!(answer.header("www-authenticate"), Some(header), "{request:?}");
    };
    let bare = "Bearer realm=\"starcite\"";
    let malformed = "Bearer realm=\"starcite\", error=\"invalid_request\", \
                     error_description=\"Malformed bearer token\"";
    refused(list(), bare);
    refused(Request::get("/v1/nothing"), bare);
    refused(Request::post("/v1/sessions").json_text("{"), bare);
    refused(Request::get(&format!("/v1/sessions?access_token={token}")), bare);
    for value in
        ["", "Bearer", "Bearer ", "Basic YTpi", "Bearer a b", "Bearer a,b", "Bearer a, Bearer b"]
    {
        refused(list().header("authorization", value), malformed);
    }
    refused(with(&token, with(&token, list())), malformed);
    refused(with("a.b.c", list()), "Bearer realm=\"starcite\", error=\"invalid_token\"");
    api.call(&with(&token, list())).expect(200);
    api.call(&list().header("authorization", &format!("bEARER {token}"))).expect(200);
    for path in ["/health/live", "/health/ready", "/metrics"] {
        assert_eq!(api.get(path).status, 200, "{path} needs no token");
    }
    assert_eq!(api.call(&Request::new("OPTIONS", "/v1/sessions")).status, 204);

    api.call(&with(&token, Request::post("/v1/sessions")).json(&json!({"id": "s"}))).expect(201);
    let tail = |query: &str| Request::get(&format!("/v1/sessions/s/tail?{query}")).upgrade();
    refused(tail(""), bare);
    refused(tail("access_token="), malformed);
    refused(with(&token, tail(&format!("access_token={token}"))), malformed);
    assert_eq!(api.call(&tail(&format!("access_token={token}"))).status, 101);
    assert_eq!(api.call(&with(&token, tail(""))).status, 101);
    assert!(!server.log().contains(&token[..40]), "no token reaches the log");
}

#[test]
fn each_claim_is_checked() {
    let issuer = Issuer::start();
    let server = start(&issuer, &[]);
    let api = server.api();
    let ask = |token: &str| api.call(&with(token, Request::get("/v1/sessions")));
    let good = [
        json!({}),
        json!({"aud": ["other", "starcite-api"]}),
        json!({"scopes": null, "scope": "openid session:read"}),
        json!({"scopes": ["session:append"], "scope": "session:read"}),
        json!({"nbf": now(), "iat": now()}),
        json!({"exp": u64::MAX}),
        json!({"sub": "user:a:b"}),
        json!({"sub": "org:acme"}),
    ];
    for claims in good {
        ask(&issuer.token("acme", &claims)).expect(200);
    }
    let bad = [
        json!({"iss": "https://other.example"}),
        json!({"iss": null}),
        json!({"aud": "other"}),
        json!({"aud": []}),
        json!({"aud": null}),
        json!({"exp": now() - 60}),
        json!({"exp": null}),
        json!({"exp": "soon"}),
        json!({"nbf": now() + 60}),
        json!({"iat": now() + 60}),
        json!({"tenant_id": null}),
        json!({"tenant_id": ""}),
        json!({"sub": null}),
        json!({"sub": "api"}),
        json!({"sub": "svc:"}),
        json!({"sub": "root:api"}),
        json!({"scopes": null}),
        json!({"scopes": []}),
        json!({"scopes": "session:read"}),
        json!({"scopes": [""]}),
        json!({"scope": 5}),
        json!({"session_id": ""}),
        json!({"session_id": "\0starcite.intent"}),
        json!({"session_id": 5}),
    ];
    for claims in bad {
        let answer = ask(&issuer.token("acme", &claims));
        assert_eq!(answer.status, 401, "{claims}");
        assert_ne!(answer.refused(401, "unauthorized")["message"], "Unauthorized", "{claims}");
    }
}

#[test]
fn only_the_issuers_signature_counts() {
    let issuer = Issuer::start();
    let server = start(&issuer, &[]);
    let api = server.api();
    let refused = |token: &str| {
        api.call(&with(token, Request::get("/v1/sessions"))).refused(401, "unauthorized");
    };
    let claims = Issuer::claims("acme", &json!({}));
    let encode = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
    refused(&format!("{}.{}.", encode(&json!({"alg": "none", "kid": "key-0"})), encode(&claims)));
    let signed =
        format!("{}.{}", encode(&json!({"alg": "HS256", "kid": "key-0"})), encode(&claims));
    let key = hmac::Key::new(hmac::HMAC_SHA256, &issuer.modulus());
    let mark = hmac::sign(&key, signed.as_bytes());
    refused(&format!("{signed}.{}", URL_SAFE_NO_PAD.encode(mark)));
    refused(&issuer.sign(0, &json!({"alg": "RS256"}), &claims));
    refused(&issuer.sign(0, &json!({"alg": "RS256", "kid": "key-0", "crit": ["b64"]}), &claims));
    refused(&issuer.sign(1, &json!({"alg": "RS256", "kid": "key-0"}), &claims));
    refused(&issuer.sign(1, &json!({"alg": "RS256", "kid": "key-1"}), &claims));
    let good = issuer.token("acme", &json!({}));
    let (head, rest) = good.split_once('.').expect("it has three parts");
    let (_, signature) = rest.split_once('.').expect("it has three parts");
    let other = encode(&Issuer::claims("other", &json!({})));
    refused(&format!("{head}.{other}.{signature}"));
    api.call(&with(&good, Request::get("/v1/sessions"))).expect(200);
}

#[test]
fn keys_are_rotated_and_a_broken_set_refuses_everyone() {
    let issuer = Issuer::start();
    let expiry = SHORT_TIMER.as_millis().to_string();
    let times =
        [("STARCITE_AUTH_JWKS_REFRESH_MS", "300"), ("STARCITE_AUTH_JWKS_HARD_EXPIRY_MS", &expiry)];
    let server = start(&issuer, &times);
    let api = server.api();
    let token = |key: usize| {
        let header = json!({"alg": "RS256", "kid": format!("key-{key}")});
        issuer.sign(key, &header, &Issuer::claims("acme", &json!({})))
    };
    let (old, new) = (token(0), token(1));
    let status = |token: &str| api.call(&with(token, Request::get("/v1/sessions"))).status;
    assert_eq!((status(&old), status(&new)), (200, 401));
    // A new key is fetched for the first token that names it.
    issuer.serve(Serve::Document(issuer.document(&[0, 1])));
    until("the new key is known", || status(&new) == 200);
    assert_eq!(status(&old), 200);
    // Tokens of a withdrawn key are refused, even if they were cached.
    issuer.serve(Serve::Document(issuer.document(&[1])));
    until("the withdrawn key is forgotten", || status(&old) == 401);
    assert_eq!(status(&new), 200);
    // While the issuer is down, the known keys stay valid until they are too old. Its tokens may
    // still be valid then.
    let broken = issuer.document(&[1]).replace("keys", "key");
    for serve in [Serve::Failure, Serve::Document(broken), Serve::Silence(Duration::from_secs(3))] {
        issuer.serve(serve.clone());
        assert_eq!(status(&new), 200, "{serve:?}: old keys serve on");
        until("the keys are too old", || status(&new) == 503);
        let what = format!("{serve:?}: the refusal is prompt");
        once_within(Duration::from_secs(6), &what, || assert_eq!(status(&new), 503));
        issuer.serve(Serve::Document(issuer.document(&[1])));
        until("the keys are there again", || status(&new) == 200);
    }
    assert!(issuer.fetches() < 200, "one fetch at a time: {}", issuer.fetches());
}

#[test]
fn an_issuer_may_be_unavailable() {
    let issuer = Issuer::start();
    let secret = ("SECRET_KEY_BASE", "a secret of more than thirty-two bytes");
    let mut server = start(&issuer, &[secret, ("STARCITE_AUTH_JWKS_REFRESH_MS", "300")]);
    let token = issuer.token("acme", &json!({"scopes": ["session:read", "auth:issue"]}));
    let user = json!({"principal": {"tenant_id": "acme", "id": "u", "type": "user"}, "scopes": ["session:read"]});
    let issued = server.api().call(&with(&token, Request::post("/v1/auth/issue")).json(&user));
    let own = issued.expect(200)["token"].as_str().expect("a token").to_owned();
    let ask = |server: &Server, token: &str| {
        server.api().call(&with(token, Request::get("/v1/sessions")))
    };

    until("the keys are stored", || server.data().join("issuer-keys").exists());
    issuer.serve(Serve::Failure);
    server.kill();
    server.run();
    ask(&server, &token).expect(200);
    until("operators are notified", || {
        run(&server, &["status"])
            .1
            .contains("cannot fetch the token issuer's keys, and uses those of")
    });

    // The same node without its cached keys.
    server.kill();
    fs::remove_file(server.data().join("issuer-keys")).expect("they are kept there");
    server.spawn();
    let health = |server: &Server| {
        let connection = Connection::open(server.address()).ok();
        let answer = connection.and_then(|mut c| c.call(&Request::get("/health/ready")).ok());
        answer.map_or_else(String::new, |answer| answer.text())
    };
    until("it says what it waits for", || health(&server).contains("\"issuer_keys\""));
    for _ in 0..30 {
        let refused = ask(&server, &token);
        refused.refused(503, "issuer_unavailable");
        assert_eq!(refused.header("retry-after"), Some("1"));
    }
    ask(&server, &own).expect(200);
    for wrong in [json!({"exp": now() - 60}), json!({"iss": "https://other.example"})] {
        ask(&server, &issuer.token("acme", &wrong)).refused(401, "unauthorized");
    }
    let (status, text) = run(&server, &["status"]);
    assert!(status == 1 && text.contains("has no keys of the token issuer"), "{text}");

    issuer.serve(Serve::Document(issuer.document(&[0])));
    until("it is ready", || health(&server).contains("\"ok\""));
    ask(&server, &token).expect(200);
    // An issuer that publishes no keys has withdrawn all of them.
    issuer.serve(Serve::Document("{\"keys\": []}".to_owned()));
    until("no key is used any more", || ask(&server, &token).status == 503);
    assert!(health(&server).contains("\"ok\""), "it has had keys");
}

#[test]
fn keys_are_fetched_again_before_they_are_too_old() {
    let issuer = Issuer::start();
    let server = start(&issuer, &[("STARCITE_AUTH_JWKS_REFRESH_MS", "2000")]);
    let token = issuer.token("acme", &json!({}));
    let ask = || server.api().call(&with(&token, Request::get("/v1/sessions"))).expect(200);
    ask();
    let before = issuer.fetches();
    thread::sleep(Duration::from_millis(1_600));
    ask();
    until("they are fetched", || before < issuer.fetches());
}

/// What every kind of token allows, at every route, on any node.
fn check_permissions(issuer: &Issuer, nodes: &[Api]) {
    let tenant_and = |other: Value| issuer.token("acme", &other);
    let all = tenant_and(json!({"sub": "user:planner"}));
    let node = |n: usize| &nodes[n % nodes.len()];
    let post = |n: usize, token: &str, path: &str, body: &Value| -> Response {
        node(n).call(&with(token, Request::post(path)).json(body))
    };
    let row = post(
        0,
        &all,
        "/v1/sessions",
        &json!({"id": "mine", "metadata": {"team": "blue"},
        "creator_principal": {"tenant_id": "other", "id": "x", "type": "user"}}),
    );
    assert_eq!(
        row.expect(201)["creator_principal"],
        json!({"tenant_id": "acme", "id": "planner", "type": "user"}),
        "the token says who made it"
    );
    let foreign = issuer.token("other", &json!({}));
    post(1, &foreign, "/v1/sessions", &json!({"id": "theirs"})).expect(201);
    post(2, &foreign, "/v1/sessions", &json!({"id": "mine"})).refused(409, "session_exists");

    let service = tenant_and(json!({}));
    let reads = tenant_and(json!({"scopes": ["session:read"]}));
    let appends = tenant_and(json!({"scopes": ["session:append"]}));
    let creates = tenant_and(json!({"scopes": ["session:create"]}));
    let locked = tenant_and(json!({"session_id": "elsewhere"}));
    let requests = |id: &str| {
        let path = |rest: &str| format!("/v1/sessions/{id}{rest}");
        [
            ("read", Request::get(&path(""))),
            ("read", Request::get(&path("/events"))),
            ("read", Request::get(&path("/tail")).upgrade()),
            ("append", Request::post(&path("/append")).json(&event(1))),
            ("create", Request::new("PATCH", &path("")).json(&json!({"title": "t"}))),
            ("create", Request::post(&path("")).form("_method=PATCH&title=t")),
            ("create", Request::post(&path("/archive"))),
            ("create", Request::post(&path("/unarchive"))),
        ]
    };
    for n in 0..nodes.len() {
        for (needed, request) in requests("mine") {
            let ask = |token: &str| node(n).call_retrying(&with(token, request.clone()));
            for (scope, token) in [("read", &reads), ("append", &appends), ("create", &creates)] {
                let answer = ask(token);
                if scope == needed {
                    assert!(answer.status < 300, "{scope} {request:?}: {}", answer.text());
                } else {
                    answer.refused(403, "forbidden_scope");
                }
            }
            ask(&locked).refused(403, "forbidden_session");
            ask(&foreign).refused(403, "forbidden_tenant");
            assert!(ask(&service).status < 300, "{request:?}");
        }
        for (_, request) in requests("nowhere") {
            node(n).call_retrying(&with(&all, request)).refused(404, "session_not_found");
        }
        let listed = |token: &str, query: &str| -> Vec<String> {
            let request = with(token, Request::get(&format!("/v1/sessions?archived=all&{query}")));
            let list = node(n).call_retrying(&request).expect(200);
            let rows = list["sessions"].as_array().expect("a list").clone();
            rows.iter().map(|row| row["id"].as_str().expect("an id").to_owned()).collect()
        };
        assert_eq!(listed(&all, ""), ["mine"]);
        assert_eq!(listed(&foreign, ""), ["theirs"]);
        assert_eq!(
            listed(&tenant_and(json!({"session_id": "mine"})), "metadata.team=blue"),
            ["mine"]
        );
        assert!(listed(&tenant_and(json!({"session_id": "mine"})), "metadata.team=red").is_empty());
        assert!(listed(&tenant_and(json!({"session_id": "theirs"})), "").is_empty());
        assert!(listed(&locked, "").is_empty());
    }

    let page =
        node(1).call_retrying(&with(&all, Request::get("/v1/sessions/mine/events"))).expect(200);
    let stored = &page["events"][0];
    assert_eq!((&stored["actor"], &stored["tenant_id"]), (&json!("service:api"), &json!("acme")));
    assert_eq!(
        stored["metadata"]["starcite_principal"],
        json!({"tenant_id": "acme", "actor": "service:api", "principal_type": "service", "principal_id": "api"})
    );
    let path = "/v1/sessions/mine/append";
    let said = |actor: &str| json!({"type": "t", "payload": {}, "producer_id": "q", "producer_seq": 1, "actor": actor});
    post(0, &all, path, &said("user:bob")).refused(400, "invalid_event");
    post(0, &all, path, &said("user:planner")).expect(201);
    post(0, &all, path, &json!({"type": "t", "payload": {}})).refused(400, "invalid_event");
    let only = tenant_and(json!({"session_id": "only"}));
    post(0, &only, "/v1/sessions", &json!({"id": "another"})).refused(403, "forbidden_session");
    assert_eq!(post(0, &only, "/v1/sessions", &json!({})).expect(201)["id"], "only");
}

#[test]
fn tokens_determine_permissions() {
    let issuer = Issuer::start();
    let server = start(&issuer, &[]);
    check_permissions(&issuer, &[server.api()]);
}

#[test]
fn tokens_determine_permissions_on_every_node_of_a_cluster() {
    let issuer = Issuer::start();
    let cluster = issuer.cluster();
    let nodes: Vec<Api> = cluster.nodes.iter().map(Server::api).collect();
    check_permissions(&issuer, &nodes);
}

#[test]
fn a_tenants_pages_are_full_among_others_sessions() {
    let issuer = Issuer::start();
    let server = start(&issuer, &[]);
    let api = server.api();
    let tenants = ["a", "b", "c"].map(|tenant| issuer.token(tenant, &json!({})));
    for n in 0..60 {
        let body = json!({"id": format!("s{n:02}")});
        api.call(&with(&tenants[n % 3], Request::post("/v1/sessions")).json(&body)).expect(201);
    }
    for (place, token) in tenants.iter().enumerate() {
        let (mut seen, mut cursor) = (Vec::new(), String::new());
        loop {
            let target = format!("/v1/sessions?limit=7{cursor}");
            let list = api.call(&with(token, Request::get(&target))).expect(200);
            let rows = list["sessions"].as_array().expect("a list");
            seen.extend(rows.iter().map(|row| row["id"].as_str().expect("an id").to_owned()));
            let Some(next) = list["next_cursor"].as_str() else { break };
            assert_eq!(rows.len(), 7, "a page before the last is full");
            cursor = format!("&cursor={next}");
        }
        let own: Vec<String> =
            (0..60).filter(|n| n % 3 == place).map(|n| format!("s{n:02}")).collect();
        assert_eq!(seen, own);
    }
}

#[test]
fn beside_tokens_a_key_opens_the_older_apis_and_nothing_else() {
    let issuer = Issuer::start();
    let server = start(&issuer, &[("FASTPACA_API_KEY", "a-key")]);
    let (api, token) = (server.api(), issuer.token("acme", &json!({})));
    let create = || Request::new("PUT", "/v1/contexts/c").json(&json!({"token_budget": 1000}));
    api.call(&create()).refused(401, "unauthorized");
    api.call(&with(&token, create())).refused(401, "unauthorized");
    api.call(&with("a-key", create())).expect(200);
    api.call(&with("a-key", Request::get("/v1/sessions"))).refused(401, "unauthorized");
    api.call(&with(&token, Request::get("/v1/sessions"))).expect(200);
    let body = json!({"id": "s"});
    api.call(&with(&token, Request::post("/v1/sessions").json(&body))).expect(201);

    let target = "/socket/websocket?vsn=2.0.0&api_key=a-key";
    let mut socket = Phoenix::at(server.address(), target);
    assert_eq!(socket.join("1", "context:c", &json!({}))["status"], "ok");
    for topic in ["tail:s", "lifecycle"] {
        let refused = json!({"status": "error", "response": {"reason": "forbidden_scope"}});
        assert_eq!(socket.join("2", topic, &json!({})), refused, "{topic}");
    }
}
