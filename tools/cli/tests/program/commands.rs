//! The other commands of the binary: clients of a running server, and offline commands.

use std::io::{BufRead, BufReader, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant, SystemTime};
use std::{fs, thread};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::harness::TIMEOUT;
use crate::harness::confined::on_two_cpus;
use crate::harness::directory::Directory;
use crate::harness::server::{Server, starcite};

/// Runs a command with this standard input until it ends.
fn run_with(words: &[&str], input: &str) -> Output {
    let mut command = starcite();
    command.args(words).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the binary can be started");
    let mut stdin = child.stdin.take().expect("it is piped");
    // A command that fails early does not read all of it.
    let _ = stdin.write_all(input.as_bytes());
    drop(stdin);
    child.wait_with_output().expect("a child can be waited for")
}

fn run(words: &[&str]) -> Output {
    run_with(words, "")
}

/// The output of a successful command.
#[track_caller]
fn printed(output: &Output) -> Vec<String> {
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(0), "{errors}");
    String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect()
}

/// The only error line of a command that failed with this status.
#[track_caller]
fn failed(output: &Output, status: i32) -> String {
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(status), "{errors}");
    assert_eq!(errors.lines().count(), 1, "{errors}");
    errors
}

fn url(server: &Server) -> String {
    format!("http://{}", server.address())
}

fn seqs(lines: &[String]) -> Vec<u64> {
    let seq = |line: &String| {
        let event: Value = serde_json::from_str(line).expect("each line is an event");
        event["seq"].as_u64().expect("an event has a seq")
    };
    lines.iter().map(seq).collect()
}

/// Every file below a directory, with its length and time of change.
fn files(directory: &Path) -> Vec<(PathBuf, u64, SystemTime)> {
    let mut found = Vec::new();
    let mut left = vec![directory.to_owned()];
    while let Some(directory) = left.pop() {
        for entry in fs::read_dir(directory).expect("a directory can be read") {
            let path = entry.expect("an entry can be read").path();
            if path.is_dir() {
                left.push(path);
                continue;
            }
            let metadata = fs::metadata(&path).expect("a file can be looked at");
            found.push((path, metadata.len(), metadata.modified().expect("files have times")));
        }
    }
    found.sort();
    found
}

#[test]
fn create_append_and_tail() {
    let server = Server::shared();
    let url = url(&server);
    let id = "ses/with a slash and \u{e4}";
    let made = printed(&run(&["create", id, "--title", "T", "--url", &url]));
    let session: Value = serde_json::from_str(&made.concat()).expect("a session is JSON");
    assert_eq!((&session["id"], &session["title"]), (&id.into(), &"T".into()));
    // Unsorted and duplicate members, and numbers beyond the range of most programs.
    let payload = r#"{"z":1.0, "a":{"n":12345678901234567890123,"m":1e400},"z":"\u00e4"}"#;
    let one = run(&["append", id, payload, "--type", "t", "--actor", "a:b", "--url", &url]);
    assert_eq!(seqs(&printed(&one)), [1]);
    let lines = format!("{payload}\n\n{payload}\r\n");
    assert_eq!(seqs(&printed(&run_with(&["append", id, "--url", &url], &lines))), [2, 3]);
    let batch = run_with(&["append", id, "--batch", "9", "--url", &url], &lines);
    assert_eq!(seqs(&printed(&batch)), [4, 5]);
    let all = printed(&run(&["tail", id, "--no-follow", "--url", &url]));
    assert_eq!(seqs(&all), [1, 2, 3, 4, 5]);
    for event in &all {
        assert!(event.contains(&format!("\"payload\":{payload},")), "as it was sent: {event}");
    }
    assert!(all[0].contains("\"actor\":\"a:b\""), "{}", all[0]);
    let some = run(&["tail", id, "--cursor", "1", "--limit", "1", "--url", &url]);
    assert_eq!(seqs(&printed(&some)), [2]);
    let none = run(&["tail", id, "--cursor", "5", "--no-follow", "--url", &url]);
    assert!(printed(&none).is_empty());
}

#[test]
fn lines_are_appended_in_batches() {
    let server = Server::shared();
    let url = url(&server);
    let id = server.api().session("batches");
    let words = ["append", &id, "--batch", "2", "--expected-seq", "0", "--url", &url];
    let lines = run_with(&words, "\u{feff}{\"n\":1}\n{\"n\":2}\n{\"n\":3}\n");
    assert_eq!(seqs(&printed(&lines)), [1, 2, 3]);
    let events = server.api().events(&id);
    let numbers: Vec<&Value> = events.iter().map(|event| &event["payload"]["n"]).collect();
    assert_eq!(numbers, [1, 2, 3]);
}

#[test]
fn an_append_that_stops_says_where_and_how_to_resume() {
    let server = Server::shared();
    let url = url(&server);
    let good = "{\"n\":1}\n";
    let long = format!("{{\"n\":\"{}\"}}", "x".repeat(20_000_000));
    for (broken, what) in [
        ("{\"n\":500,}", "line 500: it is not JSON"),
        ("[1]", "line 500: it must be a JSON object"),
        (&long, "line 500: it is longer than 8000000 bytes"),
        (&long[long.len() - 7_999_999..], "line 500: it is not JSON"),
    ] {
        let id = server.api().session("stops");
        let mut lines: Vec<&str> = vec![good.trim_end(); 600];
        lines[499] = broken;
        let words = ["append", &id, "--batch", "100", "--expected-seq", "0", "--url", &url];
        let error = failed(&run_with(&words, &lines.join("\n")), 1);
        assert!(error.contains(what), "{error}");
        let (_, continuation) = error.trim_end().split_once("from line ").expect(&error);
        let (line, continuation) = continuation.split_once(" with ").expect(&error);
        // The command does not wait for late lines, so the last batch may have been sent too.
        let appended = line.parse::<usize>().expect("a number") - 1;
        assert!((400..500).contains(&appended), "{error}");
        assert_eq!(server.api().row(&id)["last_seq"], appended);
        lines[499] = good.trim_end();
        let words: Vec<&str> =
            ["append", &id, "--url", &url].into_iter().chain(continuation.split(' ')).collect();
        printed(&run_with(
            &[&words[..], &["--batch", "100"]].concat(),
            &lines[appended..].join("\n"),
        ));
        let events = server.api().events(&id);
        let counted: Vec<u64> =
            events.iter().filter_map(|event| event["producer_seq"].as_u64()).collect();
        assert!(counted.into_iter().eq(1..=600), "without gaps or duplicates");
    }
    let id = server.api().session("first");
    let error = failed(&run_with(&["append", &id, "--url", &url], "{\"n\":1\n"), 1);
    assert!(error.contains("line 1") && error.contains("no event was appended"), "{error}");
}

#[test]
fn a_batch_waits_neither_for_slow_lines_nor_longer_than_a_signal() {
    let server = Server::shared();
    let id = server.api().session("slow");
    let mut command = starcite();
    command.args(["append", &id, "--batch", "100", "--url", &url(&server)]);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut append = command.spawn().expect("the binary can be started");
    let mut stdin = append.stdin.take().expect("it is piped");
    let mut out = BufReader::new(append.stdout.take().expect("it is piped"));
    stdin.write_all(b"{\"n\":1}\n{\"n\":2}\n").expect("it reads");
    let mut place = String::new();
    out.read_line(&mut place).expect("the pipe can be read");
    assert!(place.contains("\"seq\":1"), "the input is still open: {place}");
    stdin.write_all(b"{\"n\":3}\n{\"n\":4}\n").expect("it reads");
    let pid = Pid::from_child(&append);
    kill_process(pid, Signal::TERM).expect("it still runs");
    let output = append.wait_with_output().expect("a child can be waited for");
    assert_eq!(output.status.signal(), Some(Signal::TERM.as_raw()));
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(error.contains("ended by SIGTERM; 4 events were appended"), "{error}");
    let events = server.api().events(&id);
    let numbers: Vec<&Value> = events.iter().map(|event| &event["payload"]["n"]).collect();
    assert_eq!(numbers, [1, 2, 3, 4]);
    drop(stdin);
}

#[test]
fn a_retried_append_is_one_event() {
    let server = Server::shared();
    let url = url(&server);
    let id = server.api().session("again");
    let words =
        ["append", &id, "{\"n\":1}", "--producer-id", "p", "--producer-seq", "7", "--url", &url];
    assert!(printed(&run(&words))[0].contains("\"deduped\":false"));
    assert!(printed(&run(&words))[0].contains("\"deduped\":true"));
    assert_eq!(server.api().events(&id).len(), 1);
}

#[test]
fn refusals_are_printed_in_one_line() {
    let server = Server::shared();
    let url = url(&server);
    let id = server.api().session("error");
    let line = failed(&run(&["create", &id, "--url", &url]), 1);
    assert!(line.contains("409") && line.contains("session_exists"), "{line}");
    let line = failed(&run(&["append", "absent", "{}", "--url", &url]), 1);
    assert!(line.contains("session_not_found"), "{line}");
    let line = failed(&run(&["append", &id, "{}", "--expected-seq", "5", "--url", &url]), 1);
    assert!(line.contains("Expected seq 5, current seq is 0"), "{line}");
    let line = failed(&run(&["tail", "absent", "--url", &url]), 1);
    assert!(line.contains("session_not_found"), "{line}");
    let line = failed(&run(&["create", "--url", "localhost:4000"]), 64);
    assert!(line.contains("http://"), "{line}");
}

#[test]
fn a_tail_resumes_when_the_server_comes_back() {
    let mut server = Server::start();
    let id = server.api().session("on");
    server.api().append_numbered(&id, "p", 1, 3);
    let mut command = starcite();
    command.args(["tail", &id, "--limit", "6", "--url", &url(&server)]);
    let mut tail = command.stdout(Stdio::piped()).spawn().expect("the binary can be started");
    let out = tail.stdout.take().expect("it is piped");
    let mut lines = BufReader::new(out).lines().map(|line| line.expect("the pipe can be read"));
    let mut events: Vec<String> = lines.by_ref().take(3).collect();
    server.kill();
    server.run();
    server.api().append_numbered(&id, "p", 4, 6);
    events.extend(lines);
    assert_eq!(seqs(&events), [1, 2, 3, 4, 5, 6]);
    assert!(tail.wait().expect("a child can be waited for").success());
}

#[test]
fn a_tail_prints_the_requested_events() {
    let server = Server::shared();
    let (api, url) = (server.api(), url(&server));
    let id = api.session("views");
    let text = |kind: &str, text: &str| json!({"type": kind, "payload": {"text": text}});
    let events = ["a", "b", "c"].map(|it| text("token", it));
    let mut all = vec![text("message", "?")];
    all.extend(events);
    all.extend([text("tool.call", "f"), text("message", "!"), text("token", "d")]);
    api.append(&id, &json!({"events": all})).expect(201);
    let tail = |more: &[&str]| {
        let words = [&["tail", &*id, "--no-follow", "--url", &*url][..], more].concat();
        printed(&run(&words))
    };
    assert_eq!(seqs(&tail(&["--last", "2"])), [6, 7]);
    assert_eq!(seqs(&tail(&["--last", "9"])), (1..=7).collect::<Vec<u64>>());
    assert!(tail(&["--last", "0"]).is_empty());
    assert_eq!(seqs(&tail(&["--types", "message,tool.*"])), [1, 5, 6]);
    assert_eq!(seqs(&tail(&["--types", "message", "--last", "1"])), [6]);
    assert_eq!(seqs(&tail(&["--types", "token", "--cursor", "2", "--limit", "1"])), [3]);
    assert!(tail(&["--types", "none"]).is_empty());
    assert_eq!(seqs(&tail(&["--join", "text"])), [1, 4, 5, 6, 7]);
    let across = ["--exclude-types", "tool.*,message", "--join", "text", "--join-across"];
    assert_eq!(tail(&[&across[..], &["--payload"]].concat()), [r#"{"text":"abcd"}"#]);
    assert_eq!(
        tail(&["--join", "text", "--payload", "--last", "4"]),
        ["abc", "f", "!", "d"].map(|text| json!({"text": text}).to_string())
    );
    let line = failed(&run(&["tail", &id, "--types", "a,", "--url", &url]), 1);
    assert!(line.contains("invalid_parameter") && line.contains("`types`"), "{line}");
    let line = failed(&run(&["tail", "absent", "--payload", "--url", &url]), 1);
    assert!(line.contains("session_not_found"), "{line}");
}

#[test]
fn a_tail_of_some_types_resumes_when_the_server_comes_back() {
    let mut server = Server::start();
    let id = server.api().session("on");
    let append = |server: &Server, kinds: &[&str]| {
        for kind in kinds {
            server.api().append(&id, &json!({"type": kind, "payload": {}})).expect(201);
        }
    };
    append(&server, &["a", "b", "a", "b"]);
    let mut command = starcite();
    command.args(["tail", &id, "--types", "a", "--limit", "4", "--url", &url(&server)]);
    let mut tail = command.stdout(Stdio::piped()).spawn().expect("the binary can be started");
    let out = tail.stdout.take().expect("it is piped");
    let mut lines = BufReader::new(out).lines().map(|line| line.expect("the pipe can be read"));
    let mut events: Vec<String> = lines.by_ref().take(2).collect();
    server.kill();
    server.run();
    append(&server, &["b", "a", "b", "a"]);
    events.extend(lines);
    assert_eq!(seqs(&events), [1, 3, 6, 8]);
    assert!(tail.wait().expect("a child can be waited for").success());
}

#[test]
fn a_tail_ends_with_its_reader() {
    let server = Server::shared();
    let id = server.api().session("read");
    server.api().append_numbered(&id, "p", 1, 1);
    let mut command = starcite();
    command.args(["tail", &id, "--url", &url(&server)]).stdout(Stdio::piped());
    let mut tail = command.spawn().expect("the binary can be started");
    let mut out = BufReader::new(tail.stdout.take().expect("it is piped"));
    out.read_line(&mut String::new()).expect("the pipe can be read");
    assert!(tail.try_wait().expect("it can be asked").is_none(), "more events may come");
    drop(out);
    let began = Instant::now();
    while tail.try_wait().expect("it can be asked").is_none() {
        assert!(began.elapsed() < TIMEOUT, "no event comes, and it waits for one");
        thread::sleep(Duration::from_millis(10));
    }
}

/// A proxy that forwards to one server. Returns its URL, and counts the requests for this host
/// name.
fn proxy(name: String, server: SocketAddr) -> (String, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let url = format!("http://{}", listener.local_addr().expect("it has an address"));
    let asked = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&asked);
    thread::spawn(move || {
        for client in listener.incoming() {
            let mut client = client.expect("a connection");
            let mut head = String::new();
            let mut lines = BufReader::new(client.try_clone().expect("a descriptor is free"));
            while !head.ends_with("\r\n\r\n") {
                let bytes = lines.read_line(&mut head).expect("the client asks");
                assert_ne!(bytes, 0, "the head is complete");
            }
            if head.starts_with(&format!("CONNECT {name} ")) {
                count.fetch_add(1, Ordering::Relaxed);
            }
            client.write_all(b"HTTP/1.1 200 Connected\r\n\r\n").expect("the client listens");
            let onward = TcpStream::connect(server).expect("the server listens");
            for (mut from, mut to) in [(&client, &onward), (&onward, &client)]
                .map(|(from, to)| (from.try_clone(), to.try_clone()))
                .map(|(from, to)| (from.expect("a descriptor"), to.expect("a descriptor")))
            {
                thread::spawn(move || {
                    let _ = std::io::copy(&mut from, &mut to);
                    let _ = to.shutdown(Shutdown::Write);
                });
            }
        }
    });
    (url, asked)
}

#[test]
fn every_command_uses_the_proxy_except_for_local_servers() {
    let server = Server::shared();
    let (proxy, asked) = proxy("starcite.example:4000".to_owned(), server.address());
    let id = server.api().session("proxy");
    let (unused_proxy, asked_wrongly) = self::proxy(server.address().to_string(), server.address());
    let run = |url: &str, proxy: &str, words: &[&str]| {
        let mut command = starcite();
        command.args(words).args(["--url", url]).env("http_proxy", proxy);
        printed(&command.output().expect("the binary can be started"))
    };
    for (url, proxy, new) in [
        ("http://starcite.example:4000", &*proxy, format!("{id}-1")),
        (&*url(&server), &*unused_proxy, format!("{id}-2")),
    ] {
        run(url, proxy, &["create", &new]);
        run(url, proxy, &["append", &new, "{}"]);
        assert_eq!(run(url, proxy, &["tail", &new, "--limit", "1"]).len(), 1);
    }
    assert_eq!(asked.load(Ordering::Relaxed), 4, "`tail` reads the session first");
    assert_eq!(asked_wrongly.load(Ordering::Relaxed), 0);
}

#[test]
fn inspect_reads_the_files_of_a_killed_server_and_changes_nothing() {
    let mut server = Server::start_with(&[("STARCITE_SHARDS", "1")]);
    let id = server.api().session("seen");
    server.api().append_numbered(&id, "p", 1, 3);
    server.kill();
    let data = server.data().to_str().expect("a path in ASCII").to_owned();
    let before = files(server.data());
    let logs = printed(&run(&["inspect", "wal", "--records", "--data-dir", &data]));
    let count = |words: &str| logs.iter().filter(|line| line.contains(words)).count();
    assert_eq!(count("intact: a start replays"), 1, "{logs:?}");
    assert_eq!(count(&format!("append {id} producer p seq")), 3, "{logs:?}");
    let session = printed(&run(&["inspect", "session", &id, "--data-dir", &data]));
    assert_eq!(session.iter().filter(|line| line.contains("append")).count(), 3, "{session:?}");
    printed(&run(&["inspect", "checkpoint", "--all", "--data-dir", &data]));
    failed(&run(&["inspect", "session", "absent", "--data-dir", &data]), 1);
    failed(&run(&["inspect", "wal", "--shard", "1", "--data-dir", &data]), 1);
    assert_eq!(files(server.data()), before, "nothing is written");
}

#[test]
fn inspect_reports_damage_to_acknowledged_events() {
    let mut server = Server::start_with(&[("STARCITE_SHARDS", "1")]);
    let id = server.api().session("hurt");
    server.api().append_numbered(&id, "p", 1, 9);
    server.kill();
    let data = server.data().to_str().expect("a path in ASCII").to_owned();
    let segment = server.data().join("shard-0000/log/0000000000000001.log");
    let mut bytes = fs::read(&segment).expect("the first segment is there");
    bytes[200] ^= 1;
    fs::write(&segment, bytes).expect("a file can be written");
    let line = failed(&run(&["inspect", "wal", "--data-dir", &data]), 70);
    assert!(line.contains("segment 1") && line.contains("checksum"), "{line}");
}

#[test]
fn inspect_needs_a_data_directory() {
    let directory = Directory::new();
    let path = directory.path().to_str().expect("a path in ASCII");
    for what in [&["wal"][..], &["checkpoint"], &["session", "x"]] {
        let words = [&["inspect"], what, &["--data-dir", path]].concat();
        assert!(failed(&run(&words), 1).contains("no manifest"));
    }
    assert_eq!(fs::read_dir(directory.path()).expect("it is there").count(), 0);
}

#[test]
fn operators_tools_find_the_data_directory_as_the_server_does() {
    let server = Server::shared();
    let run = |words: &[&str]| {
        let mut command = starcite();
        command.args(words).env("STARCITE_RAFT_DATA_DIR", server.data());
        command.output().expect("the binary can be started")
    };
    assert!(printed(&run(&["ops", "ready-nodes"]))[0].starts_with("ready_nodes="));
    assert!(printed(&run(&["inspect", "checkpoint"]))[0].starts_with("shard 0"));
    let data = server.data().to_str().expect("a path in ASCII");
    let lines = printed(&run(&["doctor"]));
    assert!(lines.iter().any(|line| line.contains(data)), "{lines:?}");
}

#[test]
fn doctor_reports_problems() {
    let directory = Directory::new();
    let path = directory.path().join("not/there/yet");
    let path = path.to_str().expect("a path in ASCII");
    let lines = printed(&on_two_cpus(|| run(&["doctor", "--data-dir", path])));
    for what in
        ["kernel", "io_uring", "locked memory", "open files", "free space", "commit latency"]
    {
        assert!(lines.iter().any(|line| line.contains(what)), "{what} is missing: {lines:?}");
    }
    assert_eq!(fs::read_dir(directory.path()).expect("it is there").count(), 0, "all is gone");
    let output = run(&["doctor", "--data-dir", "/proc"]);
    failed(&output, 1);
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(text.contains("BAD") && text.contains("fix:"), "{text}");
}
