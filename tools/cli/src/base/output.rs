//! Standard output, for programs to read. If the reader closes a pipe, the command ends without an
//! error, as other commands do. Each function fails if standard output cannot be written.

use std::io::{self, BufWriter, IsTerminal, StdoutLock, Write};
use std::sync::LazyLock;
use std::thread;

use model::error::Fatal;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;

use crate::base::failure::Failure;
use crate::base::text;

/// Programs get users' bytes as they are. A terminal would obey their control characters.
static IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| io::stdout().is_terminal());

/// Prints a line at once.
pub(crate) fn line(text: &str) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    let written = write_line(&mut out, text.as_bytes()).and_then(|()| out.flush());
    written.map_err(|error| unwritten(&error))
}

/// Prints one line for people. It may have users' text, whose control characters are escaped.
pub(crate) fn escaped_line(text: &str) -> Result<(), Failure> {
    line(&text::escaped(text))
}

/// Aligns the columns of a heading and its rows. A cell beyond `width_max` shifts only its line.
pub(crate) fn table(mut lines: Vec<Vec<String>>, width_max: usize) -> String {
    for column in 0..lines[0].len() - 1 {
        let widest = lines.iter().map(|line| line[column].chars().count()).max();
        let width = widest.unwrap_or(0).min(width_max);
        lines.iter_mut().for_each(|line| line[column] = format!("{:width$}", line[column]));
    }
    lines.iter().map(|line| line.join("  ")).collect::<Vec<String>>().join("\n")
}

/// Clears the screen, if standard output is a terminal.
pub(crate) fn clear() -> Result<(), Failure> {
    let clear: &[u8] = if *IS_TERMINAL { b"\x1b[H\x1b[J" } else { b"" };
    io::stdout().write_all(clear).map_err(|error| unwritten(&error))
}

fn write_line(out: &mut impl Write, line: &[u8]) -> io::Result<()> {
    if *IS_TERMINAL {
        out.write_all(text::for_terminal(&String::from_utf8_lossy(line)).as_bytes())?;
    } else {
        out.write_all(line)?;
    }
    out.write_all(b"\n")
}

/// Buffered lines on standard output.
#[derive(Debug)]
pub(crate) struct Lines(BufWriter<StdoutLock<'static>>);

impl Lines {
    pub(crate) fn new() -> Lines {
        Lines(BufWriter::with_capacity(256 * 1024, io::stdout().lock()))
    }

    pub(crate) fn line(&mut self, text: &[u8]) -> Result<(), Failure> {
        write_line(&mut self.0, text).map_err(|error| unwritten(&error))
    }

    /// Flushes the buffer.
    pub(crate) fn finish(mut self) -> Result<(), Failure> {
        self.0.flush().map_err(|error| unwritten(&error))
    }
}

fn unwritten(error: &io::Error) -> Failure {
    if error.kind() == io::ErrorKind::BrokenPipe {
        return Failure::reported(Fatal::Failed);
    }
    Failure::failed(format!("cannot write to standard output: {error}"))
}

/// Ends the process when the reader of its output closes the pipe. A command that waits for events
/// would otherwise notice it only when it prints the next one.
///
/// # Errors
/// If no thread can be started.
pub(crate) fn end_with_reader() -> Result<(), Failure> {
    let watch = || {
        let output = io::stdout();
        // A pipe without a reader always reports an error.
        let mut watched = [PollFd::new(&output, PollFlags::empty())];
        while poll(&mut watched, None) == Err(Errno::INTR) {}
        if watched[0].revents().intersects(PollFlags::ERR | PollFlags::HUP) {
            #[expect(clippy::exit, reason = "the main thread waits for the server")]
            std::process::exit(i32::from(Fatal::Failed.status()));
        }
    };
    let started = thread::Builder::new().name("reader".to_owned()).spawn(watch);
    started.map(drop).map_err(|error| Failure::failed(format!("cannot watch the output: {error}")))
}

/// Prints a line for the user on standard error; errors are ignored.
pub(crate) fn note(text: &str) {
    let _ = writeln!(io::stderr(), "starcite: {}", text::escaped(text));
}

/// Prints a failure on standard error, unless it was already printed or logged.
pub(crate) fn report(failure: &Failure) {
    if let Some(message) = failure.message() {
        note(message);
    }
}
