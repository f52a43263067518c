//! The `libraries` scenario: what one append costs the process that calls a client library.
//!
//! A program in `bench/writers` gets a URL and a number of appends. It makes them one at a time,
//! first to warm up and then again. It prints the CPU time and the elapsed time of one append of
//! the second pass, as a JSON list of microseconds.

use crate::live::library::Library;
use crate::options::{Common, Libraries, Where};
use crate::report::{Figure, Report, Unit};
use crate::scenario::append::SERVER_CPU;
use crate::scenario::{Under, cpu_per_request, describe, in_turns};
use crate::server::Server;

/// Each case's name, library and further arguments.
const CASES: [(&str, Library, &[&str]); 3] = [
    ("Python", Library::Python, &[]),
    ("Python, async", Library::Python, &["--async"]),
    ("TypeScript", Library::Typescript, &[]),
];

/// Runs the scenario.
///
/// # Errors
/// If an interpreter or a package is missing, or a program fails.
pub(crate) fn run(options: &Libraries, common: &Common) -> Result<Report, String> {
    let mut report = Report::new("libraries");
    let place = Where { url: None, token: None };
    describe(&mut report, &place, common);
    report.set("appends", options.appends.get());
    CASES.iter().try_for_each(|(_, library, _)| library.check(&options.sources))?;

    let under = Under::new(&place, common)?;
    for run in 0..common.runs.get() {
        in_turns(run, CASES.into_iter(), |(name, library, flags)| {
            report.add(name, measure(options, library, flags, &under.servers[0])?);
            Ok(())
        })?;
    }
    under.stop()?;
    Ok(report.conclude())
}

/// # Errors
/// If the program fails.
pub(crate) fn measure(
    options: &Libraries,
    library: Library,
    flags: &[&str],
    server: &Server,
) -> Result<Vec<Figure>, String> {
    let mut command = library.command(&options.sources, "append");
    command.arg(format!("http://{}", server.address()));
    command.arg(options.appends.to_string()).args(flags);

    let before = server.process.cpu()?;
    let output = command.output().map_err(|error| format!("{library:?}: {error}"))?;
    let server_cpu = server.process.cpu()?.saturating_sub(before);
    let [cpu, elapsed]: [f64; 2] = serde_json::from_slice(&output.stdout).map_err(|_| {
        format!("{library:?} has failed: {}", String::from_utf8_lossy(&output.stderr).trim())
    })?;
    Ok(vec![
        Figure::new("client cpu/append", Unit::Micros, cpu),
        Figure::new("time/append", Unit::Micros, elapsed),
        cpu_per_request(SERVER_CPU, server_cpu, 2 * u64::from(options.appends.get())),
    ])
}
