//! Times and titles as clients' libraries write them.

use serde_json::json;

use crate::harness::http::Request;
use crate::harness::server::Server;
use crate::harness::session::unique;

#[test]
fn times_have_any_offset() {
    let server = Server::shared();
    let api = server.api();
    let utc = "2090-01-31T11:00:00.123456Z";
    for time in ["2090-01-31T12:00:00.1234567+01:00", "2090-01-31T05:30:00.123456-05:30", utc] {
        let id = unique("time");
        let path = format!("/v1/sessions/{id}");
        let created = api.post("/v1/sessions", &json!({"id": id, "expires_at": time})).expect(201);
        assert_eq!(created["expires_at"], utc);
        // An unescaped `+` arrives as a space.
        for time in [time.to_owned(), time.replace('+', "%2B")] {
            let patched = api.patch(&format!("{path}?expires_at={time}"), &json!({})).expect(200);
            assert_eq!(patched["expires_at"], utc);
        }
        let stream = Request::new("PUT", &format!("/v1/stream/{}", unique("time")));
        let stream = api.call(&stream.header("stream-expires-at", time));
        assert_eq!(stream.header("stream-expires-at"), Some(utc));

        let created_at = created["created_at"].as_str().expect("a time");
        let delete = |offset: &str| {
            let time = created_at.replace('Z', offset);
            api.call(&Request::new("DELETE", &format!("{path}?created_at={time}")))
        };
        delete("+01:00").refused(404, "session_not_found");
        delete("").refused(400, "invalid_parameter");
        delete("+00:00").expect(200);
    }
}

#[test]
fn half_a_surrogate_pair_in_a_title_is_replaced() {
    let server = Server::shared();
    let api = server.api();
    for (title, expected) in [
        (r"Hi \ud83d", "Hi \u{fffd}"),
        (r"\ude00\ud83d\ude00\ud83d!", "\u{fffd}\u{1f600}\u{fffd}!"),
        (r"\\ud83d", r"\ud83d"),
    ] {
        let body = format!(r#"{{"title":"{title}"}}"#);
        let created = api.call(&Request::post("/v1/sessions").json_text(body.clone())).expect(201);
        assert_eq!(created["title"], expected);
        let id = unique("title");
        api.post("/v1/sessions", &json!({"id": id})).expect(201);
        let path = format!("/v1/sessions/{id}");
        assert_eq!(
            api.call(&Request::new("PATCH", &path).json_text(body)).expect(200)["title"],
            expected
        );
    }
}
