//! The flag `--env-file` of the operator's commands, and the settings that they get without it.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::{env, mem, process};

use clap::{Arg, ArgMatches, Command, value_parser};
use model::config::{self, Adapter, ArchiveSettings};

use crate::base::failure::Failure;
use crate::settings::{self, ServeFlags, env_file, node_file};

const ID: &str = "environment";
const COMMANDS: [&str; 15] = [
    "archive",
    "backup",
    "delete",
    "deletions",
    "doctor",
    "export",
    "import",
    "inspect",
    "ops",
    "redact",
    "redactions",
    "repeat",
    "restore",
    "rpc",
    "status",
];
/// The commands that read more of a node's settings than its data directory.
const NEED_SETTINGS: [&str; 5] = ["archive", "doctor", "export", "import", "restore"];
/// Tells the restarted command that it has its settings, and must not look for others.
const APPLIED: &str = "--env-file=/dev/null";

pub(crate) fn add(program: Command) -> Command {
    let flag = Arg::new(ID)
        .long("env-file")
        .global(true)
        .value_name("FILE")
        .value_parser(value_parser!(PathBuf))
        .help("The server's file of settings, which override the environment");
    program.mut_subcommands(|it| match it.get_name() {
        // `token` itself has another flag of this name.
        "token" => it.mut_subcommands(|revoke| revoke.arg(&flag)),
        name if COMMANDS.contains(&name) => it.arg(&flag),
        _ => it,
    })
}

/// Gives the command the variables of the flag's file, or else those of the node's own file.
///
/// # Errors
/// If the flag's file cannot be read, or the program cannot be started.
pub(crate) fn apply(matches: &ArgMatches) -> Result<(), Failure> {
    let command = match matches.subcommand() {
        Some(("token", token)) => token.subcommand(),
        other => other.filter(|(name, _)| COMMANDS.contains(name)),
    };
    let Some((name, command)) = command else { return Ok(()) };
    match command.get_one::<PathBuf>(ID) {
        Some(file) => apply_file(file),
        None if NEED_SETTINGS.contains(&name) => apply_node_file(command),
        None => Ok(()),
    }
}

fn apply_file(file: &Path) -> Result<(), Failure> {
    let variables = env_file::read(file)?;
    if variables.is_empty() {
        return Ok(());
    }

    let mut words: Vec<_> = env::args_os().skip(1).collect();
    let place = words.iter().position(|word| word.as_encoded_bytes().starts_with(b"--env-file"));
    let place = place.expect("the parser has found the flag");
    if mem::replace(&mut words[place], APPLIED.into()) == "--env-file" {
        words.remove(place + 1);
    }

    // Without a directory, the file means the default one, and not that of the packages' node.
    let environment = ServeFlags(variables.iter().cloned().collect()).over_process()?;
    let data_dir = config::data_dir(&settings::translated(environment)?)?;
    Err(restart(words, variables, &data_dir))
}

fn apply_node_file(command: &ArgMatches) -> Result<(), Failure> {
    // A mixture of two archives' settings would name neither.
    let environment = settings::of_process()?;
    let names_archive = environment.contains_key(config::ARCHIVE_ADAPTER.name)
        || !ArchiveSettings::read(&environment).is_ok_and(|it| it.adapter == Adapter::None);
    if names_archive {
        return Ok(());
    }

    let innermost = command.subcommand().map_or(command, |(_, inner)| inner);
    let named = innermost.try_get_one::<PathBuf>("data_dir").ok().flatten();
    let data_dir = settings::server_data_dir(named.cloned())?;
    let variables = node_file::find(&data_dir);
    if variables.is_empty() {
        return Ok(());
    }

    let mut words: Vec<_> = env::args_os().skip(1).collect();
    words.insert(1, APPLIED.into());
    Err(restart(words, variables, &data_dir))
}

/// Replaces the process by one with more variables. Libraries read variables such as
/// `SSL_CERT_FILE` themselves, and safe code cannot change the environment of a running process.
fn restart(words: Vec<OsString>, variables: Vec<(String, String)>, data_dir: &Path) -> Failure {
    let error = match env::current_exe() {
        Ok(program) => process::Command::new(program)
            .args(words)
            .envs(variables)
            .env(config::DATA_DIR.name, data_dir)
            .env_remove(config::RAFT_DATA_DIR.name)
            .exec(),
        Err(error) => error,
    };
    Failure::failed(format!("cannot run with the server's settings: {error}"))
}
