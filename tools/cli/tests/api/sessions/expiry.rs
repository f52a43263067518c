//! Sessions that expire.

use std::time::Instant;

use serde_json::json;

use crate::harness::SHORT_TIMER;
use crate::harness::server::Server;
use crate::harness::session::{loose, unique};
use crate::harness::wait::{beat_timer, until};
use crate::harness::ws::Tail;

#[test]
fn a_session_ends_when_its_time_is_over() {
    let server = Server::shared();
    let api = server.api();
    let (id, mut tail) = beat_timer(SHORT_TIMER, |ttl| {
        let (id, began) = (unique("expiring"), Instant::now());
        let session = json!({"id": id, "ttl_seconds": ttl.as_secs()});
        let row = api.post("/v1/sessions", &session).expect(201);
        assert!(row["expires_at"].as_str() > row["created_at"].as_str(), "{row}");
        let later = api.append(&id, &loose("x"));
        let tail = Tail::open(api.address(), &id, "cursor=1");
        (began.elapsed() < ttl / 2).then(|| {
            assert_eq!(later.expect(201)["seq"], 1);
            (id, tail.expect("the tail opens"))
        })
    });
    assert_eq!(tail.closed(), (4004, "session_deleted".to_owned()));
    let row = format!("/v1/sessions/{id}");
    until("every node says so", || (0..3).all(|_| api.get(&row).status == 404));
    api.append(&id, &loose("late")).refused(404, "session_not_found");
    // The id is free again.
    api.post("/v1/sessions", &json!({"id": id})).expect(201);
    assert!(api.events(&id).is_empty());
    assert!(api.row(&id).get("expires_at").is_none());
}

#[test]
fn a_session_is_given_time_and_relieved_of_it() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("patched");
    let row = format!("/v1/sessions/{id}");
    let time = "2100-01-31T12:00:00.000000Z";
    assert_eq!(api.patch(&row, &json!({"expires_at": time})).expect(200)["expires_at"], time);
    let patched = api.patch(&row, &json!({"title": "t", "ttl_seconds": 60})).expect(200);
    assert!(patched["title"] == "t" && patched["expires_at"] != time, "{patched}");
    assert!(api.patch(&row, &json!({"ttl_seconds": null})).expect(200).get("expires_at").is_none());
    for (body, name) in [
        (json!({"ttl_seconds": 0}), "ttl_seconds"),
        (json!({"expires_at": "2001-01-01T00:00:00Z"}), "expires_at"),
        (json!({"expires_at": "soon"}), "expires_at"),
        (json!({"expires_at": time, "ttl_seconds": 5}), "exclude each other"),
    ] {
        let refused = api.patch(&row, &body);
        refused.refused(400, "invalid_parameter");
        assert!(refused.text().contains(name), "{}", refused.text());
    }
}
