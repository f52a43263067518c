//! A server with TLS for clients, and the commands that connect to it.

mod moves;

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::Arc;

use model::ids::Micros;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use serde_json::{Value, json};

use crate::harness::authority::Authority;
use crate::harness::directory::Directory;
use crate::harness::http::Request;
use crate::harness::issuer::{Issuer, now};
use crate::harness::server::{Server, free_port, starcite};
use crate::harness::tokens::{start, with};
use crate::harness::wait::until;

fn text(file: &Path) -> &str {
    file.to_str().expect("paths of tests are texts")
}

/// A stopped server with a certificate for this machine's address.
fn stopped([certificate, key, _]: &[PathBuf; 3]) -> Server {
    let directory = Directory::new();
    let data = directory.path().join("data");
    let mut server = Server::stopped(Arc::new(directory), data);
    let files = [("STARCITE_TLS_CERT", text(certificate)), ("STARCITE_TLS_KEY", text(key))];
    server.set_environment(&files);
    server
}

fn run(command: &mut Command, words: &[&str]) -> Output {
    let command = command.args(words).stdout(Stdio::piped()).stderr(Stdio::piped());
    command.output().expect("the binary can be started")
}

/// The output of a successful command.
#[track_caller]
fn printed(output: &Output) -> String {
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(0), "{errors}");
    String::from_utf8_lossy(&output.stdout).trim_end().to_owned()
}

#[track_caller]
fn failed(output: &Output) -> String {
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn commands_speak_tls_with_a_server_that_does() {
    let authority = Authority::new("ours");
    let files = authority.issue("127.0.0.1");
    let mut server = stopped(&files);
    server.spawn();
    // The operator's commands trust the certificate that the server has written, and check no name.
    let operator = |words: &[&str]| {
        run(starcite().env("STARCITE_DATA_DIR", server.data()).env("SSL_CERT_FILE", "none"), words)
    };
    assert_eq!(printed(&operator(&["ops", "wait-ready", "60000"])), "local_ready=true");
    assert_eq!(printed(&operator(&["ops", "ready-nodes"])), "ready_nodes=starcite");
    let url = format!("https://{}", server.address());
    let client = |trusted: &str, words: &[&str]| {
        let words = [words, &["--url", &url]].concat();
        run(starcite().env("SSL_CERT_FILE", trusted), &words)
    };
    let trusted = text(&files[2]);
    let made = printed(&client(trusted, &["create", "s"]));
    let made: Value = serde_json::from_str(&made).expect("a session is JSON");
    assert_eq!(made["id"], "s");
    printed(&client(trusted, &["append", "s", "{\"n\":1}"]));
    // Longer than the server's own messages after a handshake take to arrive.
    let slow = ["run", "s", "--", "sh", "-c", "sleep 1; echo '{\"n\":3}'; sleep 1"];
    let mut command = starcite();
    command.env("SSL_CERT_FILE", trusted).args(&slow[..2]).args(["--url", &url]);
    assert!(printed(&run(&mut command, &slow[2..])).contains("done"));
    let events = printed(&client(trusted, &["tail", "s", "--no-follow"]));
    assert!(events.contains("{\"n\":1}"), "{events}");

    let another = Authority::new("another");
    let other = another.issue("127.0.0.1");
    for words in [&["create", "t"][..], &["tail", "s"]] {
        let why = failed(&client(text(&other[2]), words));
        assert!(
            why.contains("certificate is not trusted") && why.contains("SSL_CERT_FILE"),
            "{why}"
        );
    }
    let adding = |system: &Path, added: &Path| {
        let files = [("SSL_CERT_FILE", system), ("STARCITE_CA_FILE", added)];
        run(starcite().envs(files), &["tail", "s", "--no-follow", "--url", &url])
    };
    printed(&adding(&other[2], &files[2]));
    printed(&adding(&files[2], &other[2]));
    let why = String::from_utf8(adding(&files[2], &files[1]).stderr).unwrap();
    assert!(why.contains("STARCITE_CA_FILE") && why.contains("no certificate"), "{why}");
    let plain = format!("http://{}", server.address());
    let why = failed(&run(&mut starcite(), &["create", "t", "--url", &plain]));
    assert!(why.contains("malformed_request") && why.contains("https://"), "{why}");

    // The certificate is renewed in place: the server notices it, and informs the operator's
    // commands.
    authority.issue("127.0.0.1");
    until("the server takes the certificate", || server.log().contains("certificates reloaded"));
    assert_eq!(printed(&operator(&["ops", "ready-nodes"])), "ready_nodes=starcite");
    printed(&client(trusted, &["append", "s", "{\"n\":2}"]));
    assert!(server.terminate().success());
}

#[test]
fn a_certificate_that_signed_itself_is_trusted_where_it_is_named() {
    let directory = Directory::new();
    let [certificate, key] = ["own.pem", "own.key"].map(|name| directory.path().join(name));
    let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).expect("it is a name");
    // As `openssl req -x509` creates them.
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let own = KeyPair::generate().expect("there are random numbers");
    let signed = params.self_signed(&own).expect("the key is its own");
    fs::write(&certificate, signed.pem()).expect("it can be written");
    fs::write(&key, own.serialize_pem()).expect("it can be written");
    let mut server = stopped(&[certificate.clone(), key, PathBuf::new()]);
    server.spawn();
    let ready = ["ops", "wait-ready", "60000"];
    printed(&run(starcite().env("STARCITE_DATA_DIR", server.data()), &ready));
    let client = |host: &str| {
        let url = format!("https://{host}:{}", server.address().port());
        run(starcite().env("SSL_CERT_FILE", &certificate), &["create", "--url", &url])
    };
    printed(&client("127.0.0.1"));
    let why = failed(&client("localhost"));
    assert!(why.contains("certificate is not trusted"), "it is another's: {why}");
}

#[test]
fn a_certificate_that_cannot_be_shown_stops_the_start() {
    let authority = Authority::new("ours");
    let files = authority.issue("127.0.0.1");
    let [_, other, _] = authority.issue("localhost");
    let missing = files[0].with_extension("gone");
    let wrong = [
        (("STARCITE_TLS_KEY", text(&other)), "localhost.key: the key is not that of "),
        (("STARCITE_TLS_KEY", text(&missing)), "127.0.0.1.gone: No such file"),
        (("STARCITE_TLS_CERT", text(&files[1])), "127.0.0.1.key: it holds no certificate in PEM"),
        (("STARCITE_TLS_KEY", ""), "STARCITE_TLS_CERT is set, but not STARCITE_TLS_KEY"),
    ];
    for (variable, why) in wrong {
        let mut server = stopped(&files);
        server.add_environment(&[variable]);
        // A file may still change, but a setting cannot.
        let status = if variable.1.is_empty() { 64 } else { 1 };
        assert_eq!(server.run_to_end().code(), Some(status), "{variable:?}");
        assert!(server.log().contains(why), "{variable:?}: {}", server.log());
    }
}

#[test]
fn commands_send_the_token_of_their_environment() {
    let issuer = Issuer::start();
    let environment = issuer.environment();
    let environment = environment.each_ref().map(|(name, value)| (*name, value.as_str()));
    let server = Server::start_with(&environment);
    let url = format!("http://{}", server.address());
    let token = issuer.token("acme", &json!({}));
    let client = |token: &str, words: &[&str]| {
        run(starcite().env("STARCITE_TOKEN", token), &[words, &["--url", &url]].concat())
    };
    printed(&client(&token, &["create", "s"]));
    printed(&client(&token, &["append", "s", "{\"n\":1}"]));
    let events = printed(&client(&token, &["tail", "s", "--no-follow"]));
    assert!(events.contains("{\"n\":1}"), "{events}");
    for words in [&["create", "t"][..], &["tail", "s"]] {
        let why = failed(&client("", words));
        assert!(why.contains("401") && why.contains("set STARCITE_TOKEN"), "{why}");
    }
}

#[test]
fn an_issuer_may_have_a_private_authority() {
    let authority = Authority::new("ours");
    let files = authority.issue("127.0.0.1");
    let issuer = Issuer::with_certificate(&files);
    let list = with(&issuer.token("acme", &json!({})), Request::get("/v1/sessions"));
    let trusting = start(&issuer, &[("SSL_CERT_FILE", text(&files[2]))]);
    trusting.api().call(&list).expect(200);
    let directory = Directory::new();
    let data = directory.path().join("data");
    let mut other = Server::stopped(Arc::new(directory), data);
    let environment = issuer.environment();
    other.set_environment(&environment.each_ref().map(|(name, value)| (*name, value.as_str())));
    other.spawn();
    until("it says why", || {
        let log = other.log();
        log.contains("certificate is not trusted") && log.contains("SSL_CERT_FILE")
    });
}

#[test]
fn an_operator_is_warned_before_a_certificate_expires() {
    let directory = Directory::new();
    let [certificate, key] = ["own.pem", "own.key"].map(|name| directory.path().join(name));
    let write = |days: u64| {
        let end = Micros((now() + days * 24 * 3600) * 1_000_000).to_string();
        let part = |range: Range<usize>| end[range].parse::<i32>().expect("it is a number");
        let [month, day] = [5..7, 8..10].map(|range| u8::try_from(part(range)).expect("it fits"));
        let mut params = CertificateParams::new(vec!["localhost".to_owned()]).expect("a name");
        params.not_after = rcgen::date_time_ymd(part(0..4), month, day);
        let own = KeyPair::generate().expect("there are random numbers");
        let signed = params.self_signed(&own).expect("the key is its own");
        fs::write(&key, own.serialize_pem()).expect("it can be written");
        fs::write(&certificate, signed.pem()).expect("it can be written");
        params.not_after.unix_timestamp()
    };
    let end = write(3);
    let port = free_port();
    let mut server = stopped(&[certificate.clone(), key.clone(), PathBuf::new()]);
    server.add_environment(&[("STARCITE_OPS_PORT", &port.to_string())]);
    server.set_ops_port(port);
    server.run();
    until("it is said", || server.log().contains("a certificate that expires in 2 days"));
    let status = || {
        let asked = starcite().arg("status").arg("--data-dir").arg(server.data()).output();
        String::from_utf8(asked.expect("the binary runs").stdout).expect("it is text")
    };
    assert!(status().contains("a certificate that expires in 2 days"));
    let series = |end| format!("starcite_tls_certificate_expiry_timestamp_seconds {end}\n");
    let metrics = || server.ops_api().get("/metrics").text();
    assert!(metrics().contains(&series(end)), "the metric exists from the start");
    let end = write(300);
    until("the new one is shown", || metrics().contains(&series(end)));
    until("nothing is left to do", || !status().contains("certificate"));
}
