//! Tests the count of pending deletions while nodes are down or behind.

use model::api::GroupRow;

use super::{by_tag, group, named, silent};
use crate::operator::NodeRow;
use crate::operator::groups::deletions_pending;

fn counting(name: &str, counts: &[(u32, usize)]) -> NodeRow {
    named(name, |report| report.deletions_by_group = counts.to_vec())
}

fn down(name: &str) -> NodeRow {
    NodeRow { node: name.to_owned(), ..silent("suspect") }
}

fn count(rows: &[Option<GroupRow>], nodes: &[NodeRow]) -> u64 {
    deletions_pending(rows, &by_tag(nodes))
}

#[test]
fn each_group_counts_once_whichever_of_its_nodes_are_down() {
    let nodes = [
        counting("a", &[(0, 300)]),
        counting("b", &[(0, 300), (1, 48)]),
        down("c"),
        counting("d", &[(1, 48)]),
    ];
    assert_eq!(count(&[Some(group(0, "abc")), Some(group(1, "dbc"))], &nodes), 348);
    // One leader is unknown, and the other sends no report.
    assert_eq!(count(&[None, Some(group(1, "cbd"))], &nodes), 348);
}

#[test]
fn a_follower_that_is_behind_changes_nothing() {
    let rows = [Some(group(0, "abc")), Some(group(1, "abc"))];
    let nodes = [counting("a", &[(0, 9)]), counting("b", &[(0, 2), (1, 7)]), counting("c", &[])];
    assert_eq!(count(&rows, &nodes), 9);
}
