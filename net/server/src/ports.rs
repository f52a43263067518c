//! Checks that a port is free. Every core listens at the same address (`SO_REUSEPORT`), and the
//! kernel would let another server of the same user join. Clients would then reach one or the other
//! at random.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::{Duration, Instant};
use std::{fs, thread};

use model::config::{self, ServeConfig, Variable};
use runtime::rt::try_bind;

use crate::failure::Failure;

/// How long the listeners of a killed server may take to close.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between two checks.
const POLL: Duration = Duration::from_millis(20);
/// The state of a listening socket in the kernel's tables.
const LISTEN: &str = "0A";

/// The settings that choose the two parts of a listener's address.
#[derive(Debug)]
pub(crate) struct Settings {
    bind: &'static Variable,
    port: &'static Variable,
}

pub(crate) const PUBLIC: Settings = Settings { bind: &config::BIND, port: &config::PORT };
const OPERATOR: Settings = Settings { bind: &config::OPS_BIND, port: &config::OPS_PORT };
pub(crate) const PEERS: Settings = Settings { bind: &config::PEER_BIND, port: &config::PEER_PORT };

/// The addresses that a server listens at, each with its settings.
pub(crate) fn of(config: &ServeConfig) -> impl Iterator<Item = (SocketAddr, &'static Settings)> {
    let all = [
        (Some(config.listen), &PUBLIC),
        (config.ops_listen, &OPERATOR),
        (config.cluster.peer_listen, &PEERS),
    ];
    all.into_iter().filter_map(|(address, settings)| Some((address?, settings)))
}

/// Checks that this process may listen at an address, once the present listener has closed.
///
/// # Errors
/// If the address is not one of this machine, or the port is privileged.
pub(crate) fn check_allowed(address: SocketAddr, settings: &Settings) -> Result<(), Failure> {
    match try_bind(address) {
        Err(error) if error.kind() != ErrorKind::AddrInUse => {
            Err(refusal(address, settings, &error))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Waits until no process listens at an address. The listeners of a killed server close a moment
/// after its process ends, because the kernel cleans up its rings in the background.
///
/// # Errors
/// If the port is still in use after [`TIMEOUT`], or this process may not listen there.
pub(crate) fn await_free(address: SocketAddr, settings: &Settings) -> Result<(), Failure> {
    let start = Instant::now();
    let mut is_logged = false;
    loop {
        let Err(error) = look(address) else { return Ok(()) };
        if error.kind() != ErrorKind::AddrInUse || TIMEOUT < start.elapsed() {
            return Err(refusal(address, settings, &error));
        }
        if !is_logged {
            tracing::info!(%address, "port in use, waiting until it is free");
            is_logged = true;
        }
        thread::sleep(POLL);
    }
}

fn refusal(address: SocketAddr, settings: &Settings, error: &io::Error) -> Failure {
    let (Variable { name, flag, .. }, why) = match error.kind() {
        ErrorKind::AddrInUse => (settings.port, "the port is in use by another program".into()),
        ErrorKind::AddrNotAvailable => {
            let advice =
                format!("in a container or behind NAT, set {}=0.0.0.0", settings.bind.name);
            (settings.bind, format!("this machine has no such address; {advice}"))
        }
        _ => (settings.port, error.to_string()),
    };
    Failure::failed(format!("cannot listen on {address} ({name}, --{flag}): {why}"))
}

/// Whether this process may listen at an address, and no other does.
fn look(address: SocketAddr) -> io::Result<()> {
    try_bind(address)?;
    let mut tables = fs::read_to_string("/proc/net/tcp")?;
    match fs::read_to_string("/proc/net/tcp6") {
        Ok(table) => tables.push_str(&table),
        // The kernel has no IPv6.
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    if listens_in(&tables, address) { Err(ErrorKind::AddrInUse.into()) } else { Ok(()) }
}

/// Whether a table of the kernel's sockets contains a listener for an address.
pub(crate) fn listens_in(table: &str, address: SocketAddr) -> bool {
    table.lines().any(|line| {
        let mut columns = line.split_ascii_whitespace().skip(1);
        let local = columns.next().and_then(parse);
        let state = columns.nth(1);
        state == Some(LISTEN)
            && local.is_some_and(|local| {
                local.port() == address.port() && overlap(local.ip(), address.ip())
            })
    })
}

/// Whether a connection can match both addresses. `::` accepts IPv4 connections too.
fn overlap(a: IpAddr, b: IpAddr) -> bool {
    let takes = |one: IpAddr, other: IpAddr| match one {
        IpAddr::V4(one) => one.is_unspecified() && other.is_ipv4(),
        IpAddr::V6(one) => one.is_unspecified(),
    };
    let (a, b) = (a.to_canonical(), b.to_canonical());
    a == b || takes(a, b) || takes(b, a)
}

/// An address as the kernel writes it: 32-bit words in native byte order, then the port.
fn parse(local: &str) -> Option<SocketAddr> {
    let (ip, port) = local.split_once(':')?;
    let port = u16::from_str_radix(port, 16).ok()?;
    let mut bytes = Vec::with_capacity(16);
    for at in (0..ip.len()).step_by(8) {
        let word = u32::from_str_radix(ip.get(at..at + 8)?, 16).ok()?;
        bytes.extend_from_slice(&word.to_le_bytes());
    }
    let ip = match <[u8; 4]>::try_from(bytes.as_slice()) {
        Ok(bytes) => Ipv4Addr::from(bytes).into(),
        Err(_) => Ipv6Addr::from(<[u8; 16]>::try_from(bytes).ok()?).into(),
    };
    Some(SocketAddr::new(ip, port))
}
