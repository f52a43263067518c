//! `serve`: reads the settings and runs a server.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs};

use clap::Args;
use model::config::{ArchiveSettings, Environment, Secret, ServeConfig};
use server::{Audience, Remarks};

use crate::base::failure::Failure;
use crate::launch::check;
use crate::settings::{self, ServeFlags, Understood, env_file};

/// How long a node that is listed only in DNS waits until it is listed.
const NAMED: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
pub(crate) struct Serve {
    #[command(flatten)]
    flags: ServeFlags,
    /// Print what the settings mean and whether a server would start with them, without starting
    /// it.
    #[arg(long)]
    check: bool,
    /// A file of settings that override the environment, in the format of systemd's
    /// `EnvironmentFile`.
    #[arg(long, value_name = "FILE")]
    env_file: Option<PathBuf>,
}

impl Serve {
    /// Runs a server until it is stopped, or checks the settings.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let file = self.env_file.as_deref().map(env_file::read).transpose()?;
        let file = Environment::from_iter(file.into_iter().flatten());
        let variables = file.iter().map(|(name, value)| (name.into(), value.into()));
        let environment = self.flags.over(env::vars_os().chain(variables))?;
        let outcome = if self.check {
            check::run(environment)
        } else {
            let path = self.env_file.and_then(|path| for_commands(&path, file, &environment));
            run(environment, path.as_deref(), Audience::Everyone, |_, _| Ok(()))
        };
        outcome.map_err(|failure| self.flags.explain(failure))
    }
}

/// The path at which the operator's commands can read a file of settings. A pipe has none. Nor has
/// a file that alone names another archive than the server uses, because it would mislead them.
fn for_commands(path: &Path, file: Environment, environment: &Environment) -> Option<PathBuf> {
    let archive = |environment| {
        let settings = ArchiveSettings::read(&settings::translated(environment).ok()?).ok()?;
        Some(settings.adapter.to_string())
    };
    let is_same_archive = archive(file) == archive(environment.clone());
    fs::canonicalize(path).ok().filter(|path| is_same_archive && path.is_file())
}

/// Runs a server until it is stopped. When it accepts requests, `when_up` is called with its
/// settings and its operator's token.
pub(super) fn run(
    environment: Environment,
    settings_file: Option<&Path>,
    audience: Audience,
    when_up: impl FnOnce(&ServeConfig, &Secret) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let Understood { config, warnings, harmless, .. } = settings::understand(environment, NAMED)?;
    server::run(config, settings_file, Remarks { warnings, harmless }, audience, when_up)
}
