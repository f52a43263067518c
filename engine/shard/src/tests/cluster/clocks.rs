//! Which wall clock is wrong, and what its node does then.

use model::api::Reply;
use model::ids::{Duration, Instant, Micros, Now};

use crate::cluster::clocks::{ClockCheck, ClockSample};
use crate::tests::cluster::founders;
use crate::tests::cluster::sickness::balanced;
use crate::tests::world::create;

const HOUR: i64 = 3_600;

fn at(second: u64, error_seconds: i64) -> Now {
    let wall = Micros((1_700_000_000 + second).strict_add_signed(error_seconds) * 1_000_000);
    Now { monotonic: Instant::ZERO + Duration::from_secs(second), wall }
}

fn samples(second: u64, errors: &[i64]) -> Vec<ClockSample> {
    let sample = |now: Now| ClockSample { wall: now.wall, received_at: now.monotonic };
    errors.iter().map(|error| sample(at(second, *error))).collect()
}

#[test]
fn a_clock_is_wrong_only_against_a_majority_that_agrees() {
    #[rustfmt::skip]
    let cases: [(_, _, _, &[i64], _); 11] = [
        ("ahead",                       3, HOUR,  &[0, 0],           Some(HOUR)),
        ("behind",                      3, -11,   &[0, 0],           Some(-11)),
        ("within the limit",            3, 10,    &[0, 0],           None),
        ("close to one of the others",  3, 15,    &[0, 8],           None),
        ("another one is wrong",        3, 0,     &[0, HOUR],        None),
        ("all differ",                  3, 0,     &[HOUR, 2 * HOUR], None),
        ("a clock is missing",          3, HOUR,  &[0],              None),
        ("two nodes",                   2, HOUR,  &[0],              None),
        ("a wrong majority",            3, 0,     &[HOUR, HOUR],     Some(-HOUR)),
        ("two of five",                 5, HOUR,  &[0, 0, 0, HOUR],  Some(HOUR)),
        ("a router beside one node",    1, HOUR,  &[0],              Some(HOUR)),
    ];
    for (name, data_nodes, own, others, expected) in cases {
        let mut check = ClockCheck::default();
        for second in 1..=2 {
            check.observe(&samples(second, others), data_nodes, at(second, own));
        }
        assert_eq!(check.error_seconds, expected, "{name}");
        assert_eq!(check.range.contains(at(2, own)), expected.is_none(), "{name}");
    }
}

#[test]
fn old_samples_raise_a_doubt_but_accuse_no_node() {
    let (mut check, old) = (ClockCheck::default(), samples(1, &[0, 0]));
    for second in 1..=12 {
        check.observe(&old, 3, at(second, HOUR));
        assert_eq!((check.range.contains(at(second, HOUR)), check.error_seconds), (false, None));
    }
    check.observe(&old, 3, at(13, HOUR));
    assert!(check.range.contains(at(13, HOUR)));
}

#[test]
fn a_wrong_clock_stays_wrong_until_another_one_agrees_or_none_is_known() {
    for (own, others, is_wrong) in
        [(HOUR, &[0][..], true), (8, &[0, 0], true), (4, &[0], false), (HOUR, &[], false)]
    {
        let mut check = ClockCheck::default();
        for second in 1..=2 {
            check.observe(&samples(second, &[0, 0]), 3, at(second, HOUR));
        }
        check.observe(&samples(3, others), 3, at(3, own));
        assert_eq!(check.error_seconds.is_some(), is_wrong, "{own} beside {others:?}");
        assert_eq!(check.range.contains(at(3, own)), own < HOUR || !is_wrong);
    }
}

#[test]
fn a_node_with_a_wrong_clock_dates_nothing_and_leads_again_once_it_is_right() {
    let (mut net, [a, _, c], share) = balanced();
    net.clock_errors.insert(c, -2 * HOUR);
    for number in 0..32 {
        let began = net.now.wall;
        let Reply::Session(row) = net.call(&create(&format!("chat-{number}"))) else { panic!() };
        assert!(began <= row.created_at, "{row:?}");
    }
    net.pass(3_000);
    assert_eq!(net.gauges(c).groups_led, 0);
    assert_eq!([a, c].map(|node| net.shard(node).clock_error_seconds()), [None, Some(-2 * HOUR)]);
    assert!(net.shard(c).is_ready(), "the others count on its vote and its room");

    net.clock_errors.clear();
    net.pass(5_000);
    assert_eq!(net.gauges(c).groups_led, share);
}

#[test]
fn a_step_or_a_pause_of_all_clocks_moves_no_leader() {
    let (mut net, ..) = balanced();
    let transfers = net.transfers();
    net.clock_errors.extend(founders().into_iter().map(|node| (node, HOUR)));
    net.pass(5_000);
    assert_eq!(net.transfers(), transfers);
    assert!(matches!(net.call(&create("after-the-step")), Reply::Session(_)));

    net.pass_without(&founders(), 60_000);
    for _ in 0..300 {
        net.pass(10);
        assert!(founders().iter().all(|node| net.shard(*node).clock_error_seconds().is_none()));
    }
}
