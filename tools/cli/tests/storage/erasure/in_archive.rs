//! `status` reports erasure that is overdue in the archive, and takes no erasure for a loss.

use std::thread;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use services::{MemoryStore, Rules, Versioning};

use crate::harness::archive::evicted;
use crate::harness::deletion::AT_ONCE;
use crate::harness::operator::{ask, metric};
use crate::harness::session::loose;
use crate::harness::wait::{throughout, until};
use crate::storage::test_archive::{Archive, await_degraded, await_no_archive_problem};

const BLOCKED: &str = r#"starcite_problem{cause="erasure_blocked"}"#;
const SECRET: &str = "the words of a user";

#[test]
fn receipts_name_a_bucket_that_keeps_old_versions() {
    let cases =
        [(Versioning::Enabled, true), (Versioning::Denied, true), (Versioning::OnlyIds, false)];
    for (versioning, is_named) in cases {
        let store = MemoryStore::start(Rules { versioning, ..Rules::PLAIN });
        let mut server = Archive::bucket(&store, "v1").start(&[AT_ONCE]);
        let api = server.api();
        let [deleted, redacted] = ["deleted", "redacted"].map(|name| api.session(name));
        api.append(&redacted, &loose(SECRET)).expect(201);
        api.delete(&deleted);
        api.redact(&redacted, 1, 1);
        let receipts = [api.await_erased(&deleted), api.await_redacted(&redacted)];
        let status = ask(&server, "/ops/status");
        let name = format!("archive {}", status["archive"]["id"].as_str().expect("it was reached"));
        let expected = serde_json::json!(is_named.then_some([name]));
        for receipt in &receipts {
            assert_eq!(receipt["kept_by"], expected, "{versioning:?}");
        }
        if versioning != Versioning::Enabled {
            continue;
        }

        // A node claims no erasure before it has seen its bucket.
        server.kill();
        store.deny_method(Some("GET"));
        server.run();
        let receipt = server.api().receipt(&deleted);
        assert!(receipt["erased_at"].is_null() && receipt["waiting_for"][0] == "archive");
        store.deny_method(None);
        assert_eq!(server.api().await_erased(&deleted)["kept_by"], expected);
    }
}

#[test]
#[ignore = "slow"]
fn keys_that_cannot_delete_are_degraded_at_every_look_once_erasure_is_overdue() {
    let store = MemoryStore::start(Rules::PLAIN);
    let archive = Archive::bucket(&store, "v1");
    let server = archive.start(&[("STARCITE_ERASE_WITHIN", "4s")]);
    let api = server.api();
    let id = api.session("deleted");
    let busy = api.session("busy");
    api.append(&id, &loose(SECRET)).expect(201);
    archive.await_events(&id, &api.events(&id));

    store.deny_method(Some("DELETE"));
    api.delete(&id);
    let said = await_degraded(&server, "s, for the archive (");
    let line = said.lines().find(|line| line.contains("exceeds STARCITE_ERASE_WITHIN")).unwrap();
    assert!(line.contains("403"), "{said}");
    throughout(Duration::from_secs(5), "no successful write hides it", || {
        api.append(&busy, &loose("more")).expect(201);
        ask(&server, "/ops/overview")["verdict"] == "degraded" && metric(&api, BLOCKED) == 1.0
    });
    assert!(archive.has_text(SECRET));
    api.get("/health/ready").expect(200);

    store.deny_method(None);
    api.await_erased(&id);
    until("erasure is no problem", || metric(&api, BLOCKED) == 0.0);
    await_no_archive_problem(&server);
    assert!(!archive.has_text(SECRET));
}

#[test]
#[ignore = "slow"]
fn a_deletion_during_a_read_is_no_loss() {
    let store = MemoryStore::start(Rules::PLAIN);
    let (server, id, _) = evicted(&Archive::bucket(&store, "v1").settings());
    let api = server.api();
    let folder = format!("/events/v1/{}/", URL_SAFE_NO_PAD.encode(&id));

    store.hold_reads(&folder);
    thread::scope(|scope| {
        scope.spawn(|| server.api().get(&format!("/v1/sessions/{id}/events?limit=10")));
        until("a read waits", || store.held() > 0);
        api.delete(&id);
        until("its objects are gone", || store.keys(&folder).is_empty());
        store.release();
    });
    // That error also starts a comparison of all sessions.
    throughout(Duration::from_secs(4), "no events count as missing", || {
        !server.log().contains("missing or differ")
    });
}
