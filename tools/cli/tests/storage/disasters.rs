//! The rows of `docs/operating/disasters.md`. Each test causes a disaster, runs the page's commands
//! on real nodes, and compares what is left with what the page says.

mod access;
mod chats;
mod page;
mod site;

use std::fs;

use crate::harness::archive::s3;
use crate::harness::disk::flip;
use crate::harness::http::Request;
use crate::harness::wait::until;
use chats::{Chats, DOOMED, History, LEAKY, LONG, LONG_EVENT_BYTES, NEWER, SHORT};
use page::{commands, enter, follow};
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
#[ignore = "slow"]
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
#[ignore = "slow"]
fn backups_on_a_mount_point_outlast_the_old_data() {
    let mut site = Site::new();
    site.client().leak();
    enter(&mut site, "starcite backup /var/lib/starcite/backups/monday").succeeded();

    enter(&mut site, "systemctl stop starcite").succeeded();
    enter(&mut site, &commands("On a mount point")).succeeded();
    enter(&mut site, "systemctl start starcite\nstarcite ops wait-ready 60000").succeeded();
    enter(&mut site, "starcite export /var/lib/starcite.before | grep leaky").succeeded();
    enter(&mut site, &commands("After a restore")).succeeded();

    let data = site.node(AFFECTED).data();
    assert_eq!(fs::read_dir(data.join("lost+found")).unwrap().count(), 0);
    enter(&mut site, "starcite export /var/lib/starcite/backups/monday | grep leaky").succeeded();
    // The page's function leaves a client's command alone, so that it gets as far as the server.
    let tail = format!("starcite tail leaky --url https://{}", site.node(AFFECTED).address());
    enter(&mut site, &format!("({tail} --no-follow 2>&1 || true) | grep certificate")).succeeded();
}

#[test]
#[ignore = "slow"]
fn two_nodes_of_three() {
    let mut site = Site::new();
    let History { chats, .. } = chats::write(&site);
    let leaky = site.client().leak().map(|id| (id.clone(), site.client().chat(&id)));
    site.await_archived(&leaky.into());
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

    follow(&mut site, "Two nodes of three").succeeded();
    site.client().check_restored(&chats);
    assert!(site.client().has_subscription());
    check_protected(&site);
}

#[test]
#[ignore = "slow"]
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
#[ignore = "slow"]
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
    ALL.into_iter().for_each(|node| site.change_archive(node));

    follow(&mut site, "All nodes, with backups").skipped(&[LONG, &fork]);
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
#[ignore = "slow"]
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

    follow(&mut site, "All nodes, with backups and the archive").succeeded();
    site.client().check_restored(&chats);
    assert!(site.client().has_subscription());
    check_protected(&site);
}

#[test]
#[ignore = "slow"]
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
#[ignore = "slow"]
fn the_archive_with_a_copy() {
    const LATE: &str = "evicted-after-the-copy";
    let mut site = Site::new();
    chats::write(&site);
    site.copy_archive();
    let client = site.client();
    client.go_on();
    client.delete(DOOMED[0]);
    client.long_chat(LATE);
    // The first long chat alone usually gives only 200 events.
    site.await_evicted(LATE, 250 * LONG_EVENT_BYTES);
    let chats = client.chats();
    site.set_archive_reachable(false);

    follow(&mut site, "The archive, with a copy").skipped(&[LATE]);
    site.client().check_restored(&without(chats, &[LATE]));
    assert!(!site.client().has_subscription());
    check_protected(&site);
}

#[test]
#[ignore = "slow"]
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

    follow(&mut site, "A bad upgrade").succeeded();
    let client = site.client();
    client.check_restored(&chats);
    assert!(!client.has_subscription());
    site.await_healthy();
}
