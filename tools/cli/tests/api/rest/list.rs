//! Listing sessions, on a separate server because lists contain all sessions.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::TIMEOUT;
use crate::harness::http::Request;
use crate::harness::server::Server;
use crate::harness::session::Api;

fn ids(page: &Value) -> Vec<String> {
    let rows = page["sessions"].as_array().expect("a list of rows");
    rows.iter().map(|row| row["id"].as_str().expect("an id").to_owned()).collect()
}

fn list(api: &Api, query: &str) -> Vec<String> {
    ids(&api.get(&format!("/v1/sessions?{query}")).expect(200))
}

fn create(api: &Api, id: &str, metadata: &Value) {
    api.post("/v1/sessions", &json!({"id": id, "metadata": metadata})).expect(201);
}

#[test]
fn filters_are_strings_and_all_must_hold() {
    let server = Server::start();
    let api = server.api();
    create(&api, "f1", &json!({"user": "u1", "kind": "chat", "n": 7, "yes": true}));
    create(&api, "f2", &json!({"user": "u1", "kind": "mail", "n": "7", "yes": "true"}));
    create(&api, "f3", &json!({"user": "u2", "kind": "chat", "a.b": "dot", "a b": "space"}));
    create(&api, "f4", &json!({"user": {"name": "u1"}, "kind": ["chat"], "none": null}));
    let cases: [(&str, &[&str]); 17] = [
        ("", &["f1", "f2", "f3", "f4"]),
        ("metadata.user=u1", &["f1", "f2"]),
        ("metadata[user]=u1", &["f1", "f2"]),
        ("metadata%5Buser%5D=u1", &["f1", "f2"]),
        ("metadata.user=u1&metadata.kind=chat", &["f1"]),
        ("metadata[user]=u1&metadata[kind]=mail", &["f2"]),
        ("metadata[user]=u1&metadata.kind=chat", &["f1"]),
        ("metadata[user]=u2&metadata.user=u1", &["f1", "f2"]),
        ("metadata.user=nobody", &[]),
        ("metadata.n=7", &["f2"]),
        ("metadata.yes=true", &["f2"]),
        ("metadata.none=null", &[]),
        ("metadata.none=", &[]),
        ("metadata.a.b=dot", &["f3"]),
        ("metadata[a.b]=dot", &["f3"]),
        ("metadata.a%20b=space", &["f3"]),
        ("metadata.user=u1&metadata.user=u1", &["f1", "f2"]),
    ];
    for (query, expected) in cases {
        assert_eq!(list(&api, query), expected, "{query}");
    }
}

#[test]
fn pages_are_disjoint_ordered_by_bytes_and_complete() {
    let server = Server::start();
    let api = server.api();
    let mut expected = BTreeSet::new();
    let odd = ["A", "Z", "a", "z", "_", "~", "\u{e9}", "\u{1f600}", "a b", "a/b", "100", "20"];
    let plain = (0..60).map(|n| format!("page-{n:03}"));
    for id in odd.iter().map(|id| (*id).to_owned()).chain(plain) {
        create(&api, &id, &json!({}));
        expected.insert(id);
    }
    let expected: Vec<String> = expected.into_iter().collect();
    for limit in [1, 2, 7, 36, 71, 72, 73, 1000] {
        let mut found = Vec::new();
        let mut query = format!("limit={limit}");
        loop {
            let page = api.get(&format!("/v1/sessions?{query}")).expect(200);
            let rows = ids(&page);
            assert!(rows.len() <= limit);
            let last = rows.last().cloned();
            found.extend(rows);
            let Some(next) = page["next_cursor"].as_str() else {
                assert_eq!(page["next_cursor"], Value::Null);
                break;
            };
            assert_eq!(Some(next), last.as_deref(), "a cursor is the last id of its page");
            let bytes: String = next.bytes().map(|byte| format!("%{byte:02X}")).collect();
            query = format!("limit={limit}&cursor={bytes}");
        }
        assert_eq!(found, expected, "limit {limit}");
    }
    // A cursor need not name an existing session.
    assert_eq!(list(&api, "cursor=page-0305&limit=1"), ["page-031"]);
    assert_eq!(list(&api, "cursor=%F0%9F%98%81"), [] as [&str; 0]);
}

#[test]
fn the_default_page_holds_a_hundred() {
    let server = Server::start();
    let api = server.api();
    for n in 0..101 {
        create(&api, &format!("many-{n:03}"), &json!({"odd": (n % 2).to_string()}));
    }
    let page = api.get("/v1/sessions").expect(200);
    assert_eq!(ids(&page).len(), 100);
    assert_eq!(page["next_cursor"], "many-099");
    let page = api.get("/v1/sessions?cursor=many-099").expect(200);
    assert_eq!(ids(&page), ["many-100"]);
    assert_eq!(page["next_cursor"], Value::Null, "nothing follows");
    // Filtered pages are full.
    let page = api.get("/v1/sessions?metadata.odd=1&limit=30").expect(200);
    assert_eq!(ids(&page).len(), 30);
    assert_eq!(page["next_cursor"], "many-059");
    let page = api.get("/v1/sessions?metadata.odd=1&limit=30&cursor=many-059").expect(200);
    assert_eq!(ids(&page).len(), 20);
    assert_eq!(page["next_cursor"], Value::Null);
}

#[test]
fn archived_sessions_are_hidden_by_default() {
    let server = Server::start();
    let api = server.api();
    for id in ["v1", "v2", "v3"] {
        create(&api, id, &json!({}));
    }
    api.post("/v1/sessions/v2/archive", &json!({})).expect(200);
    let cases: [(&str, &[&str]); 5] = [
        ("", &["v1", "v3"]),
        ("archived=false", &["v1", "v3"]),
        ("archived=true", &["v2"]),
        ("archived=all", &["v1", "v2", "v3"]),
        ("archived=all&limit=2&cursor=v1", &["v2", "v3"]),
    ];
    for (query, expected) in cases {
        assert_eq!(list(&api, query), expected, "{query}");
    }
    for bad in ["yes", "", "TRUE", "1", "none"] {
        let response = api.get(&format!("/v1/sessions?archived={bad}"));
        response.refused(400, "invalid_list_query");
    }
    let page = api.get("/v1/sessions?archived=true").expect(200);
    assert_eq!(page["sessions"][0]["archived"], json!(true));
    api.post("/v1/sessions/v2/unarchive", &json!({})).expect(200);
    assert_eq!(list(&api, ""), ["v1", "v2", "v3"]);
}

#[test]
fn invalid_list_parameters_are_refused() {
    let server = Server::shared();
    let api = server.api();
    let cases = [
        ("limit=0", "invalid_limit"),
        ("limit=1001", "invalid_limit"),
        ("limit=-1", "invalid_limit"),
        ("limit=10.5", "invalid_limit"),
        ("limit=ten", "invalid_limit"),
        ("limit=", "invalid_limit"),
        ("limit=%2010", "invalid_limit"),
        ("limit=10x", "invalid_limit"),
        ("limit=99999999999999999999999", "invalid_limit"),
        ("cursor=", "invalid_cursor"),
        ("archived=yes", "invalid_list_query"),
        ("metadata=x", "invalid_metadata"),
        ("metadata[a][b]=c", "invalid_metadata"),
        ("metadata[a][]=c", "invalid_metadata"),
        ("metadata[]=c", "invalid_metadata"),
        // Ignoring any of these would widen the list.
        ("metadata.user[]=1", "invalid_metadata"),
        ("metadata.user%5B%5D=1", "invalid_metadata"),
        ("metadata.user[0]=1", "invalid_metadata"),
        ("metadata.user[name]=1", "invalid_metadata"),
        ("metadata[user=1", "invalid_metadata"),
        ("metadata[user]s=1", "invalid_metadata"),
        ("metadata%255Buser%255D=1", "invalid_parameter"),
        ("Metadata.user=1", "invalid_parameter"),
        ("metadata_user=1", "invalid_parameter"),
        ("metadata.user=1&metadata.user=2", "invalid_parameter"),
        ("metadata.a=1&metadata.a=2", "invalid_metadata"),
        ("metadata[user]=1&metadata[user]=2", "invalid_metadata"),
        ("metadata.user[]=1&metadata.user=2", "invalid_metadata"),
        ("metadata=x&metadata[user]=1", "invalid_metadata"),
    ];
    for (query, code) in cases {
        api.get(&format!("/v1/sessions?{query}")).refused(400, code);
    }
    for fine in ["limit=1", "limit=1000", "limit=10", "limit=%2B10", "metadata.a=b"] {
        api.get(&format!("/v1/sessions?{fine}")).expect(200);
    }
}

#[test]
fn rows_are_whole_and_hold_no_null_creator() {
    let server = Server::start();
    let api = server.api();
    let creator = json!({"tenant_id": "acme", "id": "u1", "type": "user"});
    let body = json!({
        "id": "row",
        "title": "A",
        "metadata": {"a": {"b": [1, 2.50, null]}},
        "creator_principal": creator,
    });
    let created = api.post("/v1/sessions", &body).expect(201);
    create(&api, "row2", &json!({}));
    let page = api.get("/v1/sessions").expect(200);
    let row = &page["sessions"][0];
    for member in ["id", "title", "metadata", "created_at", "updated_at", "version", "archived"] {
        assert_eq!(row[member], created[member], "{member}");
    }
    assert_eq!(row["creator_principal"], creator);
    assert_eq!(row["tenant_id"], "acme");
    let other = page["sessions"][1].as_object().expect("a row is an object");
    for (member, value) in other {
        assert!(!value.is_null() || member == "title", "{member} is null");
    }
}

#[test]
fn a_sidebar_is_one_request() {
    let server = Server::shared();
    let api = server.api();
    let user = api.session("sidebar-user");
    let ids: Vec<String> = (0..5)
        .map(|chat| {
            let id = format!("{user}-chat-{chat}");
            let body = json!({"id": id, "metadata": {"user": user}});
            api.call(&Request::post("/v1/sessions").json(&body)).expect(201);
            id
        })
        .collect();
    let run_and_end = |id: &str| {
        let runs = format!("/v1/sessions/{id}/runs");
        let run = api.post(&runs, &json!({})).expect(201)["run"].clone();
        api.post(&format!("{runs}/{run}/end"), &json!({"status": "done"})).expect(200);
    };
    for chat in [3, 1, 4] {
        let body = json!({"type": "message", "payload": {"chat": chat}});
        let path = format!("/v1/sessions/{}/append", ids[chat]);
        api.call(&Request::post(&path).json(&body)).expect(201);
        if chat == 1 {
            run_and_end(&ids[chat]);
        }
    }
    let list = |more: &str| {
        let target = format!("/v1/sessions?order=recent&metadata.user={user}{more}");
        api.get(&target).expect(200)
    };
    let names = |page: &Value| -> Vec<String> {
        let rows = page["sessions"].as_array().expect("a list of sessions");
        rows.iter().map(|row| row["id"].as_str().expect("an id").to_owned()).collect()
    };
    let wanted = [4, 1, 3, 2, 0].map(|chat| ids[chat].clone());
    let page = list("&include=last_event");
    assert_eq!(names(&page), wanted);
    let rows = page["sessions"].as_array().expect("a list of sessions");
    assert_eq!(rows[1]["last_event"]["seq"], 1, "events of runs are passed by");
    assert_eq!(rows[1]["last_event"]["payload"], json!({"chat": 1}));
    assert_eq!(rows[0]["last_event_at"], rows[0]["last_event"]["inserted_at"]);
    assert_eq!((rows[3].get("last_event"), rows[3].get("last_event_at")), (None, None));
    // Its last events are more than a page holds.
    for n in 0..10 {
        let body = json!({"type": "message", "payload": {"n": n, "image": "x".repeat(1_000_000)}});
        api.call(&Request::post(&format!("/v1/sessions/{}/append", ids[4])).json(&body))
            .expect(201);
    }
    run_and_end(&ids[4]);
    let row = &list("&include=last_event&limit=1")["sessions"][0];
    assert_eq!(row["last_event"]["payload"]["n"], 9);
    // Page by page.
    let (mut found, mut cursor) = (Vec::new(), String::new());
    loop {
        let page = list(&format!("&limit=2{cursor}"));
        found.extend(names(&page));
        let Some(next) = page["next_cursor"].as_str() else { break };
        cursor = format!("&cursor={next}");
    }
    assert_eq!(found, wanted);
    for (query, code) in [
        ("order=newest", "invalid_list_query"),
        ("include=all", "invalid_list_query"),
        ("order=recent&cursor=ses_1", "invalid_cursor"),
        ("include=last_event&limit=101", "invalid_limit"),
    ] {
        api.get(&format!("/v1/sessions?{query}")).refused(400, code);
    }
}

#[test]
#[ignore = "slow"]
fn a_list_just_after_a_start_is_whole() {
    let mut server = Server::start_with(&[("STARCITE_NUM_GROUPS", "8")]);
    (0..40).for_each(|number| create(&server.api(), &format!("s-{number}"), &json!({})));
    for _ in 0..12 {
        server.kill();
        server.spawn();
        // A group is readable before its election and after it, but not in between.
        let (api, began, mut pages) = (server.api(), Instant::now(), 0);
        while pages < 200 {
            assert!(began.elapsed() < TIMEOUT, "the server lists no sessions");
            let response = api.try_call(&Request::get("/v1/sessions?limit=100"));
            if response.is_err() {
                // The server does not listen yet.
                thread::sleep(Duration::from_millis(2));
            }
            if let Some(page) = response.ok().filter(|it| it.status == 200) {
                assert_eq!(ids(&page.expect(200)).len(), 40);
                pages += 1;
            }
        }
    }
}
