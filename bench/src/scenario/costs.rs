//! The `costs` scenario: what each operation costs on clusters of different sizes.
//!
//! The [`users`] of a [`cluster`] repeat each of the [`operations`] between two readings of its
//! [`counters`]. Only one operation is in flight, so two CPUs carry any size, and no operation
//! shares its messages or syncs with another one.

mod callgrind;
mod cluster;
mod counters;
mod operations;
pub(crate) mod options;
#[cfg(test)]
mod tests;
mod users;

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use self::cluster::Cluster;
use self::counters::Usage;
use self::operations::{Load, Operation};
use self::options::{Costs, Size};
use crate::hog::Hogs;
use crate::live::allow_connections;
use crate::options::Common;
use crate::report::{Figure, Report};
use crate::scenario::{rounds, seconds};
use crate::server;

/// How long a round may spend on waiting for leaders, and on measurements that they have disturbed.
const PATIENCE: Duration = Duration::from_secs(20);

/// # Errors
/// If the options are invalid. A cluster that fails makes the report unsound.
pub(crate) fn run(options: &Costs, common: &Common) -> Result<Report, String> {
    let program = server::program(common.server.as_deref())?;
    let options = if common.smoke { &options.for_smoke() } else { options };
    let time = seconds(options.seconds)?;
    let mut report = Report::new("costs");
    report.set("seconds", options.seconds);
    report.set("users", options.users);
    report.set("other_chats", options.other_chats);
    report.set("access", "TLS and access tokens");
    report.note("each figure sums all nodes; an operation's figures exclude the idle cost");

    for size in &options.sizes {
        if let Err(error) = measure(&program, *size, time, options, common, &mut report) {
            report.doubt(format!("{size}: {error}"));
        }
    }
    Ok(report.conclude())
}

fn measure(
    program: &Path,
    size: Size,
    time: Duration,
    options: &Costs,
    common: &Common,
    report: &mut Report,
) -> Result<(), String> {
    allow_connections(u32::from(size.nodes) * u32::from(size.cores) * users::PAGES_PER_CORE_MAX)?;
    let cluster = Cluster::start(program, size, options.instructions, &common.dir)?;
    report.set("io", cluster.io_path()?);
    let pages = users::open_other_pages(&cluster)?;
    let users = users::create(&cluster, options)?;

    rounds(common, |_, background| {
        let _hogs = Hogs::start(background.hogs);
        let case = |name: &str| format!("{}, {size}, {name}", background.name);
        let mut patience = PATIENCE;

        // Groups quiesce meanwhile, and shards finish what the last writes have left.
        cluster.await_leaders(PATIENCE)?;
        let is_idle = |usage: &Usage| !usage.has_elections && !usage.has_syncs();
        let rest = || {
            thread::sleep(time);
            Ok(())
        };
        let (idle, ()) =
            undisturbed(&cluster, &mut patience, is_idle, || Usage::during(&cluster, rest))?;
        if !is_idle(&idle) {
            return Err("the cluster has not become idle; the machine may be too busy".to_owned());
        }
        let mut figures = idle.per_second();
        figures.push(Figure::count("open pages", pages.len() as u64));
        report.add(&case("idle second"), figures);

        for operation in Operation::ALL {
            let attempt = || {
                let mut load = Load::begin(operation, &cluster, &users, options)?;
                // Verifies the access tokens, moves the connections and wakes the groups.
                load.pass()?;
                let measured = Usage::during(&cluster, || repeat(&mut load, time))?;
                load.end().map(|()| measured)
            };
            let (usage, count) =
                undisturbed(&cluster, &mut patience, |it| !it.has_elections, attempt)?;
            let case = case(operation.name());
            if usage.has_elections {
                report.doubt(format!("{case}: leaders have changed, which adds to the figures"));
            }
            report.add(&case, usage.per_operation(count, &idle));
        }
        Ok(())
    })?;

    if !users::has_pages_on_all_cores(&cluster)? {
        report.doubt(format!("{size}: a node has closed the other users' pages"));
    }
    Ok(())
}

/// Repeats a measurement until it is valid, or the patience is used up. Leaders move after a start,
/// and whenever a node is short of CPU time.
fn undisturbed<T>(
    cluster: &Cluster,
    patience: &mut Duration,
    is_valid: impl Fn(&Usage) -> bool,
    attempt: impl Fn() -> Result<(Usage, T), String>,
) -> Result<(Usage, T), String> {
    loop {
        let began = Instant::now();
        let (usage, result) = attempt()?;
        if is_valid(&usage) || patience.is_zero() {
            return Ok((usage, result));
        }
        cluster.await_leaders(*patience)?;
        *patience = patience.saturating_sub(began.elapsed());
    }
}

/// Runs whole passes for at least `time`, and returns the number of operations.
fn repeat(load: &mut Load, time: Duration) -> Result<u64, String> {
    let began = Instant::now();
    let mut count = load.pass()?;
    while began.elapsed() < time {
        count += load.pass()?;
    }
    Ok(count)
}
