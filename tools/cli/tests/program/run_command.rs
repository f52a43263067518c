//! The commands that pipe a program's output into a session, and follow an answer.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};

use serde_json::{Value, json};

use crate::harness::server::{Server, starcite};
use crate::harness::session::unique;
use crate::harness::wait::until;

fn command(server: &Server, words: &[&str]) -> Command {
    let place = words.iter().position(|word| *word == "--").unwrap_or(words.len());
    let mut all: Vec<&str> = words[..place].to_vec();
    let url = format!("http://{}", server.address());
    all.extend(["--url", &url]);
    all.extend(&words[place..]);
    let mut command = starcite();
    command.args(all).stdout(Stdio::piped()).stderr(Stdio::piped()).stdin(Stdio::piped());
    command
}

fn ended(child: Child) -> (Option<i32>, String) {
    let output = child.wait_with_output().expect("it ends");
    let text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8(text).expect("it prints text"))
}

#[test]
fn a_commands_output_is_an_answer() {
    let server = Server::shared();
    let api = server.api();
    // The session is made if it is missing.
    let id = unique("command");
    let script = "printf 'Hel'; sleep 0.3; printf 'lo'";
    let words = ["run", &id, "--worker", "w", "--", "sh", "-c", script];
    let (code, text) = ended(command(&server, &words).spawn().unwrap());
    assert_eq!(code, Some(0), "{text}");
    let events = api.events(&id);
    let texts: Vec<&Value> = events.iter().map(|event| &event["payload"]["text"]).collect();
    assert_eq!(texts[1..3], [&json!("Hel"), &json!("lo")], "{events:?}");
    assert_eq!(
        (&events[1]["type"], &events[3]["payload"]["status"]),
        (&json!("token"), &json!("done"))
    );
    // A command that fails says so.
    let (code, text) =
        ended(command(&server, &["run", &id, "--", "sh", "-c", "exit 3"]).spawn().unwrap());
    assert_eq!(code, Some(1), "{text}");
    let last = api.events(&id).pop().unwrap();
    assert_eq!(last["payload"]["status"], "failed");
    let (code, text) =
        ended(command(&server, &["run", &id, "--", "no-such-program"]).spawn().unwrap());
    assert!(code == Some(1) && text.contains("no-such-program"), "{text}");
}

#[test]
fn a_reader_ends_a_command() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("stopped-command");
    // It would go on for a minute.
    let words = ["run", &id, "--", "sh", "-c", "echo '{\"a\":1}'; exec sleep 60"];
    let child = command(&server, &words).spawn().unwrap();
    until("it writes", || api.events(&id).len() == 2);
    let other = ended(command(&server, &["run", &id, "--", "true"]).spawn().unwrap());
    assert!(other.0 == Some(1) && other.1.contains("--takeover"), "{other:?}");
    let mut follower = command(&server, &["tail", &id, "--run"]).spawn().unwrap();
    let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "{\"a\":1}");
    api.post(&format!("/v1/sessions/{id}/runs/current/stop"), &json!({})).expect(200);
    let (code, text) = ended(child);
    assert_eq!(code, Some(0), "{text}");
    assert!(text.contains("stopped"), "{text}");
    assert!(lines.next().is_none(), "the answer is over");
    assert!(follower.wait().unwrap().success());
}

#[test]
fn standard_input_is_piped_in() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("piped-input");
    let mut child = command(&server, &["append", &id, "-"]).spawn().unwrap();
    let mut input = child.stdin.take().unwrap();
    input.write_all(b"event: delta\ndata: {\"text\":\"a\"}\n\n").unwrap();
    until("the first is there", || api.events(&id).len() == 1);
    input.write_all(b"data: [DONE]\n\n").unwrap();
    drop(input);
    let (code, text) = ended(child);
    assert!(code == Some(0) && text.contains("\"events\":1"), "{text}");
    assert_eq!(api.events(&id)[0]["type"], "delta");
}

#[test]
fn a_command_may_be_silent_and_pause_within_a_line() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("slow-command");
    // Each pause is longer than the run lasts without a sign of life.
    let script = "sleep 4; printf '{\"a\":'; sleep 4; echo 1}; echo '{\"a\":2}'";
    let words = ["run", &id, "--ttl", "3", "--", "sh", "-c", script];
    let (code, text) = ended(command(&server, &words).spawn().unwrap());
    assert_eq!(code, Some(0), "{text}");
    let payloads = |id: &str| -> Vec<Value> {
        api.events(id).into_iter().map(|event| event["payload"].clone()).collect()
    };
    assert_eq!(payloads(&id)[1..3], [json!({"a": 1}), json!({"a": 2})]);
    // Text that only begins like JSON is text.
    let id = api.session("braces");
    let words = ["run", &id, "--", "printf", "{\n  1\n}\n"];
    let (code, text) = ended(command(&server, &words).spawn().unwrap());
    assert_eq!(code, Some(0), "{text}");
    assert_eq!(payloads(&id)[1], json!({"text": "{\n  1\n}\n"}));
    // A reader's stop reaches a command that has written nothing.
    let id = api.session("silent-command");
    let child = command(&server, &["run", &id, "--ttl", "3", "--", "sleep", "60"]).spawn().unwrap();
    until("it has begun", || api.events(&id).len() == 1);
    api.post(&format!("/v1/sessions/{id}/runs/current/stop"), &json!({})).expect(200);
    let (code, text) = ended(child);
    assert!(code == Some(0) && text.contains("stopped"), "{text}");
}
