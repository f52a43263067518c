//! A careless caller stops no other one, and the operator can see and suspend it.

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::harness::http::{Connection, Request, Response};
use crate::harness::issuer::Issuer;
use crate::harness::operator::{ask, metric, refuses, run, says};
use crate::harness::phoenix::Phoenix;
use crate::harness::server::Server;
use crate::harness::sse::Stream;
use crate::harness::tokens::{event, start, with};
use crate::harness::wait::until;
use crate::harness::ws::Tail;

/// A server with one core, and the tokens of a user, her tenant's backend and another tenant.
struct Service {
    server: Server,
    ann: String,
    backend: String,
    other: String,
    _issuer: Issuer,
}

impl Service {
    fn start(settings: &[(&str, &str)]) -> Service {
        let issuer = Issuer::start();
        let common = [
            ("STARCITE_CORES", "1"),
            ("SECRET_KEY_BASE", "a secret of more than thirty-two bytes"),
        ];
        let server = start(&issuer, &[&common, settings].concat());
        let [backend, other] = ["acme", "other"].map(|tenant| issuer.token(tenant, &json!({})));
        let grant = json!({
            "principal": {"tenant_id": "acme", "id": "ann", "type": "user"},
            "scopes": ["session:create", "session:read", "session:append"], "ttl_seconds": 600,
        });
        let issue = with(&backend, Request::post("/v1/auth/issue")).json(&grant);
        let ann = server.api().call(&issue).expect(200)["token"].as_str().unwrap().to_owned();
        let service = Service { server, ann, backend, other, _issuer: issuer };
        service.create(&service.ann, &json!({"id": "s"})).expect(201);
        service
    }

    fn call(&self, token: &str, request: Request) -> Response {
        self.server.api().call(&with(token, request))
    }

    fn create(&self, token: &str, body: &Value) -> Response {
        self.call(token, Request::post("/v1/sessions").json(body))
    }

    /// Sends a request of the user on a new connection.
    fn send(&self, request: Request) -> Connection {
        let mut connection = Connection::open(self.server.address()).unwrap();
        connection.send(&with(&self.ann, request).bytes()).unwrap();
        connection
    }

    /// The node finds all requests at once, however slow this machine is.
    fn call_at_once(&self, requests: &[Request]) -> Vec<Response> {
        let open = |_| {
            let mut connection = self.send(read());
            connection.receive("GET").unwrap().expect(200);
            connection
        };
        let mut connections: Vec<Connection> = requests.iter().map(open).collect();
        self.server.signal(Signal::STOP);
        for (connection, request) in connections.iter_mut().zip(requests) {
            connection.send(&request.bytes()).unwrap();
        }
        self.server.signal(Signal::CONT);
        connections.iter_mut().map(|it| it.receive("POST").unwrap()).collect()
    }

    fn repeat_until_refused(&self, request: &Request) -> Response {
        let mut responses = (0..1_000).map(|_| self.call(&self.ann, request.clone()));
        responses.find(|response| 400 <= response.status).expect("the user is refused")
    }

    /// Waits for the user's row in the operator's list. Returns the number of requests for it.
    fn await_row(&self, is_so: impl Fn(&Value) -> bool) -> u32 {
        let mut looks = 0;
        until("the operator sees the user", || {
            looks += 1;
            let report = ask(&self.server, "/ops/callers");
            let mut rows = report["principals"].as_array().unwrap().iter();
            rows.any(|row| row["principal"] == "user:ann" && is_so(row))
        });
        looks
    }

    /// Checks that others are served, and that the operator learns who is refused and why.
    fn refuses_only_the_user(&self, reason: &str) {
        self.create(&self.backend, &json!({})).expect(201);
        self.create(&self.other, &json!({})).expect(201);
        self.await_row(|row| row["refusals"][reason].is_u64());
        let (_, table) = run(&self.server, &["ops", "callers", "--limit", "1"]);
        assert!(table.contains("user:ann") && table.contains(&format!("{reason}=")), "{table}");
        assert!(0.0 < metric(&self.server.api(), "starcite_caller_refusals_total"));
    }
}

fn read() -> Request {
    Request::get("/v1/sessions/s")
}

#[test]
fn one_user_does_not_take_all_connections() {
    let service = Service::start(&[("STARCITE_MAX_CONNECTIONS", "108")]);
    // The user closes no connection, not even a refused one.
    let open = |_| {
        let mut connection = service.send(read());
        (connection.receive("GET").unwrap().status, connection)
    };
    let all: Vec<(u16, Connection)> = (0..140).map(open).collect();
    assert_eq!([200, 503].map(|status| all.iter().filter(|it| it.0 == status).count()), [108, 32]);
    service.refuses_only_the_user("connections");
    let warning = "refuses clients: connections (user:ann of tenant acme)";
    until("status says so", || run(&service.server, &["status"]).1.contains(warning));
    drop(all);
    service.await_row(|row| row["connections"] == 0);
    service.call(&service.ann, read()).expect(200);
}

#[test]
fn connections_without_a_token_make_room() {
    let service = Service::start(&[
        ("STARCITE_MAX_CONNECTIONS", "18"),
        ("STARCITE_IDLE_TIMEOUT_MS", "3600000"),
    ]);
    let open = |_| Connection::open(service.server.address()).unwrap();
    let mut anonymous: Vec<Connection> = (0..18).map(open).collect();
    let mut owned = service.send(read());
    owned.receive("GET").unwrap().expect(200);
    assert_eq!(anonymous[0].read_to_end().unwrap(), b"");
    owned.call(&with(&service.ann, read())).unwrap().expect(200);
}

#[test]
fn one_tab_does_not_use_its_tenants_rate() {
    let service = Service::start(&[("STARCITE_TENANT_REQUESTS_PER_SECOND", "5")]);
    service.repeat_until_refused(&read()).refused(429, "tenant_rate_limited");
    service.refuses_only_the_user("tenant_rate");
    until("the log names the user", || service.server.log().contains("user:ann of tenant acme"));
}

#[test]
fn one_user_does_not_take_all_session_memory() {
    let service = Service::start(&[("STARCITE_SESSION_STORE_MAX_SIZE", "1MB")]);
    for bytes in [200_000, 20_000, 2_000, 0] {
        let metadata = json!({"attachment": "x".repeat(bytes)});
        let refusal = (0..2_000).find_map(|number| {
            let id = format!("{bytes}-{number}");
            let created = service.create(&service.ann, &json!({"id": id, "metadata": metadata}));
            if created.status != 201 {
                return Some(created);
            }
            // Without an active run, the chat could leave memory before the next one arrives.
            let begin = Request::post(&format!("/v1/sessions/{id}/runs"));
            service.call(&service.ann, begin.json(&json!({"ttl_seconds": 300}))).expect(201);
            None
        });
        let refusal = refusal.expect("the user is refused");
        refusal.refused(429, "session_store_backpressure");
    }
    service.refuses_only_the_user("session_memory");
}

#[test]
fn one_users_batches_do_not_delay_other_callers() {
    const EVENTS: usize = 1_000;
    let service = Service::start(&[]);
    service.create(&service.other, &json!({"id": "light"})).expect(201);
    let batch = |token: &str, session: &str, number: usize| {
        let event =
            |n| json!({"type": "t", "payload": {}, "idempotency_key": format!("{number}-{n}")});
        let body = json!({"events": (0..EVENTS).map(event).collect::<Vec<_>>()});
        with(token, Request::post(&format!("/v1/sessions/{session}/append"))).json(&body)
    };
    let mut requests: Vec<Request> = (0..64).map(|n| batch(&service.ann, "s", n)).collect();
    requests.push(batch(&service.other, "light", 0));
    let mut responses = service.call_at_once(&requests);

    responses.pop().unwrap().expect(201);
    let (stored, refused): (Vec<_>, Vec<_>) = responses.iter().partition(|it| it.status == 201);
    assert!((33..64).contains(&stored.len()), "{} batches are stored", stored.len());
    for response in refused {
        response.refused(429, "event_store_backpressure");
    }
    assert_eq!(service.call(&service.ann, read()).expect(200)["last_seq"], stored.len() * EVENTS);
    service.refuses_only_the_user("appends");
    service.server.api().call(&batch(&service.ann, "s", 64)).expect(201);
}

#[test]
fn the_excess_of_appends_to_a_durable_stream_is_refused_and_not_stored() {
    const MESSAGES: usize = 1_000;
    let service = Service::start(&[]);
    let create = Request::new("PUT", "/v1/stream/numbers").json(&json!([]));
    assert_eq!(service.call(&service.backend, create).status, 201);
    let append = |_| {
        let messages = json!(vec![0; MESSAGES]);
        with(&service.backend, Request::post("/v1/stream/numbers")).json(&messages)
    };

    let responses = service.call_at_once(&(0..64).map(append).collect::<Vec<_>>());
    let count = |status| responses.iter().filter(|it| it.status == status).count();
    let (stored, refused) = (count(204), count(429));
    assert!((33..64).contains(&stored) && stored + refused == 64, "{stored} and {refused}");
    let row = service.call(&service.backend, Request::get("/v1/sessions/numbers")).expect(200);
    assert_eq!(row["last_seq"], stored * MESSAGES);
}

#[test]
fn settings_limit_a_users_requests_and_bytes() {
    let append = Request::post("/v1/sessions/s/append").json(&event(1));
    for (setting, limit, request, reason) in [
        ("STARCITE_USER_REQUESTS_PER_SECOND", "1", read(), "user_requests"),
        ("STARCITE_USER_BYTES_PER_SECOND", "20", read(), "user_bytes"),
        ("STARCITE_USER_BYTES_PER_SECOND", "20", append, "user_bytes"),
    ] {
        let service = Service::start(&[(setting, limit)]);
        let refusal = service.repeat_until_refused(&request).refused(429, "user_rate_limited");
        assert!(refusal["message"].as_str().unwrap().ends_with(setting), "{refusal}");
        service.refuses_only_the_user(reason);
    }
}

#[test]
fn a_read_ends_with_its_client_but_not_with_a_half_close() {
    let service = Service::start(&[]);
    let poll = || service.send(Request::get("/v1/stream/s?offset=-1&live=long-poll"));
    let reads = || {
        metric(
            &service.server.api(),
            r#"starcite_edge_http_total{method="GET",status_class="2xx"}"#,
        )
    };
    let before = reads();
    drop(poll());
    let looks = service
        .await_row(|row| row["requests"] == 2 && row["connections"] == 0 && row["tails"] == 0);
    assert_eq!(reads(), before + 1.0 + f64::from(looks), "the aborted poll got no response");

    let mut half_closed = poll();
    half_closed.finish().unwrap();
    half_closed.peek(&mut [0]).unwrap();
    service.call(&service.ann, Request::post("/v1/sessions/s/append").json(&event(1))).expect(201);
    let response = String::from_utf8(half_closed.read_to_end().unwrap()).unwrap();
    assert!(response.starts_with("HTTP/1.1 20"), "{response}");
}

#[test]
fn a_suspension_ends_open_streams_and_blocks_issued_tokens() {
    let service = Service::start(&[]);
    let Service { server, ann, backend, .. } = &service;
    let follow = |token| {
        Stream::open(
            server,
            "/v1/sessions/s/tail",
            &[("authorization", &format!("Bearer {token}"))],
        )
    };
    let (mut events, mut backends) = (follow(ann), follow(backend));
    let mut messages = service.send(Request::get("/v1/stream/s?offset=-1&live=sse"));
    let mut tail = Tail::open(server.address(), "s", &format!("access_token={ann}")).unwrap();
    let mut phoenix = Phoenix::with(server.address(), &format!("vsn=2.0.0&token={ann}"));
    assert_eq!(phoenix.join("1", "tail:s", &json!({}))["status"], "ok");
    let mut upload = Connection::open(server.address()).unwrap();
    let head = format!(
        "POST /v1/sessions/s/append?type=t HTTP/1.1\r\nhost: t\r\nauthorization: Bearer {ann}\r\n\
         content-type: application/x-ndjson\r\ntransfer-encoding: chunked\r\n\r\n"
    );
    upload.send(head.as_bytes()).unwrap();
    service.await_row(|row| row["connections"] == 5 && row["tails"] == 4);

    let order = |verb, principal| ["ops", verb, "--tenant", "acme", "--principal", principal];
    refuses(server, &order("suspend", "ann"), "user:ID, agent:ID or service:ID");
    until("the order is recorded", || run(server, &order("suspend", "user:ann")).0 == 0);
    assert_eq!(
        [tail.closed(), phoenix.closed()],
        [0; 2].map(|_| (4003, "caller_suspended".into()))
    );
    events.rest();
    assert!(messages.read_to_end().unwrap().ends_with(b"\r\n0\r\n\r\n"));
    assert_eq!(upload.receive("POST").unwrap().expect(403)["error"], "caller_suspended");
    for path in ["/v1/sessions/s", "/v1/stream/s", "/v1/conversations/s/items"] {
        assert_eq!(service.call(ann, Request::get(path)).status, 403, "{path}");
    }
    service.refuses_only_the_user("suspended");
    service.call(backend, Request::post("/v1/sessions/s/append").json(&event(1))).expect(201);
    assert_eq!(backends.event().0, 1);

    says(server, &order("resume", "user:ann"), "no caller is suspended");
    service.call(ann, read()).expect(200);
}

#[test]
fn a_backends_suspension_includes_the_tokens_that_it_issued_and_survives_a_crash() {
    let mut service = Service::start(&[]);
    let query = format!("access_token={}", service.ann);
    let mut tail = Tail::open(service.server.address(), "s", &query).unwrap();
    let order = |server: &Server, verb| {
        let words = ["ops", verb, "--tenant", "acme", "--principal", "service:api"];
        until("the order is recorded", || run(server, &words).0 == 0);
    };
    order(&service.server, "suspend");
    let copy = std::fs::read_to_string(service.server.data().join("intent")).unwrap();
    assert!(copy.contains("service:api"), "{copy}");
    assert_eq!(tail.closed(), (4003, "caller_suspended".into()));
    service.server.kill();
    service.server.run();
    service.call(&service.ann, read()).refused(403, "caller_suspended");
    order(&service.server, "resume");
    service.call(&service.ann, read()).expect(200);
}

#[test]
fn a_suspension_reaches_all_nodes_and_survives_restarts() {
    let issuer = Issuer::start();
    let mut cluster = issuer.cluster();
    let status = |node: &Server, tenant| {
        node.api()
            .call(&with(&issuer.token(tenant, &json!({})), Request::get("/v1/sessions")))
            .status
    };
    let order = |node: &Server, verb| {
        until("the order is recorded", || run(node, &["ops", verb, "--tenant", "acme"]).0 == 0);
    };
    order(&cluster.nodes[0], "suspend");
    until("all refuse", || cluster.nodes.iter().all(|node| status(node, "acme") == 403));
    (0..3).for_each(|node| cluster.kill(node));
    (0..3).for_each(|node| cluster.spawn(node));
    cluster.await_ready();
    assert!(cluster.nodes.iter().all(|node| status(node, "acme") == 403));
    until("others are served", || status(&cluster.nodes[2], "other") == 200);
    order(&cluster.nodes[1], "resume");
    until("all serve", || cluster.nodes.iter().all(|node| status(node, "acme") == 200));
}
