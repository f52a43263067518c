//! The measured server: started here on a free port, or already running elsewhere.

pub(crate) mod builds;
pub(crate) mod command;
pub(crate) mod credentials;

use std::io::{ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::Duration;

use model::config;
use model::metric::Metric;
use services::free_address;

use crate::address::Address;
use crate::client::patience::SILENCE_MAX;
use crate::client::{self, Malformed};
use crate::process::Process;

const PROGRAM: &str = "starcite";
/// The name of a cluster's first node.
pub(crate) const FIRST_NODE: &str = "n0";

/// The server's binary: `given`, or the one in this program's directory.
///
/// # Errors
/// If it does not exist.
pub(crate) fn program(given: Option<&Path>) -> Result<PathBuf, String> {
    let path = match given {
        Some(path) => path.to_owned(),
        None => {
            let own = std::env::current_exe().map_err(|error| error.to_string())?;
            own.with_file_name(PROGRAM)
        }
    };
    if path.is_file() {
        builds::register(&path);
        return Ok(path);
    }
    Err(format!(
        "{} does not exist: build the server, or select it with --server, or a running one with --url",
        path.display()
    ))
}

/// A binary of Starcite.
#[derive(Debug, Clone)]
pub(crate) struct Binary {
    pub(crate) path: PathBuf,
    /// With these, its nodes inherit no variable from this process.
    pub(crate) settings: Option<Vec<(&'static str, String)>>,
}

impl Binary {
    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        if let Some(settings) = &self.settings {
            command.env_clear().envs(settings.clone());
        }
        command
    }
}

/// A server process. It is killed when this is dropped.
#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) process: Process,
    address: Address,
    /// The time from exec to the first successful response of `/health/ready`.
    start_time: Duration,
}

impl Server {
    /// Starts the server on a free port with its data in `dir`, and waits until it is ready.
    ///
    /// # Errors
    /// If it does not become ready, with the end of its log.
    pub(crate) fn start(program: &Path, dir: &Path) -> Result<Server, String> {
        Server::start_with(program, dir, &[])
    }

    /// Like [`Server::start`], with additional environment variables.
    ///
    /// # Errors
    /// Those of `start`.
    pub(crate) fn start_with(
        program: &Path,
        dir: &Path,
        environment: &[(&str, String)],
    ) -> Result<Server, String> {
        let address = free_address().into();
        Server::spawn(Command::new(program), dir, address, environment)?.when_ready()
    }

    /// Starts a cluster with its data below `dir`, or a single node, and waits until it is ready.
    ///
    /// # Errors
    /// Those of `start`.
    pub(crate) fn start_nodes(
        command: impl Fn() -> Command,
        dir: &Path,
        nodes: usize,
    ) -> Result<Vec<Server>, String> {
        Server::start_nodes_at(command, dir, nodes, Address::from, &[])
    }

    /// Like [`Server::start_nodes`], at addresses that have TLS if the variables configure it.
    pub(crate) fn start_nodes_at(
        command: impl Fn() -> Command,
        dir: &Path,
        nodes: usize,
        address: impl Fn(SocketAddr) -> Address,
        environment: &[(&'static str, String)],
    ) -> Result<Vec<Server>, String> {
        if nodes == 1 {
            let node = Server::spawn(command(), dir, address(free_address()), environment)?;
            return Ok(vec![node.when_ready()?]);
        }
        // A node becomes ready only after the others have started.
        let spawn =
            |it: &Member| Server::spawn(command(), &it.dir, address(it.address), &it.environment);
        let nodes: Result<Vec<_>, _> =
            Member::of_cluster(dir, nodes, environment).iter().map(spawn).collect();
        nodes?.into_iter().map(Server::when_ready).collect()
    }

    /// Starts the nodes of a cluster without waiting. Each has a directory with its name in `dir`.
    ///
    /// # Errors
    /// If one cannot be run.
    pub(crate) fn spawn_cluster(
        program: &Path,
        dir: &Path,
        nodes: usize,
        common: &[(&'static str, String)],
    ) -> Result<Vec<Server>, String> {
        Member::of_cluster(dir, nodes, common).iter().map(|it| it.spawn(program)).collect()
    }

    fn spawn(
        mut command: Command,
        dir: &Path,
        address: Address,
        environment: &[(&str, String)],
    ) -> Result<Server, String> {
        command
            .arg("serve")
            .env(config::DATA_DIR.name, dir.join("data"))
            .env(config::PORT.name, address.socket.port().to_string())
            .env(config::BIND.name, address.socket.ip().to_string())
            .env(config::AUTH_MODE.name, "none")
            .env(config::LOG_LEVEL.name, "warn")
            // Otherwise only root could read its `/proc/PID/io`, or attach a profiler.
            .env(config::CORE_DUMPS.name, "true")
            .envs(environment.iter().map(|(name, value)| (name, value)));
        let process = Process::start(&mut command, dir)?;
        Ok(Server { process, address, start_time: Duration::ZERO })
    }

    /// # Errors
    /// If it does not become ready, with the end of its log.
    pub(crate) fn when_ready(mut self) -> Result<Server, String> {
        self.start_time = self.process.wait_until(|| ready(self.address))?;
        Ok(self)
    }

    /// Stops the nodes of a cluster together. An instrumented binary writes its profile only in
    /// an orderly stop.
    ///
    /// # Errors
    /// Those of [`Process::stop`].
    pub(crate) fn stop_all(nodes: Vec<Server>) -> Result<(), String> {
        thread::scope(|scope| {
            let stop = |node: Server| scope.spawn(move || node.process.stop());
            let stops: Vec<_> = nodes.into_iter().map(stop).collect();
            stops.into_iter().try_for_each(|stop| stop.join().expect("a stop returns its errors"))
        })
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address.socket
    }

    /// The address with its TLS, if it has any.
    pub(crate) fn client_address(&self) -> Address {
        self.address
    }

    pub(crate) fn start_time(&self) -> Duration {
        self.start_time
    }

    /// A metric, summed over its series; 0 if it has none.
    ///
    /// # Errors
    /// If the server does not return its metrics.
    pub(crate) fn metric(&self, metric: Metric) -> Result<f64, String> {
        let failed = |error: std::io::Error| format!("{}: {error}", self.address);
        let mut stream = self.address.connect().map_err(failed)?;
        let head = format!("host: {}\r\nconnection: close", self.address);
        let request = format!("GET /metrics HTTP/1.1\r\n{head}\r\n\r\n");
        stream.write_all(request.as_bytes()).map_err(failed)?;
        let mut text = Vec::new();
        stream.read_to_end(&mut text).map_err(failed)?;
        let text = String::from_utf8_lossy(&text);
        let is_it = |line: &&str| {
            line.strip_prefix(metric.name()).is_some_and(|rest| rest.starts_with(['{', ' ']))
        };
        let value = |line: &str| line.rsplit(' ').next().and_then(|it| it.parse::<f64>().ok());
        Ok(text.lines().filter(is_it).filter_map(value).sum())
    }
}

/// The directory, the address and the settings of a cluster's node.
#[derive(Debug)]
struct Member {
    dir: PathBuf,
    address: SocketAddr,
    environment: Vec<(&'static str, String)>,
}

impl Member {
    fn of_cluster(dir: &Path, nodes: usize, common: &[(&'static str, String)]) -> Vec<Member> {
        let members: Vec<_> =
            (0..nodes).map(|node| format!("n{node}@{}", free_address())).collect();
        let member = |node: usize| {
            let own = [
                (config::NODE_NAME.name, format!("n{node}")),
                (config::CLUSTER_NODES.name, members.join(",")),
                (config::SECRET_KEY_BASE.name, "the secret of a benchmark".to_owned()),
            ];
            let environment = [common, &own].concat();
            Member { dir: dir.join(format!("n{node}")), address: free_address(), environment }
        };
        (0..nodes).map(member).collect()
    }

    /// Starts the node without waiting.
    ///
    /// # Errors
    /// If it cannot be run.
    fn spawn(&self, program: &Path) -> Result<Server, String> {
        Server::spawn(Command::new(program), &self.dir, self.address.into(), &self.environment)
    }
}

fn ready(address: Address) -> bool {
    let request = format!("GET /health/ready HTTP/1.1\r\nhost: {address}\r\n\r\n");
    exchange(address, request.as_bytes()).is_ok_and(|(status, _)| status == 200)
}

/// Sends one request on a new connection and returns status and body of the response.
///
/// # Errors
/// If there is no response.
pub(crate) fn exchange(address: Address, request: &[u8]) -> Result<(u16, Vec<u8>), String> {
    let failed = |error: std::io::Error| format!("{address}: {error}");
    let mut stream = address.connect().map_err(failed)?;
    stream.socket().set_read_timeout(Some(SILENCE_MAX)).map_err(failed)?;
    stream.write_all(request).map_err(failed)?;

    let mut received = Vec::new();
    let mut piece = [0; 4096];
    loop {
        match client::scan(&received) {
            Ok(Some(reply)) => {
                return Ok((reply.status, received[reply.head_bytes..reply.bytes].to_vec()));
            }
            Ok(None) => {}
            Err(garbage) => return Err(format!("{address}: {garbage}")),
        }
        match stream.read(&mut piece) {
            Ok(0) => return Err(format!("{address}: {}", Malformed::Length)),
            Ok(bytes) => received.extend_from_slice(&piece[..bytes]),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(failed(error)),
        }
    }
}
