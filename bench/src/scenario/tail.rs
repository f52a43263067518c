//! The `tail` scenario: the latency from an append to its delivery on tails, and the speed of a
//! replay.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Instant;

use crate::follow::{self, Stamped, Tails};
use crate::hog::{Background, Hogs};
use crate::load;
use crate::options::{Common, Tail};
use crate::pace::{Pace, Plan};
use crate::report::{Figure, Report, Unit};
use crate::scenario::disk::per_second;
use crate::scenario::{
    DRAIN, Under, cpu_per_request, describe, errors, judge, lateness, mebibytes, quotient, rounds,
    seconds,
};
use crate::workload::{append_events, create_sessions};

/// The producers of the tailed session: enough for one to be free at every intended time.
const STAMPERS: usize = 8;

/// Runs the scenario.
///
/// # Errors
/// If it cannot be completed.
pub(crate) fn run(options: &Tail, common: &Common) -> Result<Report, String> {
    let mut report = Report::new("tail");
    describe(&mut report, &options.place, common);
    report.set("tails", options.tails.get());
    report.set("rate", options.rate.get());
    report.set("seconds", options.seconds);
    report.set("payload_bytes", follow::payload(options.bytes, 0).len());
    report.set("replay_events", options.replay);
    let mut under = Under::new(&options.place, common)?;
    rounds(common, |_, background| {
        let mut figures = delivery_round(options, &mut under, background, &mut report)?;
        if 0 < options.replay {
            figures.extend(replay_round(options, &mut under, background)?);
        }
        report.add(&background.name, figures);
        Ok(())
    })?;
    under.stop()?;
    Ok(report.conclude())
}

fn delivery_round(
    options: &Tail,
    under: &mut Under,
    background: &Background,
    report: &mut Report,
) -> Result<Vec<Figure>, String> {
    let target = under.target();
    create_sessions(&target, 1)?;
    let mut tails = Tails::open(&target, options.tails.get() as usize)?;
    let plan = Plan {
        address: target.address,
        pace: Pace::Open(options.rate),
        warmup: seconds(options.warmup)?,
        measured: seconds(options.seconds)?,
        drain: DRAIN,
    };
    let _hogs = Hogs::start(background.hogs);
    let (over, acknowledged) = (AtomicBool::new(false), AtomicU64::new(0));
    let origin = Instant::now();
    let stamped = Stamped::new(&target, STAMPERS, options.bytes, origin, &acknowledged);
    let (server, mut server_cpu) = (under.servers.first(), Vec::new());
    let (outcome, delivered) = thread::scope(|scope| {
        let begin = origin + plan.warmup;
        let (over, acknowledged) = (&over, &acknowledged);
        let follower = scope.spawn(move || tails.follow(origin, begin, over, acknowledged));
        let outcome = load::run(&plan, vec![(STAMPERS, stamped)], &mut || {
            server_cpu.extend(server.map(|server| server.process.cpu()));
        });
        over.store(true, Ordering::Relaxed);
        (outcome, follower.join().expect("a follower returns its errors"))
    });
    let (outcome, _) = outcome.map_err(|failure| failure.to_string())?;
    let delivered = delivered?;
    judge(&outcome, report);
    if 0 < delivered.missing {
        report.doubt("acknowledged events did not reach a tail");
    }
    let mut figures = delivered.latencies.figures("delivery ");
    if 1 < options.tails.get() {
        figures.extend(delivered.until_last.figures("last delivery "));
    }
    if let Some(server) = server {
        let samples = server_cpu.into_iter().collect::<Result<Vec<_>, _>>()?;
        let taken = samples[1].saturating_sub(samples[0]);
        let events = delivered.latencies.count();
        figures.push(cpu_per_request("server cpu/delivery", taken, events));
        figures.push(mebibytes("server memory peak", server.process.memory_peak()?));
    }
    figures.push(Figure::count("delivered", delivered.latencies.count()));
    figures.push(Figure::count("missing", delivered.missing));
    figures.extend(outcome.latencies.figures("append "));
    figures.extend(lateness(&outcome));
    figures.extend(errors(&outcome));
    Ok(figures)
}

fn replay_round(
    options: &Tail,
    under: &mut Under,
    background: &Background,
) -> Result<Vec<Figure>, String> {
    let target = under.target();
    create_sessions(&target, 1)?;
    append_events(&target, 1, u64::from(options.replay), options.bytes)?;
    let _hogs = Hogs::start(background.hogs);
    let replayed = follow::replay(&target, u64::from(options.replay))?;
    let bytes = quotient(u128::from(replayed.bytes), 1024 * 1024);
    Ok(vec![
        per_second("replay events", replayed.events, replayed.time),
        Figure::new("replay bytes", Unit::MebibytesPerSecond, bytes / replayed.time.as_secs_f64()),
    ])
}
