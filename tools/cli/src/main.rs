//! The `starcite` binary: parses the arguments, runs the command, and returns its exit status.
//!
//! Each folder imports only from the folders below it:
//!
//! ```text
//! launch     init, serve, dev, demo, doctor; the server itself is the crate `server`
//! data       inspect, backup, restore, export, import, archive, deletions, redactions, repeat
//! operate    ops, rpc, status, token
//! client     create, append, run, tail, list, delete, redact
//! settings   a server's variables and flags
//! base       arguments, input, output, failures
//! ```
#![forbid(unsafe_code)]

mod base;
mod client;
mod completions;
mod data;
mod help;
mod launch;
mod operate;
mod settings;

#[cfg(test)]
mod tests;

use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use runtime::allocator::Allocator;

use crate::base::failure::Failure;
use crate::base::{arguments, output};
use crate::client::{delete, list, redact, remote, run, tail};
use crate::data::{archive, backup, erased, export, import, inspect, repeat, restore};
use crate::launch::{demo, dev, doctor, init, serve};
use crate::operate::{ops, status, token};
use crate::settings::env_flag;

/// `starcite-bench` reads the suffix.
const VERSION: &str = if server::IS_OPTIMIZED {
    env!("CARGO_PKG_VERSION")
} else {
    concat!(env!("CARGO_PKG_VERSION"), " (not optimized)")
};

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

/// A session event log: ordered, durable, tailed from a cursor.
#[derive(Debug, Parser)]
#[command(name = "starcite", version = VERSION, arg_required_else_help = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Write or change a cluster's settings, secret and certificates.
    Init(init::Init),
    /// Print a token for a backend, signed by the cluster, or revoke its tokens.
    Token(token::Token),
    /// Run a server; flags override environment variables.
    Serve(serve::Serve),
    /// Run a local development server, without authentication.
    Dev(dev::Dev),
    /// Run a development server with a chat page.
    ///
    /// A built-in program stands in for the model.
    Demo(dev::Dev),
    /// Create a session.
    Create(remote::Create),
    /// Append events to a session.
    Append(remote::Append),
    /// Run a command whose output becomes an answer in a session; a reader can stop it.
    Run(run::Run),
    /// Print a session's events as they arrive, one JSON object a line.
    Tail(tail::Tail),
    /// List sessions.
    List(list::List),
    /// Delete sessions and all their events.
    Delete(delete::Delete),
    /// Print the deleted sessions that a stopped node or a backup remembers, for `repeat`.
    Deletions(erased::Erased),
    /// Erase the content of some events of a session.
    Redact(redact::Redact),
    /// Print the redacted events of a stopped node or a backup, for `repeat`.
    Redactions(erased::Erased),
    /// Repeat saved deletions and redactions, as the operator and in all tenants.
    Repeat(repeat::Repeat),
    /// Show the state of the cluster: a line for each node, a verdict, and an exit status.
    Status(status::Status),
    /// Query and operate a running server and its cluster.
    Ops(ops::Ops),
    /// Evaluate an expression from runbooks of the Elixir Starcite.
    ///
    /// It is one call of `Starcite.ControlPlane.Ops`.
    Rpc(ops::Rpc),
    /// Show the contents of a data directory's files; read-only, without a server.
    #[command(subcommand)]
    Inspect(inspect::Inspect),
    /// Copy a node's data directory as of one moment; the node may be running.
    Backup(backup::Backup),
    /// Restore a new cluster from backups, old data directories and its archive.
    ///
    /// Run it on a node of the running cluster. It takes each session's longest history, applies
    /// the deletions and redactions of all sources, ends interrupted runs, and admits clients. It
    /// ends with what came back and what did not. Repeat it after an interruption.
    Restore(restore::Restore),
    /// Print all data of a stopped node or a backup, as lines of JSON.
    Export(export::Export),
    /// Import the output of `export`, or one chat a line, into a running server or cluster.
    ///
    /// Existing sessions are compared and continued.
    Import(import::Import),
    /// Read an archive without a server: list sessions, print events, find damage.
    Archive(archive::Archive),
    /// Check whether this machine can run a server: what is missing and how to fix it.
    Doctor(doctor::Doctor),
    /// Print a script that completes this program's arguments in a shell.
    Completions(completions::Completions),
    /// Write this program's manual pages.
    Manual(completions::Manual),
}

impl Command {
    fn run(self) -> Result<(), Failure> {
        match self {
            Command::Init(init) => init.run(),
            Command::Token(token) => token.run(),
            Command::Serve(serve) => serve.run(),
            Command::Dev(dev) => dev.run(),
            Command::Demo(dev) => demo::run(&dev),
            Command::Create(create) => create.run(),
            Command::Append(append) => append.run(),
            Command::Run(run) => run.run(),
            Command::Tail(tail) => tail.run(),
            Command::List(list) => list.run(),
            Command::Delete(delete) => delete.run(),
            Command::Deletions(erased) => erased.deletions(),
            Command::Redact(redact) => redact.run(),
            Command::Redactions(erased) => erased.redactions(),
            Command::Repeat(repeat) => repeat.run(),
            Command::Status(status) => status.run(),
            Command::Ops(ops) => ops.run(),
            Command::Rpc(rpc) => rpc.run(),
            Command::Inspect(inspect) => inspect.run(),
            Command::Backup(backup) => backup.run(),
            Command::Restore(restore) => restore.run(),
            Command::Export(export) => export.run(),
            Command::Import(import) => import.run(),
            Command::Archive(archive) => archive.run(),
            Command::Doctor(doctor) => doctor.run(),
            Command::Completions(completions) => completions.run(command_line()),
            Command::Manual(manual) => manual.run(command_line()),
        }
    }
}

fn command_line() -> clap::Command {
    help::add(env_flag::add(Arguments::command()))
}

fn run() -> Result<(), Failure> {
    let Some(matches) = arguments::parse(command_line())? else { return Ok(()) };
    env_flag::apply(&matches)?;
    Arguments::from_arg_matches(&matches).map_err(Failure::failed)?.command.run()
}

fn main() -> ExitCode {
    run()
        .inspect_err(output::report)
        .map_or_else(|failure| failure.exit_code(), |()| ExitCode::SUCCESS)
}
