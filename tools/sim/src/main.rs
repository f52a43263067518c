//! A deterministic simulator. It runs whole clusters in one thread, with the shipped code of the
//! shards and faults that are worse than real ones: networks lose and duplicate messages, disks
//! tear writes and lie about syncs, clocks drift, and processes die. A seed determines everything.
//!
//! Each folder imports only from the folders below it:
//!
//! ```text
//! scene       a hundred nodes, with planned faults and measurements
//! enumerate   every crash, failure and damage that the files of a script can meet
//! world       owns all parts and handles one event at a time; `run` has the phases of a run
//! clients     what the clients request, and what they expect
//! options     the settings of a seed's run, and the command line
//! faults      which fault happens when
//! checkers    what nodes sent and wrote, and what patches and lists showed
//! machines    nodes, clocks, disks, the network and the archive's store
//! base        time, random streams and counts
//! ```
//!
//! In reading order: `options`, `faults::nemesis`, `world::run`, `world`.
#![forbid(unsafe_code)]

mod base;
mod checkers;
mod clients;
mod enumerate;
mod faults;
mod machines;
mod options;
mod runner;
#[cfg(feature = "sabotage")]
mod sabotage;
mod scene;
mod world;

#[cfg(test)]
mod tests;

use std::process::ExitCode;

use crate::base::output::say;
use crate::options::command;

/// A scene makes and frees tens of millions of small values.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if arguments == ["--help"] {
        say(command::USAGE);
        return ExitCode::SUCCESS;
    }
    match command::parse(&arguments) {
        Ok(plan) if plan.enumerate && enumerate::run(&plan) => ExitCode::SUCCESS,
        Ok(plan) if !plan.enumerate && carry_out(&plan) => ExitCode::SUCCESS,
        Ok(_) => ExitCode::FAILURE,
        Err(what) => {
            say(&what);
            say(command::USAGE);
            ExitCode::from(64)
        }
    }
}

#[cfg(feature = "sabotage")]
fn carry_out(plan: &command::Plan) -> bool {
    match &plan.sabotage {
        Some(name) => sabotage::run(plan, name),
        None => runner::run(plan),
    }
}

#[cfg(not(feature = "sabotage"))]
fn carry_out(plan: &command::Plan) -> bool {
    if plan.sabotage.is_some() {
        say("bugs on purpose need the feature `sabotage`: cargo sabotage all --seeds 0..500");
        return false;
    }
    runner::run(plan)
}
