//! Readiness and drain, for different states of the cluster.

use model::cluster::{DataNode, MemberId, NodeName, name_tag};
use model::ids::{GroupId, Placement, Seq, ShardId};
use model::intent::Intent;
use shard::NodeId;
use shard::cluster::Cluster;
use shard::cluster::lost_groups::LostGroups;
use shard::cluster::replacement::Consent;
use shard::effect::{Gauges, Lack};
use shard::neighbours::NeighbourStatus;
use shard::timing::Timing;

use crate::status::majority::Affiliation;
use crate::status::node_status::{Grounds, NodeLiveness, NodeStatus, Readiness, ShardStatus};
use crate::storage::data_dir::provenance::Provenance;
use crate::storage::settings_file::{keep_intent, kept_intent};

fn node(name: &str) -> NodeId {
    NodeId(MemberId::new(name_tag(name), 7).0)
}

fn data(names: &[&str]) -> Vec<DataNode> {
    names.iter().map(|name| name_tag(name).into()).collect()
}

/// The status of node `own` in a cluster of three: `a`, `b` and `c` hold data.
fn status(own: &str) -> NodeStatus {
    let founders = vec![node("a"), node("b"), node("c")];
    let write = data(&["a", "b", "c"]);
    let (own, timing) = (node(own), Timing::default());
    let cluster =
        Cluster { own, founders, founding_factor: 3, write, factor: 3, timing, is_copy: false };
    NodeStatus::new(Placement::new(4, 1), &cluster, Intent::default())
}

/// The report of a shard that knows the current targets.
fn shard(groups_not_ready: u64, groups_hosted: u64, groups_to_give: u64) -> ShardStatus {
    let targets = u64::MAX;
    let gauges =
        Gauges { groups_not_ready, groups_hosted, groups_to_give, targets, ..Gauges::default() };
    let failing = (0 < groups_not_ready).then_some((GroupId(2), Lack::Progress));
    ShardStatus { gauges, failing, ..ShardStatus::default() }
}

fn neighbour(name: &str, alive: bool, ready: bool, intent: u64) -> NeighbourStatus {
    NeighbourStatus { node: node(name), alive, ready, intent, draining: false }
}

fn set(status: &NodeStatus, intent: &Intent, complete: bool) {
    status.set_intent(intent, data(&["a", "b", "c"]), complete);
}

/// The operators' commands after these, each a drain or an undrain.
fn said(words: &[(&str, &str)]) -> Intent {
    let mut intent = Intent::default();
    for (seq, (word, name)) in (1..).zip(words) {
        let event = format!("{{\"type\":\"{word}\",\"payload\":{{\"node\":\"{name}\"}}}}");
        intent.take(Seq(seq), event.as_bytes());
    }
    intent
}

#[test]
fn reasons_come_in_the_contracts_order() {
    for bits in 0_u32..256 {
        let bit = |place: u32| bits >> place & 1 == 1;
        let grounds = Grounds {
            draining: bit(0),
            divided: bit(5),
            router: bit(1),
            groups_not_ready: u64::from(bit(2)),
            hears_ready: bit(3),
            aware: bit(4),
            keyed: bit(6),
            has_wrong_clock: bit(7),
        };
        let expected = match (bit(0), bit(1), bit(2), bit(3), bit(4)) {
            (true, _, _, _, _) => Readiness::Draining,
            _ if bit(5) => Readiness::Divided,
            (_, false, true, _, _) => Readiness::Starting { groups_not_ready: 1 },
            (_, true, _, false, _) => Readiness::Unconnected,
            (_, _, _, _, false) => Readiness::Unaware,
            (_, _, _, _, true) if !bit(6) => Readiness::Keyless,
            (_, _, _, _, true) if bit(7) => Readiness::WrongClock,
            (_, _, _, _, true) => Readiness::Ready,
        };
        assert_eq!(Readiness::of(grounds), expected, "{grounds:?}");
    }
}

#[test]
fn a_node_that_holds_data_becomes_ready_step_by_step() {
    let status = status("a");
    assert_eq!(status.readiness(), Readiness::Starting { groups_not_ready: 1 }, "silent");
    status.report(ShardId(0), shard(2, 4, 0));
    assert_eq!(status.readiness(), Readiness::Starting { groups_not_ready: 2 });
    status.report(ShardId(0), shard(3, 1, 0));
    assert_eq!(status.readiness(), Readiness::Starting { groups_not_ready: 3 }, "one copy");
    status.report(ShardId(0), shard(0, 4, 0));
    assert_eq!(status.readiness(), Readiness::Unaware);
    set(&status, &said(&[("drain", "b")]), false);
    assert_eq!(status.readiness(), Readiness::Unaware, "more may have been said");
    set(&status, &said(&[("drain", "b"), ("drain", "c")]), true);
    assert_eq!(status.readiness(), Readiness::Ready);
    set(&status, &said(&[("drain", "b"), ("drain", "c"), ("drain", "a")]), false);
    assert_eq!(status.readiness(), Readiness::Draining);
    let undrained = said(&[("drain", "b"), ("drain", "c"), ("drain", "a"), ("undrain", "a")]);
    set(&status, &undrained, false);
    assert_eq!(status.readiness(), Readiness::Ready, "it stays known");
    status.report(ShardId(0), shard(1, 4, 0));
    assert_eq!(status.readiness(), Readiness::Starting { groups_not_ready: 1 });
    status.report(ShardId(0), shard(0, 4, 0));
    assert_eq!(status.readiness(), Readiness::Ready, "all groups were seen to be ready");
    status.leave();
    assert_eq!(status.readiness(), Readiness::Draining);
}

#[test]
fn a_leader_out_of_reach_makes_any_node_unready() {
    let starting = Readiness::Starting { groups_not_ready: 1 };
    for (name, expected) in [("a", starting), ("r", Readiness::Unconnected)] {
        let status = status(name);
        set(&status, &Intent::default(), true);
        status.report_neighbours(vec![neighbour("b", true, true, 0)]);
        for (unreachable_group, expected) in
            [(Some(GroupId(1)), expected), (None, Readiness::Ready)]
        {
            status.report(ShardId(0), ShardStatus { unreachable_group, ..shard(0, 0, 0) });
            assert_eq!(status.readiness(), expected);
        }
    }
}

#[test]
fn a_few_groups_without_a_quorum_leave_other_nodes_ready() {
    let status = status("a");
    set(&status, &Intent::default(), true);
    let starting = Readiness::Starting { groups_not_ready: 1 };
    for (lost, expected) in [(255, Readiness::Ready), (256, starting)] {
        let lost_groups = LostGroups { first: Some(GroupId(1)), lost, all: 4_096 };
        status.report(ShardId(0), ShardStatus { lost_groups, ..shard(0, 0, 0) });
        assert_eq!(status.readiness(), expected);
    }
}

#[test]
fn a_router_needs_a_node_that_is_ready() {
    let status = status("r");
    set(&status, &Intent::default(), true);
    status.report(ShardId(0), shard(0, 0, 0));
    assert!(status.is_router());
    let cases = [
        (neighbour("a", false, true, 0), Readiness::Unconnected),
        (neighbour("a", true, false, 0), Readiness::Unconnected),
        (
            NeighbourStatus { draining: true, ..neighbour("a", true, true, 0) },
            Readiness::Unconnected,
        ),
        (neighbour("other", true, true, 0), Readiness::Unconnected),
        (neighbour("a", true, true, 0), Readiness::Ready),
    ];
    for (heard, expected) in cases {
        status.report_neighbours(vec![heard]);
        assert_eq!(status.readiness(), expected, "{heard:?}");
    }
    set(&status, &said(&[("drain", "a")]), true);
    assert_eq!(status.readiness(), Readiness::Unconnected);
}

#[test]
fn a_drained_node_that_is_to_hold_no_data_drains_no_more() {
    let status = status("c");
    let drained = said(&[("drain", "c")]);
    set(&status, &drained, true);
    status.report(ShardId(0), shard(0, 4, 0));
    status.report_neighbours(vec![neighbour("a", true, true, 1)]);
    assert_eq!((status.readiness(), status.is_drained()), (Readiness::Draining, true));
    status.set_intent(&drained, data(&["a", "b"]), true);
    assert_eq!((status.readiness(), status.is_drained()), (Readiness::Ready, false));
    assert!(!status.is_draining(name_tag("c")));
    assert_eq!(drain_targets(&status), (1, Vec::new()));
    // The drain counts again once the node should hold data again.
    set(&status, &drained, true);
    assert_eq!(status.readiness(), Readiness::Draining);
}

#[test]
fn a_node_is_drained_when_all_who_live_know() {
    let status = status("a");
    status.report(ShardId(0), shard(0, 4, 0));
    let others = |b: u64, c: u64, c_lives: bool| {
        vec![neighbour("b", true, true, b), neighbour("c", c_lives, true, c)]
    };
    status.report_neighbours(others(9, 9, true));
    assert!(!status.is_drained(), "no operator asked for it");
    set(&status, &said(&[("drain", "b"), ("drain", "a"), ("drain", "c")]), true);
    for (b, c, c_lives, drained) in [
        (3, 3, true, true),
        (2, 2, true, true),
        (2, 1, true, false),
        (1, 2, true, false),
        (2, 0, false, true),
        (0, 0, false, false),
    ] {
        status.report_neighbours(others(b, c, c_lives));
        assert_eq!(status.is_drained(), drained, "b knows {b}, c knows {c}, lives: {c_lives}");
    }
    status.report_neighbours(others(3, 3, true));
    status.report(ShardId(0), shard(0, 4, 1));
    assert!(!status.is_drained(), "it leads what another could");
    let mut late = shard(0, 4, 0);
    late.gauges.targets = status.revision() - 1;
    status.report(ShardId(0), late);
    assert!(!status.is_drained(), "what it led was seen before it knew");
    status.report(ShardId(0), shard(0, 4, 0));
    assert!(status.is_drained());
    // A node that is not ready for another reason is not drained.
    set(&status, &said(&[("drain", "a"), ("undrain", "a")]), true);
    status.leave();
    assert!(!status.is_drained());
}

/// The number of the targets that shards get, and the nodes to drain.
fn drain_targets(status: &NodeStatus) -> (u64, Vec<model::cluster::NameTag>) {
    let targets = status.targets();
    (targets.seq, targets.draining)
}

#[test]
fn shards_get_each_change_of_the_draining_nodes() {
    let status = status("a");
    let mut seen = status.revision();
    let mut changed = || {
        let now = status.revision();
        std::mem::replace(&mut seen, now) != now
    };
    set(&status, &said(&[]), false);
    assert!(!changed());
    assert!(!status.targets().complete, "groups stay where they are");
    set(&status, &said(&[]), true);
    assert!(changed() && status.targets().complete);
    set(&status, &said(&[("drain", "b")]), true);
    assert!(changed());
    assert_eq!(drain_targets(&status), (1, vec![name_tag("b")]));
    set(&status, &said(&[("drain", "b")]), true);
    assert!(!changed());
    status.leave();
    assert!(changed());
    assert_eq!(drain_targets(&status), (1, vec![name_tag("b"), name_tag("a")]));
    let names: Vec<NodeName> = status.intent().draining().keys().cloned().collect();
    assert_eq!(names, [NodeName::new("b").unwrap()], "no node leaves");
}

#[test]
fn a_silent_node_is_suspect() {
    let status = status("a");
    assert_eq!(status.liveness(name_tag("b")), NodeLiveness::Suspect, "it may yet come");
    status.report_neighbours(vec![neighbour("b", true, true, 4)]);
    assert_eq!(status.liveness(name_tag("b")), NodeLiveness::Alive { ready: true, intent: Seq(4) });
    // Before its disk was replaced, the node was another member under the same name.
    let before =
        NeighbourStatus { node: NodeId(node("b").0 ^ 1), ..neighbour("b", false, true, 0) };
    status.report_neighbours(vec![before, neighbour("b", true, false, 5)]);
    assert_eq!(
        status.liveness(name_tag("b")),
        NodeLiveness::Alive { ready: false, intent: Seq(5) }
    );
    status.report_neighbours(vec![before]);
    assert_eq!(status.liveness(name_tag("b")), NodeLiveness::Suspect);
}

#[test]
fn what_operators_add_and_remove_changes_who_should_hold_data() {
    let status = status("d");
    assert!(status.is_router());
    let added = r#"{"type":"add","payload":{"node":"d","host":"h","port":1}}"#;
    let preferred = r#"{"type":"prefer","payload":{"group":2,"node":"d"}}"#;
    let mut intent = Intent::default();
    for (seq, event) in (1..).zip([added, preferred]) {
        intent.take(Seq(seq), event.as_bytes());
    }
    let four = data(&["a", "b", "c", "d"]);
    status.set_intent(&intent, four.clone(), true);
    assert!(!status.is_router());
    let targets = status.targets();
    assert_eq!((targets.write, targets.preferred), (four, vec![(GroupId(2), name_tag("d"))]));
    status.report(ShardId(0), shard(4, 0, 0));
    assert_eq!(status.readiness(), Readiness::Starting { groups_not_ready: 4 }, "no copy yet");
    intent.take(Seq(3), br#"{"type":"remove","payload":{"node":"d"}}"#);
    let three = data(&["a", "b", "c"]);
    status.set_intent(&intent, three, true);
    assert!(status.is_router());
    assert_eq!(status.readiness(), Readiness::Unconnected, "it forwards, or would");
}

#[test]
fn a_copy_is_reported_until_all_groups_were_ready() {
    let status = status("a");
    status.set_provenance(Provenance::Backup);
    status.report(ShardId(0), shard(1, 4, 0));
    assert_eq!(status.provenance(), Provenance::Backup);
    status.report(ShardId(0), shard(0, 4, 0));
    status.report(ShardId(0), shard(1, 4, 0));
    assert_eq!(status.provenance(), Provenance::Original, "what it lacks later has other reasons");
}

#[test]
fn a_node_is_behind_what_others_know() {
    let status = status("a");
    assert!(!status.is_behind());
    let cases = [
        (neighbour("b", true, true, 1), true),
        (neighbour("b", false, true, 1), false),
        (neighbour("b", true, false, 0), false),
    ];
    for (neighbour, expected) in cases {
        status.report_neighbours(vec![neighbour]);
        assert_eq!(status.is_behind(), expected, "{neighbour:?}");
    }
    status.note_said(Seq(2));
    assert!(status.is_behind());
    set(&status, &said(&[("drain", "b"), ("drain", "c")]), false);
    assert!(!status.is_behind() && !status.is_up_to_date(), "there may be more");
    set(&status, &said(&[("drain", "b"), ("drain", "c")]), true);
    assert!(status.is_up_to_date());
    status.note_said(Seq(3));
    assert!(!status.is_up_to_date());
}

#[test]
fn what_was_wanted_is_kept() {
    let dir = super::TempDir::new();
    assert_eq!(kept_intent(dir.path()), Ok(Intent::default()));
    for intent in [said(&[("drain", "b")]), said(&[("drain", "b"), ("remove", "c")])] {
        keep_intent(dir.path(), &intent).unwrap();
        assert_eq!(kept_intent(dir.path()), Ok(intent));
    }
    let path = dir.path().join("intent");
    let good = std::fs::read(&path).unwrap();
    for place in 0..good.len() {
        let mut bad = good.clone();
        bad[place] ^= 1;
        std::fs::write(&path, &bad).unwrap();
        assert!(kept_intent(dir.path()).is_err(), "byte {place}");
        std::fs::write(&path, &good[..place]).unwrap();
        assert!(kept_intent(dir.path()).is_err(), "the first {place} bytes");
    }
}

/// The status of node `a` in a cluster that was founded by these nodes.
fn founded_by(founders: &[&str]) -> NodeStatus {
    let write = data(&["a", "b", "c"]);
    let founders: Vec<NodeId> = founders.iter().map(|name| node(name)).collect();
    let founding_factor = u32::try_from(founders.len()).unwrap();
    let (own, timing) = (node("a"), Timing::default());
    let cluster =
        Cluster { own, founders, founding_factor, write, factor: 3, timing, is_copy: false };
    NodeStatus::new(Placement::new(4, 1), &cluster, Intent::default())
}

#[test]
fn a_cluster_without_a_majority_takes_no_writes_beside_another() {
    let status = founded_by(&["a"]);
    assert!(status.is_divided(), "no other node has answered yet");
    assert!(status.note_affiliation(name_tag("b"), Affiliation::Nowhere));
    assert!(status.note_affiliation(name_tag("c"), Affiliation::Nowhere));
    assert!(!status.is_divided(), "they will join");
    assert!(status.note_affiliation(name_tag("c"), Affiliation::Elsewhere));
    assert!(!status.note_affiliation(name_tag("c"), Affiliation::Elsewhere), "it is no news");
    assert!(status.is_divided());
    assert_eq!(status.readiness(), Readiness::Divided);
    assert_eq!(status.elsewhere(), [name_tag("c")]);
    status.report_neighbours(vec![neighbour("b", true, true, 0)]);
    assert!(!status.is_divided(), "two of three are a majority");
    assert_eq!(status.elsewhere(), [name_tag("c")], "the third is named");
    // A member that is away still belongs to the cluster.
    status.report_neighbours(vec![neighbour("b", false, false, 0)]);
    assert!(!status.is_divided());
}

#[test]
fn a_cluster_that_most_nodes_founded_waits_for_no_other() {
    let status = founded_by(&["a", "b", "c"]);
    assert!(!status.is_divided());
    status.note_affiliation(name_tag("c"), Affiliation::Elsewhere);
    assert!(!status.is_divided());
    status.note_affiliation(name_tag("b"), Affiliation::Elsewhere);
    assert!(status.is_divided());
}

#[test]
fn a_consent_needs_verified_files_and_an_archive_without_losses() {
    let status = status("a");
    set(&status, &Intent::default(), true);
    for (verified, doubts_archive, expected) in [
        (0, false, Consent::Verifying),
        (1, true, Consent::Damaged),
        (1, false, Consent::Given { needed: 2 }),
    ] {
        status.report(ShardId(0), ShardStatus { verified, ..shard(0, 4, 0) });
        status.set_doubts_archive(doubts_archive);
        assert_eq!(status.consent(name_tag("c"), 1), expected);
    }
}
