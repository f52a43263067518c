//! Options, faults and scenarios.

use std::collections::BTreeSet;

use crate::base::acts::Act;
use crate::base::count::{Counters, Fault, Reached};
use crate::base::dice::{Concern, Dice};
use crate::base::queue::Time;
use crate::faults::disk_damage::DiskDamage;
use crate::faults::nemesis::{Operation, Overlaps};
use crate::faults::scenario::Scenario;
use crate::options::Options;
use crate::options::command::parse;

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

#[test]
fn seeds_differ_and_switch_everything_on() {
    let mut acts = BTreeSet::new();
    let mut nodes = BTreeSet::new();
    for seed in 0..100 {
        let options = Options::of(seed);
        assert_eq!(options, Options::of(seed));
        assert!(options.shards.iter().all(|shards| *shards <= options.groups));
        assert_eq!(options.shards.len(), options.nodes);
        acts.extend(options.acts.iter().copied());
        nodes.insert(options.nodes);
    }
    // Old copies of a disk are used only on request.
    assert!(!acts.contains(&Act::OldDisk));
    assert_eq!(acts.len() + 1, Act::ALL.len());
    assert!(nodes.is_superset(&BTreeSet::from([3, 5])) && nodes.iter().all(|nodes| *nodes < 8));
}

fn features(it: &Options) -> [bool; 19] {
    [
        it.archive.is_some(),
        0 < it.erasers,
        0 < it.workers,
        0 < it.zones,
        it.forks,
        0 < it.doublings,
        it.contexts,
        it.imports,
        it.reuse,
        it.is_packed,
        it.redactions,
        it.drill,
        it.upkeep,
        it.cache.is_some(),
        it.switch.is_none(),
        it.acts.contains(&Act::Members),
        it.expiries,
        it.rollback,
        it.resends,
    ]
}

#[test]
fn all_features_are_all() {
    let plan = parse(&words("0 features=all")).unwrap();
    for seed in 0..20 {
        assert_eq!(features(&plan.options(seed).unwrap()), [true; _], "seed {seed}");
    }
}

#[test]
fn some_features_come_in_every_combination_of_two() {
    let runs: Vec<_> = (0..200).map(|seed| features(&Options::of(seed))).collect();
    for (a, b) in (0..runs[0].len()).flat_map(|b| (0..b).map(move |a| (a, b))) {
        let seen: BTreeSet<_> = runs.iter().map(|run| (run[a], run[b])).collect();
        assert_eq!(seen.len(), 4, "features {a} and {b}");
    }
}

#[test]
fn a_time_limit_ends_a_search_of_many_seeds() {
    let line = "--seeds 0..1000000000 --minutes 0 extras=none seconds=1";
    assert!(crate::runner::run(&parse(&words(line)).unwrap()));
    assert!(parse(&words("--enumerate --minutes 1")).is_err());
}

#[test]
fn the_nemesis_draws_every_fault_it_has() {
    for act in Act::ALL {
        let mut options = Options::of(1);
        options.acts = vec![*act];
        let mut nemesis = options.nemesis(Dice::new(1, Concern::Nemesis));
        assert!(nemesis.pause().is_some());
        for _ in 0..200 {
            let (kind, lasts) = nemesis.draw().kind();
            let cut = [Act::Partition, Act::OneWay];
            assert!(kind == *act || (cut.contains(&kind) && cut.contains(act)), "{act:?} {kind:?}");
            assert!(0 < lasts);
        }
    }
    let mut options = Options::of(1);
    options.acts.clear();
    assert_eq!(options.nemesis(Dice::new(1, Concern::Nemesis)).pause(), None);
}

#[test]
fn all_sets_of_links_of_three_nodes_are_cut() {
    let operations = Scenario::AllLinksOfThree.operations(7, 3, 300_000);
    let shapes: BTreeSet<Vec<(usize, usize)>> = operations
        .into_iter()
        .map(|(_, operation)| match operation {
            Operation::Cut { links, .. } => links,
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(shapes.len(), 64);
}

#[test]
fn sixteen_seeds_cut_all_sets_of_whole_links_of_five() {
    let mut shapes = BTreeSet::new();
    for seed in 0..16 {
        for (_, operation) in Scenario::LinksOfFive.operations(seed, 5, 300_000) {
            let Operation::Cut { links, .. } = operation else { panic!("{operation:?}") };
            assert!(links.iter().all(|(from, to)| links.contains(&(*to, *from))));
            shapes.insert(links);
        }
    }
    assert_eq!(shapes.len(), 1_024);
}

#[test]
fn overlapping_faults_are_counted() {
    let mut overlaps = Overlaps::default();
    let mut counters = Counters::new();
    let all = Act::ALL.len() * (Act::ALL.len() + 1) / 2;
    overlaps.begin(&Operation::Full { node: 0, lasts: 100 }, Time(0), &mut counters);
    overlaps.begin(&Operation::Kill { node: 1, down: 10 }, Time(50), &mut counters);
    overlaps.begin(&Operation::Kill { node: 1, down: 10 }, Time(200), &mut counters);
    assert_eq!(counters.pairs_missing().len(), all - 1);
    assert!(!counters.pairs_missing().contains(&(Act::Kill, Act::DiskFull)));
    counters.count(Fault::Kill);
    counters.reach(Reached::Checkpoint);
    let mut sum = Counters::new();
    sum.add(&counters);
    sum.add(&counters);
    assert_eq!((sum.faults(Fault::Kill), sum.reached(Reached::Checkpoint)), (2, 2));
}

#[test]
fn damage_leaves_a_majority_whole() {
    let mut damage = DiskDamage::new(5);
    assert!(damage.allows_known(0) && damage.allows_unknown(0));
    damage.hurt(0);
    damage.hurt(1);
    assert!(!damage.allows_known(2) && damage.allows_known(1));
    assert!(!damage.allows_unknown(2), "a node that may have lost something needs the others");
    damage.healed(0);
    damage.healed(1);
    damage.hurt_unknown(3);
    assert!(!damage.allows_known(0) && !damage.allows_absence(0) && damage.allows_absence(3));
    damage.found_out(3);
    assert!(damage.is_damaged(3) && damage.allows_known(0));
    assert_eq!(damage.damaged().collect::<Vec<_>>(), [3]);
}

#[test]
fn command_lines_are_understood() {
    let plan = parse(&words("12 nodes=5 faults=kill,rot --twice")).unwrap();
    assert_eq!((plan.first, plan.end, plan.twice), (12, 13, true));
    let options = plan.options(12).unwrap();
    assert_eq!((options.nodes, options.acts), (5, vec![Act::Kill, Act::Rot]));
    let plan = parse(&words("--seeds 3..9 scenario=all-links-of-three")).unwrap();
    assert_eq!((plan.first, plan.end), (3, 9));
    assert_eq!(plan.options(3).unwrap().nodes, 3);
    for bad in ["", "x", "1 nodes=0", "1 faults=no", "--seeds 3", "--seeds 3..3", "1 a=on"] {
        assert!(parse(&words(bad)).is_err(), "{bad}");
    }
}
