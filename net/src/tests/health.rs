//! Tests the responses to health checks.

use http::reply;
use node::Readiness;
use serde_json::json;

use crate::operator::health::ready;

#[test]
fn readiness_has_the_texts_of_the_contract() {
    let show = |reply| String::from_utf8(reply::last(reply, true)).unwrap();
    let ok = show(ready(Readiness::Ready, false, None));
    assert!(ok.starts_with("HTTP/1.1 200") && !ok.contains("retry-after"), "{ok}");
    assert!(ok.contains("content-type: application/json; charset=utf-8\r\n"), "{ok}");
    assert!(ok.ends_with("\r\n\r\n{\"status\":\"ok\",\"mode\":\"write_node\"}"), "{ok}");
    let detail = json!({"checked_groups": 8, "probe_result": "leader_unknown"});
    let starting = show(ready(Readiness::Starting { groups_not_ready: 3 }, false, Some(&detail)));
    assert!(starting.starts_with("HTTP/1.1 503") && starting.contains("retry-after: 1\r\n"));
    assert_eq!(
        starting.split_once("\r\n\r\n").unwrap().1,
        r#"{"status":"starting","mode":"write_node","reason":"raft_sync","detail":{"checked_groups":8,"probe_result":"leader_unknown"}}"#
    );
    let cases = [
        (Readiness::Draining, "draining"),
        (Readiness::Unconnected, "router_sync"),
        (Readiness::Unaware, "observer_sync"),
    ];
    for (readiness, reason) in cases {
        let reply = ready(readiness, true, None);
        assert_eq!(reply.status(), 503, "{reason}");
        let body = format!("{:?}", reply.into_body());
        assert!(body.contains(reason) && body.contains("router_node"), "{body}");
    }
}
