//! A deterministic simulator. It runs whole clusters in one thread, with the shipped code of the shards and faults that
//! are worse than real ones: networks lose and duplicate messages, disks tear writes and lie about syncs, clocks drift,
//! and processes die. A seed determines everything.
//!
//! ```text
//! options   the settings of a seed's run: nodes, limits, which faults
//! nemesis   which fault happens when; `scenario`: planned sequences with a name
//! world     nodes, network, disks, clocks, clients; one event at a time
//! run       safety: faults happen. liveness: faults end and everything must work. audit
//! scene     the same for a hundred nodes, with planned faults and measurements
//! checkers  what clients were answered, what tails received, what nodes sent and wrote
//! ```
//!
//! In reading order: `options`, `nemesis`, `run`, `world`; `histories` is a crate of its own.
#![forbid(unsafe_code)]

mod acts;
mod admin;
mod archive_store;
mod archiver;
mod archiving;
mod client;
mod client_traffic;
mod clock;
mod command;
mod count;
mod deletions;
mod dice;
mod disk;
mod disk_damage;
mod doubling;
mod enumerate;
mod eraser;
mod erasure_audit;
mod event;
mod files;
mod forker;
mod ground;
mod health;
mod invariants;
mod key_window;
mod librarian;
mod life;
mod links;
mod marks;
mod nemesis;
mod network;
mod node;
mod observe;
mod operations;
mod options;
mod orders;
mod output;
mod queue;
mod run;
mod runner;
mod runs;
#[cfg(feature = "sabotage")]
mod sabotage;
mod scenario;
mod scene;
mod scene_options;
mod script_traffic;
mod scripts;
mod stage;
mod tailer;
mod tasks;
mod theme;
mod triggered_faults;
mod triggers;
mod worker;
mod world;

#[cfg(test)]
mod tests;

use std::process::ExitCode;

use crate::output::say;

/// A scene makes and frees tens of millions of small values.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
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
