//! The line that names a bad option and its permitted values. `starcite-bench` compiles this file
//! too, so it imports nothing from its crate.

use std::error::Error as _;
use std::ffi::OsString;
use std::num::ParseIntError;

use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, Command, Error};

/// What precedes the range in clap's message about a number.
const OUT_OF_RANGE: &str = " is not in ";

/// Lets `--limit -1` be a bad value of `--limit`, instead of an unknown option.
pub(super) fn with_negative_numbers(command: Command) -> Command {
    let allow = |arg: Arg| {
        let has_value = !arg.is_positional() && arg.get_action().takes_values();
        if has_value { arg.allow_negative_numbers(true) } else { arg }
    };
    command.mut_args(allow).mut_subcommands(with_negative_numbers)
}

/// Describes the error in a command line, whose first word is the program's name.
pub(super) fn line(
    error: &Error,
    mut program: Command,
    words: impl Iterator<Item = OsString>,
) -> String {
    program.build();
    let command = words.skip(1).fold(&program, |at, word| at.find_subcommand(word).unwrap_or(at));
    let context = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    let (option, value) = (context(ContextKind::InvalidArg), context(ContextKind::InvalidValue));
    if let Some(cause) = error.source() {
        let is_number = cause.is::<ParseIntError>() || cause.to_string().contains(OUT_OF_RANGE);
        let arg = command.get_arguments().find(|arg| is_number && arg.to_string() == option);
        let rule = arg.map_or_else(|| cause.to_string(), integers);
        return format!("invalid value '{value}' for '{option}': {rule}");
    }
    // Tips and the usage follow the first paragraph.
    let text = error.to_string();
    let text = text.trim_start_matches("error: ").split("\n\n").next().unwrap_or_default();
    let text = text.lines().map(str::trim).collect::<Vec<_>>().join(" ");
    let (meant, permitted): (String, Vec<String>) = match error.kind() {
        ErrorKind::UnknownArgument => {
            let shown = command.get_arguments().filter(|arg| !arg.is_hide_set());
            let name = |arg: &Arg| arg.get_long().map_or(arg.to_string(), |it| format!("--{it}"));
            (context(ContextKind::SuggestedArg), shown.map(name).collect())
        }
        ErrorKind::InvalidSubcommand => {
            let names = command.get_subcommands().map(|it| it.get_name().to_owned());
            (context(ContextKind::SuggestedSubcommand), names.collect())
        }
        _ => return text,
    };
    let meant = if meant.is_empty() { meant } else { format!(" (similar: {meant})") };
    format!("{text}{meant}; `{}` takes {}", command.get_name(), permitted.join(", "))
}

/// The integers that an option permits. clap reveals a range only for a number outside it.
fn integers(arg: &Arg) -> String {
    let refusal = |number: i64| {
        let probe = Arg::new("number").value_parser(arg.get_value_parser().clone());
        let outcome = Command::new("").arg(probe).try_get_matches_from(["", &number.to_string()]);
        Some(outcome.err()?.source()?.to_string())
    };
    let range = [0, i64::MAX].into_iter().filter_map(refusal).find_map(|text| {
        let (least, most) = text.split_once(OUT_OF_RANGE)?.1.split_once("..")?;
        Some(format!("from {least} to {}", most.trim_start_matches('=')))
    });
    let range = range.unwrap_or_else(|| format!("of {} or more", u8::from(refusal(0).is_some())));
    format!("it must be an integer {range}")
}
