//! Values that a database's columns cannot hold as they are.

use bytes::Bytes;
use model::api::SessionRow;

use crate::place::{Kind, TestArchive, check, row};

crate::everywhere! {
    half_a_surrogate_pair_comes_back_as_it_was
    a_time_keeps_its_offset
}

fn half_a_surrogate_pair_comes_back_as_it_was(place: &TestArchive) {
    let half = r#"{"\udc00":"a\ud83d","b":["\ude00\ud83d\ude00"]}"#;
    let row = SessionRow { metadata: half.into(), ..row("halves") };
    let written = [Bytes::from(format!(
        r#"{{"seq":1,"type":"t","payload":{half},"metadata":{half},"refs":{half},"inserted_at":"2026-01-01T00:00:00Z"}}"#
    ))];
    // The second writer compares the event with the stored one.
    for client in [place.open(), place.open()] {
        assert_eq!(client.write(&row, 1, &written).1, 1);
        check(&client.read(&row, 1, 1), 1, &written);
    }
    assert_eq!(place.browse().sessions(None).unwrap().rows, [row]);
}

fn a_time_keeps_its_offset(place: &TestArchive) {
    let event = |seq: u64, at: &str| {
        Bytes::from(format!(r#"{{"seq":{seq},"type":"t","payload":{{}},"inserted_at":"{at}"}}"#))
    };
    let written = [event(1, "2026-01-01T02:00:00.5+02:00"), event(2, "2025-12-31T19:00:00-05:00")];
    let (client, row) = (place.open(), row("offsets"));
    client.write(&row, 1, &written);
    check(&client.read(&row, 1, 2), 1, &written);
    if place.kind == Kind::Postgres {
        assert_eq!(place.query("select distinct inserted_at from events"), "2026-01-01 00:00:00");
    }
}
