use crate::relay::{Requests, Tally};

#[test]
fn lists_are_counted_apart_from_gets() {
    let mut tally = Tally::default();
    for line in [
        "GET /bucket?list-type=2&prefix=packs",
        "GET /bucket/?delimiter=%2F&list-type=2",
        "GET /bucket/packs/1",
        "GET /bucket/owner.json",
        "PUT /bucket/packs/1",
        "DELETE /bucket/packs/1",
    ] {
        tally.count(&format!("{line} HTTP/1.1\r\n\r\n"));
    }
    let Requests { puts, lists, gets, deletes, identity_gets } = tally.requests;
    assert_eq!([puts, lists, gets, deletes, identity_gets], [1, 2, 1, 1, 1]);
}
