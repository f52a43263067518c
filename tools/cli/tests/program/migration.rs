//! Checks each line of `docs/operating/migration.md` against the binary.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use model::metric::{Metric, OLDER_NAMES};
use serde_json::json;

use crate::harness::directory::Directory;
use crate::harness::http::Request;
use crate::harness::server::{Server, free_port, serve};
use crate::harness::wait::until;

/// A check connects to the database, so its port must be no other program's.
static ABSENT_DATABASE: LazyLock<String> =
    LazyLock::new(|| format!("postgres://user:password@127.0.0.1:{}/archive", free_port()));

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// The parts in backquotes.
fn quoted(cell: &str) -> Vec<String> {
    cell.split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

/// The rows of the table below a heading: the older names, and the other cell.
fn lines(heading: &str) -> Vec<(Vec<String>, String)> {
    let text =
        fs::read_to_string(root().join("docs/operating/migration.md")).expect("the page is there");
    let section = text.split("\n## ").find(|section| section.starts_with(heading));
    let rows = section.expect("there is such a heading").lines();
    let rows = rows.filter_map(|line| line.strip_prefix("| ")?.strip_suffix(" |"));
    let cells = rows.skip(2).map(|row| row.split_once(" | ").expect("two cells"));
    let lines: Vec<_> = cells.map(|(old, new)| (quoted(old), new.to_owned())).collect();
    assert!(!lines.is_empty() && lines.iter().all(|(old, _)| !old.is_empty()), "{heading}");
    lines
}

/// A valid value of an older variable.
fn value(name: &str) -> &'static str {
    match name {
        _ if name.ends_with("_DIR") => "elsewhere",
        _ if name.ends_with("_ENABLED") => "true",
        _ if name.ends_with("_URL") => &ABSENT_DATABASE,
        "STARCITE_PAYLOAD_PLANE" => "dual_write",
        "STARCITE_TAIL_SOURCE" => "ets",
        "FASTPACA_NODE_NAME" => "old-name",
        "FASTPACA_TOKEN_ESTIMATOR" => "chars4",
        "FASTPACA_CLUSTER_SEED" => "localhost:4000",
        "FASTPACA_API_KEY" => "only friends know it",
        _ => "1234",
    }
}

/// The output of `serve --check` with one older variable, and whether a server would start.
fn checked(name: &str) -> (bool, String) {
    let directory = Directory::new();
    let mut command = serve(&directory.path().join("data"), 4321);
    command.arg("--check").current_dir(directory.path());
    if name.ends_with("_DIR") {
        command.env_remove("STARCITE_DATA_DIR");
    }
    if name.ends_with("_ENABLED") {
        command.env("DATABASE_URL", value("DATABASE_URL"));
    } else if name.contains("POSTGRES") || name.contains("ARCHIVE") {
        command.env("STARCITE_ARCHIVE_ADAPTER", "postgres");
        if !name.ends_with("_URL") {
            command.env("DATABASE_URL", value("DATABASE_URL"));
        }
    }
    if name == "FASTPACA_CLUSTER_SEED" {
        command.env("SECRET_KEY_BASE", "what only these nodes know");
    }
    let output = command.env(name, value(name)).output().expect("the binary runs");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.success(), text)
}

#[test]
fn settings() {
    for (names, now) in lines("Settings") {
        for name in names {
            let (starts, text) = checked(&name);
            println!("{name}: {text}");
            assert!(starts, "{name}: {text}");
            if now == "nothing" {
                assert!(text.contains(&format!("note: {name} has no effect")), "{text}");
                assert!(!text.contains("warning:"), "{text}");
                continue;
            }
            match quoted(&now).first() {
                Some(new) if new == "STARCITE_ARCHIVE_ADAPTER=postgres" => {
                    assert!(text.contains("archive  postgres"), "{name}: {text}");
                }
                Some(new) if new == "DATABASE_URL" => {
                    assert!(text.contains("archive  postgres, from "), "{name}: {text}");
                }
                Some(new) if new == "STARCITE_DATA_DIR" => {
                    assert!(text.contains("data     in elsewhere"), "{name}: {text}");
                }
                Some(new) if name != "FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS" => {
                    assert!(text.contains(new.as_str()), "{name} is not called {new}: {text}");
                }
                Some(_) | None => assert!(text.contains(&name), "{name}: {text}"),
            }
        }
    }
}

#[test]
fn metrics() {
    let known = |name: &str| Metric::ALL.iter().any(|metric| metric.name() == name);
    for (older, now) in lines("Metrics") {
        assert!(older.iter().all(|name| !known(name)), "{older:?} are older names");
        let newer = quoted(&now);
        assert_eq!(newer.is_empty(), now == "nothing", "{older:?}");
        assert!(newer.iter().all(|name| known(name)), "{newer:?} are served");
    }
    let archive = Directory::new();
    let place = archive.path().to_str().expect("a path of this test");
    let server = Server::start_with(&[
        ("STARCITE_ARCHIVE_ADAPTER", "local"),
        ("STARCITE_ARCHIVE_DIR", place),
        ("STARCITE_ARCHIVE_FLUSH_INTERVAL_MS", "100"),
        ("STARCITE_LOG_LEVEL", "debug"),
    ]);
    let api = server.api();
    api.call(&Request::new("PUT", "/v1/conversations/c").json(&json!({}))).expect(200);
    let message = json!({"message": {"role": "user", "parts": [{"type": "text", "text": "hi"}]}});
    api.post("/v1/conversations/c/messages", &message).expect(201);
    until("a message counts as an event", || {
        let text = api.get("/metrics").text();
        let is_count = |line: &str| line.starts_with("starcite_event_store_writes_total{");
        text.lines().any(|line| is_count(line) && line.ends_with(" 1"))
    });
    until("older names are served", || {
        let text = api.get("/metrics").text();
        let has = |name: &str| text.lines().any(|line| line.starts_with(name));
        let messages = "fastpaca_messages_append_total{role=\"user\",source=\"server\"} 1";
        has(messages) && OLDER_NAMES.iter().all(|(_, name)| has(name))
    });
    for (change, number) in [("conversation.upserted", 0), ("message.appended", 1)] {
        let line = format!(
            "\"type\":\"{change}\",\"conversation_id\":\"c\",\"seq\":{number},\"version\":{number}"
        );
        until("the log tells of the change", || server.log().contains(&line));
    }
}

#[test]
fn routes() {
    let server = Server::shared();
    let api = server.api();
    for (older, now) in lines("Routes") {
        for route in older {
            let (method, path) = route.split_once(' ').expect("a method and a path");
            let body = json!({"token_budget": 1000});
            // An id belongs to one API.
            let kind = path.split('/').nth(2).unwrap_or_default();
            let request = Request::new(method, &path.replace(":id", &format!("migrated-{kind}")));
            let is_read = method == "GET";
            let answer = api.call(&if is_read { request } else { request.json(&body) });
            let expected = if now.starts_with("nothing") { 404 } else { 200 };
            assert_eq!(answer.status, expected, "{route}: {answer:?}");
        }
    }
}

#[test]
fn commands() {
    for (_, now) in lines("Commands") {
        let files: Vec<String> = quoted(&now)
            .iter()
            .flat_map(|command| command.split(' ').map(str::to_owned).collect::<Vec<_>>())
            .filter(|word| word.starts_with("tools/"))
            .collect();
        let is_other = now.starts_with("nothing") || now.contains("openssl rand");
        assert_eq!(files.is_empty(), is_other, "{now}");
        assert!(files.iter().all(|file| root().join(file).is_file()), "{files:?}");
    }
}
