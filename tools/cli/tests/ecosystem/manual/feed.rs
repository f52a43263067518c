//! The workers of the page about feeds, which are killed while they work.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::json;
use services::python_package;

use super::{Program, copy_example, source, write_programs};
use crate::harness::directory::Directory;
use crate::harness::server::Server;
use crate::harness::session::Api;
use crate::harness::sources::install_client;
use crate::harness::wait::until;

/// Stands for a payment provider. It stalls once, after a charge that the feed cannot know of.
const LEDGER: &str = r#"
import { appendFileSync } from "node:fs"
let count = 0
export async function charge({ key, user }) {
  appendFileSync("charges", `${user} ${key}\n`)
  if (++count === Number(process.env.STALL_AT)) await new Promise(() => {})
}
"#;

fn write_examples(server: &Server) -> Directory {
    let folder = Directory::new();
    let ports = [("4000", server.address().port())];
    write_programs("feed", folder.path(), &ports);
    copy_example("feed", folder.path(), &ports);
    folder
}

/// Appends a question and an answer of some tokens.
fn ask(api: &Api, id: &str, question: &str, tokens: &[&str]) {
    api.append(id, &json!({"type": "message", "payload": {"text": question}})).expect(201);
    let run = api.post(&format!("/v1/sessions/{id}/runs"), &json!({})).expect(201)["run"].clone();
    for text in tokens {
        api.append(id, &json!({"type": "token", "payload": {"text": text}, "run": run}))
            .expect(201);
    }
    api.post(&format!("/v1/sessions/{id}/runs/{run}/end"), &json!({"status": "done"})).expect(200);
}

fn create(api: &Api, id: &str, user: &str) {
    let creator = json!({"tenant_id": "service", "id": user, "type": "user"});
    api.post("/v1/sessions", &json!({"id": id, "creator_principal": creator})).expect(201);
}

#[test]
#[ignore = "needs Node.js"]
fn a_killed_worker_bills_every_answer() {
    let server = Server::start_with(&[]);
    let (api, folder) = (server.api(), write_examples(&server));
    install_client(folder.path());
    fs::write(folder.path().join("ledger.mjs"), LEDGER).expect("it can be written");
    let start = |stall_at: &str| {
        let mut node = Command::new("node");
        Program::start(node.arg("billing.mjs").env("STALL_AT", stall_at).current_dir(folder.path()))
    };
    let charges = || -> Vec<String> {
        let text = fs::read_to_string(folder.path().join("charges")).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    };
    for id in ["a", "b", "c"] {
        create(&api, id, "ada");
        (0..4).for_each(|_| ask(&api, id, "Why?", &["Because."]));
    }
    let first = start("5");
    until("it is in the middle of a batch", || charges().len() == 5);
    drop(first);

    api.post("/v1/sessions", &json!({"id": "fork", "fork": {"session": "a"}})).expect(201);
    create(&api, "last", "bob");
    ask(&api, "last", "Why?", &["Because."]);
    let _second = start("0");
    let distinct = || charges().into_iter().collect::<BTreeSet<String>>();
    // Sessions have no order among each other, so the newest answer may not be the last charge.
    until("the interrupted change is repeated", || charges()[5..].contains(&charges()[4]));
    until("all answers are billed", || {
        let billed = distinct();
        13 <= billed.len() && billed.iter().any(|it| it.starts_with("bob "))
    });
    assert_eq!(distinct().len(), 13, "{:?}", charges());
}

fn python(folder: &Path, file: &str) -> Command {
    let paths = [
        source("../clients/python"),
        python_package("httpx", "0.29.0"),
        python_package("httptools", "0.9.0"),
    ];
    let mut command = Command::new("python3");
    command.env("PYTHONPATH", std::env::join_paths(paths).expect("paths"));
    command.arg(file).current_dir(folder);
    command
}

#[test]
#[ignore = "needs Python"]
fn users_search_their_own_chats() {
    let mut server = Server::start_with(&[]);
    let (api, folder) = (server.api(), write_examples(&server));
    let finds = |user: &str, words: &str, expected: &str| {
        until(&format!("{user} finds {expected:?} by {words:?}"), || {
            let output = python(folder.path(), "search.py").args([user, words]).output();
            let output = output.expect("there is Python");
            output.status.success() && output.stdout == expected.as_bytes()
        });
    };
    for (id, user) in [("ses_sky", "ada"), ("ses_sea", "bob")] {
        create(&api, id, user);
        ask(&api, id, "Why is it so?", &["Blue li", "ght scatters most."]);
        ask(&api, id, "And at dusk?", &["Red."]);
    }
    let indexer = Program::start(&mut python(folder.path(), "indexer.py"));
    finds("ada", "blue light", "ses_sky 2 [Blue] [light] scatters most.\n");
    finds("bob", "dusk", "ses_sea 6 And at [dusk]?\n");
    finds("ada", "\"dusk OR (", "");
    drop(indexer);

    api.patch("/v1/sessions/ses_sky", &json!({"title": "Optics"})).expect(200);
    api.delete("ses_sea");
    create(&api, "ses_sea", "ada");
    ask(&api, "ses_sea", "Why tides?", &["The moon."]);
    server.kill();
    server.run();
    let _indexer = Program::start(&mut python(folder.path(), "indexer.py"));
    finds("ada", "optics", "ses_sky 0 [Optics]\n");
    finds("ada", "moon", "ses_sea 2 The [moon].\n");
    finds("bob", "dusk", "");
    finds("ada", "dusk", "ses_sky 6 And at [dusk]?\n");
    server.api().post("/v1/sessions/ses_sky/redact", &json!({"from": 3, "to": 6})).expect(200);
    finds("ada", "dusk", "");
    finds("ada", "scatters", "");

    let api = server.api();
    create(&api, "ses_ui", "ada");
    let put = |position: u64, text: &str| {
        let message = json!({"parts": [{"type": "step-start"}, {"type": "text", "text": text}]});
        let payload = json!({"position": position, "message": message});
        api.append("ses_ui", &json!({"type": "ai.message", "payload": payload})).expect(201);
    };
    put(0, "Rye?");
    put(1, "Dense.");
    finds("ada", "dense", "ses_ui 2 [Dense].\n");
    put(u64::MAX, "Invalid.");
    put(0, "Spelt?");
    finds("ada", "spelt", "ses_ui 4 [Spelt]?\n");
    finds("ada", "dense", "");
}
