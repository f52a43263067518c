//! Tests the simulator: every deliberate bug must be found within the seeds of a plan. A seed
//! counts only if it passes without the bug.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;

use raft::Sabotage as Rule;
use shard::Sabotage;

use crate::base::output::say;
use crate::options::command::Plan;
use crate::runner::try_run;

/// Looks for one bug, or for all. Returns whether each was found.
pub(crate) fn run(plan: &Plan, name: &str) -> bool {
    let mut missed = 0;
    let (mut found, mut worst) = (0, 0);
    for sabotage in Sabotage::all() {
        let called = match sabotage {
            Sabotage::Raft(rule) => format!("{rule:?}"),
            own => format!("{own:?}"),
        };
        if name != "all" && name != called {
            continue;
        }
        let changes = options_for(sabotage).split(' ').map(str::to_owned);
        let changes = changes.chain(plan.changes.clone()).collect();
        match find(&Plan { changes, ..plan.clone() }, sabotage) {
            Some((seed, what)) => {
                found += 1;
                worst = worst.max(seed + 1 - plan.first);
                say(&format!("{called}: seed {seed}: {what}"));
            }
            None => {
                missed += 1;
                say(&format!("{called}: NOT FOUND by seeds {}..{}", plan.first, plan.end));
            }
        }
    }
    say(&format!("{found} found within {worst} seeds each, {missed} missed"));
    missed == 0 && 0 < found
}

/// Only the features that a bug needs, since runs without the others are shorter. A rare bug
/// gets the theme whose faults reveal it.
fn options_for(sabotage: Sabotage) -> &'static str {
    match sabotage {
        Sabotage::SkipNewestChunk
        | Sabotage::FilterChunksByOneId
        | Sabotage::KeepEarlierRecords => "extras=none deletions=on",
        Sabotage::MergeKeepsOldest | Sabotage::MergeOmitsListKeys | Sabotage::RemoveMergedEarly => {
            "extras=none cache=on faults=kill"
        }
        Sabotage::ForgetKeysSetDuringFlush => "features=none cache=on faults=none",
        Sabotage::TrustSilentShard => "theme=stale-leader",
        Sabotage::SummarizeLostGroup => "theme=handover",
        Sabotage::SkipLastUnarchived => "extras=none archive=on",
        Sabotage::KeepDeletedObjects => "extras=none archive=on deletions=on",
        Sabotage::ResendBeforeTermEnds => "extras=none resends=on",
        Sabotage::AwaitLaggingFollower => {
            "extras=none load=light seconds=2 faults=none ailment=full role=voter"
        }
        Sabotage::Raft(Rule::CountStaleReceipt) => "theme=trickle",
        Sabotage::Raft(Rule::VoteForShorterLog) | Sabotage::AnswerReplaced => "theme=churn",
        Sabotage::Raft(Rule::VoteInDoubt) => "theme=doubt",
        Sabotage::Raft(
            Rule::ElectByIncoming | Rule::ChangeWithoutJoint | Rule::KeepTruncatedMembers,
        ) => "theme=sundered",
        Sabotage::Raft(Rule::RemovedNeverStands) => "theme=exchange",
        Sabotage::Raft(Rule::CountOlderTerms) => "theme=slow-disks",
        Sabotage::Raft(Rule::CountLearners | Rule::ChangeBeforeOwnCommit) => "theme=members",
        Sabotage::Raft(
            Rule::CommitBeyondMatched | Rule::KeepBehindSnapshot | Rule::AgreeAtFloor,
        ) => "theme=diverged",
        Sabotage::Raft(Rule::ReadWithoutRound) | Sabotage::RefuseWithoutRound => {
            "theme=stale-leader"
        }
        Sabotage::Raft(Rule::HandOverToLagging) => "theme=handover",
        Sabotage::ReleaseBeforeCheckpoint | Sabotage::ForgetPromises => "theme=power-loss",
        Sabotage::NameOwnChunkOnly | Sabotage::RepeatSnapshotNumbers | Sabotage::TrustMemory => {
            "theme=short-memory"
        }
        _ => "features=none",
    }
}

/// The first seed that finds the bug, and the error that it reports.
fn find(plan: &Plan, sabotage: Sabotage) -> Option<(u64, String)> {
    let next = AtomicU64::new(plan.first);
    let done = AtomicBool::new(false);
    let (sender, findings) = mpsc::channel();
    std::thread::scope(|scope| {
        for _ in 0..plan.threads {
            let (sender, next, done) = (sender.clone(), &next, &done);
            scope.spawn(move || {
                while !done.load(Ordering::Relaxed) {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if plan.end <= seed {
                        return;
                    }
                    let Some(what) = notices(plan, seed, Some(sabotage)) else { continue };
                    if notices(plan, seed, None).is_none() {
                        done.store(true, Ordering::Relaxed);
                        // The receiver lives until all senders are gone.
                        let _sent = sender.send((seed, what));
                    }
                }
            });
        }
    });
    drop(sender);
    findings.into_iter().min()
}

/// The error that a run reports.
fn notices(plan: &Plan, seed: u64, sabotage: Option<Sabotage>) -> Option<String> {
    let mut options = plan.options(seed).ok()?;
    options.sabotage = sabotage;
    match try_run(options, false) {
        Ok(report) => report.findings.iter().next().map(|first| {
            let text: String = first.to_string().chars().take(100).collect();
            text
        }),
        Err(what) => Some(what),
    }
}
