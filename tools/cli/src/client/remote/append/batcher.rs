//! Decides which lines of standard input share a request.
//!
//! Without `--batch`, a request has the lines that have already arrived, and the user must see no
//! difference to a request for each line:
//!
//! * The lines before a bad one are appended. A batch that the server refuses is therefore halved,
//!   until one line is refused alone.
//! * The advice to continue names no batch, but the server recognizes only a whole batch as a
//!   retry. A command that continues a producer therefore finds that batch's length by itself.

use std::time::{Duration, Instant};

use model::error::Code;
use model::limits::BATCH_EVENTS_MAX;
use signal_hook::low_level::{emulate_default_handler, signal_name};

use super::Append;
use super::payloads::{End, Next, Payload, Payloads, Wait};
use super::writer::{AppendError, Attempt, EVENTS_BYTES_MAX, Event, Writer};
use crate::base::failure::Failure;
use crate::base::output;

/// The longest time an event waits for a batch of `--batch` to fill, even if lines arrive without a
/// pause.
const HOLD: Duration = Duration::from_secs(1);
/// Automatic batches start small, and shrink after a retry. A user with a limit on bytes waits
/// after each request for as long as its size demands, which must not outlast the retries.
const AUTOMATIC_BYTES_FIRST: usize = 16 * 1024;
/// Larger requests save little, and nginx refuses more than 1 MiB by default.
const AUTOMATIC_BYTES_MAX: usize = 512 * 1024;

#[derive(Debug)]
pub(super) struct Batcher<'a> {
    arguments: &'a Append,
    writer: Writer<'a>,
    payloads: Payloads,
    /// The events that are read but not appended: at most a batch, and one more.
    unsent: Vec<Event>,
    unsent_bytes: usize,
    /// Set once no more lines are read.
    end: Option<End>,
}

impl<'a> Batcher<'a> {
    pub(super) fn start(arguments: &'a Append) -> Result<Batcher<'a>, Failure> {
        let (writer, payloads) = (Writer::new(arguments)?, Payloads::start()?);
        Ok(Batcher { arguments, writer, payloads, unsent: Vec::new(), unsent_bytes: 0, end: None })
    }

    /// Appends all lines.
    pub(super) fn run(mut self) -> Result<(), Failure> {
        let sent = match self.arguments.batch {
            Some(lines_max) => self.send_fixed_batches(lines_max.into()),
            None => self.send_automatic_batches(),
        };
        let advice = self.writer.how_to_continue();
        sent.map_err(|error| Failure::failed(format!("{error}; {advice}")))?;

        match self.end.expect("sending ends with the input") {
            // If the process ends by the signal, a shell ends its loop too.
            End::Complete => self.payloads.signal().map_or(Ok(()), end_by),
            End::BadLine(why) => Err(Failure::failed(format!("{why}; {advice}"))),
            End::Signal(signal) => {
                let name = signal_name(signal).unwrap_or("a signal");
                output::note(&format!("ended by {name}; {advice}"));
                end_by(signal)
            }
        }
    }

    fn send_fixed_batches(&mut self, lines_max: usize) -> Result<(), AppendError> {
        while self.await_line() {
            let began = Instant::now();
            while self.unsent.len() < lines_max
                && self.unsent_bytes <= EVENTS_BYTES_MAX
                && began.elapsed() < HOLD
                && self.read_line(Wait::UntilPause)
            {}
            // A batch is appended whole or not at all.
            if matches!(self.end, Some(End::BadLine(_))) {
                break;
            }
            self.send(self.fitting(EVENTS_BYTES_MAX))?;
        }
        Ok(())
    }

    fn send_automatic_batches(&mut self) -> Result<(), AppendError> {
        if self.arguments.producer_id.is_some() && self.await_line() {
            self.continue_producer()?;
        }

        let mut bytes_max = AUTOMATIC_BYTES_FIRST;
        while self.await_line() {
            // A second line shows that batches could grow, even if the first one fills them.
            while self.unsent.len() < BATCH_EVENTS_MAX
                && (self.unsent_bytes <= bytes_max || self.unsent.len() == 1)
                && self.read_line(Wait::Never)
            {}
            let count = self.fitting(bytes_max);
            let half = self.bytes_of(count) / 2;
            bytes_max = match self.send(count) {
                Ok(Attempt::First) if self.unsent.is_empty() => bytes_max,
                Ok(Attempt::First) => (2 * bytes_max).min(AUTOMATIC_BYTES_MAX),
                Ok(Attempt::Retry) => half.min(bytes_max),
                Err(AppendError::Refused(_)) if count > 1 => half,
                Err(error) => return Err(error),
            };
        }
        Ok(())
    }

    /// Appends the first line, or repeats the batch with which an earlier command stored it.
    fn continue_producer(&mut self) -> Result<(), AppendError> {
        // The line goes alone, since the server recognizes no retry of a batch that is partly old.
        let conflict = match self.send(1) {
            Err(AppendError::Refused(reply))
                if reply.is(Code::ProducerSeqConflict) || reply.is(Code::ExpectedSeqConflict) =>
            {
                AppendError::Refused(reply)
            }
            sent => return sent.map(drop),
        };
        let Some(count) = self.writer.stored_batch_events()? else { return Err(conflict) };

        self.read_batch(count, Wait::UntilPause);
        if self.lacks_lines(count) && self.end.is_none() {
            output::note(&format!(
                "the session has {count} events from this --producer-seq on; waiting for as many \
                 lines, to compare them"
            ));
            self.read_batch(count, Wait::Forever);
        }
        if self.fitting(EVENTS_BYTES_MAX) < count {
            return Err(conflict);
        }
        match self.send(count) {
            Err(AppendError::Refused(_)) => Err(conflict),
            sent => sent.map(drop),
        }
    }

    fn read_batch(&mut self, count: usize, wait: Wait) {
        while self.lacks_lines(count) && self.read_line(wait) {}
    }

    fn lacks_lines(&self, count: usize) -> bool {
        self.unsent.len() < count && self.unsent_bytes <= EVENTS_BYTES_MAX
    }

    /// Waits until an event is unsent. Returns false at the end.
    fn await_line(&mut self) -> bool {
        !self.unsent.is_empty() || self.read_line(Wait::Forever)
    }

    /// Returns whether another event is now unsent.
    fn read_line(&mut self, wait: Wait) -> bool {
        if self.end.is_some() {
            return false;
        }
        let end = match self.payloads.next(wait) {
            Next::Payload(Payload { line, json }) => {
                match self.writer.event(line, json.as_json(), self.unsent.len()) {
                    Ok(event) => {
                        self.unsent_bytes += event.bytes();
                        self.unsent.push(event);
                        return true;
                    }
                    Err(what) => End::BadLine(Failure::failed(format!(
                        "standard input, line {line}: {what}"
                    ))),
                }
            }
            Next::Pause => return false,
            Next::End(end) => end,
        };
        self.end = Some(end);
        false
    }

    /// How many unsent events fit into so many bytes. The first one always does.
    fn fitting(&self, bytes_max: usize) -> usize {
        let (mut count, mut bytes) = (self.unsent.len(), self.unsent_bytes);
        while count > 1 && bytes > bytes_max {
            count -= 1;
            bytes -= self.unsent[count].bytes();
        }
        count
    }

    fn bytes_of(&self, count: usize) -> usize {
        self.unsent[..count].iter().map(Event::bytes).sum()
    }

    /// Appends the first unsent events.
    fn send(&mut self, count: usize) -> Result<Attempt, AppendError> {
        let attempt = self.writer.append(&self.unsent[..count])?;
        self.unsent_bytes -= self.bytes_of(count);
        self.unsent.drain(..count);
        Ok(attempt)
    }
}

fn end_by(signal: i32) -> Result<(), Failure> {
    emulate_default_handler(signal).map_err(|error| Failure::failed(format!("cannot end: {error}")))
}
