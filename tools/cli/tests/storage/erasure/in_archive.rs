//! `status` reports erasure that is overdue in the archive, and takes no erasure for a loss.

use std::thread;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use services::{MemoryStore, Rules};

use crate::harness::archive::evicted;
use crate::harness::operator::{ask, metric};
use crate::harness::session::loose;
use crate::harness::wait::{throughout, until};
use crate::storage::test_archive::{Archive, await_degraded, await_no_archive_problem};

const BLOCKED: &str = r#"starcite_problem{cause="erasure_blocked"}"#;
const SECRET: &str = "the words of a user";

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
