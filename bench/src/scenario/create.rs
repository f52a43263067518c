//! The `create` scenario: the rate at which a server creates sessions.

use std::time::{Duration, Instant};

use crate::hog::Hogs;
use crate::options::{Common, Create};
use crate::report::{Figure, Report, Unit};
use crate::scenario::disk::per_second;
use crate::scenario::{binaries, cpu_per_request, rounds, target};
use crate::scratch::Scratch;
use crate::server::Server;
use crate::workload::{create_chats, create_sessions};

/// What a server has taken for some creations.
#[derive(Debug, Default, Clone, Copy)]
struct Cost {
    sessions: u64,
    time: Duration,
    cpu: Duration,
}

/// Runs the scenario. The servers keep the sessions of all rounds. A server is suspended between
/// its turns, so its flushes and merges count towards its own figures.
///
/// # Errors
/// If it cannot be completed.
pub(crate) fn run(options: &Create, common: &Common) -> Result<Report, String> {
    let mut report = Report::new("create");
    let sessions = options.sessions.get();
    let create = if options.chats { create_chats } else { create_sessions };
    report.set("dir", common.dir.display().to_string());
    report.set("sessions_a_round", sessions);
    let scratch = Scratch::new(&common.dir)?;
    let mut servers = Vec::new();
    for (name, program) in binaries(common, options.versus.as_deref())? {
        let server = Server::start(&program, &scratch.path().join(servers.len().to_string()))?;
        server.process.pause()?;
        servers.push((name, server, Cost::default()));
    }
    rounds(common, |run, background| {
        let (_hogs, mut first) = (Hogs::start(background.hogs), None);
        for (name, server, sum) in &mut servers {
            let (cpu, began) = (server.process.cpu()?, Instant::now());
            server.process.resume()?;
            create(&target(server.address().into(), None, run), sessions as usize)?;
            server.process.pause()?;
            let (time, cpu) = (began.elapsed(), server.process.cpu()?.saturating_sub(cpu));
            let cost = Cost { sessions: sessions.into(), time, cpu };
            report.add(&format!("{}, {name}", background.name), cost.figures(&mut first));
            sum.add(cost);
        }
        Ok(())
    })?;
    let mut first = None;
    for (name, server, sum) in servers {
        report.add(&format!("all rounds together, {name}"), sum.figures(&mut first));
        server.process.resume()?;
        server.process.stop()?;
    }
    Ok(report.conclude())
}

impl Cost {
    fn add(&mut self, other: Cost) {
        self.sessions += other.sessions;
        self.time += other.time;
        self.cpu += other.cpu;
    }

    /// `first` is the time of the first server, with which the others are compared.
    fn figures(self, first: &mut Option<Duration>) -> Vec<Figure> {
        let mut figures = vec![
            per_second("creates", self.sessions, self.time),
            cpu_per_request("server cpu/create", self.cpu, self.sessions),
        ];
        let ratio = first.map(|first| self.time.div_duration_f64(first));
        figures.extend(ratio.map(|it| Figure::new("Starcite's rate / this", Unit::Ratio, it)));
        first.get_or_insert(self.time);
        figures
    }
}
