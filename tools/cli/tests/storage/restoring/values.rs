//! Expiries, times and texts on their way through an export or an archive.

use std::fs;

use serde_json::{Value, json};

use super::{Archive, Ended, create, exported, import, seen};
use crate::harness::http::Request;
use crate::harness::server::{Server, starcite};
use crate::harness::session::loose;

const LONG_AGO: &str = "2023-05-01T10:00:00Z";

pub(super) fn without_digests(export: &str) -> String {
    let line = |line: &str| match line.split_once(",\"digests\":[") {
        Some((start, _)) => format!("{start}}}}}\n"),
        None => format!("{line}\n"),
    };
    export.lines().map(line).collect()
}

/// An export that a person wrote: one session with these further members, and one event.
pub(super) fn by_hand(id: &str, members: &Value, at: &Value) -> String {
    let mut session = json!({
        "id": id, "kind": "session", "metadata": {}, "version": 1, "archived": false,
        "creator": {"tenant_id": "service", "id": "service", "type": "service"},
        "created_at": LONG_AGO, "updated_at": LONG_AGO, "last_event_at": LONG_AGO, "last_seq": 1,
        "complete": true, "producers": [], "idempotency_keys": [], "producer_batches": [],
    });
    session.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
    let lines = [
        json!({"export": {"format": 1}}),
        json!({"session": session}),
        json!({"seq": 1, "type": "message", "payload": {}, "inserted_at": at}),
        json!({"end": {"sessions": 1, "events": 1}}),
    ];
    lines.map(|line| line.to_string()).join("\n")
}

#[test]
#[ignore = "slow"]
fn no_way_back_renews_an_expiry() {
    let archive = Archive::local("v1");
    let old = archive.start(&[]);
    let api = old.api();
    api.post("/v1/sessions", &json!({"id": "ttl", "ttl_seconds": 86_400})).expect(201);
    api.post("/v1/sessions", &json!({"id": "at", "expires_at": "2999-01-01T00:00:00Z"}))
        .expect(201);
    create(&old, "set-later");
    let ids = ["ttl", "at", "set-later"];
    for id in ids {
        api.append(id, &loose("a")).expect(201);
    }
    api.patch("/v1/sessions/set-later", &json!({"ttl_seconds": 86_400})).expect(200);
    api.patch("/v1/sessions/set-later", &json!({"title": "Renews nothing"})).expect(200);
    ids.into_iter().for_each(|id| archive.await_flushed(&old, id, 1));
    archive.await_row("Renews nothing");
    let (imported, restored) = (Server::start(), Server::start());
    import(&imported, &[&exported(&old, "monday")]).says(0, "imported=3");
    archive.restore(&restored, &[]).says(0, "imported=3");
    for id in ids {
        assert_eq!(seen(&imported, id), seen(&old, id));
        assert_eq!(seen(&restored, id), seen(&old, id));
    }
    for api in [imported.api(), restored.api()] {
        let expires_at = || api.row("ttl")["expires_at"].as_str().unwrap().to_owned();
        let before = expires_at();
        api.append("ttl", &loose("b")).expect(201);
        assert!(before < expires_at(), "it is still a ttl");
    }
}

#[test]
#[ignore = "slow"]
fn a_ttl_of_an_earlier_export_counts_from_the_last_event_or_change() {
    let server = Server::start();
    let (ttl, at) = (36_500 * 86_400_u64, json!(LONG_AGO));
    let changed = json!({"ttl_seconds": ttl, "version": 2, "updated_at": "2023-05-02T10:00:00Z"});
    for (id, members, wanted) in [
        ("kept", json!({"ttl_seconds": ttl}), "2123-04-07T10:00:00.000000Z"),
        ("changed", changed, "2123-04-08T10:00:00.000000Z"),
    ] {
        import(&server, &[&by_hand(id, &members, &at)]).says(0, "imported=1");
        assert_eq!(server.api().row(id)["expires_at"], wanted);
    }
    import(&server, &[&by_hand("over\u{1b}[2J", &json!({"ttl_seconds": 60}), &at)])
        .says(0, "session over\\u{1b}[2J was not imported: it expired at 2023-05-01T10:01:00")
        .says(0, "deleted_or_expired=1");
}

#[test]
#[ignore = "slow"]
fn the_time_of_an_event_is_read_or_refused() {
    let server = Server::start();
    let members = json!({"created_at": "2023-05-01T05:00:00-05:00"});
    for (id, at) in [("utc", LONG_AGO), ("offset", "2023-05-01T12:00:00+02:00")] {
        import(&server, &[&by_hand(id, &members, &json!(at))]).says(0, "imported=1");
        let (row, events) = seen(&server, id);
        let wanted = "2023-05-01T10:00:00.000000Z";
        assert!(events[0]["inserted_at"] == wanted && row["created_at"] == wanted, "{events:?}");
    }
    for at in [json!(1_682_935_200.5), Value::Null, json!("2023-05-01 10:00"), json!("")] {
        let cause = format!("line 3: expected event 1 of session s; `inserted_at` is {at};");
        import(&server, &[&by_hand("s", &json!({}), &at)]).says(1, &cause);
    }
    let wrong = by_hand("s", &json!({"updated_at": "yesterday"}), &json!(LONG_AGO));
    import(&server, &[&wrong]).says(1, "line 2: session s: `updated_at`: `yesterday` is not");
    server.api().get("/v1/sessions/s").refused(404, "session_not_found");
}

#[test]
#[ignore = "slow"]
fn half_a_surrogate_pair_is_kept_in_payloads_and_replaced_in_titles() {
    let archive = Archive::local("v1");
    let old = archive.start(&[]);
    create(&old, "s");
    let event = r#"{"type":"t","payload":{"text":"a\ud83d"},"producer_id":"p","producer_seq":1}"#;
    let append = Request::post("/v1/sessions/s/append").json_text(event.to_owned());
    old.api().call(&append).expect(201);
    archive.await_flushed(&old, "s", 1);
    let monday = exported(&old, "monday");
    let (imported, restored) = (Server::start(), Server::start());
    import(&imported, &[&format!("\u{feff}{monday}")]).says(0, "imported=1");
    archive.restore(&restored, &[]).says(0, "imported=1");
    for server in [&imported, &restored] {
        import(server, &[&monday]).says(0, "already_there=1");
        assert!(server.api().get("/v1/sessions/s/events").text().contains(r#"{"text":"a\ud83d"}"#));
        assert_eq!(server.api().call(&append).expect(201)["deduped"], true);
    }
    let changed = monday.replace("\\ud83d", "\\ud83e");
    import(&imported, &[&changed]).says(1, "changed after the export");

    let titled = by_hand("titled", &json!({"title": "a?"}), &json!(LONG_AGO));
    import(&imported, &[&titled.replace('?', "\\ud83d")]).says(0, "imported=1");
    assert_eq!(imported.api().row("titled")["title"], "a\u{fffd}");

    let path = imported.directory().join("utf-16");
    let units = format!("\u{feff}{titled}").encode_utf16().collect::<Vec<u16>>();
    fs::write(&path, units.into_iter().flat_map(u16::to_le_bytes).collect::<Vec<u8>>()).unwrap();
    Ended::of(starcite().args(["import", "--data-dir"]).arg(imported.data()).arg(path))
        .says(1, "it is UTF-16");
}
