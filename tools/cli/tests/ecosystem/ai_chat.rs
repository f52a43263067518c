//! Runs `docs/examples/ai-sdk-chat`, where answers are resumed, followed in two tabs and stopped,
//! and `docs/examples/ag-ui.mjs`.

mod imported;

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};
use services::node_packages;

use crate::ecosystem::chat_app::{ChatApp, counted, example};
use crate::harness::browser::Browser;
use crate::harness::http::Request;
use crate::harness::server::Server;
use crate::harness::wait::until;

fn texts(page: &mut Browser) -> Vec<String> {
    let texts = page.value("texts");
    texts.as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
}

fn send(page: &mut Browser) {
    page.await_true("window.chat?.status === 'ready'");
    page.value("void chat.sendMessage({ text: 'Count!' })");
}

#[test]
#[ignore = "needs Chromium"]
fn a_chat_resumes_is_followed_and_stopped() {
    const WORDS: u32 = 25;
    let mut server = Server::start_with(&[]);
    let app = ChatApp::start(&server, "ai-sdk-chat", Some(include_str!("ai_chat/model.mjs")));
    let folder = app.folder.clone();
    let go_on = || fs::write(folder.join("go-on"), "").expect("it can be written");
    let mut page = Browser::open(&app.url);
    let api = server.api();
    send(&mut page);
    page.await_true("2 < (texts[1] ?? '').length");
    // The page is reloaded in the middle, and another one is opened.
    page.reload();
    let mut second = Browser::open(&app.url);
    go_on();
    for page in [&mut page, &mut second] {
        page.await_true("window.chat?.status === 'ready' && texts.length === 2");
        page.await_true(&format!("texts[1] === '{}'", counted(WORDS)));
    }

    // The server is killed in the middle. The app and the page continue by themselves.
    send(&mut page);
    page.await_true("2 < (texts[3] ?? '').length");
    page.reload();
    page.await_true("window.chat?.status === 'streaming' && 2 < (texts[3] ?? '').length");
    server.kill();
    go_on();
    server.run();
    page.await_true("chat.status === 'ready'");
    let whole = ["Count!".to_owned(), counted(WORDS), "Count!".to_owned(), counted(WORDS)];
    assert_eq!(texts(&mut page), whole);

    // A client that may read may stop the model.
    send(&mut page);
    page.await_true("2 < (texts[5] ?? '').length");
    page.value("void chat.stop()");
    until("the model's call is aborted, and no other", || {
        fs::read_to_string(folder.join("aborted")).is_ok_and(|lines| lines == "aborted\n")
    });
    until("the run is over", || api.get("/v1/sessions/chat/runs/current").status == 204);
    let last = api.events("chat").pop().expect("there are events");
    assert_eq!(last["payload"]["status"], "stopped");
}

#[test]
#[ignore = "needs Node.js"]
fn other_kits_read_an_answer_while_it_is_written() {
    // First, since the installation may take longer than a run lives without an event.
    let modules = node_packages(&["@ag-ui/client@1.0.7", "@tanstack/ai-client@1.4.0", "zod@4.7.4"]);
    let server = Server::start_with(&[]);
    let api = server.api();
    let id = api.session("kits");
    let path = format!("/v1/sessions/{id}");
    let run = api.call(&Request::post(&format!("{path}/runs")).json(&json!({}))).expect(201);
    let run = run["run"].as_u64().expect("a number");
    let write = |event: Value| {
        let event = json!({"type": event["type"], "payload": event, "run": run});
        api.call(&Request::post(&format!("{path}/append")).json(&event)).expect(201);
    };
    write(json!({"type": "RUN_STARTED", "threadId": "chat", "runId": "1"}));
    write(json!({"type": "TEXT_MESSAGE_START", "messageId": "a", "role": "assistant"}));

    let folder = server.directory();
    std::os::unix::fs::symlink(&modules, folder.join("node_modules")).unwrap();
    fs::copy(example("ag-ui.mjs"), folder.join("ag-ui.mjs")).unwrap();
    let mut clients = Command::new("node")
        .args(["ag-ui.mjs", &format!("http://{}{path}/runs/current/stream", server.address())])
        .current_dir(folder)
        .stdout(Stdio::piped())
        .spawn()
        .expect("there is Node");
    let printed = BufReader::new(clients.stdout.take().expect("it is piped"));
    let mut lines = printed.lines().map(|line| line.expect("it is text"));
    assert_eq!(lines.by_ref().take(2).collect::<Vec<_>>(), ["open", "open"]);
    for word in 1..=20 {
        let delta = format!("{word} ");
        write(json!({"type": "TEXT_MESSAGE_CONTENT", "messageId": "a", "delta": delta}));
        thread::sleep(Duration::from_millis(50));
    }
    write(json!({"type": "TEXT_MESSAGE_END", "messageId": "a"}));
    write(json!({"type": "RUN_FINISHED", "threadId": "chat", "runId": "1"}));
    let end = Request::post(&format!("{path}/runs/{run}/end"));
    api.call(&end.json(&json!({"status": "done"}))).expect(200);

    let texts: Value = serde_json::from_str(&lines.collect::<String>()).expect("both texts");
    assert!(clients.wait().expect("it ends").success());
    assert_eq!(texts, json!([counted(20), counted(20)]));
}
