//! The real server as a child process: started on a new directory and port, killed, restarted, and
//! ended with its handle.

pub(crate) mod packaged;
mod slots;

use std::fs::{self, File};
use std::io::Read;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process, setpriority_process};

use crate::harness::TIMEOUT;
use crate::harness::cluster::Cluster;
use crate::harness::confined::{self, BINARY};
use crate::harness::directory::Directory;
use crate::harness::http::{Connection, Request};
use crate::harness::operator;
use crate::harness::server::slots::await_slot;
use crate::harness::session::Api;
use crate::harness::wait::until;

/// A port that a server binds later.
pub(crate) fn free_port() -> u16 {
    await_slot();
    services::free_port()
}

/// Serializes tests that use both cores or measure memory.
pub(crate) fn alone() -> File {
    await_slot();
    services::lock("alone")
}

/// Prefers this thread to other tests, with the threads and programs that it starts from now on.
/// That starves other tests, so it is only for ignored tests whose deadlines cannot be changed.
pub(crate) fn raise_priority() {
    /// About nine times the usual share of a core. A larger share would starve other tests.
    const NICENESS: i32 = -10;
    // Only root may do this. The tests of other users keep the usual priority.
    let _ = setpriority_process(None, NICENESS);
}

/// The binary under test with a clean environment.
pub(crate) fn starcite() -> Command {
    clean(Path::new(BINARY))
}

fn clean(binary: &Path) -> Command {
    await_slot();
    let is_own = binary == Path::new(BINARY);
    let mut command = if is_own { confined::command() } else { Command::new(binary) };
    command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
    command.env("RUST_BACKTRACE", "1").stdin(Stdio::null());
    command
}

/// `starcite serve` on a directory and a port, without authentication; on two cores if possible, so
/// that some requests need both. `IT_CORES` sets another number of cores and shards.
pub(crate) fn serve(directory: &Path, port: u16) -> Command {
    let mut command = configured(Path::new(BINARY), directory, port);
    command.arg("serve");
    command
}

fn configured(binary: &Path, directory: &Path, port: u16) -> Command {
    let mut command = clean(binary);
    command.env("STARCITE_AUTH_MODE", "none").env("STARCITE_BIND", "127.0.0.1");
    command.env("STARCITE_DATA_DIR", directory).env("PORT", port.to_string());
    if let Ok(cores) = std::env::var("IT_CORES") {
        command.env("STARCITE_CORES", &cores).env("STARCITE_SHARDS", &cores);
        command.env("STARCITE_PIN", "off");
        return command;
    }
    let cores = thread::available_parallelism().map_or(1, usize::from).min(2);
    command.env("STARCITE_CORES", cores.to_string()).env("STARCITE_SHARDS", "2");
    command
}

/// A server, running or not.
#[derive(Debug)]
pub(crate) struct Server {
    directory: Arc<Directory>,
    data: PathBuf,
    /// The binary for the next start.
    pub(crate) binary: PathBuf,
    address: SocketAddr,
    /// The port for health checks, if it is not the public one.
    ops_port: Option<u16>,
    environment: Vec<(String, String)>,
    unset: Vec<String>,
    child: Option<Child>,
    readers: Vec<JoinHandle<()>>,
    log: Arc<Mutex<Vec<u8>>>,
    /// The other nodes of its cluster, which get its clients' requests too.
    beside: Vec<Server>,
}

impl Server {
    /// Starts a server with an empty directory and waits until it is ready. If tests run [on three
    /// nodes](crate::harness::on_three_nodes), it is a node of a new cluster.
    pub(crate) fn start() -> Server {
        Server::start_as_wanted(&[])
    }

    /// The same with additional settings.
    pub(crate) fn start_as_wanted(environment: &[(&str, &str)]) -> Server {
        if !crate::harness::on_three_nodes::is_wanted() {
            return Server::start_with(environment);
        }
        let mut cluster = Cluster::stopped(3);
        cluster.nodes.iter_mut().for_each(|node| node.add_environment(environment));
        let mut nodes = cluster.started().nodes;
        let mut first = nodes.remove(0);
        first.beside = nodes;
        first
    }

    /// Starts a server with additional settings.
    pub(crate) fn start_with(environment: &[(&str, &str)]) -> Server {
        let mut server = Server::unstarted();
        server.set_environment(environment);
        server.run();
        server
    }

    /// The same for a server that must serve beside a full, unreachable or foreign archive.
    pub(crate) fn start_opened(environment: &[(&str, &str)]) -> Server {
        let server = Server::start_with(environment);
        operator::open(&server);
        server
    }

    /// A stopped server with an empty directory.
    pub(crate) fn unstarted() -> Server {
        let directory = Directory::for_server();
        let data = directory.path().join("data");
        Server::stopped(Arc::new(directory), data)
    }

    /// A stopped server on `data`, which may be outside its temporary directory.
    pub(crate) fn stopped(directory: Arc<Directory>, data: PathBuf) -> Server {
        Server::at(SocketAddr::from((Ipv4Addr::LOCALHOST, free_port())), directory, data)
    }

    /// A stopped server that its clients will reach at `address`.
    pub(crate) fn at(address: SocketAddr, directory: Arc<Directory>, data: PathBuf) -> Server {
        Server {
            directory,
            data,
            binary: BINARY.into(),
            address,
            ops_port: None,
            environment: Vec::new(),
            unset: Vec::new(),
            child: None,
            readers: Vec::new(),
            log: Arc::default(),
            beside: Vec::new(),
        }
    }

    /// A server shared by several tests, which runs as long as one of them uses it.
    pub(crate) fn shared() -> Arc<Server> {
        static SHARED: Mutex<Weak<Server>> = Mutex::new(Weak::new());
        await_slot();
        let mut shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner);
        shared.upgrade().unwrap_or_else(|| {
            let server = Arc::new(Server::start());
            *shared = Arc::downgrade(&server);
            server
        })
    }

    /// Changes the data directory for the next start.
    pub(crate) fn set_data(&mut self, data: PathBuf) {
        self.data = data;
    }

    /// Sets additional settings for the next start.
    pub(crate) fn set_environment(&mut self, environment: &[(&str, &str)]) {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        self.environment = environment.iter().map(owned).collect();
    }

    /// Adds settings, which override the previous ones.
    pub(crate) fn add_environment(&mut self, environment: &[(&str, &str)]) {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        self.environment.extend(environment.iter().map(owned));
    }

    /// Changes a setting; returns the previous value.
    pub(crate) fn replace_environment(&mut self, name: &str, value: &str) -> String {
        let known = self.environment.iter_mut().find(|(known, _)| known == name);
        std::mem::replace(&mut known.expect("the variable was set").1, value.to_owned())
    }

    /// Removes a setting from all later starts.
    pub(crate) fn unset(&mut self, name: &str) {
        self.unset.push(name.to_owned());
    }

    /// Moves health checks to another port than the public one.
    pub(crate) fn set_ops_port(&mut self, port: u16) {
        self.ops_port = Some(port);
    }

    /// Starts the server and waits until it is ready.
    ///
    /// # Panics
    /// If it ends or is not ready in time.
    pub(crate) fn run(&mut self) {
        self.spawn();
        self.await_ready();
    }

    /// # Panics
    /// If the server ends or is not ready in time.
    pub(crate) fn await_ready(&self) {
        let start = Instant::now();
        while !self.is_ready() {
            assert!(!self.has_ended(), "the server has ended:\n{}", self.log());
            assert!(start.elapsed() < TIMEOUT, "the server is not ready:\n{}", self.log());
            thread::sleep(Duration::from_millis(10));
        }
    }

    /// Waits until a checkpoint has the eviction of a session's first event. Before that, a backup
    /// or a restart still finds the event on the disk.
    pub(crate) fn await_durable_eviction(&self, id: &str) {
        until(&format!("a checkpoint has the eviction of {id}"), || {
            let output = self.command().args(["inspect", "session", id]).output();
            let output = output.expect("the binary can be started");
            String::from_utf8_lossy(&output.stdout).contains("events from 1 in archive")
        });
    }

    pub(crate) fn has_ended(&self) -> bool {
        // Both outputs close when the process ends.
        self.readers.iter().all(JoinHandle::is_finished)
    }

    /// Starts the server and waits until it ends by itself.
    pub(crate) fn run_to_end(&mut self) -> ExitStatus {
        self.spawn();
        self.wait()
    }

    /// Starts the server without waiting.
    pub(crate) fn spawn(&mut self) {
        self.spawn_logging_to(Stdio::piped());
    }

    /// The same with another destination for its log.
    pub(crate) fn spawn_logging_to(&mut self, log: Stdio) {
        self.spawn_as(self.command(), log);
    }

    /// The same through another program, which gets the binary as an argument and executes it.
    pub(crate) fn spawn_within(&mut self, mut wrapper: Command) {
        let command = self.command();
        let settings = command.get_envs().filter_map(|(name, value)| Some((name, value?)));
        wrapper.arg(&self.binary).env_clear().envs(settings).stdin(Stdio::null());
        self.spawn_as(wrapper, Stdio::piped());
    }

    fn spawn_as(&mut self, mut command: Command, log: Stdio) {
        assert!(self.child.is_none(), "it runs already");
        command.arg("serve").stdout(Stdio::piped()).stderr(log);
        let mut child = command.spawn().expect("the binary can be started");
        let outputs =
            [child.stdout.take().map(OwnedFd::from), child.stderr.take().map(OwnedFd::from)];
        for output in outputs.into_iter().flatten().map(File::from) {
            let log = Arc::clone(&self.log);
            self.readers.push(thread::spawn(move || collect(output, &log)));
        }
        self.child = Some(child);
    }

    /// The server's binary with the server's environment, and no arguments.
    pub(crate) fn command(&self) -> Command {
        let mut command = configured(&self.binary, &self.data, self.address.port());
        for name in &self.unset {
            command.env_remove(name);
        }
        command.envs(self.environment.iter().map(|(name, value)| (name, value)));
        command
    }

    fn is_ready(&self) -> bool {
        let Ok(mut connection) = Connection::open(self.ops_address()) else {
            return false;
        };
        let answer = connection.call(&Request::get("/health/ready"));
        answer.is_ok_and(|answer| answer.status == 200)
    }

    /// Kills the server with SIGKILL.
    pub(crate) fn kill(&mut self) {
        if let Some(child) = &mut self.child {
            let _ = child.kill();
            let _ = child.wait();
        }
        self.reap();
    }

    /// Stops the server and waits until it has ended.
    pub(crate) fn terminate(&mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        self.wait()
    }

    pub(crate) fn signal(&self, signal: Signal) {
        let pid = i32::try_from(self.pid()).expect("a pid fits");
        let pid = Pid::from_raw(pid).expect("a pid is not 0");
        kill_process(pid, signal).expect("a child can be signalled");
    }

    /// Waits until the server has ended.
    pub(crate) fn wait(&mut self) -> ExitStatus {
        let start = Instant::now();
        let child = self.child.as_mut().expect("it runs");
        loop {
            if let Some(status) = child.try_wait().expect("a child can be asked") {
                self.reap();
                return status;
            }
            assert!(start.elapsed() < TIMEOUT, "the server does not end:\n{}", self.log());
            thread::sleep(Duration::from_millis(10));
        }
    }

    fn reap(&mut self) {
        self.child = None;
        for reader in self.readers.drain(..) {
            let _ = reader.join();
        }
    }

    /// The server's address for clients.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    fn ops_address(&self) -> SocketAddr {
        SocketAddr::new(self.address.ip(), self.ops_port.unwrap_or(self.address.port()))
    }

    /// A client of the port for health checks.
    pub(crate) fn ops_api(&self) -> Api {
        Api::new(self.ops_address())
    }

    /// A client that sends its requests to all nodes in turn.
    pub(crate) fn api(&self) -> Api {
        Api::by_turns([self].into_iter().chain(&self.beside).map(Server::address).collect())
    }

    /// The data directory.
    pub(crate) fn data(&self) -> &Path {
        &self.data
    }

    /// The temporary directory, which contains the data by default.
    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// The output of all its processes so far.
    pub(crate) fn log(&self) -> String {
        let log = self.log.lock().unwrap_or_else(PoisonError::into_inner);
        String::from_utf8_lossy(&log).into_owned()
    }

    /// The resident memory in bytes.
    pub(crate) fn resident_bytes(&self) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid()));
        let status = status.expect("a running process has a status");
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let kilobytes = line.expect("the status names VmRSS").trim().trim_end_matches(" kB");
        kilobytes.parse::<u64>().expect("VmRSS is a number") * 1024
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.as_ref().expect("it runs").id()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // A signal ends a server without a line in its log.
        if let Some(Ok(Some(status))) = self.child.as_mut().map(Child::try_wait) {
            println!("server at {} has ended with {status}", self.address);
        }

        self.kill();
        let log = self.log();
        if thread::panicking() {
            let tail: Vec<&str> = log.lines().rev().take(40).collect();
            for line in tail.iter().rev() {
                println!("server at {}: {line}", self.address);
            }
        } else {
            assert!(!log.contains("panicked at"), "the server panicked:\n{log}");
        }
    }
}

fn collect(mut output: impl Read, log: &Mutex<Vec<u8>>) {
    let mut buffer = [0; 4096];
    while let Ok(count) = output.read(&mut buffer) {
        if count == 0 {
            return;
        }
        log.lock().unwrap_or_else(PoisonError::into_inner).extend_from_slice(&buffer[..count]);
    }
}
