//! Unexpected consequences of valid settings. They are reported as warnings and do not prevent a
//! start.

use std::thread;
use std::time::SystemTime;

use model::config::{
    Adapter, AuthMode, CORES, DISK_MAX_SIZE, PEER_TLS_CERT, ServeConfig, TLS_CERT,
    WRITE_REPLICATION_FACTOR,
};
use rustix::process::geteuid;
use tls::certificate::Certificate;
use tls::pem;

use crate::certificates::ending;
use crate::machine;

/// Lower ports are privileged.
const PORT_FREE_MIN: u16 = 1024;
/// With a larger RSA key, the signature of each handshake holds a core for milliseconds.
const RSA_BITS_MAX: usize = 2048;

/// The privileges and resources of a process.
#[derive(Debug, Clone, Copy)]
pub struct Process {
    /// The number of cores that it may run on.
    pub cores: usize,
    /// Whether it may listen on any port.
    pub is_root: bool,
}

impl Process {
    /// Those of this process.
    pub fn own() -> Process {
        let cores = thread::available_parallelism().map_or(1, usize::from);
        Process { cores, is_root: geteuid().is_root() }
    }
}

/// All warnings, the most important first.
pub fn setting_warnings(config: &ServeConfig, process: Process) -> Vec<String> {
    let all = [
        few_copies(config),
        open_access(config),
        plain_text(config),
        separate_archives(config),
        full_disk(config),
        reserved_port(config, process),
        missing_cores(config, process),
        slow_handshakes(config),
    ];
    let certificates = ending(config, SystemTime::now());
    let certificates = certificates.into_iter().map(|ending| format!("the server {ending}"));
    all.into_iter().flatten().chain(certificates).collect()
}

/// A warning if a server's data would not survive a reboot.
pub fn in_memory(config: &ServeConfig) -> Option<String> {
    machine::is_in_memory(&config.data_dir).then(|| {
        let dir = config.data_dir.display();
        format!("{dir} is in memory (tmpfs): a reboot loses all acknowledged events")
    })
}

fn few_copies(config: &ServeConfig) -> Option<String> {
    let name = WRITE_REPLICATION_FACTOR.name;
    match config.cluster.factor {
        _ if config.cluster.is_alone() => None,
        1 => Some(format!(
            "there is one copy of each event, which is lost with its disk; {name}=3 keeps three copies"
        )),
        2 => Some(format!(
            "each event has two copies: while one of the two nodes is down, appends to its session fail; with \
             {name}=3 one node may be down"
        )),
        factor if factor.is_multiple_of(2) => Some(format!(
            "{factor} copies tolerate no more failed nodes than {} do; an odd {name} is as safe and faster",
            factor - 1
        )),
        _ => None,
    }
}

fn open_access(config: &ServeConfig) -> Option<String> {
    let is_open = config.auth == AuthMode::None && config.contexts.api_key.is_none();
    (is_open && !config.listen.ip().is_loopback()).then(|| {
        format!("authentication is off: anyone who can reach {} has full access", config.listen)
    })
}

fn plain_text(config: &ServeConfig) -> Option<String> {
    if config.cluster.tls.is_some() && config.tls.is_none() {
        let (peers, clients) = (PEER_TLS_CERT.name, TLS_CERT.name);
        let text =
            "encrypts only the traffic between nodes; clients are served in plain text without";
        return Some(format!("{peers} {text} {clients}"));
    }
    None
}

fn separate_archives(config: &ServeConfig) -> Option<String> {
    match &config.archive.adapter {
        Adapter::Local { dir } if !config.cluster.is_alone() => Some(format!(
            "the archive in {} must be one directory that all nodes share: each node copies the sessions that it leads",
            dir.display()
        )),
        _ => None,
    }
}

fn full_disk(config: &ServeConfig) -> Option<String> {
    let is_bound = config.archive.disk_max_bytes.is_some();
    (is_bound && config.archive.adapter == Adapter::None).then(|| {
        format!(
            "{} has no effect: without an archive no event is evicted from the disk",
            DISK_MAX_SIZE.name
        )
    })
}

fn reserved_port(config: &ServeConfig, process: Process) -> Option<String> {
    let ports = [Some(config.listen), config.ops_listen, config.cluster.peer_listen];
    let port = ports.into_iter().flatten().map(|address| address.port()).min()?;
    (port < PORT_FREE_MIN && !process.is_root).then(|| {
        format!("port {port} is privileged: the server needs the capability CAP_NET_BIND_SERVICE")
    })
}

pub(crate) fn missing_cores(config: &ServeConfig, process: Process) -> Option<String> {
    let wanted = usize::try_from(config.cores?).expect("a number of 32 bits");
    (process.cores < wanted).then(|| {
        format!(
            "{} is {wanted}, but the process may only run on {}: cores would compete for CPU time",
            CORES.name, process.cores
        )
    })
}

/// Other code reports a certificate that cannot be read.
fn slow_handshakes(config: &ServeConfig) -> Option<String> {
    let path = &config.tls.as_ref()?.certificate;
    let chain = pem::read_certificates(path).ok()?;
    let bits = Certificate::read(chain.first()?)?.rsa_bits()?;
    (RSA_BITS_MAX < bits).then(|| {
        format!(
            "{} has an RSA key of {bits} bits: each handshake holds a core for milliseconds, and \
             delays its live tokens; use an ECDSA key, or RSA with {RSA_BITS_MAX} bits",
            path.display()
        )
    })
}
