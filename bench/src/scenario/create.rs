//! The `create` scenario: the rate at which a server creates sessions.

use std::time::Instant;

use crate::hog::Hogs;
use crate::options::{Common, Create};
use crate::report::{Figure, Report, Unit};
use crate::scenario::disk::per_second;
use crate::scenario::{binaries, cpu_per_request, rounds, target};
use crate::scratch::Scratch;
use crate::server::Server;
use crate::workload::create_sessions;

/// Runs the scenario. The servers keep the sessions of all rounds.
///
/// # Errors
/// If it cannot be completed.
pub(crate) fn run(options: &Create, common: &Common) -> Result<Report, String> {
    let mut report = Report::new("create");
    let sessions = options.sessions.get();
    report.set("dir", common.dir.display().to_string());
    report.set("sessions_a_round", sessions);
    let scratch = Scratch::new(&common.dir)?;
    let mut servers = Vec::new();
    for (name, program) in binaries(common, options.versus.as_deref())? {
        let dir = scratch.path().join(servers.len().to_string());
        servers.push((name, Server::start(&program, &dir)?));
    }
    rounds(common, |run, background| {
        let _hogs = Hogs::start(background.hogs);
        let mut times = Vec::new();
        for (name, server) in &servers {
            let (cpu, began) = (server.process.cpu()?, Instant::now());
            create_sessions(&target(server.address().into(), None, run), sessions as usize)?;
            let (time, cpu) = (began.elapsed(), server.process.cpu()?.saturating_sub(cpu));
            let mut figures = vec![
                per_second("creates", sessions.into(), time),
                cpu_per_request("server cpu/create", cpu, sessions.into()),
            ];
            let ratio = times.first().map(|first| time.div_duration_f64(*first));
            figures.extend(ratio.map(|it| Figure::new("Starcite's rate / this", Unit::Ratio, it)));
            report.add(&format!("{}, {name}", background.name), figures);
            times.push(time);
        }
        Ok(())
    })?;
    servers.into_iter().try_for_each(|(_, server)| server.process.stop())?;
    Ok(report.conclude())
}
