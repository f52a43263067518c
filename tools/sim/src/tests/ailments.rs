//! One node stays ill, in each way and in each role, or two do.

use crate::base::count::{Fault, Reached};
use crate::faults::ailment::{AILMENTS, ROLES};
use crate::tests::{counts_of, reaches};

const OPTIONS: &str = "extras=none load=light seconds=1 faults=none";

fn check(seed: usize, features: &str, ailment: (&str, Fault), role: (&str, Fault)) {
    let run =
        counts_of(&format!("{seed} {OPTIONS} {features} ailment={} role={}", ailment.0, role.0));
    assert_eq!([ailment.1, role.1].map(|fault| run.faults(fault)), [1, 1], "{run}");
}

#[test]
fn no_ailment_of_a_voter_harms_the_others() {
    let (_, role, counter) = ROLES[0];
    for (seed, (_, name, fault)) in AILMENTS.into_iter().enumerate() {
        check(seed, "nodes=3", (name, fault), (role, counter));
    }
}

#[test]
#[ignore = "slow"]
fn no_ailment_in_any_role_keeps_the_others_from_archiving() {
    for (seed, (_, name, fault)) in AILMENTS.into_iter().enumerate() {
        for (_, role, counter) in ROLES {
            check(seed, "archive=on packed=on", (name, fault), (role, counter));
        }
    }
}

#[test]
fn text_is_erased_beside_a_member_that_answers_and_stays_behind() {
    reaches(&format!("{OPTIONS} ailment=full role=voter"), &[Reached::ErasedBesideLaggingMember]);
}

fn check_pair(seed: usize, nodes: usize, first: &str, second: &str) {
    let ailments = format!("ailment={first} second={second} drain=on");
    let run = counts_of(&format!("{seed} {OPTIONS} nodes={nodes} {ailments}"));
    assert_eq!(run.faults(Fault::DrainBesideIllNodes), 1, "{run}");
}

#[test]
fn a_drain_beside_a_wrong_clock_and_another_ailment_stops_no_write() {
    for (seed, (_, name, _)) in AILMENTS.into_iter().enumerate() {
        check_pair(seed, 3, "wrong-clock", name);
    }
}

#[test]
fn an_idle_leader_whose_sessions_are_on_a_stuck_disk_resigns() {
    let ailments = "nodes=3 cache=1 ailment=wrong-clock second=stuck-disk drain=none";
    let runs = counts_of(&format!("--seeds 0..4 {OPTIONS} {ailments}"));
    assert_eq!(runs.faults(Fault::TwoIllNodes), 4, "{runs}");
}

#[test]
#[ignore = "slow"]
fn no_two_ailments_stop_the_writes_of_a_majority() {
    for (seed, (_, first, _)) in AILMENTS.into_iter().enumerate() {
        for (_, second, _) in &AILMENTS[seed..] {
            check_pair(seed, 5, first, second);
        }
        for first_of_three in ["slow-disk", "no-archive"] {
            check_pair(seed, 3, first_of_three, first);
        }
    }
}
