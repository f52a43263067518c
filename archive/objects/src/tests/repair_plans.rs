//! What a repair writes, for each kind of store and of loss.

use model::archived::Point;
use model::ids::Seq;
use model::redaction::Ranges;

use crate::archiver::reconcile::plan::{Comparison, Plan, Reason, Watermark, Writes, plan_repair};
use crate::store::evidence::Link;
use crate::store::{Capabilities, Layout, WriteUnit};

const DATABASE: Capabilities =
    Capabilities { write_unit: WriteUnit::Event, has_conditional_writes: true, stores_by_id: true };

fn ranges(seqs: &[(u64, u64)]) -> Ranges {
    seqs.iter().map(|(first, last)| (Seq(*first), Seq(*last))).collect()
}

/// A session with 600 events, all of which were archived under its id.
fn by_id(capabilities: Capabilities, held: &[(u64, u64)]) -> Comparison {
    Comparison {
        capabilities,
        watermark: Watermark::Events(Seq(600)),
        last: Seq(600),
        elsewhere: Seq(0),
        held: ranges(held),
        links: Vec::new(),
        lost: Ranges::EMPTY,
        is_outdated: false,
    }
}

fn v1(held: &[(u64, u64)]) -> Comparison {
    by_id(Layout::V1.capabilities(true), held)
}

fn mixed(held: &[(u64, u64)]) -> Comparison {
    by_id(Layout::Mixed.capabilities(true), held)
}

/// The same session with one object for each range. The digest of a history is its last seq.
fn packed(objects: &[(u64, u64)]) -> Comparison {
    let link = |&(first, last): &(u64, u64)| Link {
        base: first - 1,
        end: Point { seq: Seq(last), digest: last },
    };
    Comparison {
        watermark: Watermark::Parts(Seq(600)),
        links: objects.iter().map(link).collect(),
        ..by_id(Layout::Packed.capabilities(true), objects)
    }
}

fn losing(comparison: Comparison, first: u64, last: u64) -> Comparison {
    Comparison { lost: ranges(&[(first, last)]), ..comparison }
}

fn outdated(comparison: Comparison) -> Comparison {
    Comparison { is_outdated: true, ..comparison }
}

fn after_another_archive(comparison: Comparison) -> Comparison {
    Comparison { elsewhere: Seq(100), ..comparison }
}

fn events(reason: Reason, seqs: &[(u64, u64)]) -> Plan {
    Plan { reason, writes: Writes::Events(ranges(seqs)) }
}

fn parts(reason: Reason, relink_after: Option<u64>, has_tail: bool) -> Plan {
    Plan { reason, writes: Writes::Parts { relink_after: relink_after.map(Seq), has_tail } }
}

#[test]
fn a_repair_writes_what_the_archive_lacks_and_can_take() {
    use Reason::{Gap, Outdated};
    let unconditional = Layout::V1.capabilities(false);
    let cases = [
        ("a whole session", v1(&[(1, 600)]), None),
        ("an older state", outdated(v1(&[(1, 600)])), Some(events(Outdated, &[]))),
        ("a missing object", v1(&[(1, 256), (513, 600)]), Some(events(Gap, &[(257, 512)]))),
        (
            "no object gets a hole",
            losing(v1(&[]), 300, 310),
            Some(events(Gap, &[(1, 256), (513, 600)])),
        ),
        (
            "rows may have holes",
            losing(by_id(DATABASE, &[]), 300, 310),
            Some(events(Gap, &[(1, 299), (311, 600)])),
        ),
        ("only lost events are missing", losing(v1(&[(257, 600)]), 1, 256), None),
        (
            "an object begins at its first seq",
            after_another_archive(v1(&[])),
            Some(events(Gap, &[(257, 600)])),
        ),
        (
            "rows begin anywhere",
            after_another_archive(by_id(DATABASE, &[])),
            Some(events(Gap, &[(101, 600)])),
        ),
        (
            "a store without conditions lacks the last object",
            by_id(unconditional, &[(1, 512)]),
            None,
        ),
        ("a whole chain", packed(&[(1, 200), (201, 600)]), None),
        (
            "an older state of a chain",
            outdated(packed(&[(1, 600)])),
            Some(parts(Outdated, None, true)),
        ),
        ("a missing link", packed(&[(1, 200), (401, 600)]), Some(parts(Gap, Some(200), false))),
        (
            "a missing link whose events a later object repeats",
            Comparison { held: ranges(&[(1, 600)]), ..packed(&[(1, 200), (221, 600)]) },
            Some(parts(Gap, Some(200), false)),
        ),
        (
            "events after the watermark",
            Comparison { last: Seq(700), ..packed(&[(1, 200)]) },
            Some(parts(Gap, Some(200), true)),
        ),
        (
            "a chain continues after a loss",
            losing(packed(&[(1, 200)]), 201, 300),
            Some(parts(Gap, Some(300), false)),
        ),
        ("a chain lacks only lost events", losing(packed(&[(1, 200), (301, 600)]), 201, 300), None),
        (
            "a chain begins anywhere",
            after_another_archive(packed(&[])),
            Some(parts(Gap, Some(100), false)),
        ),
        (
            "no tail leads across a loss",
            outdated(losing(Comparison { last: Seq(700), ..packed(&[(1, 600)]) }, 601, 650)),
            Some(parts(Outdated, None, false)),
        ),
        ("a whole session from before the switch", mixed(&[(1, 600)]), None),
        ("a gap from before the switch", mixed(&[(1, 256)]), Some(parts(Gap, None, true))),
        ("no digest leads across a loss", outdated(losing(mixed(&[]), 1, 10)), None),
    ];
    for (name, comparison, plan) in cases {
        assert_eq!(plan_repair(&comparison), plan, "{name}");
    }
}

#[test]
fn a_repair_reads_all_events_of_its_new_objects() {
    let cases = [
        (v1(&[(1, 256), (513, 600)]), ranges(&[(257, 512)])),
        (packed(&[(1, 600)]), Ranges::EMPTY),
        (packed(&[(1, 200), (401, 600)]), ranges(&[(201, 600)])),
        (mixed(&[(1, 600)]), Ranges::EMPTY),
        (mixed(&[(1, 256)]), ranges(&[(1, 600)])),
        (outdated(mixed(&[(1, 600)])), ranges(&[(1, 600)])),
    ];
    for (comparison, events) in cases {
        assert_eq!(comparison.events_to_read(), events, "{comparison:?}");
    }
}
