//! Tests how a cluster begins when the lists of its nodes differ and change.

use std::collections::{BTreeMap, BTreeSet};

use model::cluster::{MemberId, NodeName};
use model::config::ClusterConfig;
use node::Founding;
use proptest::prelude::*;

use super::name;
use crate::bootstrap::rules::{BootstrapState, Heard, Step};
use crate::listing::Listing;

const NAMES: [&str; 5] = ["s@10.0.0.1", "s@10.0.0.2", "s@10.0.0.3", "s@10.0.0.4", "s@10.0.0.5"];

fn member(at: usize) -> MemberId {
    MemberId::new(name(NAMES[at]).tag(), 1)
}

fn listing(at: usize) -> Listing {
    let cluster = ClusterConfig { factor: 3, ..ClusterConfig::alone(name(NAMES[at])) };
    Listing::new(&cluster, 8)
}

fn answer(places: &[usize]) -> BTreeSet<NodeName> {
    places.iter().map(|place| name(NAMES[*place])).collect()
}

/// A node in the simulation below.
#[derive(Debug, Clone)]
struct Node {
    listing: Listing,
    founding: Option<Founding>,
    heard: BTreeMap<NodeName, Heard>,
}

impl Node {
    fn new(at: usize) -> Node {
        Node { listing: listing(at), founding: None, heard: BTreeMap::new() }
    }

    fn state(&self) -> BootstrapState {
        match &self.founding {
            Some(founding) => BootstrapState::Founded(founding.clone()),
            None => BootstrapState::Empty { plan: self.listing.plan() },
        }
    }

    /// Decides on the last reports it received, some of which are old.
    fn turn(&mut self, at: usize) -> Option<String> {
        if self.founding.is_some() {
            return None;
        }
        match self.listing.decide(member(at), &self.heard) {
            Step::Found(members) => {
                let names = self.listing.names(&members);
                let founding =
                    Founding { cluster: at as u64 + 1, groups: 8, factor: 3, members, names };
                assert!(founding.is_sound(), "{founding:?}");
                self.founding = Some(founding);
                None
            }
            Step::Join(founding) => {
                self.founding = Some(founding);
                None
            }
            Step::Wait(why) => Some(why),
        }
    }
}

/// Four nodes; DNS lists the first three to each other.
fn three() -> Vec<Node> {
    let mut nodes: Vec<Node> = (0..4).map(Node::new).collect();
    tell(&mut nodes, 0..3, &[0, 1, 2]);
    nodes
}

/// The same once all three have promised the list, and the first has not received the reports of
/// that yet.
fn three_that_promised() -> Vec<Node> {
    let mut nodes = three();
    (1..3).for_each(|at| talk(&mut nodes, at, 0));
    drop(nodes[0].turn(0));
    (1..3).for_each(|at| talk(&mut nodes, 0, at));
    (1..3).for_each(|at| drop(nodes[at].turn(at)));
    nodes
}

/// Changes the answer of DNS for some nodes.
fn tell(nodes: &mut [Node], updated: impl IntoIterator<Item = usize>, list: &[usize]) {
    updated.into_iter().for_each(|at| nodes[at].listing.update(&answer(list)));
}

fn talk(nodes: &mut [Node], from: usize, to: usize) {
    let state = nodes[from].state();
    nodes[to].heard.insert(name(NAMES[from]), Ok((member(from), state)));
}

/// Several times, each node receives the reports of all others and decides.
fn settle(nodes: &mut [Node], places: &[usize]) -> Vec<Option<String>> {
    let mut last = Vec::new();
    for _ in 0..4 {
        for from in places {
            places.iter().filter(|to| *to != from).for_each(|to| talk(nodes, *from, *to));
        }
        last = places.iter().map(|at| nodes[*at].turn(*at)).collect();
    }
    last
}

fn clusters(nodes: &[Node]) -> BTreeSet<u64> {
    nodes.iter().filter_map(|node| Some(node.founding.as_ref()?.cluster)).collect()
}

#[test]
fn a_cluster_begins_once_enough_are_listed_and_all_agree() {
    let mut nodes: Vec<Node> = (0..5).map(Node::new).collect();
    tell(&mut nodes, 0..2, &[0, 1]);
    let why = settle(&mut nodes, &[0, 1]);
    assert_eq!(why[0].as_deref(), Some("DNS lists 2 nodes, fewer than the 3 copies"));
    tell(&mut nodes, 0..2, &[0, 1, 2]);
    tell(&mut nodes, [2], &[0, 1, 2, 3]);
    let why = settle(&mut nodes, &[0, 1, 2]);
    assert!(
        why[0].as_deref().is_some_and(|why| why.contains("another list: s@10.0.0.3")),
        "{why:?}"
    );
    tell(&mut nodes, [2], &[0, 1, 2]);
    assert_eq!(settle(&mut nodes, &[0, 1, 2]), [None, None, None]);
    // A node that starts later joins, with any list.
    tell(&mut nodes, [3], &[0, 3, 4]);
    assert_eq!(settle(&mut nodes, &[0, 3]), [None, None]);
    assert_eq!(clusters(&nodes), BTreeSet::from([1]));
    assert_eq!(nodes[3].founding.as_ref().map(|founding| founding.members.len()), Some(3));
}

#[test]
fn a_list_that_grows_in_the_middle_of_it_is_agreed_on_anew() {
    let mut nodes = three();
    talk(&mut nodes, 1, 0);
    talk(&mut nodes, 2, 0);
    nodes[0].turn(0);
    assert_eq!(nodes[0].listing.plan() % 2, 1, "it has promised");
    tell(&mut nodes, 0..4, &[1, 2, 3]);
    assert_eq!(nodes[0].listing.others().len(), 3, "what it promised stays");
    tell(&mut nodes, 1..4, &[0, 1, 2, 3]);
    assert_eq!(settle(&mut nodes, &[0, 1, 2, 3]), [None, None, None, None]);
    assert_eq!(clusters(&nodes).len(), 1);
}

#[test]
fn a_promise_holds_though_the_founder_is_listed_no_longer() {
    let mut nodes = three();
    for _ in 0..2 {
        (1..3).for_each(|at| talk(&mut nodes, at, 0));
        if nodes[0].listing.plan().is_multiple_of(2) {
            nodes[0].turn(0);
        }
        (1..3).for_each(|at| talk(&mut nodes, 0, at));
        (1..3).for_each(|at| drop(nodes[at].turn(at)));
    }
    // The founder has all promises and has not checked them yet, when DNS gives the others another
    // list.
    tell(&mut nodes, 1..4, &[1, 2, 3]);
    let why = settle(&mut nodes, &[1, 2, 3]);
    assert!(why.iter().all(Option::is_some), "they wait for the founder: {why:?}");
    nodes[0].turn(0);
    assert_eq!(clusters(&nodes), BTreeSet::from([1]));
    assert_eq!(settle(&mut nodes, &[0, 1, 2, 3]), [None, None, None, None]);
}

#[test]
fn who_is_lost_after_its_promise_does_not_hold_the_others() {
    let mut nodes = three_that_promised();
    assert!((0..3).all(|at| nodes[at].listing.plan() % 2 == 1), "all have promised");
    // The last node is lost before the founder receives its report, and another one replaces it.
    (0..2).for_each(|at| drop(nodes[at].heard.remove(&name(NAMES[2]))));
    let why = settle(&mut nodes, &[0, 1]);
    assert!(why.iter().all(Option::is_some), "DNS lists it still: {why:?}");
    tell(&mut nodes, [0, 1, 3], &[0, 1, 3]);
    settle(&mut nodes, &[0, 1, 3]);
    assert_eq!(settle(&mut nodes, &[0, 1, 3]), [None, None, None]);
    assert_eq!(clusters(&nodes), BTreeSet::from([1]));
    // It comes back with the promise that it made, and joins.
    assert_eq!(settle(&mut nodes, &[0, 1, 2, 3]), [None, None, None, None]);
    assert_eq!(clusters(&nodes).len(), 1);
}

#[test]
fn a_promise_that_was_taken_back_never_counts_again() {
    let mut nodes = three_that_promised();
    let promises = [1, 2].map(|at| (name(NAMES[at]), Ok((member(at), nodes[at].state()))));
    // The founder receives the report of one of them only, and gives up without the other.
    nodes[0].heard.remove(&name(NAMES[2]));
    tell(&mut nodes, [0], &[0, 1, 3]);
    drop(nodes[0].turn(0));
    tell(&mut nodes, 1..4, &[1, 2, 3]);
    (1..3).for_each(|at| talk(&mut nodes, 0, at));
    settle(&mut nodes, &[1, 2, 3]);
    assert_eq!(clusters(&nodes), BTreeSet::from([2]), "they go on without the founder");
    // Now it receives the old promises, and DNS returns the list they were made for.
    nodes[0].heard.extend(promises);
    tell(&mut nodes, [0], &[0, 1, 2]);
    (0..4).for_each(|_| drop(nodes[0].turn(0)));
    assert_eq!(clusters(&nodes).len(), 1);
}

/// Possible answers of DNS. Any two of these lists overlap.
const LISTS: [&[usize]; 5] = [&[0, 1, 2], &[1, 2, 3], &[0, 1, 2], &[1, 2, 3], &[0, 1, 2, 3]];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4_000))]

    /// Whatever DNS answers, in whatever order, however old the reports are, and whichever nodes
    /// receive them: at most one cluster begins.
    #[test]
    fn one_cluster_begins(steps in prop::collection::vec((0..16_u8, 0..5_usize, 0..5_usize), 1..300)) {
        let mut nodes: Vec<Node> = (0..5).map(Node::new).collect();
        // A network partition: nodes receive reports only from their own side.
        let mut cut: &[usize] = &[];
        for (step, at, other) in steps {
            let list = LISTS[other];
            let hears = |from: usize, to: usize| from != to && cut.contains(&from) == cut.contains(&to);
            match step {
                0 => nodes[at].listing.update(&answer(list)),
                1 => list.iter().for_each(|at| nodes[*at].listing.update(&answer(list))),
                2 => cut = list,
                // The last report of a node has expired.
                14 => drop(nodes[at].heard.remove(&name(NAMES[other]))),
                3..6 if hears(at, other) => talk(&mut nodes, at, other),
                3..9 => drop(nodes[at].turn(at)),
                _ => {
                    list.iter().filter(|from| hears(**from, at)).for_each(|from| talk(&mut nodes, *from, at));
                    drop(nodes[at].turn(at));
                }
            }
            prop_assert!(clusters(&nodes).len() <= 1, "{:?}", nodes);
        }
    }
}
