//! Where sessions and groups belong after doublings.

use crate::doubling::{HashRange, fits, groups_default};
use crate::ids::{GroupId, Placement};
use crate::intent::INTENT_SESSION;
use crate::limits::GROUPS_MAX;

#[test]
fn a_session_stays_or_goes_to_the_child_on_the_same_shard() {
    for (groups, shards) in [(1, 1), (3, 2), (256, 12), (1_000, 7)] {
        let placement = Placement::new(groups, shards);
        let mut moved = 0;
        for session in (0..1_000).map(|number| format!("ses_{number}")) {
            let first = placement.founding_group(&session);
            assert_eq!(placement.group_after(&session, 0), first);
            for doubling in 1..=placement.doublings_max() {
                let before = placement.group_after(&session, doubling - 1);
                let after = placement.group_after(&session, doubling);
                assert_eq!(placement.shard(after), placement.shard(first));
                if after != before {
                    assert_eq!(after, placement.child(before, doubling));
                    assert_eq!(placement.parent(after), Some(before));
                    assert_eq!(placement.made_by(after), doubling);
                    moved += usize::from(doubling == 1);
                }
            }
        }
        assert!((400..600).contains(&moved), "{moved} of 1,000 leave {groups} groups");
    }
}

#[test]
fn the_commands_of_operators_stay_in_their_group() {
    let placement = Placement::new(3, 2);
    for doublings in 0..=placement.doublings_max() {
        let group = placement.group_after(INTENT_SESSION, doublings);
        assert_eq!(group, placement.founding_group(INTENT_SESSION));
    }
}

#[test]
fn a_range_is_the_sum_of_its_parts() {
    let placement = Placement::new(3, 1);
    let parts = |group, doublings| {
        let range = HashRange { group: GroupId(group), doublings };
        placement.parts(range, 2).map(|part| part.0).collect::<Vec<_>>()
    };
    assert_eq!(parts(1, 0), [1, 4, 7, 10]);
    assert_eq!((parts(1, 1), parts(4, 1), parts(4, 2)), (vec![1, 7], vec![4, 10], vec![4]));
}

#[test]
fn doublings_end_at_the_limit_of_groups() {
    for (groups, doublings) in [(1, 16), (256, 8), (3, 14), (32_769, 0), (GROUPS_MAX, 0)] {
        let placement = Placement::new(groups, 1);
        assert_eq!(placement.doublings_max(), doublings, "{groups}");
        let most = placement.groups_after(doublings);
        assert!(placement.can_have(GroupId(most - 1)) && !placement.can_have(GroupId(most)));
    }
}

#[test]
fn larger_clusters_begin_with_more_groups() {
    assert_eq!(
        [0, 1, 3, 4, 9, 25, 26, 128].map(groups_default),
        [256, 256, 256, 512, 1024, 2048, 4096, 4096]
    );
}

#[test]
fn a_configuration_fits_a_cluster_before_and_after_doublings() {
    assert!([None, Some(6), Some(12), Some(48)].iter().all(|groups| fits(*groups, 6)));
    assert!([3, 7, 18].iter().all(|groups| !fits(Some(*groups), 6)));
}
