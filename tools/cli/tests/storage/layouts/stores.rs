//! Stores with rules of their own. The layout `packed` needs no conditional writes, and writes no
//! object twice.

use services::{Conditions, MemoryStore, Rules};

use super::{Archive, append, create, in_both_layouts};
use crate::harness::deletion::AT_ONCE;
use crate::harness::session::{Api, numbered};
use crate::harness::wait::until;

in_both_layouts! {
    a_store_that_compares_bare_tags_archives_and_erases
    a_store_where_no_tag_matches_archives_and_erases
    a_policy_that_demands_encryption_is_met
}

fn a_store_that_compares_bare_tags_archives_and_erases(layout: &str) {
    archives_and_erases(Rules::CEPH, layout);
}

fn a_store_where_no_tag_matches_archives_and_erases(layout: &str) {
    archives_and_erases(Rules { conditions: Conditions::NoTagMatches, ..Rules::PLAIN }, layout);
}

/// A restart, a second flush and a redaction each replace an object.
fn archives_and_erases(rules: Rules, layout: &str) {
    let archive = Archive::bucket(&MemoryStore::start(rules), layout);
    let mut server = archive.start(&[AT_ONCE]);
    let write = |api: &Api, id: &str| {
        create(api, id);
        for _ in 0..2 {
            append(api, id, 128, &format!("text of {id}"));
        }
        archive.await_events(id, &api.events(id));
    };
    write(&server.api(), "first");
    server.kill();
    server.run();
    let api = server.api();
    write(&api, "second");

    api.delete("first");
    api.redact("second", 1, 256);
    until("both texts are erased", || !archive.has_text("text of"));
}

fn a_policy_that_demands_encryption_is_met(layout: &str) {
    let demanded_headers = &[
        ("x-amz-server-side-encryption", "aws:kms"),
        ("x-amz-server-side-encryption-aws-kms-key-id", "alias/chats"),
    ];
    let store = MemoryStore::start(Rules { demanded_headers, ..Rules::PLAIN });
    let archive = Archive::bucket(&store, layout);
    archive.command(&["status"]).says(0, "demands encryption, set STARCITE_S3_ENCRYPTION");

    let archive = archive
        .set("STARCITE_S3_ENCRYPTION", "aws:kms")
        .set("STARCITE_S3_KMS_KEY_ID", "alias/chats");
    let server = archive.start(&[]);
    let api = server.api();
    create(&api, "chat");
    append(&api, "chat", 3, "hello");
    archive.await_events("chat", &api.events("chat"));
}

#[test]
fn the_status_warns_of_keys_that_cannot_write_or_delete() {
    let store = MemoryStore::start(Rules::PLAIN);
    let archive = Archive::bucket(&store, "v1");
    assert_eq!(archive.command(&["status"]).says(0, "\"layout\":\"v1\"").errors, "");
    assert_eq!(store.keys(""), [""; 0]);

    for (method, warning) in [("PUT", "keys cannot write"), ("DELETE", "keys cannot delete")] {
        store.deny_method(Some(method));
        archive.command(&["status"]).says(0, warning).says(0, "403 AccessDenied");
    }
}

/// Each event is archived without waiting for more, and survives the loss of the node.
fn loses_nothing_that_was_flushed(rules: Rules) {
    let store = MemoryStore::start(rules);
    let archive = Archive::bucket(&store, "packed");
    let mut server = archive.start(&[]);
    let (api, ids) = (server.api(), ["one", "two", "three"]);
    ids.iter().for_each(|id| create(&api, id));
    // More rounds than Spaces allows for one object.
    for n in 1..=7 {
        for id in ids {
            api.append(id, &numbered("p", n)).expect(201);
        }
        for id in ids {
            // A retry shows the progress without adding an event.
            let cursor =
                || api.append(id, &numbered("p", n)).expect(201)["committed_cursor"].take();
            until("the event is archived", || cursor() == n);
        }
    }
    let events = ids.map(|id| api.events(id));
    server.kill();
    let mut puts = store.take_all_requests();
    puts.retain(|request| request.starts_with("PUT") && request.ends_with(".zst"));
    puts.sort_unstable();
    assert!(!puts.is_empty() && puts.windows(2).all(|pair| pair[0] != pair[1]), "{puts:?}");
    let restored = archive.restored();
    assert_eq!(ids.map(|id| restored.api().events(id)), events);
}

#[test]
#[ignore = "slow"]
fn cloudflare_r2_has_short_chats() {
    loses_nothing_that_was_flushed(Rules::R2);
}

#[test]
#[ignore = "slow"]
fn google_cloud_storage_has_short_chats() {
    loses_nothing_that_was_flushed(Rules::GOOGLE);
}

#[test]
#[ignore = "slow"]
fn backblaze_b2_has_short_chats() {
    loses_nothing_that_was_flushed(Rules::BACKBLAZE);
}

#[test]
#[ignore = "slow"]
fn digitalocean_spaces_has_short_chats() {
    loses_nothing_that_was_flushed(Rules::SPACES);
}
