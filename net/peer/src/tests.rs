//! Tests of the protocol between nodes.

mod book;
mod bootstrap;
mod bootstrap_rules;
mod callers;
mod client;
mod client_wire;
mod connections;
mod frame;
mod fuzz;
mod handshake;
mod links;
mod listing;
mod model_wire;
mod replacement;
mod sharing;
mod stop;
mod tls;
mod turn;
mod wire;

use model::cluster::NodeName;
use model::config::{ClusterConfig, Host, NodeEntry, Secret};

fn name(text: &str) -> NodeName {
    NodeName::new(text).unwrap()
}

/// A node's configuration, in a cluster whose nodes are named a, b, c and so on and listen at these
/// ports of this machine. The first `write` nodes hold data.
fn cluster(own: &str, ports: &[u16], write: usize) -> ClusterConfig {
    let localhost = std::net::IpAddr::from([127, 0, 0, 1]);
    let nodes: Vec<NodeEntry> = (b'a'..)
        .zip(ports)
        .map(|(letter, port)| NodeEntry {
            name: name(&char::from(letter).to_string()),
            host: Host::Address(localhost),
            port: *port,
        })
        .collect();
    let own_entry = nodes.iter().find(|node| node.name.as_str() == own).unwrap();
    ClusterConfig {
        zone: None,
        own: name(own),
        write: nodes[..write].iter().map(|node| node.name.clone()).collect(),
        factor: u32::try_from(write).unwrap(),
        peer_listen: Some((localhost, own_entry.port).into()),
        discovery: None,
        secret: Some(Secret::new(*b"a secret of nodes")),
        tls: None,
        nodes,
    }
}
