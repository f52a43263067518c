//! Which archive a node may evict to.

use model::ids::ArchiveId;

use crate::archiver::reconcile::trust::{Census, Peer, PeerArchive};

/// The node has archive 1, and 0 is none. Each peer has a present and a trusted archive.
#[track_caller]
fn check(known: u64, traces: &[u64], peers: &[(u64, u64)], expected: u64) {
    let id = |number: u64| (number != 0).then_some(ArchiveId(number));
    let peers = Vec::from_iter(peers.iter().map(|(present, trusted)| Peer {
        place: id(*present).map_or(PeerArchive::Unknown, PeerArchive::Found),
        trusted: id(*trusted),
    }));
    let traces = Vec::from_iter(traces.iter().copied().map(ArchiveId));
    let census = Census { present: ArchiveId(1), peers: &peers };
    assert_eq!(census.trusted(id(known), &traces), id(expected));
}

#[test]
fn the_first_archive_is_the_one_of_most_nodes() {
    check(0, &[], &[], 1);
    check(0, &[], &[(1, 0), (2, 0)], 1);
    check(0, &[], &[(2, 0), (2, 0)], 0);
    check(0, &[], &[(0, 0), (0, 0)], 0);
}

#[test]
fn a_node_without_a_memory_follows_its_peers_and_then_its_files() {
    check(0, &[2], &[(1, 1), (0, 0)], 1);
    check(0, &[], &[(1, 2), (1, 0)], 2);
    check(0, &[], &[(1, 1), (2, 2)], 1);
    check(0, &[], &[(1, 1), (2, 0)], 1);
    check(0, &[], &[(2, 2), (3, 3)], 0);
    check(0, &[2], &[(0, 0), (0, 0)], 0);
    check(0, &[2], &[], 2);
    check(0, &[1, 2], &[], 0);
}

#[test]
fn only_the_trust_of_most_nodes_replaces_a_confirmation() {
    check(2, &[], &[], 2);
    check(2, &[], &[(1, 0), (1, 0)], 2);
    check(2, &[], &[(1, 1), (1, 2)], 2);
    check(2, &[], &[(1, 1), (1, 1)], 1);
}
