//! What commands read and print.

use std::io::Write;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::harness::directory::Directory;
use crate::harness::server::{Server, starcite};
use crate::harness::session::{Api, unique};

struct Ended {
    status: Option<i32>,
    out: String,
    errors: String,
}

/// A command that finds its server in `STARCITE_URL`.
fn command(server: &Server, words: &[&str]) -> Command {
    let mut command = starcite();
    command.args(words).env("STARCITE_URL", format!("http://{}", server.address()));
    command
}

fn run(mut command: Command, input: &[u8]) -> Ended {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    // A command that fails early does not read all of it.
    let _ = child.stdin.take().unwrap().write_all(input);
    let output = child.wait_with_output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    Ended { status: output.status.code(), out: text(output.stdout), errors: text(output.stderr) }
}

fn stored_text(api: &Api, session: &str) -> String {
    api.events(session).iter().filter_map(|event| event["payload"]["text"].as_str()).collect()
}

#[test]
fn a_plain_answer_is_kept_however_it_begins() {
    let server = Server::shared();
    let api = server.api();
    for text in [":) Glad to help.\nBlue.\n", "id: 42\r\nname: Lamp\r\n", "event: Lunch"] {
        let id = unique("plain");
        let marked = ["\u{feff}", text].concat();
        let ended = run(command(&server, &["run", &id, "--", "cat"]), marked.as_bytes());
        assert_eq!(ended.status, Some(0), "{}", ended.errors);
        assert_eq!(stored_text(&api, &id), text);
    }
    let (id, events) = (api.session("format"), ": wait\n\ndata: {\"text\":\"hi\"}\n\n");
    run(command(&server, &["append", &id, "-"]), events.as_bytes());
    assert_eq!(stored_text(&api, &id), "hi");
    run(command(&server, &["append", &id, "-", "--format", "text"]), events.as_bytes());
    assert_eq!(stored_text(&api, &id), ["hi", events].concat());
}

#[test]
fn another_encoding_fails_the_run_with_its_name() {
    let server = Server::shared();
    let (api, id) = (server.api(), unique("encoding"));
    for (input, name) in [(&b"\xff\xfeh\0i\0"[..], "UTF-16"), (b"caf\xe9 noir", "Windows-1252")] {
        let ended = run(command(&server, &["run", &id, "--", "cat"]), input);
        assert!(ended.status == Some(1) && ended.errors.contains(name), "{}", ended.errors);
        assert_eq!(api.events(&id).pop().unwrap()["payload"]["status"], "failed");
    }
    assert_eq!(stored_text(&api, &id), "caf");
}

#[test]
fn a_tail_ends_with_a_closed_session_and_refuses_another_life() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("closed");
    let created_at = api.row(&id)["created_at"].as_str().unwrap().to_owned();
    api.append_numbered(&id, "writer", 1, 2);
    api.post(&format!("/v1/sessions/{id}/close"), &json!({})).expect(200);
    let forms = [&[][..], &["--payload"], &["--types", "*"]];
    for form in forms {
        for (cursor, lines) in [("0", 2), ("2", 0)] {
            let words = [&["tail", &id, "--cursor", cursor][..], form].concat();
            let Ended { status, out, errors } = run(command(&server, &words), b"");
            assert_eq!((status, out.lines().count(), &*errors), (Some(0), lines, ""), "{words:?}");
        }
    }
    assert_eq!(run(command(&server, &["delete", &id]), b"").status, Some(0));
    api.post("/v1/sessions", &json!({"id": id})).expect(201);
    api.append_numbered(&id, "writer", 1, 2);
    for form in forms.into_iter().chain([&["--no-follow"][..]]) {
        let words =
            [&["tail", &id, "--cursor", "2", "--created-at", &created_at][..], form].concat();
        let Ended { status, out, errors } = run(command(&server, &words), b"");
        assert!(
            status == Some(1) && out.is_empty() && errors.contains("resume_invalidated"),
            "{errors}"
        );
    }
}

#[test]
fn deleting_by_metadata_finds_numbers_and_follows_forks() {
    let server = Server::start();
    let api = server.api();
    let create = |id: &str, metadata: Value, parent: Option<&str>| {
        let fork = parent.map(|session| json!({"session": session}));
        api.post("/v1/sessions", &json!({"id": id, "metadata": metadata, "fork": fork}))
            .expect(201);
    };
    create("reused", json!({"user": 8}), None);
    create("of-earlier-life", json!({}), Some("reused"));
    run(command(&server, &["delete", "reused"]), b"");
    create("reused", json!({"user": 7}), None);
    create("text", json!({"user": "7"}), None);
    create("float", json!({"user": 7.0}), None);
    create("seventy", json!({"user": 70}), None);
    api.append_numbered("text", "writer", 1, 1);
    create("branch", json!({"branch": "2"}), Some("text"));
    create("twig", json!({}), Some("branch"));
    create("shared\u{1b}[2J", json!({"user": 8}), Some("text"));
    create("of-shared", json!({}), Some("shared\u{1b}[2J"));
    let ended = run(command(&server, &["delete", "--metadata", "user=7", "--yes"]), b"");
    assert_eq!((ended.status, ended.out.lines().count()), (Some(0), 5), "{}", ended.errors);
    assert!(ended.errors.contains("shared\\u{1b}[2J, a fork of text,"), "{}", ended.errors);
    assert!(!ended.errors.contains('\u{1b}'));
    let left = api.get("/v1/sessions").expect(200);
    let left: Vec<&Value> =
        left["sessions"].as_array().unwrap().iter().map(|row| &row["id"]).collect();
    assert_eq!(left, ["of-earlier-life", "of-shared", "seventy", "shared\u{1b}[2J"]);
    let again = run(command(&server, &["delete", "--metadata", "user=7", "--yes"]), b"");
    assert!(again.errors.contains("no session has this metadata"), "{}", again.errors);
    let file = "\u{feff}{\"id\":\"seventy\"}\r\n";
    assert_eq!(run(command(&server, &["delete", "--from", "-"]), file.as_bytes()).status, Some(0));
    api.get("/v1/sessions/seventy").refused(404, "session_not_found");
    let file = b"{\"id\":\"unknown\"}\n{\"id\":\"seventy\"}\n";
    assert_eq!(run(command(&server, &["delete", "--from", "-"]), file).status, Some(1));
    let skipped = run(command(&server, &["delete", "--from", "-", "--ignore-missing"]), file);
    assert_eq!(skipped.status, Some(0));
    assert!(skipped.errors.contains("does not have 1 of 2 sessions"), "{}", skipped.errors);
}

#[test]
fn an_interrupted_deletion_is_completed_by_repeating_it() {
    let server = Server::start_with(&[]);
    let api = server.api();
    let ids = ["first", "second", "third"].map(|name| api.session(name));
    let list = ids.iter().map(|id| format!("{}\n", api.row(id))).collect::<String>();
    let file = server.directory().join("deleted.jsonl");
    std::fs::write(&file, list).unwrap();
    let delete = || command(&server, &["delete", "--from", file.to_str().unwrap()]);
    // The command ends when it cannot print its first deletion.
    let full = std::fs::File::options().write(true).open("/dev/full").unwrap();
    assert_eq!(delete().stdout(full).output().unwrap().status.code(), Some(1));
    let statuses = || ids.each_ref().map(|id| api.get(&format!("/v1/sessions/{id}")).status);
    assert_eq!(statuses(), [404, 200, 200]);
    let ended = run(delete(), b"");
    assert_eq!((ended.status, ended.out.lines().count()), (Some(0), 3), "{}", ended.errors);
    assert_eq!(statuses(), [404; 3]);
}

#[test]
fn a_file_of_settings_may_come_from_windows_or_from_a_shell() {
    let directory = Directory::new();
    let (path, data) = (directory.path().join("settings"), directory.path().join("data"));
    let check = |text: &[u8]| {
        std::fs::write(&path, text).unwrap();
        let mut command = starcite();
        command.args(["serve", "--check", "--env-file"]).arg(&path);
        command.env("STARCITE_AUTH_MODE", "none").env("STARCITE_DATA_DIR", &data);
        let Ended { out, errors, .. } = run(command, b"");
        out + &errors
    };
    for beginning in ["\u{feff}", "export "] {
        let said = check(format!("{beginning}PORT=eighty\r\n").as_bytes());
        assert!(said.contains("eighty"), "{said}");
    }
    assert!(check(b"\xff\xfeP\0").contains("UTF-16"));
}
