//! Runs seeds, several at a time. Each world has a thread of its own and is independent of the
//! others.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;
use std::time::Instant;

use crate::base::count::Counters;
use crate::base::output::say;
use crate::base::queue::SECOND;
use crate::options::Options;
use crate::options::command::Plan;
use crate::scene;
use crate::world::run::{self, Report};

struct SeedOutcome {
    seed: u64,
    /// The report, or the message of a failed assertion.
    result: Result<Report, String>,
    /// Whether a second run gave another result.
    differs: bool,
}

/// Runs all seeds of a plan and prints the errors. Returns whether there were none.
pub(crate) fn run(plan: &Plan) -> bool {
    let replays = replays_of_failures(plan);
    if plan.first + 1 < plan.end {
        // The reports and the counters have buried these lines.
        replays.iter().for_each(|replay| say(replay));
    }
    replays.is_empty()
}

/// The same. Returns a line for each run that failed, with the command that repeats it.
pub(crate) fn replays_of_failures(plan: &Plan) -> Vec<String> {
    let started = now();
    let next = AtomicU64::new(plan.first);
    let (sender, outcomes) = mpsc::channel();
    let mut summary = Summary::new();
    std::thread::scope(|scope| {
        for _ in 0..plan.threads {
            let (sender, next) = (sender.clone(), &next);
            scope.spawn(move || {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if plan.end <= seed || sender.send(run_one(plan, seed)).is_err() {
                        return;
                    }
                    let minutes = now().duration_since(started).as_secs() / 60;
                    if plan.minutes.is_some_and(|limit| limit <= minutes) {
                        return;
                    }
                }
            });
        }
        drop(sender);
        for outcome in outcomes {
            summary.take(plan, outcome);
        }
    });
    summary.print(plan, now().duration_since(started).as_secs_f64());
    summary.replays
}

#[expect(clippy::disallowed_methods, reason = "how fast worlds run; nothing in a world sees it")]
fn now() -> Instant {
    Instant::now()
}

fn run_one(plan: &Plan, seed: u64) -> SeedOutcome {
    let once = || try_run(plan.options(seed)?, plan.trace);
    let result: Result<Report, String> = once();
    let differs = plan.twice && once() != result;
    SeedOutcome { seed, result, differs }
}

/// Runs a world, and returns a failed assertion as an error.
///
/// # Errors
/// The message of the assertion.
pub(crate) fn try_run(options: Options, trace: bool) -> Result<Report, String> {
    let result = catch_unwind(AssertUnwindSafe(|| match options.scene {
        Some(played) => scene::run(played, options, trace),
        None => run::run(options, trace),
    }));
    result.map_err(|cause| {
        let text = cause.downcast_ref::<String>().cloned();
        let text = text.or_else(|| Some((*cause.downcast_ref::<&str>()?).to_owned()));
        format!("panicked: {}", text.unwrap_or_default())
    })
}

/// The results of all runs.
struct Summary {
    runs: u64,
    /// A line for each run that failed.
    replays: Vec<String>,
    counters: Counters,
    micros: u64,
    events: u64,
    operations: u64,
    appended: u64,
    recoveries: Vec<u64>,
}

/// Number of failures that are printed in full; of the others only the replay is.
const FAILURES_SHOWN: usize = 10;

impl Summary {
    fn new() -> Summary {
        Summary {
            runs: 0,
            replays: Vec::new(),
            counters: Counters::new(),
            micros: 0,
            events: 0,
            operations: 0,
            appended: 0,
            recoveries: Vec::new(),
        }
    }

    fn take(&mut self, plan: &Plan, outcome: SeedOutcome) {
        let SeedOutcome { seed, result, differs } = outcome;
        self.runs += 1;
        let alone = plan.end == plan.first + 1;
        let failed = match &result {
            Ok(report) => {
                self.counters.add(&report.counters);
                self.micros += report.micros;
                self.events += report.events;
                self.operations += report.operations;
                self.appended += report.appended;
                self.recoveries.push(report.recovery);
                let is_scene = report.options.scene.is_some();
                if alone
                    || is_scene
                    || (!report.findings.is_empty() && self.replays.len() < FAILURES_SHOWN)
                {
                    say(&report.to_string());
                }
                !report.findings.is_empty()
            }
            Err(what) => {
                say(&format!("seed {seed} FAILED: {what}"));
                true
            }
        };
        if differs {
            say(&format!("seed {seed} FAILED: a second run came to something else"));
        }
        if failed || differs {
            let twice = if differs { " --twice" } else { "" };
            let changes = plan.changes.join(" ");
            let replay = format!("  replay at {}: cargo sim {seed} {changes}{twice}", commit());
            say(&replay);
            self.replays.push(replay);
        }
    }

    fn print(&mut self, plan: &Plan, wall: f64) {
        self.recoveries.sort_unstable();
        let at = |share: usize| {
            let last = self.recoveries.len().saturating_sub(1);
            self.recoveries.get(last * share / 100).map_or(0, |micros| micros / 1_000)
        };
        say(&self.counters.to_string());
        let seconds = self.micros / SECOND;
        say(&format!(
            "{} of {} runs failed (seeds {}..{}); {seconds} s simulated in {wall:.1} s, {:.0} times \
             real time; {} events, {} operations, {} appended; well after {} ms in the middle, {} \
             ms for 99 in 100, {} ms at most",
            self.replays.len(),
            self.runs,
            plan.first,
            plan.first + self.runs,
            self.micros as f64 / 1e6 / wall,
            self.events,
            self.operations,
            self.appended,
            at(50),
            at(99),
            at(100),
        ));
    }
}

/// The commit that is checked out, needed to replay a run.
fn commit() -> String {
    let output = Command::new("git").args(["rev-parse", "--short", "HEAD"]).output();
    let text = output.ok().and_then(|output| String::from_utf8(output.stdout).ok());
    text.map_or_else(|| "an unknown commit".to_owned(), |text| text.trim().to_owned())
}
