//! A log that cannot be written: lines are lost, but the server continues.

mod audit;

use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, BufReader};
use std::process::Stdio;
use std::sync::mpsc;
use std::thread;

use rustix::fs::{CWD, FileType, Mode, mknodat};
use serde_json::Value;

use crate::harness::TIMEOUT;
use crate::harness::confined::BINARY;
use crate::harness::directory::Directory;
use crate::harness::http::Connection;
use crate::harness::operator::metric;
use crate::harness::server::Server;
use crate::harness::wait::until;

/// Starts a server that logs debug lines, and waits until it is ready.
fn start(log: Stdio) -> Server {
    let mut server = Server::unstarted();
    server.set_environment(&[("STARCITE_LOG_LEVEL", "debug")]);
    server.spawn_logging_to(log);
    server.await_ready();
    server
}

/// Sends an invalid request, which is logged.
fn log_a_line(server: &Server) {
    let mut connection = Connection::open(server.address()).expect("it listens");
    connection.send(b"\0\r\n\r\n").expect("sent");
    connection.read_to_end().expect("it is refused");
}

#[test]
fn a_full_disk_under_the_log_does_not_end_the_server() {
    let full = OpenOptions::new().write(true).open("/dev/full").expect("Linux has it");
    let mut server = start(full.into());
    log_a_line(&server);
    assert_eq!(server.api().get("/health/ready").status, 200);
    assert_eq!(server.terminate().code(), Some(0));
}

#[test]
fn a_log_without_a_reader_does_not_stop_the_server() {
    let (_unread, writer) = io::pipe().expect("a pipe can be made");
    let mut server = start(writer.into());
    // A pipe holds 64 KiB, and a line has some 150 bytes.
    for _ in 0..1_000 {
        log_a_line(&server);
    }
    assert_eq!(server.api().get("/health/ready").status, 200);
    assert_eq!(server.terminate().code(), Some(0));
}

#[test]
fn a_log_that_is_read_again_reports_dropped_lines() {
    let directory = Directory::new();
    let path = directory.path().join("log");
    mknodat(CWD, &path, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0).expect("a pipe can be made");
    // Opened for both, so that neither end blocks.
    let reader = OpenOptions::new().read(true).write(true).open(&path).expect("it is there");
    let writer = OpenOptions::new().write(true).open(&path).expect("it has a reader");
    let mut server = start(writer.into());
    drop(reader);
    // A program that another test is starting may keep the reading end open until its `exec`.
    until("a line is dropped", || {
        log_a_line(&server);
        0.0 < metric(&server.api(), "starcite_log_lines_dropped_total")
    });
    let reader = File::open(&path).expect("it has a writer");
    log_a_line(&server);
    // On another thread, because a read would block forever if the notice is missing.
    let (found, notice) = mpsc::channel();
    let reading = thread::spawn(move || {
        let line = BufReader::new(reader)
            .lines()
            .map(|line| line.expect("the pipe can be read"))
            .map(|line| serde_json::from_str::<Value>(&line).expect("each line is whole"))
            .find(|line| {
                line["message"].as_str().is_some_and(|text| text.contains("lines dropped"))
            });
        found.send(line)
    });
    let notice = notice
        .recv_timeout(TIMEOUT)
        .expect("the notice is logged in time")
        .expect("the log has a notice");
    reading.join().expect("each line is whole").expect("the test waits for it");
    assert!(notice["lines"].as_u64() >= Some(1));
    assert_eq!(server.terminate().code(), Some(0));
}

#[test]
fn a_server_that_is_not_optimized_says_so_once() {
    let server = Server::start_with(&[("STARCITE_LOG_FORMAT", "json")]);
    until("the start is logged", || server.log().contains("server started"));

    let log = server.log();
    let lines: Vec<&str> = log.lines().filter(|line| line.contains("not optimized")).collect();
    assert_eq!(lines.len(), usize::from(!BINARY.ends_with("/release/starcite")), "{log}");
    for line in lines {
        let line: Value = serde_json::from_str(line).expect("it is JSON");
        assert_eq!(line["level"], "INFO");
        assert!(line["message"].as_str().is_some_and(|it| it.contains("cargo build --release")));
    }
}
