//! Pages of a list whose parts come from before and after a split.

use model::api::{List, Reply, SessionRow};
use model::command::Principal;
use model::doubling::{HashRange, RangeSet};
use model::ids::{GroupId, Micros, Placement, SessionId};

use crate::routing::lists::parts::Parts;

const SESSIONS: usize = 40;

fn placement() -> Placement {
    Placement::new(2, 1)
}

fn row(id: &str) -> SessionRow {
    SessionRow::new(SessionId::new(id).unwrap(), Principal::service(), Micros(1))
}

fn ids() -> impl Iterator<Item = String> {
    (0..SESSIONS).map(|number| format!("s{number:02}"))
}

/// Adds the answer of a node that leads a group after some doublings.
fn add(parts: &mut Parts, group: u32, doublings: u8) {
    let range = HashRange { group: GroupId(group), doublings };
    let ids = ids().filter(|id| placement().group_after(id, doublings) == range.group);
    let source = group << 8 | u32::from(doublings);
    parts.put(source, ids.map(|id| row(&id)).collect(), false, [range].into_iter().collect());
}

#[test]
fn each_session_is_listed_once_in_any_order_of_parts() {
    let orders: [&[(u32, u8)]; 3] = [
        &[(2, 1), (0, 1), (1, 0)],
        &[(2, 1), (0, 0), (7, 2), (1, 1), (3, 2), (0, 1), (2, 1)],
        &[(3, 1), (1, 1), (1, 0), (0, 0), (1, 0)],
    ];
    for order in orders {
        let mut parts = Parts::new(placement(), &List::default());
        for (group, doublings) in order {
            assert!(parts.missing().next().is_some(), "{order:?} before {group}");
            add(&mut parts, *group, *doublings);
        }
        assert_eq!(parts.missing().next(), None, "{order:?}");
        let Reply::Sessions { rows, .. } = parts.into_page() else { panic!("{order:?}") };
        assert!(rows.iter().map(|row| row.id.to_string()).eq(ids()), "{order:?}");
    }
}

#[test]
fn a_group_that_has_split_does_not_answer_for_its_child() {
    let mut parts = Parts::new(placement(), &List::default());
    add(&mut parts, 0, 0);
    add(&mut parts, 1, 1);
    assert_eq!(parts.missing().collect::<Vec<_>>(), [GroupId(3)]);
}

fn groups(ids: impl IntoIterator<Item = u32>) -> RangeSet {
    ids.into_iter().map(|id| HashRange::from(GroupId(id))).collect()
}

#[test]
fn a_nodes_later_part_replaces_its_earlier_one() {
    let mut parts = Parts::new(Placement::new(200, 1), &List::default());
    parts.put(1, Vec::new(), false, groups(0..130));
    parts.put(2, Vec::new(), false, groups(131..199));
    assert!(parts.missing().eq([130, 199].map(GroupId)));
    parts.put(1, Vec::new(), false, groups(1..131));
    assert!(parts.missing().eq([0, 199].map(GroupId)));
}

#[test]
fn a_page_without_a_row_to_continue_from_is_not_complete() {
    let mut parts = Parts::new(placement(), &List::default());
    parts.put(1, Vec::new(), true, groups([0, 1]));
    assert_eq!(parts.missing().count(), 2);
}

#[test]
fn a_deposed_leader_hides_no_session_of_its_successor() {
    let id = ids().find(|id| placement().founding_group(id) == GroupId(0)).unwrap();
    let mut parts = Parts::new(placement(), &List::default());
    parts.put(1, Vec::new(), false, groups([0]));
    parts.put(2, vec![row(&id)], false, groups([0, 1]));
    assert_eq!(parts.missing().count(), 2);
    // Only the successor responds again.
    parts.put(2, vec![row(&id)], false, groups([0, 1]));
    let page = Reply::Sessions { rows: vec![row(&id)], more: false, groups: groups([0, 1]) };
    assert_eq!(parts.into_page(), page);
}
