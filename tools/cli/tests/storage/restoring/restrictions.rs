//! Revocations and suspensions return with the chats, and no other order does.

use std::fs;
use std::net::{Ipv4Addr, TcpListener};

use model::intent::restriction_copies;
use serde_json::json;
use services::{MemoryStore, Rules};

use super::{Archive, Ended};
use crate::harness::http::Request;
use crate::harness::operator::{ask, export, run};
use crate::harness::server::Server;
use crate::harness::tokens::{OWN_TOKENS, backend_token, event, list_status, revoke, with};
use crate::harness::wait::until;

const REMINDER: &str = "Repeat any later `token revoke`";

fn command(server: &Server, words: &[&str]) -> Ended {
    Ended::of(server.command().args(words))
}

fn order(server: &Server, verb: &str, name: &str) {
    let principal = format!("--principal=service:{name}");
    command(server, &["ops", verb, "--tenant=acme", &principal]).says(0, "");
}

/// Creates a chat. Returns a revoked, a suspended and a valid token.
fn prepare(server: &Server) -> [String; 3] {
    let tokens = ["leaked", "paused", "valid"].map(|name| backend_token(server, name));
    let create = Request::post("/v1/sessions").json(&json!({"id": "chat"}));
    server.api().call(&with(&tokens[2], create)).expect(201);
    order(server, "suspend", "paused");
    revoke(server, "leaked", &[]);
    tokens
}

fn statuses(server: &Server, tokens: &[String; 3]) -> [u16; 3] {
    tokens.each_ref().map(|token| list_status(server, token))
}

fn await_archived(archive: &Archive, copy: usize, name: &str) {
    until("the order is archived", || {
        let row = archive.browser().session(&restriction_copies()[copy]).ok().flatten();
        row.is_some_and(|row| row.metadata.contains(name))
            && archive.command(&["ls"]).output.contains("chat")
    });
}

fn check(archive: &Archive) {
    let mut lost = archive.start(&OWN_TOKENS);
    let tokens = prepare(&lost);
    await_archived(archive, 0, "leaked");
    lost.kill();

    // An order before the restore must not displace those of the lost cluster.
    let new = archive.start(&OWN_TOKENS);
    order(&new, "resume", "paused");
    await_archived(archive, 1, "paused");
    command(&new, &["archive", "restore", "--all"]).says(0, REMINDER).says(0, "imported=1 ");
    assert_eq!(statuses(&new, &tokens), [401, 200, 200]);
    order(&new, "suspend", "valid");
    await_archived(archive, 0, "valid");

    let other = Archive::local("v1");
    let drill = other.start(&OWN_TOKENS);
    revoke(&drill, "own", &[]);
    let data = drill.data().to_str().unwrap();
    archive.command(&["restore", "chat", "--data-dir", data]).says(0, REMINDER);
    assert_eq!(statuses(&drill, &tokens), [401, 200, 403]);
    archive.command(&["restore", "--all", "--data-dir", data]).says(0, "differing=0");
}

#[test]
#[ignore = "slow"]
fn they_return_from_both_layouts() {
    check(&Archive::local("v1"));
    check(&Archive::local("packed"));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn they_return_from_postgres() {
    check(&Archive::postgres("restrictions"));
}

/// Takes a backup, revokes the valid token of [`prepare`], resumes the suspended one, suspends the
/// backend `late`, and leaves the server stopped on the backup.
fn go_back(archive: &Archive, server: &mut Server) {
    await_archived(archive, 0, "leaked");
    let backup = server.directory().join("backup");
    command(server, &["backup", backup.to_str().unwrap()]).says(0, "");
    order(server, "resume", "paused");
    order(server, "suspend", "late");
    revoke(server, "valid", &[]);
    await_archived(archive, 0, "valid");
    server.kill();
    server.set_data(backup);
}

fn check_backup(archive: &Archive) {
    let mut server =
        archive.start(&[&OWN_TOKENS[..], &[("STARCITE_WEBHOOK_ALLOW", "127.0.0.1")]].concat());
    let tokens = prepare(&server);
    let late = backend_token(&server, "late");
    // It never responds, so the backup owes it a call.
    let webhook = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    webhook.set_nonblocking(true).unwrap();
    let url = format!("http://{}/", webhook.local_addr().unwrap());
    let feed = json!({"type": "feed", "start": "beginning", "webhook": {"url": url}});
    let put = Request::new("PUT", "/v1/stream/__ds/subscriptions/copy").json(&feed);
    server.api().call(&with(&tokens[2], put)).expect(201);
    let append = Request::post("/v1/sessions/chat/append").json(&event(1));
    server.api().call(&with(&tokens[2], append)).expect(201);
    until("the webhook is called", || webhook.accept().is_ok());
    go_back(archive, &mut server);
    while webhook.accept().is_ok() {}

    server.run();
    assert_eq!(statuses(&server, &tokens), [401, 200, 401]);
    assert_eq!(list_status(&server, &late), 403);
    until("the webhook is stopped", || run(&server, &["status"]).1.contains("revoked"));
    assert!(webhook.accept().is_err(), "the webhook was called");

    server.kill();
    server.run();
    assert_eq!(statuses(&server, &tokens), [401, 200, 401]);
    command(&server, &["archive", "restore", "--all"]).says(0, REMINDER);
    revoke(&server, "later", &[]);
    await_archived(archive, 0, "later");
}

#[test]
#[ignore = "slow"]
fn a_node_on_an_older_backup_gets_later_ones_from_both_layouts() {
    check_backup(&Archive::local("v1"));
    check_backup(&Archive::local("packed"));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_node_on_an_older_backup_gets_later_ones_from_postgres() {
    check_backup(&Archive::postgres("later_restrictions"));
}

#[test]
#[ignore = "slow"]
fn a_node_on_a_backup_accepts_no_token_until_it_has_read_its_archive_or_is_told_not_to() {
    let store = MemoryStore::start(Rules::PLAIN);
    let archive = Archive::bucket(&store, "packed");
    let mut server = archive.start(&OWN_TOKENS);
    let tokens = prepare(&server);
    go_back(&archive, &mut server);

    store.hold_all();
    server.spawn();
    let delete = with(&tokens[2], Request::new("DELETE", "/v1/sessions/chat"));
    until("the token waits", || {
        let response = server.api().try_call(&delete);
        response.is_ok_and(|it| it.text().contains("has not read the cluster's revocations"))
    });
    until("`status` names the wait", || run(&server, &["status"]).1.contains("skip-comparison"));
    command(&server, &["ops", "archive", "skip-comparison"]).says(0, "");
    server.await_ready();
    server.api().call(&with(&tokens[2], Request::get("/v1/sessions/chat"))).expect(200);
    store.release();
}

#[test]
fn they_return_from_the_first_line_of_an_export() {
    let lost = Server::start_with(&OWN_TOKENS);
    let tokens = prepare(&lost);
    assert_eq!(run(&lost, &["ops", "drain"]).0, 0);
    let new = Server::start_with(&OWN_TOKENS);
    order(&new, "suspend", "valid");
    order(&lost, "resume", "valid");
    let (backup, file) = (lost.directory().join("backup"), lost.directory().join("export"));
    command(&lost, &["backup", backup.to_str().unwrap()]).says(0, "");
    let lines = export(&backup);
    fs::remove_file(backup.join("intent.backup")).unwrap();
    assert_eq!(export(&backup), lines, "the log has the same orders");
    let one = command(&lost, &["export", backup.to_str().unwrap(), "--session=chat"]).says(0, "");
    assert!(!one.output.contains("leaked"));

    let import = |text: &str| {
        fs::write(&file, text).unwrap();
        command(&new, &["import", file.to_str().unwrap()])
    };
    import(&lines[0].replace("\"at\"", "\"it\"")).says(1, "`restrictions` is malformed");
    import(&lines[0]).says(1, "truncated").says(1, "valid of tenant acme is no longer suspended");
    assert_eq!(statuses(&new, &tokens), [401, 403, 200]);
    order(&new, "resume", "paused");
    import(&lines.join("\n")).says(0, REMINDER);
    assert_eq!(statuses(&new, &tokens), [401, 200, 200]);
    assert_eq!(ask(&new, "/ops/status")["local_ready"], true);
}

#[test]
#[ignore = "needs the last release"]
fn an_import_into_the_last_release_keeps_suspensions_and_revocations() {
    let mut lost = Server::start_with(&OWN_TOKENS);
    let tokens = prepare(&lost);
    lost.kill();
    let file = lost.directory().join("export");
    fs::write(&file, export(lost.data()).join("\n")).unwrap();
    let mut old = Server::unstarted();
    old.binary = services::released_binary();
    old.add_environment(&OWN_TOKENS);
    old.run();
    let (status, text) = run(&old, &["import", file.to_str().unwrap()]);
    assert!(status == 0 && text.contains(REMINDER), "{text}");
    assert_eq!(statuses(&old, &tokens), [401, 403, 200]);
}
