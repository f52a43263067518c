//! The commands behind a proxy that ends requests with 408 or 499.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::harness::server::{Server, starcite};

/// Which requests a proxy ends, and how.
#[derive(Clone, Copy)]
struct Rule {
    /// A part of the request line.
    target: &'static str,
    status: u16,
    /// How long the server gets the request before that.
    after: Duration,
    /// How many of the requests are ended.
    count: usize,
}

struct Proxy {
    url: String,
    /// The requests that had the rule's target.
    requests: Arc<AtomicUsize>,
}

impl Proxy {
    fn start(server: &Server, rule: Rule) -> Proxy {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port is free");
        let url = format!("http://{}", listener.local_addr().expect("it is bound"));
        let requests = Arc::new(AtomicUsize::new(0));
        let (counter, server) = (Arc::clone(&requests), server.address());
        thread::spawn(move || {
            for client in listener.incoming().map_while(Result::ok) {
                let counter = Arc::clone(&counter);
                thread::spawn(move || relay(&client, server, rule, &counter));
            }
        });
        Proxy { url, requests }
    }

    fn command(&self, words: &[&str]) -> Command {
        let mut command = starcite();
        command.args(words).env("STARCITE_URL", &self.url);
        command
    }

    fn requests(&self) -> usize {
        self.requests.load(Ordering::Relaxed)
    }
}

fn relay(
    mut client: &TcpStream,
    server: SocketAddr,
    rule: Rule,
    requests: &AtomicUsize,
) -> io::Result<()> {
    let (mut request, mut line) = (BufReader::new(client), String::new());
    request.read_line(&mut line)?;
    let is_ended =
        line.contains(rule.target) && requests.fetch_add(1, Ordering::Relaxed) < rule.count;
    let server = TcpStream::connect(server)?;
    (&server).write_all(line.as_bytes())?;

    thread::scope(|scope| {
        scope.spawn(|| {
            let _ = io::copy(&mut request, &mut &server);
            // Unread bytes would reset the connection before the client has the response.
            let _ = io::copy(&mut request, &mut io::sink());
            server.shutdown(Shutdown::Both)
        });
        if is_ended {
            thread::sleep(rule.after);
            let _ = server.shutdown(Shutdown::Both);
            write!(
                client,
                "HTTP/1.1 {} Timeout\r\nconnection: close\r\n\r\nToo slow",
                rule.status
            )?;
        } else {
            io::copy(&mut &server, &mut client)?;
        }
        client.shutdown(Shutdown::Write)
    })
}

#[track_caller]
fn succeeds(mut command: Command) -> String {
    let output = command.output().expect("the binary can be started");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("it prints text")
}

#[test]
fn an_answer_outlasts_the_timeouts_of_its_uploads() {
    let server = Server::shared();
    let api = server.api();
    for status in [408, 499] {
        let rule = Rule { target: "/append", status, after: Duration::from_millis(300), count: 2 };
        let proxy = Proxy::start(&server, rule);
        let id = api.session("long-answer");
        let model = r#"for n in $(seq 15); do echo "{\"n\":$n}"; sleep 0.1; done"#;
        succeeds(proxy.command(&["run", &id, "--", "sh", "-c", model]));

        let events = api.events(&id);
        let numbers: Vec<u64> =
            events.iter().filter_map(|it| it["payload"]["n"].as_u64()).collect();
        assert_eq!(numbers, Vec::from_iter(1..=15));
        assert_eq!(events[16]["payload"]["status"], "done");
        assert_eq!(proxy.requests(), 3);
    }
}

#[test]
fn an_append_and_a_tail_are_retried() {
    let server = Server::shared();
    let api = server.api();
    for status in [408, 499] {
        let id = api.session("retried");
        let rule = Rule { target: "/append", status, after: Duration::from_millis(100), count: 1 };
        succeeds(Proxy::start(&server, rule).command(&["append", &id, r#"{"n":1}"#]));
        assert_eq!(api.events(&id).len(), 1);

        let proxy = Proxy::start(&server, Rule { target: "/tail", ..rule });
        let printed = succeeds(proxy.command(&["tail", &id, "--limit", "1"]));
        assert_eq!(serde_json::from_str::<Value>(&printed).unwrap()["payload"]["n"], 1);
        assert_eq!(proxy.requests(), 2);
    }
}

#[test]
#[ignore = "slow"]
fn an_upload_that_always_fails_pauses_and_gives_up() {
    let server = Server::shared();
    let id = server.api().session("refused-upload");
    let rule = Rule { target: "/append", status: 499, after: Duration::ZERO, count: usize::MAX };
    let proxy = Proxy::start(&server, rule);
    let mut command = proxy.command(&["append", &id, "-"]);
    let mut child = command.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();

    let began = Instant::now();
    let mut open_input = child.stdin.take().unwrap();
    open_input.write_all(b"{\"n\":1}\n").unwrap();
    let output = child.wait_with_output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(1) && errors.contains("status 499"), "{errors}");
    assert_eq!(proxy.requests(), 16);
    assert!(Duration::from_secs(25) <= began.elapsed());
}
