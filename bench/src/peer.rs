//! A program that `append` compares with ours: an installed server, started with its data in a
//! scratch directory.

use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{fs, thread};

use rustix::process::Pid;

use crate::options::Peer;
use crate::scratch::Scratch;
use crate::server::free_address;
use crate::{cpu, leftovers, redis};

/// The timeout of a start.
const READY_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a starting server is polled.
const READY_POLL: Duration = Duration::from_millis(5);

/// A server process. It is killed when this is dropped.
#[derive(Debug)]
pub(crate) struct PeerServer {
    pub(crate) peer: Peer,
    pub(crate) address: SocketAddr,
    child: Child,
    /// The directory of its files.
    _scratch: Scratch,
}

impl PeerServer {
    /// Starts the installed server, with its data below `parent`.
    ///
    /// # Errors
    /// If it is not installed, or does not respond.
    pub(crate) fn start(peer: Peer, parent: &Path) -> Result<PeerServer, String> {
        let scratch = Scratch::new(parent)?;
        let address = free_address()?;
        let mut command = match peer {
            Peer::Redis => redis::command(address, scratch.path()),
            Peer::DurableStreams => {
                let mut command = Command::new("durable-streams-server");
                command.args(["--host", &address.ip().to_string()]);
                command.args(["--port", &address.port().to_string()]);
                command.arg("--data-dir").arg(scratch.path());
                command
            }
        };
        let program = command.get_program().to_string_lossy().into_owned();
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let child = command.spawn().map_err(|error| format!("{program} cannot be run: {error}"))?;
        let mut server = PeerServer { peer, address, child, _scratch: scratch };
        leftovers::server_started(server.pid());
        let started = Instant::now();
        while !server.answers() {
            let end = server.child.try_wait().map_err(|error| error.to_string())?;
            if end.is_some() || READY_TIMEOUT < started.elapsed() {
                return Err(format!("{program} does not respond at {address}"));
            }
            thread::sleep(READY_POLL);
        }
        Ok(server)
    }

    fn answers(&self) -> bool {
        match self.peer {
            Peer::Redis => redis::answers(self.address),
            Peer::DurableStreams => TcpStream::connect(self.address).is_ok(),
        }
    }

    /// Its CPU time so far, in units of 10 ms.
    ///
    /// # Errors
    /// If it has ended.
    pub(crate) fn cpu(&self) -> Result<Duration, String> {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.child.id()));
        let stat = stat.map_err(|error| format!("{} has ended: {error}", self.peer))?;
        cpu::of_process(&stat, 2).ok_or_else(|| "the kernel reports no CPU time".to_owned())
    }

    fn pid(&self) -> Pid {
        let pid = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw);
        pid.expect("the kernel gave it")
    }
}

impl Drop for PeerServer {
    fn drop(&mut self) {
        leftovers::server_ends(self.pid());
        // Both fail only if it has already ended.
        let _gone = self.child.kill();
        let _gone = self.child.wait();
    }
}
