//! A log that cannot be written: lines are lost, but the server continues.

mod audit;

use std::fs::{File, OpenOptions};
use std::io::{BufRead, BufReader};
use std::net::{Ipv4Addr, SocketAddr};
use std::process::{Child, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use rustix::fs::{CWD, FileType, Mode, mknodat};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::harness::TIMEOUT;
use crate::harness::directory::Directory;
use crate::harness::http::{Connection, Request};
use crate::harness::server::{free_port, serve};

/// A server with a log chosen by the test.
struct Logging {
    child: Child,
    address: SocketAddr,
    /// Deleted with the server.
    _directory: Directory,
}

impl Logging {
    /// Starts a server that logs debug lines, and waits until it is ready.
    fn start(directory: Directory, log: Stdio) -> Logging {
        let port = free_port();
        let mut command = serve(&directory.path().join("data"), port);
        command.env("STARCITE_LOG_LEVEL", "debug").stderr(log).stdout(Stdio::null());
        let child = command.spawn().expect("the binary can be started");
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let mut server = Logging { child, address, _directory: directory };
        let began = Instant::now();
        while server.status() != Some(200) {
            assert_eq!(server.child.try_wait().expect("a child can be asked"), None);
            assert!(began.elapsed() < TIMEOUT, "the server is not ready");
            thread::sleep(Duration::from_millis(10));
        }
        server
    }

    fn status(&self) -> Option<u16> {
        let mut connection = Connection::open(self.address).ok()?;
        connection.call(&Request::get("/health/ready")).ok().map(|answer| answer.status)
    }

    /// Sends an invalid request, which is logged.
    fn log_a_line(&self) {
        let mut connection = Connection::open(self.address).expect("it listens");
        connection.send(b"\0\r\n\r\n").expect("sent");
        connection.read_to_end().expect("it is refused");
    }

    /// Whether the server has counted dropped lines.
    fn has_dropped_lines(&self) -> bool {
        let mut connection = Connection::open(self.address).expect("it listens");
        let answer = connection.call(&Request::get("/metrics")).expect("it answers");
        let text = String::from_utf8(answer.body).expect("metrics are text");
        let count =
            text.lines().find_map(|line| line.strip_prefix("starcite_log_lines_dropped_total "));
        count.is_some_and(|count| count != "0")
    }

    /// Stops the server; returns its exit status.
    fn stop(&mut self) -> Option<i32> {
        let pid = i32::try_from(self.child.id()).expect("a pid fits");
        let pid = Pid::from_raw(pid).expect("a pid is not 0");
        kill_process(pid, Signal::TERM).expect("a child can be signalled");
        let began = Instant::now();
        loop {
            if let Some(status) = self.child.try_wait().expect("a child can be asked") {
                return status.code();
            }
            assert!(began.elapsed() < TIMEOUT, "the server does not end");
            thread::sleep(Duration::from_millis(10));
        }
    }
}

impl Drop for Logging {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn a_full_disk_under_the_log_does_not_end_the_server() {
    let full = OpenOptions::new().write(true).open("/dev/full").expect("Linux has it");
    let mut server = Logging::start(Directory::new(), full.into());
    server.log_a_line();
    assert_eq!(server.status(), Some(200));
    assert_eq!(server.stop(), Some(0));
}

#[test]
fn a_log_without_a_reader_does_not_stop_the_server() {
    let mut server = Logging::start(Directory::new(), Stdio::piped());
    // A pipe holds 64 KiB, and a line has some 150 bytes.
    for _ in 0..1_000 {
        server.log_a_line();
    }
    assert_eq!(server.status(), Some(200));
    assert_eq!(server.stop(), Some(0));
}

#[test]
fn a_log_that_is_read_again_reports_dropped_lines() {
    let directory = Directory::new();
    let path = directory.path().join("log");
    mknodat(CWD, &path, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0).expect("a pipe can be made");
    // Opened for both, so that neither end blocks.
    let reader = OpenOptions::new().read(true).write(true).open(&path).expect("it is there");
    let writer = OpenOptions::new().write(true).open(&path).expect("it has a reader");
    let mut server = Logging::start(directory, writer.into());
    drop(reader);
    server.log_a_line();
    let began = Instant::now();
    while !server.has_dropped_lines() {
        assert!(began.elapsed() < TIMEOUT, "a line was written without a reader");
        thread::sleep(Duration::from_millis(10));
    }
    let reader = File::open(&path).expect("it has a writer");
    server.log_a_line();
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
    assert_eq!(server.stop(), Some(0));
}
