//! The name of a node in a cluster that is configured by a DNS query only: a base name, `@`, and
//! the listed address that belongs to this machine.

use std::net::{IpAddr, TcpListener, ToSocketAddrs};
use std::thread;
use std::time::{Duration, Instant};

use model::config::{self, Environment, NODE_NAME, Unnamed};
use node::storage::data_dir::read_manifest;

use crate::base::failure::Failure;

/// The pause between two DNS queries.
const PAUSE: Duration = Duration::from_millis(500);

/// Adds the node's name to its environment, if it is missing. A data directory contains the name it
/// was created with.
///
/// # Errors
/// If none of the listed addresses belongs to this machine within the timeout, or several do.
pub(crate) fn complete(environment: &mut Environment, timeout: Duration) -> Result<(), Failure> {
    let Some(node) = Unnamed::read(environment) else { return Ok(()) };
    let known = read_manifest(&config::data_dir(environment)?).ok().flatten();
    let name = match (known, node.listen) {
        (Some(manifest), _) => manifest.node.to_string(),
        (None, Some(address)) => node.name(address),
        (None, None) => node.name(own_address(&node.query, timeout)?),
    };
    environment.insert(NODE_NAME.name.to_owned(), name);
    Ok(())
}

fn own_address(query: &str, timeout: Duration) -> Result<IpAddr, Failure> {
    let refused = |why: String| {
        let text = format!("{why}; set {} to the name of this node", NODE_NAME.name);
        Err(Failure::configuration(text))
    };
    let start = Instant::now();
    loop {
        let listed = (query, 0).to_socket_addrs().map(Iterator::collect::<Vec<_>>);
        let listed = listed.unwrap_or_default();
        let own: Vec<IpAddr> =
            listed.iter().map(|address| address.ip()).filter(|address| is_own(*address)).collect();
        // A machine with IPv4 and IPv6 addresses is named by the IPv4 one.
        match own.iter().filter(|address| address.is_ipv4()).chain(&own).collect::<Vec<_>>()[..] {
            [] if timeout <= start.elapsed() => {
                return refused(format!(
                    "none of the {} addresses of {query} belongs to this machine",
                    listed.len()
                ));
            }
            [] => thread::sleep(PAUSE),
            [address, ..]
                if own.iter().filter(|own| own.is_ipv4() == address.is_ipv4()).count() == 1 =>
            {
                return Ok(*address);
            }
            _ => return refused(format!("several addresses of {query} belong to this machine")),
        }
    }
}

/// Whether an address belongs to this machine.
fn is_own(address: IpAddr) -> bool {
    TcpListener::bind((address, 0)).is_ok()
}
