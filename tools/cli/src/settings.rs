//! The settings of a server: environment variables, and flags that override them. Both follow from
//! the table in `model::config`.

pub(crate) mod env_file;
pub(crate) mod env_flag;
mod node_file;
mod own_name;
pub(crate) mod quotes;

use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};
use model::config::{self, DATA_DIR_DEFAULT, Environment, Kind, ServeConfig, Variable, variables};
use node::storage::data_dir::read_manifest;

use crate::base::failure::Failure;
use crate::base::{duration, memory};

/// The default data directory, in the current directory.
pub(crate) const DEV_DATA_DIR: &str = "starcite-data";

/// The values of flags, under the names of their variables.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ServeFlags(pub(crate) Environment);

impl ServeFlags {
    /// The environment, overridden by the flags.
    ///
    /// # Errors
    /// If the value of a known variable is not UTF-8.
    pub(crate) fn over(
        &self,
        process: impl Iterator<Item = (OsString, OsString)>,
    ) -> Result<Environment, Failure> {
        let mut environment = Environment::new();
        for (name, value) in process {
            let Ok(name) = name.into_string() else { continue };
            match value.into_string() {
                Ok(value) => {
                    environment.insert(name, value);
                }
                Err(_) if variables().any(|variable| variable.name == name) => {
                    return Err(Failure::configuration(format!(
                        "the value of {name} is not UTF-8"
                    )));
                }
                Err(_) => {}
            }
        }
        environment.extend(self.0.clone());
        Ok(environment)
    }

    /// [`ServeFlags::over`] with this process's environment.
    ///
    /// # Errors
    /// Those of `over`.
    pub(crate) fn over_process(&self) -> Result<Environment, Failure> {
        self.over(env::vars_os())
    }

    /// Adds the flag to a failure that names only the flag's variable.
    pub(crate) fn explain(&self, failure: Failure) -> Failure {
        let text = failure.to_string();
        let mut words = text.split(|it: char| !it.is_ascii_alphanumeric() && it != '_');
        let given = words.find(|word| self.0.contains_key(*word));
        match with_flag().find(|variable| Some(variable.name) == given) {
            Some(variable) => failure.of_option(variable.flag),
            None => failure,
        }
    }
}

/// A parsed environment.
#[derive(Debug)]
pub(crate) struct Understood {
    /// The settings under their current names.
    pub(crate) environment: Environment,
    pub(crate) config: ServeConfig,
    /// Warnings for the operator, one a line.
    pub(crate) warnings: Vec<String>,
    /// Settings without effect that need no warning, one a line.
    pub(crate) harmless: Vec<String>,
}

/// Parses an environment. `timeout` limits the wait for DNS if only that names this node.
///
/// # Errors
/// The first invalid setting.
pub(crate) fn understand(
    mut environment: Environment,
    timeout: Duration,
) -> Result<Understood, Failure> {
    let mut warnings = translate(&mut environment)?;
    own_name::complete(&mut environment, timeout)?;
    let read = ServeConfig::read(&environment, memory::available());
    let (config, more) = read.map_err(|problem| match &warnings[..] {
        [] => Failure::from(problem),
        // The operator may know the setting by its older name.
        renamed => Failure::configuration(format!("{problem} ({})", renamed.join("; "))),
    })?;
    warnings.extend(more);
    let harmless = config::harmless(&environment);
    Ok(Understood { environment, config, warnings, harmless })
}

/// Whether a server keeps its data in a directory.
fn has_data(dir: &str) -> bool {
    read_manifest(Path::new(dir)).is_ok_and(|manifest| manifest.is_some())
}

/// The data directory of a server on this machine: the named one, else the one that `serve` would
/// use in this environment. If that names none either, the packages' settings may.
///
/// # Errors
/// If variables contradict each other, or are not UTF-8.
pub(crate) fn data_dir(named: Option<PathBuf>) -> Result<PathBuf, Failure> {
    if let Some(named) = named {
        return Ok(named);
    }

    let environment = of_process()?;
    let variables = [config::DATA_DIR, config::RAFT_DATA_DIR];
    let is_set = variables.iter().any(|variable| environment.contains_key(variable.name));
    if !is_set && let Some(packaged) = node_file::packaged_data_dir() {
        return Ok(packaged);
    }
    Ok(config::data_dir(&environment)?)
}

/// The environment as `serve` would understand it.
///
/// # Errors
/// As above.
pub(crate) fn of_process() -> Result<Environment, Failure> {
    translated(ServeFlags::default().over_process()?)
}

/// [`translate`] without its warnings.
///
/// # Errors
/// If variables contradict each other.
pub(crate) fn translated(mut environment: Environment) -> Result<Environment, Failure> {
    translate(&mut environment)?;
    Ok(environment)
}

/// The data directory of a running server on this machine: as above, but if there is no data, that
/// of `starcite dev` in the current directory.
///
/// # Errors
/// As above.
pub(crate) fn server_data_dir(named: Option<PathBuf>) -> Result<PathBuf, Failure> {
    let dir = data_dir(named)?;
    let is_usual = dir == Path::new(DATA_DIR_DEFAULT);
    let is_dev = is_usual && !has_data(DATA_DIR_DEFAULT) && has_data(DEV_DATA_DIR);
    Ok(if is_dev { PathBuf::from(DEV_DATA_DIR) } else { dir })
}

/// Converts an environment to its current form: replaces older names, and removes quotes around
/// values. Returns warnings for the operator.
pub(crate) fn translate(environment: &mut Environment) -> Result<Vec<String>, Failure> {
    let mut notices = config::translate(environment, has_data)?;
    notices.extend(quotes::take_off(environment, Path::exists));
    Ok(notices)
}

impl FromArgMatches for ServeFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<ServeFlags, clap::Error> {
        let given = with_flag().filter_map(|variable| {
            let value = matches.get_one::<String>(variable.flag)?;
            // The variable's parser takes only integers, and reports any other value.
            let time = duration::milliseconds(value).ok().filter(|_| is_duration(variable));
            Some((
                variable.name.to_owned(),
                time.map_or_else(|| value.clone(), |it| it.to_string()),
            ))
        });
        Ok(ServeFlags(given.collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.extend(ServeFlags::from_arg_matches(matches)?.0);
        Ok(())
    }
}

impl Args for ServeFlags {
    fn augment_args(command: Command) -> Command {
        with_flag().fold(command, |command, variable| command.arg(flag(variable)))
    }

    fn augment_args_for_update(command: Command) -> Command {
        ServeFlags::augment_args(command)
    }
}

fn with_flag() -> impl Iterator<Item = &'static Variable> {
    variables().filter(|variable| !variable.flag.is_empty())
}

fn is_duration(variable: &Variable) -> bool {
    variable.flag.ends_with("-ms")
}

fn flag(variable: &Variable) -> Arg {
    let value = match variable.kind {
        _ if is_duration(variable) => "DURATION",
        Kind::Integer | Kind::IntegerOrZero => "NUMBER",
        Kind::Size => "SIZE",
        Kind::Fraction => "FRACTION",
        Kind::Boolean => "BOOLEAN",
        Kind::Word(_) => "WORD",
        Kind::Text | Kind::Secret => "TEXT",
    };
    let words = match variable.kind {
        Kind::Word(words) => format!(" [one of: {}]", words.join(", ")),
        Kind::Integer
        | Kind::IntegerOrZero
        | Kind::Size
        | Kind::Fraction
        | Kind::Boolean
        | Kind::Text
        | Kind::Secret => String::new(),
    };
    let default = variable.default.replace('`', "");
    Arg::new(variable.flag)
        .long(variable.flag)
        .value_name(value)
        .help(format!("{}{words} [env: {}] [default: {default}]", variable.meaning, variable.name))
}
