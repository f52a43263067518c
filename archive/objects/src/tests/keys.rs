//! The names of objects, on which every existing bucket depends.

use model::ids::{Seq, SessionId};

use crate::formats::{BucketLocation, keys};

#[test]
fn objects_begin_after_each_256_events() {
    for (seq, start, end) in [(1, 1, 256), (256, 1, 256), (257, 257, 512), (800, 769, 1024)] {
        assert_eq!(keys::object_start(Seq(seq)), Seq(start));
        assert_eq!(keys::object_end(Seq(seq)), Seq(end));
    }
}

#[test]
fn names() {
    let session = |name: &str| SessionId::new(name).unwrap();
    assert_eq!(keys::events(&session("ses_demo"), Seq(257)), "events/v1/c2VzX2RlbW8/257.ndjson");
    assert_eq!(keys::session(&session("a/\u{e9}?")), "sessions/v1/YS_DqT8.json");
    let long = keys::name(&session(&"x".repeat(5000)));
    assert!(long.starts_with("blake3.") && long.len() == 71, "{long}");
    let [endpoint, bucket, prefix] = ["http://minio:9000", "events", "starcite"].map(str::to_owned);
    let place = BucketLocation { endpoint, bucket, prefix };
    assert_eq!(keys::conditions(&place), "conditions/68a4024b7d8b351d.json");
}
