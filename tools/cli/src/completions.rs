//! Shell completions and manual pages, generated from the program's arguments.

use std::path::PathBuf;

use clap::{Args, Command};
use clap_complete::Shell;

use crate::base::failure::Failure;
use crate::base::output;

#[derive(Debug, Args)]
pub(crate) struct Completions {
    /// The shell to generate completions for.
    shell: Shell,
}

impl Completions {
    /// Prints a script that completes the program's arguments.
    pub(crate) fn run(self, mut program: Command) -> Result<(), Failure> {
        let (name, mut script) = (program.get_name().to_owned(), Vec::new());
        clap_complete::generate(self.shell, &mut program, name, &mut script);
        output::line(String::from_utf8_lossy(&script).trim_end())
    }
}

#[derive(Debug, Args)]
pub(crate) struct Manual {
    /// The existing directory to write to.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

impl Manual {
    /// Writes a page for the program and one for each command.
    pub(crate) fn run(self, program: Command) -> Result<(), Failure> {
        clap_mangen::generate_to(program, &self.directory).map_err(|error| {
            Failure::failed(format!("cannot write to {}: {error}", self.directory.display()))
        })
    }
}
