//! Enumerates everything that can happen to files, instead of drawing some of it at random.
//!
//! ```text
//! script    three nodes and a thousand appends; logs roll, are truncated, replaced by snapshots, rewritten;
//!           tables are written and merged
//! crash     what a crash may leave, at every boundary of every write, is opened and compared
//! failing   every operation of a disk fails once, in every way, at every place of a script
//! rot       every bit, length, sector and batch of a node's files is damaged
//!
//! trio      the shipped shards, connected by queues, their disks in memory; `store` one disk
//! ledger    what a node wrote, recorded from outside; `truth` the expected result of a script
//! opening   the shipped recovery from files to a shard; `puppet` a shard whose leader is simulated
//! ```
//!
//! There are no clocks and no chance. Random numbers only choose the contents of a script, and some
//! of the ways to tear a large write, if there are too many.

mod crash;
pub(crate) mod failing;
mod ledger;
mod opening;
mod puppet;
mod rot;
pub(crate) mod script;
mod store;
mod trio;
mod truth;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};

use shard::effect::Facts;

use crate::base::output::say;
use crate::enumerate::crash::{Counts, Crasher, Depth};
use crate::enumerate::failing::Kind;
use crate::enumerate::rot::{Classes, DamagedFiles, HARMS, Harm};
use crate::enumerate::script::{Script, play};
use crate::enumerate::trio::NoWatch;
use crate::enumerate::truth::Truth;
use crate::options::command::Plan;

/// Number of appends in a script with torn writes.
const CRASH_APPENDS: u32 = 1_000;
/// One in this many images is also run to the end of the script.
const HEALED: u64 = 100;
/// Number of appends in a script with failing operations. It runs once for each failure.
pub(crate) const FAILING_APPENDS: u32 = 150;
/// Number of appends in a script with damaged files.
const ROT_APPENDS: u32 = 200;
/// Number of parts into which a script's moments, or a file's places, are divided for the workers.
const PIECES: u32 = 16;

/// How much is enumerated: one in so many of each kind.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Share {
    /// States of disks in which a crash happens.
    pub(crate) moments: u32,
    /// Places where an operation fails.
    pub(crate) places: u32,
    /// Places that are damaged.
    pub(crate) damage: u32,
    pub(crate) threads: usize,
}

/// The results: a table and the errors found.
#[derive(Debug, Default)]
pub(crate) struct Report {
    pub(crate) lines: Vec<String>,
    /// Errors: behaviour that no shard may show.
    pub(crate) findings: Vec<String>,
    /// Number of images that were opened.
    pub(crate) images: u64,
    /// Number of failed operations.
    pub(crate) failures: u64,
    /// Number of damaged files.
    pub(crate) damages: u64,
}

/// Runs all enumerations for some seeds. Returns whether no error was found.
pub(crate) fn run(plan: &Plan) -> bool {
    #[cfg(feature = "sabotage")]
    if let Some(name) = &plan.sabotage {
        return seek(plan, name);
    }
    let share = Share { moments: 1, places: 1, damage: 1, threads: plan.threads };
    let mut sound = true;
    for seed in plan.first..plan.end {
        for report in [crashes(seed, share), failures(seed, share), damages(seed, share)] {
            report.lines.iter().for_each(|line| say(line));
            report.findings.iter().for_each(|what| say(&format!("WRONG: {what}")));
            sound &= report.findings.is_empty();
        }
    }
    sound
}

/// Looks for deliberate bugs, each with a part of all places. Returns whether any was found.
#[cfg(feature = "sabotage")]
fn seek(plan: &Plan, name: &str) -> bool {
    let share = Share { moments: 5, places: 11, damage: 97, threads: plan.threads };
    let mut found = 0;
    for sabotage in shard::Sabotage::all() {
        let called = format!("{sabotage:?}");
        if name != "all" && name != called {
            continue;
        }
        let broken = |appends| Script::broken(plan.first, appends, sabotage);
        let mut report = crashes_of(broken(CRASH_APPENDS), share);
        if report.findings.is_empty() {
            report = failures_of(broken(FAILING_APPENDS), share);
        }
        let first = report.findings.first();
        found += u64::from(first.is_some());
        let text: String = first.map_or("not found here", |what| what).chars().take(160).collect();
        say(&format!("{called}: {text}"));
    }
    say(&format!("{found} found"));
    0 < found
}

/// Simulates a crash at every boundary of a script's writes.
pub(crate) fn crashes(seed: u64, share: Share) -> Report {
    crashes_of(Script::new(seed, CRASH_APPENDS), share)
}

fn crashes_of(script: Script, share: Share) -> Report {
    let (seed, mut report) = (script.seed, Report::default());
    let played = caught(|| {
        let mut player = play(script, NoWatch);
        let mut findings = player.verdict();
        let has = |count: fn(&Facts) -> u64| 0 < player.trio.count(count);
        if findings.is_empty() && !(has(|it| it.table_merges) && has(|it| it.table_reads)) {
            findings.push("the script merges or reads no table".to_owned());
        }
        let truth = findings.is_empty().then(|| player.truth());
        (player.summary(), findings, truth)
    });
    let (summary, findings, truth) =
        played.unwrap_or_else(|what| (String::new(), vec![what], None));
    report.findings.extend(findings);
    let Some(truth) = truth else { return report };
    // Each part runs the whole script.
    let pieces = if share.moments == 1 { PIECES } else { 1 };
    let offsets: Vec<u32> = (0..pieces).collect();
    let moments = u64::from(share.moments * pieces);
    let done = each(share.threads, &offsets, |offset| {
        let depth = Depth { moments, offset: u64::from(*offset * share.moments), healed: HEALED };
        look_at_crashes(script, &truth, depth)
    });
    let mut counts = Counts::default();
    for (some, findings) in done {
        counts.add(&some);
        report.findings.extend(findings);
    }
    report.images = counts.images;
    report.lines.push(format!("crashes, seed {seed}, {CRASH_APPENDS} appends: {summary}"));
    report.lines.push(format!("  {counts}"));
    report
}

fn look_at_crashes(script: Script, truth: &Truth, depth: Depth) -> (Counts, Vec<String>) {
    let played = caught(|| play(script, Crasher::new(truth, script.seed, depth)));
    match played {
        Ok(player) => (player.trio.watch.counts, player.trio.watch.findings),
        Err(what) => (Counts::default(), vec![what]),
    }
}

/// Simulates a failure at every place of a script.
pub(crate) fn failures(seed: u64, share: Share) -> Report {
    failures_of(Script::new(seed, FAILING_APPENDS), share)
}

fn failures_of(script: Script, share: Share) -> Report {
    let (seed, mut report) = (script.seed, Report::default());
    let step = usize::try_from(share.places).expect("small");
    let places = match caught(|| failing::places(script)) {
        Ok(places) => places,
        Err(what) => return Report { findings: vec![what], ..report },
    };
    let all = places.iter().flat_map(|(kind, count)| (0..*count).map(|place| (*kind, place)));
    let some: Vec<(Kind, u64)> = all.step_by(step).collect();
    let done = each(share.threads, &some, |(kind, place)| {
        let findings =
            caught(|| failing::fail(script, *kind, *place)).unwrap_or_else(|what| vec![what]);
        findings
            .into_iter()
            .map(|what| format!("seed {seed}, {kind:?} at {place}: {what}"))
            .collect::<Vec<_>>()
    });
    report.findings.extend(done.into_iter().flatten());
    report.failures = some.len() as u64;
    let line = format!("failures, seed {seed}, {FAILING_APPENDS} appends: {}", some.len());
    report.lines.push(line);
    for (kind, count) in places {
        report.lines.push(format!("  {:<24} {count:>6} places", format!("{kind:?}")));
    }
    report
}

/// Damages every part of the files of two nodes: one was stopped before a later batch or a mark
/// proved its newest batch, the other was idle.
pub(crate) fn damages(seed: u64, share: Share) -> Report {
    let script = Script::new(seed, ROT_APPENDS);
    let player = play(script, NoWatch);
    let mut report = Report { findings: player.trio.findings.clone(), ..Report::default() };
    let busy = player.busy.values().map(|(options, files)| DamagedFiles::new(options, files));
    let busy = busy.flatten().find(|damaged| !damaged.is_proven());
    let rests = player.trio.nodes.values().map(|node| (&node.options, &node.store.files));
    let rests = rests.filter_map(|(options, files)| DamagedFiles::new(options, files));
    let rests = rests.into_iter().find(DamagedFiles::is_proven);
    for (name, damaged) in [("in the middle", busy), ("at rest", rests)] {
        let Some(damaged) = damaged else {
            report.findings.push(format!("seed {seed}: no node stopped {name}"));
            continue;
        };
        report.lines.push(format!("damage, seed {seed}, a node {name}: {damaged}"));
        damage(&damaged, share, &mut report);
    }
    report
}

fn damage(damaged: &DamagedFiles, share: Share, report: &mut Report) {
    let pieces = HARMS.iter().flat_map(|harm| (0..PIECES).map(move |piece| (*harm, piece)));
    let pieces: Vec<(Harm, u32)> = pieces.collect();
    let size = |number: u32| usize::try_from(number).expect("small");
    let done = each(share.threads, &pieces, |(harm, piece)| {
        let places = (size(piece * share.damage), size(PIECES * share.damage));
        (*harm, damaged.harm(*harm, places))
    });
    let mut classes: BTreeMap<Harm, Classes> = BTreeMap::new();
    for (harm, (some, findings)) in done {
        classes.entry(harm).or_default().add(&some);
        report.findings.extend(findings);
    }
    for (harm, classes) in classes {
        report.damages += classes.all();
        report.lines.push(format!("  {:<16} {classes}", format!("{harm:?}")));
    }
}

/// Runs `work`, and returns a failed assertion as an error.
///
/// # Errors
/// The message of the assertion.
fn caught<R>(work: impl FnOnce() -> R) -> Result<R, String> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|cause| {
        let text = cause.downcast_ref::<String>().cloned();
        let text = text.or_else(|| Some((*cause.downcast_ref::<&str>()?).to_owned()));
        format!("panicked: {}", text.unwrap_or_default())
    })
}

/// Runs `work` for each element on several threads. The results have no defined order.
fn each<T: Sync, R: Send>(threads: usize, things: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let next = AtomicUsize::new(0);
    let worker = || {
        let mut done = Vec::new();
        while let Some(thing) = things.get(next.fetch_add(1, Ordering::Relaxed)) {
            done.push(work(thing));
        }
        done
    };
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(worker)).collect();
        let done = workers.into_iter().map(|worker| worker.join());
        done.flat_map(|done| done.expect("what may panic is caught")).collect()
    })
}
