//! A node discards damaged files only while each group has an intact majority without them.

use model::cluster::{DataNode, NameTag, PEER_PROTOCOLS, ZoneTag};
use model::ids::Instant;

use crate::cluster::Cluster;
use crate::cluster::replacement::Decision::{Confirm, Discard, Exit, Wait};
use crate::cluster::replacement::{Consent, Requests, Responder, Rounds, may_request, suffices};
use crate::neighbours::NeighbourStatus;
use crate::tests::cluster::node;

const REQUESTER: NameTag = NameTag(1);

fn data_nodes(count: u32) -> Vec<DataNode> {
    (1..=count).map(|name| NameTag(name).into()).collect()
}

fn intact(write: &[DataNode], factor: u32) -> Responder<'_> {
    let (own, is_ready, is_damaged) = (NameTag(2), true, false);
    Responder { own, write, factor, groups: 64, neighbours: &[], is_ready, is_damaged, verified: 0 }
}

#[test]
fn a_replacement_needs_a_majority_of_any_group() {
    for (nodes, factor, needed) in [(3, 3, 2), (6, 3, 5), (4, 4, 3), (5, 5, 3), (3, 2, 3)] {
        let consent = intact(&data_nodes(nodes), factor).consent(REQUESTER);
        for count in 0..=nodes as usize {
            let mut responses = vec![consent; count];
            responses.extend([Consent::HoldsNoData, Consent::NotReady, Consent::Damaged]);
            responses.push(Consent::Verifying);
            assert_eq!(suffices(&responses), needed <= count, "{count} of {nodes}");
            responses.push(Consent::HearsRequester);
            assert!(!suffices(&responses));
        }
    }
    assert!(!suffices(&[Consent::Given { needed: 2 }, Consent::Given { needed: 3 }]));
}

#[test]
fn only_an_intact_data_node_that_misses_the_requester_consents() {
    let write = data_nodes(3);
    let (intact, node) = (intact(&write, 3), node(1, 9));
    let heard = [NeighbourStatus { node, alive: true, ready: false, intent: 0, draining: false }];
    for (responder, expected) in [
        (Responder { own: NameTag(4), ..intact }, Consent::HoldsNoData),
        (Responder { neighbours: &heard, ..intact }, Consent::HearsRequester),
        (Responder { is_ready: false, ..intact }, Consent::NotReady),
        (Responder { is_damaged: true, ..intact }, Consent::Damaged),
    ] {
        assert_eq!(responder.consent(REQUESTER), expected);
    }
}

#[test]
fn no_replacement_is_requested_in_vain_or_for_files_that_only_look_damaged() {
    let of =
        |nodes, factor| Cluster { write: data_nodes(nodes), factor, ..Cluster::alone(node(1, 1)) };
    // A new cluster has recorded no protocol.
    assert!(may_request(&of(3, 3), 0) && may_request(&of(3, 3), PEER_PROTOCOLS.1));
    assert!(!may_request(&of(3, 3), PEER_PROTOCOLS.1 + 1));
    for cluster in [of(1, 1), of(3, 2), of(2, 3), Cluster { is_copy: true, ..of(3, 3) }] {
        assert!(!may_request(&cluster, 0), "{cluster:?}");
    }
}

#[test]
fn a_failed_round_restarts_the_count() {
    let (mut rounds, given) = (Rounds::default(), [Consent::Given { needed: 2 }; 2]);
    let decisions = [2, 2, 1, 2, 2, 2].map(|count| rounds.decide(&given[..count]));
    assert_eq!(decisions, [Confirm, Confirm, Wait, Confirm, Confirm, Discard]);
    for (last, expected) in [(Consent::NotReady, Wait), (Consent::HearsRequester, Exit)] {
        assert!((0..7).all(|_| rounds.decide(&[Consent::HearsRequester; 2]) == Wait));
        assert_eq!(rounds.decide(&[Consent::HearsRequester, last]), expected);
    }
}

#[test]
fn two_nodes_may_be_missing_only_if_they_share_no_group() {
    let in_zone = |name| DataNode { name: NameTag(name), zone: Some(ZoneTag(name % 3)) };
    let write: Vec<DataNode> = (1..=6).map(in_zone).collect();
    let ready = |name| NeighbourStatus {
        node: node(name, 1),
        alive: true,
        ready: true,
        intent: 0,
        draining: false,
    };
    for (others, needed) in [([3, 5, 6], 4), ([3, 4, 6], 5)] {
        let responder = Responder { neighbours: &others.map(ready), ..intact(&write, 3) };
        assert_eq!(responder.consent(REQUESTER), Consent::Given { needed });
    }
}

#[test]
fn each_waiting_process_needs_a_verification_after_its_first_request() {
    let (write, mut requests) = (data_nodes(3), Requests::default());
    let given = Consent::Given { needed: 2 };
    for (seconds, process, verified, expected, wanted) in [
        (0, 1, 0, Consent::Verifying, 1),
        (2, 1, 1, given, 1),
        (4, 2, 1, Consent::Verifying, 2),
        (6, 2, 2, given, 2),
        (600, 2, 2, Consent::Verifying, 3),
    ] {
        let (responder, now) = (Responder { verified, ..intact(&write, 3) }, seconds * 1_000_000);
        assert_eq!(
            requests.respond(&responder, (REQUESTER, process), Instant::from_micros(now)),
            expected
        );
        assert_eq!(requests.verification(Instant::from_micros(now)), Some(wanted));
    }
    assert_eq!(requests.verification(Instant::from_micros(1_000_000_000)), None);
}
