//! The servers that need no settings: `starcite demo` and `starcite dev`.

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, ChildStdout, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use crate::harness::confined::on_two_cpus;
use crate::harness::directory::Directory;
use crate::harness::server::{free_port, starcite};
use crate::harness::session::Api;
use crate::harness::wait::until;

/// A server for this machine, as a newcomer starts it.
pub(crate) struct Demo {
    pub(crate) port: u16,
    process: Child,
    /// The program ends when its output is closed.
    _output: BufReader<ChildStdout>,
    _directory: Directory,
}

impl Drop for Demo {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Demo {
    /// Starts it with `demo` or `dev`.
    pub(crate) fn start(command: &str) -> Demo {
        let (directory, port) = (Directory::for_server(), free_port());
        let mut program = starcite();
        program
            .args([command, "--log-level", "error", "--port", &port.to_string(), "--data-dir"])
            .arg(directory.path().join("data"))
            .stdout(Stdio::piped());
        let mut process = on_two_cpus(|| program.spawn()).expect("it starts");
        let output = process.stdout.take().expect("it is piped");
        let mut output = BufReader::new(output);
        let mut lines = output.by_ref().lines().map_while(Result::ok);
        assert!(lines.any(|line| line.contains("http://127.0.0.1")), "it names its address");
        let api = Api::new(([127, 0, 0, 1], port).into());
        until("it is ready", || api.get("/health/ready").status == 200);
        Demo { port, process, _output: output, _directory: directory }
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.process), signal).expect("it runs");
    }
}
