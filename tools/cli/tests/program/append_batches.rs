//! The batches that `append` forms by itself, which must look like a request for each line.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;

use histories::dice::Dice;
use model::limits::JSON_DEPTH_MAX;
use serde_json::{Value, json};

use crate::harness::directory::Directory;
use crate::harness::http::Request;
use crate::harness::random::{announced, text};
use crate::harness::server::{Server, starcite};
use crate::harness::session::Api;

#[derive(Debug, PartialEq, Eq)]
struct Ended {
    status: Option<i32>,
    receipts: String,
    errors: String,
}

fn command(url: &str, session: &str, options: &[&str]) -> Command {
    let mut command = starcite();
    command.args(["append", session, "--url", url]).args(options);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

fn finish(child: Child) -> Ended {
    let output = child.wait_with_output().unwrap();
    let [receipts, errors] =
        [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
    Ended { status: output.status.code(), receipts, errors }
}

fn append_file(mut command: Command, input: &str) -> Ended {
    let directory = Directory::new();
    let path = directory.path().join("input");
    fs::write(&path, input).unwrap();
    finish(command.stdin(File::open(path).unwrap()).spawn().unwrap())
}

/// Writes the input in pieces that end anywhere.
fn append_pieces(mut command: Command, input: &str, dice: &mut Dice) -> Ended {
    let mut child = command.stdin(Stdio::piped()).spawn().unwrap();
    let mut pipe = child.stdin.take().unwrap();
    // A command that fails early does not read all of it.
    let _ = input.as_bytes().chunks(1 + dice.index(5_000)).try_for_each(|it| pipe.write_all(it));
    drop(pipe);
    finish(child)
}

fn numbered_lines(numbers: std::ops::RangeInclusive<usize>) -> String {
    numbers.map(|n| format!("{{\"n\":{n}}}\n")).collect()
}

#[track_caller]
fn assert_numbered(api: &Api, session: &str, last: usize) {
    let stored = api.events(session).into_iter().map(|mut event| event["payload"]["n"].take());
    assert_eq!(stored.collect::<Value>(), (1..=last).collect::<Value>());
}

fn nested(levels: usize) -> String {
    format!("{}1{}", "{\"a\":".repeat(levels), "}".repeat(levels))
}

/// What a proxy does with a request.
#[derive(Debug, Clone, Copy)]
enum Action {
    Relay,
    /// The server gets the request, but the client no response.
    LoseResponse,
    Refuse(u16),
}

struct Proxy {
    url: String,
    /// The number of events in each request.
    requests: Arc<Mutex<Vec<usize>>>,
}

impl Proxy {
    /// `decide` gets the index of a request, and its body.
    fn start(api: Api, decide: impl Fn(usize, &[u8]) -> Action + Send + 'static) -> Proxy {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let requests: Arc<Mutex<Vec<usize>>> = Arc::default();
        let seen = Arc::clone(&requests);
        thread::spawn(move || {
            for mut client in listener.incoming().map_while(Result::ok) {
                let Ok((target, body)) = read_request(&client) else { continue };
                let parsed: Value = serde_json::from_slice(&body).unwrap();
                let mut seen = seen.lock().unwrap();
                let action = decide(seen.len(), &body);
                seen.push(parsed["events"].as_array().map_or(1, Vec::len));

                let relay = || api.call(&Request::post(&target).json_text(body));
                let (status, body) = match action {
                    Action::Relay => {
                        let response = relay();
                        (response.status, response.body)
                    }
                    Action::LoseResponse => {
                        relay();
                        continue;
                    }
                    Action::Refuse(status) => (status, Vec::new()),
                };
                let length = body.len();
                let head = format!(
                    "HTTP/1.1 {status} -\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n"
                );
                let _ = client.write_all(&[head.as_bytes(), &body].concat());
            }
        });
        Proxy { url, requests }
    }

    fn requests(&self) -> Vec<usize> {
        self.requests.lock().unwrap().clone()
    }
}

fn read_request(client: &TcpStream) -> io::Result<(String, Vec<u8>)> {
    let (mut client, mut head) = (BufReader::new(client), String::new());
    while !head.ends_with("\r\n\r\n") {
        if client.read_line(&mut head)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.unwrap().parse().unwrap()];
    client.read_exact(&mut body)?;
    Ok((head.split(' ').nth(1).unwrap().to_owned(), body))
}

/// What precedes a command.
#[derive(Debug, Clone, Copy)]
enum Setup {
    Nothing,
    ExpectedSeq,
    /// The producer's latest event is the first line.
    Producer,
    /// The receipts ask the worker to stop.
    StoppedRun,
}

/// All that a user sees of a command, without what differs between any two.
fn observe(
    server: &Server,
    setup: Setup,
    first_line: &str,
    append: impl FnOnce(Command) -> Ended,
) -> (Ended, String) {
    let (api, url) = (server.api(), format!("http://{}", server.address()));
    let (id, mut run) = (api.session("alike"), "no run".to_owned());
    let options = match setup {
        Setup::Nothing => vec![],
        Setup::ExpectedSeq => vec!["--expected-seq", "0", "--actor", "agent:a"],
        Setup::Producer => {
            let options = vec!["--producer-id", "p", "--producer-seq", "7"];
            assert_eq!(append_file(command(&url, &id, &options), first_line).status, Some(0));
            options
        }
        Setup::StoppedRun => {
            let runs = format!("/v1/sessions/{id}/runs");
            run = api.post(&runs, &json!({"ttl_seconds": 600})).expect(201)["run"].to_string();
            assert!(api.post(&format!("{runs}/{run}/stop"), &json!({})).status < 300);
            vec!["--run", &run]
        }
    };
    let mut ended = append(command(&url, &id, &options));

    let mut events = api.events(&id);
    events.iter_mut().for_each(|event| event["inserted_at"] = Value::Null);
    let producer = events.last().and_then(|event| event["producer_id"].as_str());
    let producer = producer.filter(|id| id.starts_with("cli-")).unwrap_or("no producer");
    ended.errors = ended.errors.replace(producer, "PRODUCER");
    (ended, json!(events).to_string().replace(producer, "PRODUCER").replace(&run, "RUN"))
}

#[test]
fn automatic_batches_look_like_a_request_for_each_line() {
    let (server, mut dice) = (Server::shared(), announced("automatic batches"));
    let setups = [Setup::Nothing, Setup::ExpectedSeq, Setup::Producer, Setup::StoppedRun];
    // The command accepts this depth, but the event around it is too deep for the server.
    let too_deep = nested(JSON_DEPTH_MAX);
    let bad_lines = [None, Some("{\"n\":1,}"), Some(&*too_deep)];
    for (setup, bad_line) in setups.into_iter().flat_map(|it| bad_lines.map(|line| (it, line))) {
        let mut lines = vec!["{\"first\":true}".to_owned()];
        for n in 0..dice.between(5, 40) {
            let length = dice.spread(1, 20_000);
            lines.push(match dice.below(12) {
                0 => " \r".to_owned(),
                // The server accepts it alone, but not in a batch.
                1 => nested(JSON_DEPTH_MAX - 1),
                _ => format!("{{\"n\": {n}, \"text\":\"{}\"}}", text(&mut dice, length)),
            });
        }
        if let Some(line) = bad_line {
            lines.insert(1 + dice.index(lines.len()), line.to_owned());
        }
        let input = lines.join(dice.pick(&["\n", "\r\n"])) + dice.pick(&["", "\n", "\n\n"]);

        let single = observe(&server, setup, &lines[0], |mut command| {
            command.args(["--batch", "1"]);
            append_file(command, &input)
        });
        assert_eq!(single.0.status, Some(bad_line.is_some().into()), "{}", single.0.errors);
        let automatic = observe(&server, setup, &lines[0], |command| {
            if dice.permille(500) {
                append_file(command, &input)
            } else {
                append_pieces(command, &input, &mut dice)
            }
        });
        assert_eq!(automatic.0, single.0, "{setup:?}");
        assert!(automatic.1 == single.1, "{setup:?}: other events are stored");
    }
}

#[test]
fn lines_that_have_arrived_share_a_request_and_wait_for_no_other() {
    let server = Server::shared();
    let id = server.api().session("arrived");
    let proxy = Proxy::start(server.api(), |_, _| Action::Relay);
    let mut child = command(&proxy.url, &id, &[]).stdin(Stdio::piped()).spawn().unwrap();
    let mut input = child.stdin.take().unwrap();
    let mut receipts = BufReader::new(child.stdout.take().unwrap()).lines();
    for (piece, count) in [("{\"n\":1}\n\n", 1), ("{\"n\":2}\n{\"n\":3}\n{\"n\"", 2), (":4}\n", 1)]
    {
        input.write_all(piece.as_bytes()).unwrap();
        assert_eq!(receipts.by_ref().take(count).count(), count);
    }
    drop(input);
    assert_eq!(finish(child).status, Some(0));
    assert_eq!(proxy.requests(), [1, 2, 1]);
    assert_numbered(&server.api(), &id, 4);
}

#[test]
fn batches_grow_to_the_limit_and_shrink_for_a_proxy() {
    let server = Server::shared();
    for (bytes_max, lines) in [(usize::MAX, 2_500), (2_000, 200)] {
        let id = server.api().session("sizes");
        let proxy = Proxy::start(server.api(), move |_, body| {
            if body.len() > bytes_max { Action::Refuse(413) } else { Action::Relay }
        });
        let ended = append_file(command(&proxy.url, &id, &[]), &numbered_lines(1..=lines));
        assert_eq!((ended.status, ended.receipts.lines().count()), (Some(0), lines));
        assert_numbered(&server.api(), &id, lines);
        let requests = proxy.requests();
        assert!(requests.len() < lines / 5, "{requests:?}");
        assert_eq!(requests.contains(&1_000), bytes_max == usize::MAX, "{requests:?}");
    }
}

#[test]
fn an_explicit_batch_is_atomic_and_keeps_its_receipts() {
    let server = Server::shared();
    let (api, url) = (server.api(), format!("http://{}", server.address()));
    let id = api.session("explicit");
    let run = api.post(&format!("/v1/sessions/{id}/runs"), &json!({"ttl_seconds": 600}));
    let run = run.expect(201)["run"].to_string();
    let input = numbered_lines(1..=4) + &nested(JSON_DEPTH_MAX) + "\n{}\n";
    let ended = append_file(command(&url, &id, &["--batch", "3", "--run", &run]), &input);
    assert!(ended.errors.contains("3 events were appended"), "{}", ended.errors);
    assert_eq!(ended.receipts.matches("\"last_seq\":4,").count(), 3, "{}", ended.receipts);
}

/// The second request has the fate `second`, and all later ones `later`.
fn check_advice(second: Action, later: Action, options: &[&str]) {
    const LINES: usize = 700;
    let (server, mut dice) = (Server::shared(), announced("advice"));
    let (api, url) = (server.api(), format!("http://{}", server.address()));
    let id = api.session("advice");
    let proxy = Proxy::start(server.api(), move |index, _| match index {
        0 => Action::Relay,
        1 => second,
        _ => later,
    });
    let first = append_file(command(&proxy.url, &id, options), &numbered_lines(1..=LINES));
    assert!(proxy.requests()[1] > 1, "a batch was affected");
    let (_, advice) = first.errors.trim_end().split_once("from line ").expect(&first.errors);
    let (line, options) = advice.split_once(" with ").unwrap();
    let (line, options) = (line.parse().unwrap(), options.split(' ').collect::<Vec<_>>());
    assert_eq!(first.receipts.lines().count(), line - 1);

    let stored = api.row(&id)["last_seq"].clone();
    let rest = numbered_lines(line..=LINES);
    if stored != line - 1 {
        // Lines that differ from the lost batch, or end within it, must not pass for it.
        let changed = rest.replace(&format!(":{}}}", line + 1), ":0}");
        for other in [changed, numbered_lines(line..=line + 1)] {
            let ended = append_file(command(&url, &id, &options), &other);
            assert!(
                ended.errors.contains("seq_conflict") && ended.receipts.is_empty(),
                "{ended:?}"
            );
            assert_eq!(api.row(&id)["last_seq"], stored);
        }
    }
    let second = append_pieces(command(&url, &id, &options), &rest, &mut dice);
    assert_eq!(second.status, Some(0), "{}", second.errors);
    let seq = |line| serde_json::from_str::<Value>(line).unwrap()["seq"].take();
    let printed = first.receipts.lines().chain(second.receipts.lines()).map(seq);
    assert_eq!(printed.collect::<Value>(), (1..=LINES).collect::<Value>());
    assert_numbered(&api, &id, LINES);
}

#[test]
fn the_advice_to_continue_works_after_a_lost_response() {
    // A token that expires ends the retries early.
    let expired = Action::Refuse(401);
    check_advice(Action::LoseResponse, expired, &[]);
    check_advice(Action::LoseResponse, expired, &["--expected-seq", "0"]);
    check_advice(Action::Refuse(502), expired, &[]);
}

#[test]
#[ignore = "slow"]
fn the_advice_to_continue_works_after_all_retries() {
    check_advice(Action::LoseResponse, Action::LoseResponse, &[]);
}
