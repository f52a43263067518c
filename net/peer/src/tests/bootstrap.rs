//! Tests how nodes begin a cluster, over real sockets.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::mpsc::channel;
use std::thread;
use std::time::Duration;

use model::cluster::MemberId;
use model::config::{ClusterConfig, Secret};
use node::{Founding, StartProgress};

use super::cluster;
use crate::{NewNode, meet};

/// Ports on which no process listens.
fn ports(count: usize) -> Vec<u16> {
    (0..count).map(|_| services::free_port()).collect()
}

fn new_node(cluster: ClusterConfig) -> NewNode {
    let member = MemberId::new(cluster.own.tag(), 7);
    let progress = StartProgress::default();
    NewNode {
        cluster,
        groups: 8,
        configured_groups: None,
        member,
        made_at: 1,
        started_at: 2,
        has_archive: false,
        credentials: None,
        progress,
    }
}

#[test]
fn a_single_node_waits_for_no_other() {
    let alone = new_node(ClusterConfig::alone(super::name("x")));
    let founding = meet(&alone).unwrap();
    assert!(founding.is_sound());
    let expected = Founding {
        members: vec![alone.member],
        names: Vec::new(),
        groups: 8,
        factor: 1,
        ..founding
    };
    assert_eq!(founding, expected);
    assert_ne!(meet(&alone).unwrap().cluster, founding.cluster);
}

/// The founder among three nodes, with other clients connecting to it: it founds the cluster once
/// the others are there. What its running node then sends to the others is tested elsewhere.
#[test]
fn the_lowest_of_three_founds_a_cluster() {
    let ports = ports(3);
    let (tell, decided) = channel();
    // These wait for the founder's running node, which never starts: they end with the test.
    for own in ["b", "c"] {
        let late = new_node(cluster(own, &ports, 3));
        thread::spawn(move || meet(&late));
    }
    let other_secret = Some(Secret::new(*b"another cluster's"));
    let stranger = ClusterConfig { secret: other_secret, ..cluster("b", &ports[..2], 1) };
    let stranger = ClusterConfig { peer_listen: Some((Ipv4Addr::LOCALHOST, 0).into()), ..stranger };
    thread::spawn(move || meet(&new_node(stranger)));
    let first = new_node(cluster("a", &ports, 3));
    thread::spawn(move || tell.send(meet(&first)));
    let port = ports[0];
    thread::spawn(move || {
        // A client with another protocol, and a client that sends nothing.
        while let Ok(mut visitor) = TcpStream::connect((Ipv4Addr::LOCALHOST, port)) {
            let _ = visitor.write_all(b"GET / HTTP/1.1\r\n\r\n");
            let _ = visitor.read(&mut [0; 64]);
        }
    });
    let founding = decided.recv_timeout(Duration::from_secs(60)).unwrap().unwrap();
    assert!(founding.is_sound());
    assert_eq!((founding.groups, founding.factor, founding.members.len()), (8, 3, 3));
    for own in ["a", "b", "c"] {
        assert!(founding.members.contains(&new_node(cluster(own, &ports, 3)).member), "{own}");
    }
}

/// A node restored from a backup, made when it was the only node, among nodes that wait for it to
/// found a cluster. It learns that they belong to no cluster, and they do not found one with it.
#[test]
fn a_backup_asks_nodes_that_wait_for_it() {
    let ports = ports(2);
    let late = new_node(cluster("b", &ports, 2));
    let (tell, decided) = channel();
    thread::spawn(move || tell.send(meet(&late)));
    assert!(!new_node(cluster("a", &ports, 2)).is_known(5).unwrap());
    assert!(decided.try_recv().is_err(), "it waits on");
}

#[test]
fn a_port_that_is_taken_is_named() {
    let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let port = taken.local_addr().unwrap().port();
    let error = meet(&new_node(cluster("a", &[port, 1], 2))).unwrap_err();
    let text = format!("cannot listen on 127.0.0.1:{port}: ");
    assert!(error.to_string().starts_with(&text), "{error}");
}
