//! Three real processes that use TLS between each other, and nodes with a wrong TLS configuration.

use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};

use crate::harness::TIMEOUT;
use crate::harness::authority::Authority;
use crate::harness::cluster::Cluster;
use crate::harness::wait::until;

/// The type of a TLS alert record.
const ALERT: u8 = 21;

#[test]
fn nodes_require_tls_of_each_other() {
    let [ours, other] = ["ours", "another"].map(Authority::new);
    let mut cluster = Cluster::stopped(3);
    for (node, name) in cluster.nodes.iter_mut().zip(["a", "b", "c"]) {
        ours.equip(node, name);
    }
    let mut cluster = cluster.started();
    let sessions = cluster.sessions(4);
    cluster.append(&sessions, 1);
    cluster.check(&sessions, 1);
    // A client that speaks the peer protocol without TLS gets a TLS alert.
    let mut stranger = TcpStream::connect((Ipv4Addr::LOCALHOST, cluster.ports[0]))
        .expect("the port can be reached");
    stranger.set_read_timeout(Some(TIMEOUT)).expect("it can be set");
    stranger.write_all(b"STCP\x01\x01\x01\x00").expect("it can be written");
    let mut first = [0];
    stranger.read_exact(&mut first).expect("it gets an alert");
    assert_eq!(first, [ALERT]);

    // Another authority, no TLS, and a missing file.
    let both_say = |cluster: &Cluster, words: [&str; 2]| {
        until("both sides say so", || {
            [0, 1].iter().all(|node| cluster.nodes[*node].log().contains(words[*node]))
        });
    };
    cluster.kill(1);
    other.equip(&mut cluster.nodes[1], "b");
    cluster.spawn(1);
    both_say(&cluster, ["is not signed by the configured authorities"; 2]);
    cluster.kill(1);
    let none = ["CERT", "KEY", "CA"].map(|kind| format!("STARCITE_PEER_TLS_{kind}"));
    cluster.nodes[1].add_environment(&none.each_ref().map(|name| (name.as_str(), "")));
    cluster.spawn(1);
    let words = ["it does not speak TLS, which is", "it speaks TLS, which is not configured here"];
    both_say(&cluster, words);
    cluster.append(&sessions, 2);
    cluster.kill(1);
    ours.equip(&mut cluster.nodes[1], "b");
    fs::rename(ours.file("b.key"), ours.file("kept")).expect("it can be moved");
    assert_eq!(cluster.nodes[1].run_to_end().code(), Some(1));
    assert!(cluster.nodes[1].log().contains("b.key: No such file"), "it says which");

    fs::rename(ours.file("kept"), ours.file("b.key")).expect("it can be moved");
    cluster.restart(1);
    cluster.check(&sessions, 2);
    cluster.append(&sessions, 3);
    cluster.check(&sessions, 3);
}
