//! Parses the command line. A bad option gets one line that names it and its permitted values.

mod refusal;

use std::env;

use clap::error::ErrorKind;
use clap::{ArgMatches, Command};
use model::error::Fatal;

use crate::base::failure::Failure;

/// Returns `None` after printing the help or the version that the arguments request.
///
/// # Errors
/// If the arguments are invalid.
pub(crate) fn parse(program: Command) -> Result<Option<ArgMatches>, Failure> {
    let mut program = refusal::with_negative_numbers(program);
    let error = match program.try_get_matches_from_mut(env::args_os()) {
        Ok(matches) => return Ok(Some(matches)),
        Err(error) => error,
    };
    if error.use_stderr() && error.kind() != ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand {
        let line = refusal::line(&error, program, env::args_os());
        return Err(Failure::configuration(line));
    }
    // If the help cannot be printed, there is nothing else to do.
    let _ = error.print();
    if error.use_stderr() { Err(Failure::reported(Fatal::Configuration)) } else { Ok(None) }
}
