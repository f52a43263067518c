//! The output of the program.

/// Prints a line for the user of the simulator.
#[expect(clippy::print_stdout, reason = "the output of a command line program")]
pub(crate) fn say(line: &str) {
    println!("{line}");
}
