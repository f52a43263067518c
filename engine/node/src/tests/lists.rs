//! Pages of a list whose parts come from before and after a division.

use model::api::{ListOrder, Reply, SessionRow};
use model::command::Principal;
use model::doubling::HashRange;
use model::ids::{GroupId, Micros, Placement, SessionId};

use crate::routing::lists::Parts;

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
    parts.add(ids.map(|id| row(&id)).collect(), false, vec![range]);
}

#[test]
fn each_session_is_listed_once_in_any_order_of_parts() {
    let orders: [&[(u32, u8)]; 3] = [
        &[(0, 0), (2, 1), (0, 1), (1, 0)],
        &[(2, 1), (0, 0), (7, 2), (1, 1), (3, 1)],
        &[(3, 1), (1, 1), (1, 0), (0, 0)],
    ];
    for order in orders {
        let mut parts = Parts::new(placement(), 100, ListOrder::ById);
        for (group, doublings) in order {
            assert!(!parts.is_complete(), "{order:?} before {group}");
            add(&mut parts, *group, *doublings);
        }
        assert!(parts.is_complete(), "{order:?}");
        let Reply::Sessions { rows, .. } = parts.page() else { unreachable!() };
        assert!(rows.iter().map(|row| row.id.to_string()).eq(ids()), "{order:?}");
    }
}

#[test]
fn a_group_that_has_divided_does_not_answer_for_its_child() {
    let mut parts = Parts::new(placement(), 100, ListOrder::ById);
    add(&mut parts, 0, 0);
    add(&mut parts, 1, 1);
    assert_eq!(parts.missing().collect::<Vec<_>>(), [GroupId(3)]);
}
