//! The cases of `docs/operating/restore.md`. Each test causes a disaster, runs the page's commands
//! on real nodes, and compares what is left with what the page says.

mod access;
mod chats;
mod page;
mod site;

use std::fs;

use crate::harness::archive::s3;
use crate::harness::disk::{chunks, flip};
use crate::harness::http::Request;
use crate::harness::wait::until;
use chats::{Chats, DOOMED, History, LEAKY, LONG, NEWER, SHORT};
use page::{blocks, enter, follow, restore};
use site::{AFFECTED, NODES, Site};

const ALL: [usize; NODES] = [0, 1, 2];
const OTHERS: [usize; NODES - 1] = [0, 2];

fn without(mut chats: Chats, ids: &[&str]) -> Chats {
    ids.iter().for_each(|id| drop(chats.remove(*id).expect("there was such a chat")));
    chats
}

/// Checks that a new cluster is healthy, and that its archive has everything again.
fn check_protected(site: &Site) {
    site.await_archived(&site.client().chats());
    site.await_healthy();
}

#[test]
#[ignore = "needs root"]
fn the_disk_of_a_node() {
    let mut site = Site::new();
    chats::write(&site);
    site.kill(AFFECTED);
    flip(&site.node(AFFECTED).data().join("manifest"), 30);
    let meanwhile = site.client_of(OTHERS[0]);
    meanwhile.go_on();
    let chats = meanwhile.chats();

    follow(&mut site, "The disk of a node").succeeded();
    // Every quorum includes the repaired node now.
    site.kill(OTHERS[0]);
    let client = site.client();
    client.check(&chats);
    client.check_producer(&chats[SHORT]);
    assert!(client.has_subscription());
}

#[test]
#[ignore = "needs root"]
fn two_nodes_of_three() {
    let mut site = Site::new();
    let History { chats, .. } = chats::write(&site);
    let leaky = site.client().leak().map(|id| (id.clone(), site.client().chat(&id)));
    site.await_archived(&leaky.into());
    enter(&mut site, "# On one node\nstarcite backup /var/lib/starcite/backups/monday").succeeded();
    // Only the survivor will know of these changes. It cannot lag, since every quorum includes it.
    site.set_archive_reachable(false);
    site.lose(&OTHERS[..1]);
    let client = site.client();
    client.go_on();
    client.delete(DOOMED[0]);
    client.redact_leak();
    let chats = client.chats_since(&chats);
    site.lose(&OTHERS[1..]);
    site.set_archive_reachable(true);

    restore(&mut site, "Two nodes of three").succeeded();
    site.client().check_restored(&chats);
    assert!(site.client().has_subscription());
    check_protected(&site);

    follow(&mut site, "Step 3: Check the cluster").succeeded();
    let data = site.node(AFFECTED).data();
    assert_eq!(fs::read_dir(data.join("lost+found")).unwrap().count(), 0);
    assert!(data.join("backups/monday/manifest").exists(), "backups outlast the old data");
}

#[test]
#[ignore = "needs root"]
fn damage_on_every_node() {
    let mut site = Site::new();
    let leaky = site.client().leak();
    let History { mut chats, .. } = chats::write(&site);
    // Neither the archive nor the node of the last run will know of these changes.
    site.set_archive_reachable(false);
    site.kill(OTHERS[1]);
    let client = site.client();
    client.say(SHORT, 4);
    client.delete(DOOMED[0]);
    client.redact_leak();
    chats.retain(|id, _| !leaky.contains(id));
    let chats = client.chats_since(&chats);
    site.kill(OTHERS[0]);
    site.kill(AFFECTED);
    site.set_archive_reachable(true);
    for node in ALL {
        let chunk = chunks(site.node(node)).pop().expect("the long chat has filled a chunk");
        flip(&chunk, fs::read(&chunk).unwrap().len() / 2);
    }

    restore(&mut site, "Damage on every node").succeeded_at_last();
    site.client().check_restored(&chats);
    check_protected(&site);
}

#[test]
#[ignore = "needs root"]
fn all_nodes_with_the_archive() {
    let mut site = Site::new();
    chats::write(&site);
    let client = site.client();
    client.go_on();
    client.delete(DOOMED[0]);
    let mut chats = client.chats();
    site.await_archived(&chats);
    site.await_unarchived(DOOMED[0]);
    // The nodes die within a flush interval of these appends.
    let responses: Vec<_> = (2..=20).map(|n| client.say(NEWER, n)).collect();
    let acknowledged = client.chat(NEWER).events;
    site.lose(&ALL);

    follow(&mut site, "With systemd").succeeded();
    until("clients are told that the chats are missing", || {
        let response = site.client().0.call(&Request::get(&format!("/v1/sessions/{SHORT}")));
        assert_eq!(response.status, 503);
        response.text().contains("cluster_not_open")
    });
    follow(&mut site, "All nodes, with the archive").succeeded();
    let newer = site.client().chat(NEWER);
    let committed = responses.iter().filter_map(|it| it["committed_cursor"].as_u64()).max();
    assert!(committed.expect("responses have it").max(1) <= newer.events.len() as u64);
    assert!(acknowledged.starts_with(&newer.events));
    chats.insert(NEWER.to_owned(), newer);
    site.client().check_restored(&chats);
    assert!(site.client().has_subscription());
    check_protected(&site);
}

#[test]
#[ignore = "needs root"]
fn all_nodes_with_backups() {
    let mut site = Site::new();
    let leaky = site.client().leak();
    let History { mut chats, fork } = chats::write(&site);
    site.back_up();
    site.client().go_on();
    site.save_list(&["delete", DOOMED[0]], "deleted.jsonl");
    site.save_list(&["redact", LEAKY, "1", "--forks"], "redacted.jsonl");
    site.client().delete(DOOMED[1]);
    site.lose(&ALL);
    fs::remove_dir_all(site.mounts().join("volume")).expect("the archive can be removed");
    ALL.into_iter().for_each(|node| site.change_archive(node, "second-archive"));

    restore(&mut site, "Lists of erasures").missed(&[LONG, &fork]);
    for id in leaky {
        let chat = site.client().chat(&id);
        assert!(!chat.events[0].to_string().contains("my key"), "{id} has the text again");
        chats.insert(id, chat);
    }
    site.client().check_restored(&without(chats, &[LONG, &fork, DOOMED[0]]));
    assert!(!site.client().has_subscription());
    check_protected(&site);
}

#[test]
#[ignore = "needs root"]
fn all_nodes_with_both() {
    recover_from_both(Site::new());
}

#[test]
#[ignore = "needs an S3 server"]
fn all_nodes_with_backups_and_a_bucket() {
    let bucket = services::Seaweed::shared().bucket("disaster");
    recover_from_both(Site::with_store(Some(&s3(&bucket))));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn all_nodes_with_backups_and_a_database() {
    let url = services::Postgres::shared().database("disaster");
    let database = [("STARCITE_ARCHIVE_ADAPTER", "postgres"), ("DATABASE_URL", url.as_str())];
    recover_from_both(Site::with_store(Some(&database)));
}

fn recover_from_both(mut site: Site) {
    site.client().leak();
    chats::write(&site);
    site.back_up();
    let client = site.client();
    client.redact_leak();
    client.go_on();
    client.delete(DOOMED[0]);
    // The backup has its fork, and needs its evicted events for that.
    client.delete(LONG);
    let chats = client.chats();
    site.await_archived(&chats);
    [DOOMED[0], LONG].iter().for_each(|id| site.await_unarchived(id));
    site.lose(&ALL);

    restore(&mut site, "All nodes, with backups").succeeded();
    site.client().check_restored(&chats);
    assert!(site.client().has_subscription());
    check_protected(&site);
}

#[test]
#[ignore = "needs root"]
fn the_archive_without_a_copy() {
    let mut site = Site::new();
    let History { chats, fork } = chats::write(&site);
    site.set_archive_reachable(false);

    follow(&mut site, "The archive, without a copy").succeeded();
    let client = site.client();
    let complete = without(chats.clone(), &[LONG, &fork]);
    for (id, chat) in &complete {
        assert!(client.chat(id) == *chat, "{id} has changed");
    }
    for (id, kept) in [(LONG, 100), (&fork, 1)] {
        let first = Request::get(&format!("/v1/sessions/{id}/events?cursor=0"));
        until("evicted events are reported as unavailable", || {
            let response = client.0.call(&first);
            assert_eq!(response.status, 503);
            response.text().contains("archive_read_unavailable")
        });
        let cursor = chats[id].events.len() - kept;
        assert!(client.events_after(id, cursor) == chats[id].events[cursor..], "the end of {id}");
        assert_eq!(client.say(id, 2 - u64::from(id == LONG))["seq"], cursor + kept + 1);
    }
    assert!(client.has_subscription());
    site.await_archived(&complete);
}

#[test]
#[ignore = "needs root"]
fn the_archive_with_a_copy() {
    let mut site = Site::new();
    let History { chats, .. } = chats::write(&site);
    site.copy_archive();
    let client = site.client();
    client.delete(DOOMED[0]);
    site.await_unarchived(DOOMED[0]);
    site.set_archive_reachable(false);
    client.go_on();
    let chats = client.chats_since(&chats);

    follow(&mut site, "The archive, with a copy").succeeded();
    client.check(&chats);
    assert!(client.has_subscription());
    site.await_unarchived(DOOMED[0]);
    check_protected(&site);
}

#[test]
#[ignore = "needs root"]
fn a_chat_deleted_by_mistake() {
    let mut site = Site::new();
    let History { chats: monday, .. } = chats::write(&site);
    site.back_up();
    site.copy_archive();
    let client = site.client();
    client.go_on();
    client.delete(DOOMED[0]);
    client.delete(LONG);
    site.await_unarchived(LONG);
    let mut chats = client.chats();

    follow(&mut site, "A chat deleted by mistake").succeeded();
    chats.insert(LONG.to_owned(), monday[LONG].clone());
    client.check(&chats);
    site.await_archived(&chats);
}

#[test]
#[ignore = "needs the last release"]
fn a_bad_upgrade() {
    let release = services::released_binary();
    let mut site = Site::new();
    site.release = Some(release);
    chats::write(&site);
    site.client().go_on();
    let chats = site.client().chats();

    let [downgrade, import] = blocks("A bad upgrade")[..] else { panic!("it has two blocks") };
    enter(&mut site, downgrade).succeeded();
    follow(&mut site, "With systemd").succeeded();
    enter(&mut site, import).succeeded();
    let client = site.client();
    client.check_restored(&chats);
    assert!(!client.has_subscription());
    site.await_healthy();
}
