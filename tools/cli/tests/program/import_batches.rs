//! Short sessions share the requests of an import, but each keeps its own outcome.

use std::fs;
use std::io::Write;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::harness::http::Request;
use crate::harness::server::{Server, starcite};
use crate::harness::wait::until;

/// Several for each sender.
const CHATS: usize = 40;

fn chat(number: usize, texts: &[&str]) -> String {
    let event = |text| json!({"type": "message", "payload": {"text": text, "chat": number}});
    let events: Value = texts.iter().map(event).collect();
    format!("{}\n", json!({"id": format!("chat-{number}"), "created_at": 1, "events": events}))
}

fn command(server: &Server, name: &str) -> Command {
    let mut command = starcite();
    command.args([name, "--data-dir"]).arg(server.data());
    command
}

/// Imports a file, checks the printed counts, and returns the notes.
#[track_caller]
fn import(server: &Server, file: &str, options: &[&str], counts: &str) -> String {
    let path = server.directory().join("input");
    fs::write(&path, file).unwrap();
    let output = command(server, "import").arg(path).args(options).output().unwrap();
    let notes = String::from_utf8(output.stderr).unwrap();
    assert_eq!(String::from_utf8(output.stdout).unwrap().trim_end(), counts, "{notes}");
    notes
}

fn export(server: &Server) -> String {
    let backup = server.directory().join("backup");
    assert!(command(server, "backup").arg(&backup).output().unwrap().status.success());
    String::from_utf8(starcite().arg("export").arg(backup).output().unwrap().stdout).unwrap()
}

#[test]
fn each_chat_of_a_batch_has_its_own_outcome() {
    let server = Server::start_with(&[]);
    let first: String = (0..CHATS).map(|n| chat(n, &["a"])).collect();
    import(&server, &first, &[], "imported=40 already_there=0 differing=0");
    for n in (0..CHATS).step_by(4) {
        server.api().call(&Request::new("DELETE", &format!("/v1/sessions/chat-{n}"))).expect(200);
    }

    // The lines of one id apply in their order.
    let second: String = (0..CHATS)
        .map(|n| match n % 4 {
            0 | 1 => chat(n, &["a"]),
            2 => chat(n, &["other"]),
            _ => chat(n, &["a", "b"]) + &chat(n, &["a", "b", "c"]) + &chat(n, &["a", "b"]),
        })
        .collect();
    let counts = "imported=20 already_there=20 differing=10 deleted_or_expired=10";
    let notes = import(&server, &second, &[], counts);
    for n in (2..CHATS).step_by(4) {
        assert!(notes.contains(&format!("session chat-{n} was not imported")), "{notes}");
    }
    import(&server, &first, &["--deleted"], "imported=10 already_there=30 differing=0");

    // An export has a record for each session.
    let copy = Server::start_with(&[]);
    import(&copy, &export(&server), &[], "imported=40 already_there=0 differing=0");
    for n in 0..CHATS {
        let id = format!("chat-{n}");
        let events = copy.api().events(&id);
        let texts: &[&str] = if n % 4 == 3 { &["a", "b", "c"] } else { &["a"] };
        let payloads: Value = texts.iter().map(|text| json!({"text": text, "chat": n})).collect();
        assert_eq!(events.iter().map(|it| it["payload"].clone()).collect::<Value>(), payloads);
        assert_eq!(copy.api().row(&id), server.api().row(&id));
    }
}

#[test]
fn a_chat_from_a_pipe_waits_for_no_other() {
    let server = Server::start_with(&[]);
    let mut command = command(&server, "import");
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    let mut input = child.stdin.take().unwrap();
    input.write_all(chat(1, &["a"]).as_bytes()).unwrap();
    until("the chat is imported", || server.api().get("/v1/sessions/chat-1").status == 200);
    drop(input);
    assert!(child.wait().unwrap().success());
}
