//! A server and its commands with the keys of a role. STS and the store are mocks on the loopback
//! address.

use std::fs;

use services::{KeyIssuer, MemoryStore};

use crate::harness::directory::Directory;
use crate::harness::operator::{metric, run};
use crate::harness::server::{Server, free_port, serve, starcite};
use crate::harness::wait::until;

/// The exit status and all output of a command, which has no secret.
fn output(command: &mut std::process::Command) -> (i32, String) {
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(!text.contains("hunter2"), "{text}");
    (output.status.code().unwrap(), text)
}

#[test]
fn a_server_renews_the_keys_of_its_role_and_reports_when_it_cannot() {
    let issuer = KeyIssuer::start("hunter2-first");
    let (endpoint, directory) = (MemoryStore::start_for(&issuer).url(), Directory::new());
    let token = directory.path().join("token");
    let set_token = |text: &str| {
        let new = directory.path().join("new");
        fs::write(&new, text).unwrap();
        fs::rename(&new, &token).unwrap();
    };
    set_token("hunter2-first");
    let environment = [
        ("STARCITE_S3_BUCKET", "events"),
        ("STARCITE_S3_ENDPOINT", &endpoint),
        ("STARCITE_ARCHIVE_FLUSH_INTERVAL_MS", "100"),
        ("STARCITE_LOG_LEVEL", "debug"),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", token.to_str().unwrap()),
        ("AWS_ROLE_ARN", KeyIssuer::ROLE),
        ("AWS_ENDPOINT_URL_STS", &issuer.url),
    ];
    let server = Server::start_with(&environment);
    let (api, logged) = (server.api(), |text: &str| server.log().matches(text).count());
    let id = api.session("role");
    let cat = || output(starcite().args(["archive", "cat", &id]).envs(environment));
    let is_archived = |events: usize| matches!(cat(), (0, text) if text.lines().count() == events);
    api.append_numbered(&id, "p", 1, 10);
    until("the first events are archived", || is_archived(10));

    // The token's file is late, and the keys expire meanwhile.
    issuer.set_token("hunter2-second");
    issuer.expire();
    api.append_numbered(&id, "p", 11, 20);
    let cause = format!("{} responded 400 InvalidIdentityToken", issuer.url);
    until("the log has the cause", || 0 < logged(&cause));
    until("status has the cause", || run(&server, &["status"]).1.contains(&cause));
    assert!(!run(&server, &["status"]).1.contains("hunter2"));
    until("a metric shows it", || metric(&api, "starcite_archive_renewal_failing") == 1.0);
    let (status, text) = cat();
    assert!(status != 0 && text.contains(&cause), "{text}");

    set_token("hunter2-second");
    until("all events are archived", || is_archived(20));
    until("status has no cause", || !run(&server, &["status"]).1.contains(&cause));
    until("the log says so", || logged("S3 credentials is available again") == 1);
    assert_eq!(logged("S3 credentials; retrying"), 1, "{}", server.log());
    assert_eq!(logged("hunter2"), 0, "{}", server.log());
}

#[test]
fn a_check_names_the_source_of_keys_and_sends_nothing() {
    let (issuer, directory) = (KeyIssuer::start("hunter2"), Directory::new());
    let (endpoint, uri) =
        (MemoryStore::start_for(&issuer).url(), format!("{}/hunter2", issuer.url));
    let check = |more: &[(&str, &str)]| {
        let mut command = serve(&directory.path().join("data"), free_port());
        command.arg("--check").envs([
            ("STARCITE_S3_BUCKET", "events"),
            ("STARCITE_S3_ENDPOINT", &endpoint),
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &uri),
            ("AWS_CONTAINER_AUTHORIZATION_TOKEN", "hunter2"),
        ]);
        output(command.envs(more.iter().copied()))
    };
    let (status, text) = check(&[]);
    let reason = "because AWS_CONTAINER_CREDENTIALS_FULL_URI is set";
    let line = format!("s3 keys  container, from {}, {reason}\n", issuer.url);
    assert!(status == 0 && text.contains(&line), "{text}");
    let missing = directory.path().join("missing");
    let (status, text) = check(&[("AWS_SHARED_CREDENTIALS_FILE", missing.to_str().unwrap())]);
    assert!(status == 1 && text.contains("AWS_SHARED_CREDENTIALS_FILE: cannot read"), "{text}");
    assert_eq!(issuer.requests(), 0);
}

#[test]
fn systemd_restarts_a_server_until_its_credentials_file_is_complete() {
    let unit = include_str!("../../../package/starcite.service");
    let fatal = unit.lines().find_map(|line| line.strip_prefix("RestartPreventExitStatus="));
    let issuer = KeyIssuer::start("hunter2");
    let (store, mut server) = (MemoryStore::start_for(&issuer), Server::unstarted());
    let file = server.directory().join("credentials");
    server.add_environment(&[
        ("STARCITE_S3_BUCKET", "events"),
        ("STARCITE_S3_ENDPOINT", &store.url()),
        ("AWS_SHARED_CREDENTIALS_FILE", file.to_str().unwrap()),
    ]);
    let mut text = String::new();
    for part in ["", "[default]\naws_access_key_id=a\n", "aws_secret_access_key=b\n"] {
        let status = server.run_to_end().code().unwrap().to_string();
        assert!(fatal.unwrap().split(' ').all(|it| it != status), "{}", server.log());
        text.push_str(part);
        fs::write(&file, &text).unwrap();
    }
    server.run();
}
