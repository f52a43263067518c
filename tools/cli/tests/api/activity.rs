//! Activity of sessions, in the topic `lifecycle` and as server-sent events: what a list of chats
//! needs to stay in order.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::harness::http::{Connection, Request};
use crate::harness::issuer::Issuer;
use crate::harness::phoenix::Phoenix;
use crate::harness::server::Server;
use crate::harness::session::{Api, loose, numbered, unique};
use crate::harness::sse::Stream;
use crate::harness::tokens::{event, start, with};

const SECRET: (&str, &str) = ("SECRET_KEY_BASE", "a secret of more than thirty-two bytes");

impl Stream {
    /// The next change: the event's name and its data.
    fn change(&mut self) -> (String, Value) {
        let mut name = None;
        loop {
            let line = self.line().expect("a change was due");
            assert!(!line.starts_with("id:"), "changes are not replayed, so they have no ids");
            if let Some(event) = line.strip_prefix("event: ") {
                name = Some(event.to_owned());
            } else if let Some(data) = line.strip_prefix("data: ") {
                let data = serde_json::from_str(data).expect("data is JSON");
                return (name.expect("a name stands before the data"), data);
            }
        }
    }

    /// Changes of one session until its activity has reached a seq.
    fn changes_until(&mut self, session: &str, last_seq: u64) -> Vec<(String, Value)> {
        let mut changes = Vec::new();
        loop {
            let (name, data) = self.change();
            if data["session_id"] != session {
                continue;
            }
            let is_last = data["last_seq"] == last_seq;
            changes.push((name, data));
            if is_last {
                return changes;
            }
        }
    }
}

#[test]
fn a_stream_of_changes_names_the_newest_event_of_each_session() {
    let server = Server::shared();
    let api = server.api();
    let mut stream = Stream::open(&server, "/v1/changes", &[]);
    let id = unique("active");
    api.post("/v1/sessions", &json!({"id": id, "title": "T"})).expect(201);
    for n in 1..=20 {
        api.append(&id, &numbered("p", n)).expect(201);
    }
    let changes = stream.changes_until(&id, 20);
    let names: Vec<&str> = changes.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(names[..2], ["session.activated", "session.created"]);
    assert_eq!(changes[1].1["title"], "T");
    let reports = &changes[2..];
    assert!(reports.iter().all(|(name, _)| name == "session.activity"), "{names:?}");
    // One at once, and one for each second that the appends took.
    assert!((1..20).contains(&reports.len()), "{names:?}");
    let (_, last) = &reports[reports.len() - 1];
    let row = api.get(&format!("/v1/sessions/{id}")).expect(200);
    assert_eq!(
        (&last["kind"], &last["tenant_id"]),
        (&json!("session.activity"), &json!("service"))
    );
    assert_eq!(last["last_event_at"], row["last_event_at"]);
}

#[test]
fn a_topic_reports_activity_on_request() {
    let server = Server::start();
    let api = server.api();
    let id = api.session("active");
    let mut sockets = [json!({}), json!({"activity": true})].map(|payload| {
        let mut socket = Phoenix::connect(api.address());
        assert_eq!(socket.join("1", "lifecycle", &payload)["status"], "ok");
        socket
    });
    api.append(&id, &loose("one")).expect(201);
    let push = sockets[1].hear();
    let change = &push[4]["event"];
    assert_eq!((&change["kind"], &change["last_seq"]), (&json!("session.activity"), &json!(1)));
    assert!(sockets[0].is_quiet(), "who does not ask for activity hears none");
    let mut socket = Phoenix::connect(api.address());
    let answer = socket.join("1", "lifecycle", &json!({"activity": "yes"}));
    assert_eq!(answer["response"]["reason"], "invalid_parameter");
}

#[test]
fn users_hear_of_the_sessions_that_lists_show_them() {
    let issuer = Issuer::start();
    let server = start(&issuer, &[SECRET]);
    let api = server.api();
    let service = issuer.token("acme", &json!({"scopes": ["auth:issue", "session:create"]}));
    let user = |id: &str, other: &str| user_token(&api, &service, id, other);
    let (one, two) = (user("u1", "nobody"), user("u2", "u1"));
    let path = |token: &str| format!("/v1/changes?access_token={token}");
    let mut streams = [&one, &two].map(|token| Stream::open(&server, &path(token), &[]));
    let create = |token: &str, id: &str| {
        let request = Request::post("/v1/sessions").json(&json!({"id": id}));
        api.call(&with(token, request)).expect(201);
    };
    create(&two, "of-two");
    create(&one, "of-one");
    let append = Request::post("/v1/sessions/of-one/append").json(&event(1));
    api.call(&with(&one, append)).expect(201);
    // The first user does not hear of the other's session.
    let heard = ["session.activated", "session.created", "session.activity"];
    for kind in heard {
        let (name, data) = streams[0].change();
        assert_eq!((name.as_str(), &data["session_id"]), (kind, &json!("of-one")));
    }
    let changes = streams[1].changes_until("of-one", 1);
    assert_eq!(changes.len(), heard.len(), "{changes:?}");
    // A socket's topic follows the same rule.
    let mut socket = Phoenix::with(api.address(), &format!("vsn=2.0.0&token={one}"));
    assert_eq!(socket.join("1", "lifecycle", &json!({}))["response"]["reason"], "forbidden");
    assert_eq!(socket.join("2", "lifecycle", &json!({"activity": true}))["status"], "ok");
    let append = Request::get("/v1/changes").header("accept", "text/event-stream");
    api.call(&append).refused(401, "unauthorized");
}

#[test]
fn a_change_crosses_only_to_the_cores_that_want_it() {
    const SESSIONS: u64 = 24;
    const TITLES: u64 = 4;
    let issuer = Issuer::start();
    let cores = [("STARCITE_CORES", "4"), ("STARCITE_SHARDS", "4"), ("STARCITE_PIN", "off")];
    let server = start(&issuer, &[&cores[..], &[SECRET, ("STARCITE_NUM_GROUPS", "8")]].concat());
    let api = server.api();
    let service = issuer.token("acme", &json!({"scopes": ["auth:issue", "session:create"]}));
    let [author, other] = ["author", "other"].map(|id| user_token(&api, &service, id, "nobody"));
    // The kernel spreads these over the cores.
    let pages = |token: &str| -> Vec<Stream> {
        let path = format!("/v1/changes?access_token={token}");
        (0..16).map(|_| Stream::open(&server, &path, &[])).collect()
    };
    let crossings = || -> u64 {
        let page = server.ops_api().get("/metrics").text();
        let series = page.lines().filter(|line| line.starts_with("starcite_core_messages_total{"));
        series.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
    };

    // One connection stays on one core, so its own requests cross equally often in each round.
    let mut connection = Connection::open(server.address()).unwrap();
    let mut call = |request| connection.call(&with(&author, request)).unwrap();
    for n in 0..SESSIONS {
        call(Request::post("/v1/sessions").json(&json!({"id": format!("s{n}")}))).expect(201);
    }
    let mut rename_all = |title: u64| {
        let before = crossings();
        for n in 0..SESSIONS {
            let rename = Request::new("PATCH", &format!("/v1/sessions/s{n}"));
            call(rename.json(&json!({"title": title.to_string()}))).expect(200);
        }
        crossings() - before
    };
    // The node's own periodic requests add to some rounds.
    let mut least = |first: u64| (first..first + TITLES).map(&mut rename_all).min().unwrap();

    let unwatched = least(0);
    let _others = pages(&other);
    let unwanted = least(TITLES);
    assert!(unwanted < unwatched + SESSIONS / 4, "{unwanted} crossings instead of {unwatched}");

    let mut own = pages(&author);
    let wanted = least(2 * TITLES);
    assert!(unwatched + SESSIONS / 2 <= wanted, "changes are counted: {wanted}");
    assert!(wanted <= unwatched + 4 * SESSIONS, "a change reaches a core once: {wanted}");
    for page in &mut own {
        let mut titles: BTreeMap<String, Vec<Value>> = BTreeMap::new();
        let changes = std::iter::repeat_with(|| page.change().1);
        // A change of the previous round may have been on its way when the page opened.
        let previous = (2 * TITLES - 1).to_string();
        let changes = changes.filter(|change| change["title"] != previous);
        for (_, change) in (0..SESSIONS * TITLES).zip(changes) {
            let session = change["session_id"].to_string();
            titles.entry(session).or_default().push(change["title"].clone());
        }
        let expected: Vec<String> = (2 * TITLES..3 * TITLES).map(|n| n.to_string()).collect();
        assert!(titles.values().all(|titles| *titles == expected), "{titles:?}");
    }
}

fn user_token(api: &Api, service: &str, id: &str, other: &str) -> String {
    let body = json!({
        "principal": {"tenant_id": "acme", "id": id, "type": "user"},
        "scopes": ["session:create", "session:read", "session:append"],
        "owner_principal_ids": [other],
    });
    let issued = api.call(&with(service, Request::post("/v1/auth/issue")).json(&body)).expect(200);
    issued["token"].as_str().expect("a token").to_owned()
}
