//! The `restart` scenario: the time until a killed server is ready again with all its data, and the
//! memory of an idle session.

use crate::hog::Hogs;
use crate::options::{Common, Restart};
use crate::report::{Figure, Report, Unit};
use crate::request::Target;
use crate::scenario::{mebibytes, quotient, rounds, target};
use crate::scratch::Scratch;
use crate::server::{Server, exchange, program};
use crate::workload::{append_events, create_sessions};

/// Runs the scenario.
///
/// # Errors
/// If it cannot be completed.
pub(crate) fn run(options: &Restart, common: &Common) -> Result<Report, String> {
    let mut report = Report::new("restart");
    let sessions = options.sessions.get() as usize;
    report.set("dir", common.dir.display().to_string());
    report.set("sessions", sessions);
    report.set("events", options.events);
    report.set("payload_bytes", options.bytes);
    let program = program(common.server.as_deref())?;
    let scratch = Scratch::new(&common.dir)?;
    let mut server = Server::start(&program, scratch.path())?;
    let mut figures = vec![millis("first start", &server)];
    let filled = fill(&server, options)?;
    figures.extend(filled.figures);
    report.add("filled", figures);
    let mut missing = 0;
    rounds(common, |_, background| {
        let _hogs = Hogs::start(background.hogs);
        server.process.kill();
        server = Server::start(&program, scratch.path())?;
        missing += lost_sessions(&filled.target, &server, sessions)?;
        let memory = mebibytes("memory", server.process.memory()?);
        report.add(&background.name, vec![millis("killed, to ready", &server), memory]);
        Ok(())
    })?;
    if 0 < missing {
        report.doubt("acknowledged sessions are missing after a restart");
    }
    server.process.stop()?;
    Ok(report.conclude())
}

/// The data put into a server.
struct Filled {
    target: Target,
    figures: Vec<Figure>,
}

/// Creates sessions, then appends events, and measures the server's memory in between.
fn fill(server: &Server, options: &Restart) -> Result<Filled, String> {
    let sessions = options.sessions.get() as usize;
    let target = target(server.address().into(), None, 0);
    // The first requests allocate memory that does not depend on sessions.
    create_sessions(&self::target(server.address().into(), None, 1), 64)?;
    let empty = server.process.memory()?;
    let start = std::time::Instant::now();
    create_sessions(&target, sessions)?;
    let creates = crate::scenario::disk::per_second("creates", sessions as u64, start.elapsed());
    let full = server.process.memory()?;
    let each = quotient(u128::from(full.saturating_sub(empty)), sessions as u128);
    let mut figures = vec![
        creates,
        mebibytes("memory, empty", empty),
        mebibytes("memory, with sessions", full),
        Figure::new("memory/session", Unit::Bytes, each),
    ];
    if 0 < options.events {
        append_events(&target, sessions, u64::from(options.events), options.bytes)?;
        figures.push(mebibytes("memory, with events", server.process.memory()?));
    }
    Ok(Filled { target, figures })
}

/// How many of a sample of sessions are missing.
fn lost_sessions(target: &Target, server: &Server, sessions: usize) -> Result<u64, String> {
    let target = Target { address: server.address().into(), ..target.clone() };
    let mut lost = 0;
    for number in [0, sessions / 2, sessions - 1] {
        let (status, _) = exchange(target.address, &target.get(number))?;
        lost += u64::from(status != 200);
    }
    Ok(lost)
}

fn millis(name: &str, server: &Server) -> Figure {
    Figure::new(name, Unit::Millis, quotient(server.start_time().as_micros(), 1_000))
}
