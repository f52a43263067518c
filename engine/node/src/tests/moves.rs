//! How many connections may move to one core.

use crate::routing::moves::ClientCounts;

#[test]
fn few_clients_meet_and_many_are_spread() {
    let client_counts = ClientCounts::new(4);
    client_counts.enter(0);
    assert!(client_counts.has_room(1), "a lone client goes where its session is");
    let mut moved = 0;
    for _ in 1..400 {
        client_counts.enter(0);
        if client_counts.has_room(1) {
            client_counts.leave(0);
            client_counts.enter(1);
            moved += 1;
        }
    }
    assert_eq!(moved, 114, "an eighth above a quarter of 400, and two");
    client_counts.leave(1);
    client_counts.leave(1);
    assert!(client_counts.has_room(1));
}

#[test]
fn the_nodes_count_is_exact_although_requests_leave_the_shared_estimate_alone() {
    let counts = ClientCounts::new(128);
    (0..128).chain([7; 1_000]).for_each(|core| counts.enter(core));
    assert_eq!([1_127, 1_128].map(|level| counts.above(level)), [Some(1_128), None]);
    let peak = counts.estimate();
    for core in 0..128 {
        for step in [ClientCounts::enter, ClientCounts::leave, ClientCounts::trim] {
            step(&counts, core);
            assert_eq!(counts.estimate(), peak);
        }
    }
    (0..1_000).for_each(|_| counts.leave(7));
    counts.trim(7);
    assert!(counts.estimate() < peak - 900);
    (0..10_000).for_each(|_| counts.enter(7));
    assert_eq!(counts.above(10_127), Some(10_128));
}
