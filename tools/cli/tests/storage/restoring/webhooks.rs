//! Webhooks return only to the archive's owner, or on request.

use std::net::{Ipv4Addr, TcpListener};

use serde_json::json;

use super::{Archive, Ended, append_many, create};
use crate::harness::http::Request;
use crate::harness::server::Server;
use crate::harness::wait::until;

const ALLOW: [(&str, &str); 1] = [("STARCITE_WEBHOOK_ALLOW", "127.0.0.1")];
const SKIPPED: &str = "2 webhooks were not restored";
const NAMES: [&str; 3] = ["polled", "feed", "wakes"];

fn path(name: &str) -> String {
    format!("/v1/stream/__ds/subscriptions/{name}")
}

fn statuses(server: &Server) -> [u16; 3] {
    NAMES.map(|name| server.api().call(&Request::get(&path(name))).status)
}

/// Archives one subscription of each kind. The webhook never responds, so calls remain due.
fn lose_server(archive: &Archive) -> TcpListener {
    let webhook = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    webhook.set_nonblocking(true).unwrap();
    let url = json!({"url": format!("http://{}/", webhook.local_addr().unwrap())});
    let mut lost = archive.start(&ALLOW);
    let settings = [
        json!({"type": "feed", "start": "beginning"}),
        json!({"type": "feed", "start": "beginning", "webhook": url, "lease_ttl_ms": 1_000}),
        json!({"type": "webhook", "pattern": "*", "webhook": url, "lease_ttl_ms": 1_000}),
    ];
    for (name, settings) in NAMES.into_iter().zip(settings) {
        lost.api().call(&Request::new("PUT", &path(name)).json(&settings)).expect(201);
    }
    create(&lost, "chat");
    append_many(&lost, "chat", 1);
    until("all is archived", || {
        let sessions = archive.browser().attachments(None).map(|page| page.sessions);
        let sessions = sessions.into_iter().flatten();
        sessions.filter(|it| net::is_subscription(&it.row.id)).count() == NAMES.len()
            && !archive.command(&["cat", "chat"]).output.is_empty()
    });
    lost.kill();
    while webhook.accept().is_ok() {}
    webhook
}

fn check(archive: &Archive) {
    let webhook = lose_server(archive);
    let rehearsal = Server::start_with(&ALLOW);
    let restore = |words: &[&str]| {
        let mut command = rehearsal.command();
        Ended::of(command.args(words).envs(archive.settings()))
    };
    restore(&["archive", "restore", "--all"]).says(0, SKIPPED);
    restore(&["restore"]).says(0, SKIPPED).says(0, "webhooks_skipped=2");
    assert_eq!(statuses(&rehearsal), [200, 404, 404]);
    assert!(webhook.accept().is_err(), "the rehearsal has called the webhook");

    restore(&["restore", "--webhooks"]).says(0, "not_restored=0");
    assert_eq!(statuses(&rehearsal), [200; 3]);
    until("the webhook is called", || webhook.accept().is_ok());

    let successor = archive.start(&ALLOW);
    Ended::of(successor.command().args(["archive", "restore", "--all"])).says(0, "differing=0");
    assert_eq!(statuses(&successor), [200; 3]);
}

#[test]
#[ignore = "slow"]
fn a_rehearsal_calls_none_from_either_layout() {
    check(&Archive::local("v1"));
    check(&Archive::local("packed"));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_rehearsal_calls_none_from_postgres() {
    check(&Archive::postgres("webhooks"));
}
