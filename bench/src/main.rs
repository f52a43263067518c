//! Benchmarks of a Starcite server, its log and its disk.
//!
//! In reading order: [`options`] defines the command line, [`scenario`] is shared by all scenarios;
//! [`answers`], [`append`], [`tail`], [`topics`], [`chats`], [`footprint`], [`disk`], [`log`],
//! [`archive`], [`archive_cost`], [`idle_chats`] and [`callers`] are the scenarios, and [`smoke`]
//! runs all but the last three briefly. [`product`] is the scenario with a chat product's whole
//! traffic. [`survey`] is the command `report`, which combines several of them.
//!
//! [`live`] writes and reads live answers. [`load`] sends the requests of a [`workload`], over a
//! [`client`] for each connection to an [`address`], with the bytes of a [`request`]. [`follow`]
//! reads tails, [`server`] starts the server as a [`process`], [`relay`] slows an archive down,
//! [`filler`] writes to one, [`hog`] uses CPU time,
//! [`scratch`] creates temporary directories, [`leftovers`] cleans up after an interrupted run,
//! [`report`] summarizes the results, and [`cpu`] measures other programs.
#![forbid(unsafe_code)]

use std::process::ExitCode;

use clap::CommandFactory;

use crate::options::{Common, Options, Scenario};
use crate::report::Report;
use crate::scenario::{
    answers, append, archive, archive_cost, callers, chats, disk, footprint, idle_chats, log,
    product, smoke, tail, topics,
};

mod address;
mod client;
mod cpu;
mod filler;
mod follow;
mod hog;
mod leftovers;
mod live;
mod load;
mod load_result;
mod options;
mod pace;
mod peer;
mod process;
mod redis;
mod relay;
mod report;
mod request;
mod scenario;
mod scratch;
mod server;
mod survey;
#[cfg(test)]
mod tests;
mod workload;

const STATUS_USAGE: u8 = 2;

/// The server's allocator, because `log` runs the server's code.
#[global_allocator]
static ALLOCATOR: runtime::allocator::Allocator = runtime::allocator::Allocator;

fn main() -> ExitCode {
    let options = match Options::read(&std::env::args_os().collect::<Vec<_>>()) {
        Ok(options) => options,
        Err(line) => {
            complain(&line);
            return ExitCode::from(STATUS_USAGE);
        }
    };
    match leftovers::remove_on_signals().and_then(|()| run(&options)) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => {
            complain("the figures above are not valid; see the notes");
            ExitCode::FAILURE
        }
        Err(reason) => {
            complain(&reason);
            ExitCode::FAILURE
        }
    }
}

/// Runs the selected scenario; returns whether its figures are valid.
fn run(options: &Options) -> Result<bool, String> {
    match (&options.scenario, options.common.smoke) {
        (None, false) => Err(format!("name a scenario, or --smoke\n\n{}", usage())),
        (None, true) => smoke::all(&options.common, &mut show),
        (Some(scenario), _) => one(scenario, &options.common),
    }
}

fn one(scenario: &Scenario, common: &Common) -> Result<bool, String> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let report = match scenario {
        Scenario::Report(options) => return survey::run(options, common, &path),
        Scenario::Product(options) => product::run(options, common, &path),
        Scenario::Answers(options) => answers::run(options, common),
        Scenario::Append(options) => append::run(options, common),
        Scenario::Bulk(options) => append::bulk::run(options, common),
        Scenario::ClusterAppends(options) => append::cluster::run(options, common),
        Scenario::Libraries(options) => scenario::libraries::run(options, common),
        Scenario::ChatReads(options) => chats::reads::run(options, common, &path),
        Scenario::Tail(options) => tail::run(options, common),
        Scenario::Topics(options) => topics::run(options, common),
        Scenario::Callers(options) => callers::run(options, common),
        Scenario::Chats(options) => chats::run(options, common),
        Scenario::Footprint(options) => footprint::run(options, common),
        Scenario::Disk(options) => disk::run(options, common),
        Scenario::Log(options) => log::run(options, common),
        Scenario::Costs(options) => scenario::costs::run(options, common),
        Scenario::IdleChats(options) => idle_chats::run(options, common),
        Scenario::Archive(options) => archive::run(options, common),
        Scenario::ArchiveCost(options) => archive_cost::run(options, common),
    }?;
    show(&report, common);
    Ok(report.sound())
}

fn usage() -> String {
    Options::command().render_usage().to_string()
}

#[expect(clippy::print_stdout, clippy::print_stderr, reason = "the report is the output")]
fn show(report: &Report, common: &Common) {
    if common.json {
        println!("{}", report.json());
        eprint!("{}", report.table());
    } else {
        print!("{}", report.table());
    }
}

#[expect(clippy::print_stderr, reason = "the last line of a program that failed")]
fn complain(reason: &str) {
    eprintln!("starcite-bench: {reason}");
}
