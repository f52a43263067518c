//! Runs the examples of the pages on HTTP in their order, and compares the responses shown.
//!
//! A request is an `sh` or `js` block, and its response is the `json` or `text` block after it. The
//! comparison ignores whitespace and the digits of times, and `...` matches any text.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use crate::harness::TIMEOUT;
use crate::harness::server::Server;
use crate::harness::tokens::{OWN_TOKENS, backend_token};
use crate::harness::ws::Tail;

/// The run number on the page. The server chooses a different one each time.
const RUN_SHOWN: &str = "5245365935507412";
/// The `created_at` of the page's first session.
const CREATED_AT_SHOWN: &str = "2026-12-21T08:11:25.415994Z";

#[test]
#[ignore = "needs other programs"]
fn the_examples_of_the_http_api_run_in_order() {
    check("reference/protocol.md", &["URL="], None);
}

#[test]
#[ignore = "needs other programs"]
fn the_examples_of_the_http_api_run_with_an_access_token() {
    check("reference/protocol.md", &["URL="], Some("backend"));
}

#[test]
#[ignore = "needs other programs"]
fn the_examples_of_runs_run_in_order() {
    check("reference/runs.md", &["URL=", "starcite run "], None);
}

#[test]
#[ignore = "needs other programs"]
fn the_recipes_for_plain_http_run_in_order() {
    check("guides/http.md", &["URL="], None);
    check("guides/http.md", &["URL="], Some("backend"));
}

/// Runs a page. Only the blocks that start with one of `unchecked` may lack a response. With a
/// `backend`, the server requires access tokens, and each request has one of that name.
fn check(page: &str, unchecked: &[&str], backend: Option<&str>) {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs").join(page);
    let page = fs::read_to_string(page).expect("there is such a page");
    let blocks = page.split("\n```").skip(1).step_by(2);
    let mut blocks = blocks
        .map(|block| block.split_once('\n').expect("a language, then code"))
        .filter(|(_, code)| !unchecked.iter().any(|start| code.starts_with(start)))
        .peekable();
    assert!(blocks.peek().is_some(), "the page has examples");

    let server = Server::start_with(if backend.is_some() { &OWN_TOKENS } else { &[] });
    let token = backend.map(|name| backend_token(&server, name));
    let mut run = RUN_SHOWN.to_owned();
    let mut created_at = CREATED_AT_SHOWN.to_owned();
    while let Some((language, request)) = blocks.next() {
        let Some(("json" | "text", shown)) = blocks.next() else {
            panic!("no response follows {request}")
        };
        let mut request = request.replace(RUN_SHOWN, &run).replace(CREATED_AT_SHOWN, &created_at);
        let mut shown = shown.to_owned();
        let is_stream = request.starts_with("curl -N ");
        if let Some((name, token)) = backend.zip(token.as_ref()) {
            request = with_token(&request, token);
            shown = as_backend(&shown, name);
        }
        let response = match language {
            "sh" if is_stream => follow(&server, &request, &shown),
            "sh" => send(&server, &request),
            "js" => first_frame(&server, &request),
            _ => panic!("not a request: {request}"),
        };
        if let Some((_, rest)) = response.split_once("{\"run\":").filter(|_| run == RUN_SHOWN) {
            run = rest.chars().take_while(char::is_ascii_digit).collect();
        }
        if created_at == CREATED_AT_SHOWN
            && let Some((_, rest)) = response.split_once("\"created_at\":\"")
        {
            created_at = rest.chars().take_while(|letter| *letter != '"').collect();
        }
        let shown = shown.replace(RUN_SHOWN, &run);
        assert!(matches(&shown, &response), "{request}\nshown: {shown}\nsent:  {response}");
    }
}

/// Adds an access token to a request of curl or of a WebSocket.
fn with_token(request: &str, token: &str) -> String {
    let request = request.replace("curl ", &format!("curl -H 'Authorization: Bearer {token}' "));
    request.replace("/tail?cursor=4\")", &format!("/tail?cursor=4&access_token={token}\")"))
}

/// Replaces the caller of a server without authentication by a backend of the tenant `acme`.
fn as_backend(shown: &str, name: &str) -> String {
    shown
        .replace(r#""tenant_id":"service""#, r#""tenant_id":"acme""#)
        .replace(r#"id":"service""#, &format!(r#"id":"{name}""#))
        .replace("service:service", &format!("service:{name}"))
}

fn shell(server: &Server, script: &str) -> Command {
    let mut shell = Command::new("sh");
    // Without the caller's environment, curl uses no proxy.
    shell.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
    shell.args(["-ec", script]).env("URL", format!("http://{}", server.address()));
    shell
}

fn send(server: &Server, request: &str) -> String {
    let output = shell(server, request).output().expect("there is a shell");
    assert!(output.status.success(), "{request}: {output:?}");
    String::from_utf8(output.stdout).expect("it is text")
}

/// Reads a stream until it matches. Keep-alives wake the loop of a stream that never does.
fn follow(server: &Server, request: &str, shown: &str) -> String {
    let mut shell = shell(server, &format!("exec {request}"));
    let mut curl = shell.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("it starts");
    let (start, mut response) = (Instant::now(), String::new());
    let lines = BufReader::new(curl.stdout.take().expect("it is piped")).lines();
    for line in lines.map_while(Result::ok).take_while(|_| start.elapsed() < TIMEOUT) {
        // A slow machine may send a keep-alive comment between any two events.
        if !line.starts_with(':') {
            response.push_str(&line);
        }
        if matches(shown, &response) {
            break;
        }
    }
    let _ = curl.kill();
    curl.wait().expect("it ends");
    response
}

fn first_frame(server: &Server, script: &str) -> String {
    let (_, rest) = script.split_once("ws://127.0.0.1:4000").expect("it opens a WebSocket");
    let (target, _) = rest.split_once('"').expect("the URL ends");
    let stream = TcpStream::connect(server.address()).expect("the server listens");
    Tail::at(stream, target).expect("the server upgrades").text()
}

fn matches(shown: &str, response: &str) -> bool {
    let (shown, response) = (normalize(shown), normalize(response));
    // `a,...,b` also matches `a,b`.
    let shown = shown.replace(",...", "...");
    let parts: Vec<&str> = shown.split("...").collect();
    let [first, middle @ .., last] = &parts[..] else { return shown == response };
    let rest = middle.iter().fold(response.strip_prefix(first), |rest, part| {
        rest?.split_once(part).map(|(_, rest)| rest)
    });
    rest.is_some_and(|rest| rest.ends_with(last))
}

/// Removes whitespace, and replaces each string that is a time.
fn normalize(text: &str) -> String {
    let text: String = text.split_whitespace().collect();
    let is_time = |string: &str| {
        let shape = string.chars().map(|letter| if letter.is_ascii_digit() { '0' } else { letter });
        shape.eq("0000-00-00T00:00:00.000000Z".chars())
    };
    let strings = text.split('"').map(|string| if is_time(string) { "TIME" } else { string });
    strings.collect::<Vec<_>>().join("\"")
}
