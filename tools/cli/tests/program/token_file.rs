//! Commands read their token from a file for each request, and so outlive a short token.

use std::cell::Cell;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::http::Request;
use crate::harness::server::{Server, starcite};
use crate::harness::tokens::{OWN_TOKENS, backend_token, list_status, with};
use crate::harness::wait::{beat_timer, until};
use crate::harness::{SHORT_TIMER, TIMEOUT};

fn command(server: &Server, file: &Path, words: &[&str]) -> Command {
    let mut command = starcite();
    command.args(words).env("STARCITE_URL", format!("http://{}", server.address()));
    command.env("STARCITE_TOKEN", "overridden").env("STARCITE_TOKEN_FILE", file);
    command
}

#[test]
fn a_token_file_is_read_as_users_save_it() {
    let server = Server::start_with(&OWN_TOKENS);
    let (token, file) = (backend_token(&server, "app"), server.directory().join("token"));
    let utf_16 = token.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (content, status, said) in [
        (None, 64, "No such file"),
        (Some(token.clone().into_bytes()), 0, ""),
        (Some(format!("{token}\n").into()), 0, ""),
        (Some(format!("\u{feff}{token}\r\n").into()), 0, ""),
        (Some("\n".into()), 64, "the file is empty"),
        (Some(format!("{token}\n{token}\n").into()), 64, "one token, on one line"),
        (Some(utf_16), 64, "it is UTF-16"),
        (Some("wrong".into()), 1, "check the token in"),
    ] {
        if let Some(content) = content {
            fs::write(&file, content).unwrap();
        }
        let output = command(&server, &file, &["list"]).output().unwrap();
        let errors = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.code() == Some(status) && errors.contains(said), "{said}: {errors}");
        let is_named = errors.contains(&format!("STARCITE_TOKEN_FILE={}", file.display()));
        assert!(is_named == (status != 0) && !errors.contains(&token), "{errors}");
    }
}

/// Returns a function that waits for the next line of a command.
fn lines_of(child: &mut Child) -> impl FnMut() -> Option<Value> + use<> {
    let (sender, lines) = mpsc::channel();
    let output = BufReader::new(child.stdout.take().unwrap());
    thread::spawn(move || output.lines().try_for_each(|line| sender.send(line.unwrap())));
    move || serde_json::from_str(&lines.recv_timeout(TIMEOUT).ok()?).ok()
}

#[test]
fn uploads_and_tails_continue_with_the_next_token() {
    beat_timer(SHORT_TIMER, continue_after_tokens_of);
}

fn kill_all(children: &mut [Child]) {
    children.iter_mut().for_each(|child| drop(child.kill().and_then(|()| child.wait())));
}

/// Returns `None` if the test has replaced a token too late.
fn continue_after_tokens_of(lifetime: Duration) -> Option<()> {
    let server = Server::start_with(&OWN_TOKENS);
    let (backend, file) = (backend_token(&server, "app"), server.directory().join("token"));
    let call = |request| server.api().call(&with(&backend, request));
    let (renewed_at, is_late) = (Cell::new(None::<Instant>), Cell::new(false));
    let renew = |seconds: u64| {
        let previous = renewed_at.replace(Some(Instant::now()));
        let grant = json!({
            "principal": {"tenant_id": "acme", "type": "user", "id": "ann"},
            "scopes": ["session:read", "session:append"],
            "session_ids": ["run", "piped"], "ttl_seconds": seconds,
        });
        let issued = call(Request::post("/v1/auth/issue").json(&grant)).expect(200);
        let token = issued["token"].as_str().unwrap().to_owned();
        fs::write(&file, &token).unwrap();
        // A command needs the other half to use a token that it has read.
        is_late
            .update(|was_late| was_late || previous.is_some_and(|it| it.elapsed() > lifetime / 2));
        token
    };
    let payloads = |id: &str| {
        let page = call(Request::get(&format!("/v1/sessions/{id}/events?types=step"))).expect(200);
        Vec::from_iter(page["events"].as_array().unwrap().iter().map(|it| it["payload"].clone()))
    };
    // Each token is replaced long before it expires, however slow the commands are.
    let renew_until = |what: &str, is_so: &dyn Fn() -> bool| {
        until(what, || !renew(lifetime.as_secs()).is_empty() && (is_late.get() || is_so()));
    };
    let spawn = |words: &[&str]| {
        let mut command = command(&server, &file, words);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap()
    };
    for id in ["run", "piped"] {
        call(Request::post("/v1/sessions").json(&json!({"id": id}))).expect(201);
    }

    renew(lifetime.as_secs());
    let mut writers = [
        spawn(&["run", "run", "--type", "step", "--", "cat"]),
        spawn(&["append", "piped", "-", "--type", "step"]),
    ];
    let steps = [json!({"step": 1}), json!({"step": 2})];
    let mut write = |step: &Value| {
        writers.iter_mut().for_each(|it| writeln!(it.stdin.as_mut().unwrap(), "{step}").unwrap());
    };
    write(&steps[0]);
    renew_until("both have begun", &|| payloads("run").len() + payloads("piped").len() == 2);

    let mut tails = [
        spawn(&["tail", "run", "--run"]),
        spawn(&["tail", "piped", "--payload", "--limit", "2"]),
        spawn(&["tail", "piped", "--limit", "2"]),
    ];
    let mut printed = tails.each_mut().map(lines_of);
    let (newest, first) = thread::scope(|scope| {
        let first = scope.spawn(|| printed.each_mut().map(|next| next()));
        renew_until("the tails are open", &|| first.is_finished());
        let newest = renew(lifetime.as_secs());
        renew(600);
        if is_late.get() {
            kill_all(&mut tails);
        }
        (newest, first.join().unwrap())
    });
    if is_late.get() {
        kill_all(&mut writers);
        return None;
    }
    assert!(first.iter().all(Option::is_some));
    until("all short tokens have expired", || list_status(&server, &newest) == 401);

    write(&steps[1]);
    writers.iter_mut().for_each(|writer| drop(writer.stdin.take()));
    let [of_run, of_payloads, of_events] = printed.each_mut().map(|next| next().unwrap());
    assert_eq!([&of_run, &of_payloads, &of_events["payload"]], [&steps[1]; 3]);
    for child in writers.iter_mut().chain(&mut tails) {
        until("the command ends", || child.try_wait().unwrap().is_some());
        assert!(child.wait().unwrap().success());
    }
    assert_eq!([payloads("run"), payloads("piped")], [steps.clone(), steps]);
    Some(())
}
