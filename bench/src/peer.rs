//! A program that a scenario compares with ours: an installed server, started with its data in a
//! scratch directory.

use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;

use crate::options::Peer;
use crate::process::Process;
use crate::redis;
use crate::scratch::Scratch;

pub(crate) const DURABLE_STREAMS: &str = "durable-streams-server";

/// A server process. It is killed when this is dropped.
#[derive(Debug)]
pub(crate) struct PeerServer {
    pub(crate) peer: Peer,
    pub(crate) address: SocketAddr,
    pub(crate) process: Process,
    /// The directory of its files.
    pub(crate) scratch: Scratch,
}

impl PeerServer {
    /// Starts the installed server, with its data below `parent`.
    ///
    /// # Errors
    /// If it is not installed, or does not respond.
    pub(crate) fn start(peer: Peer, parent: &Path) -> Result<PeerServer, String> {
        let scratch = Scratch::new(parent)?;
        let address = services::free_address();
        let process = match peer {
            Peer::Redis => redis::start(redis::REDIS, address, scratch.path())?,
            Peer::Valkey => redis::start(redis::VALKEY, address, scratch.path())?,
            Peer::DurableStreams => {
                let mut command = Command::new(DURABLE_STREAMS);
                command.args(["--host", &address.ip().to_string()]);
                command.args(["--port", &address.port().to_string()]);
                command.arg("--data-dir").arg(scratch.path());
                let mut process = Process::start(&mut command, scratch.path())?;
                process.wait_until(|| TcpStream::connect(address).is_ok())?;
                process
            }
        };
        Ok(PeerServer { peer, address, process, scratch })
    }
}
