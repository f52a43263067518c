//! The queue between logging and the thread that writes the lines. Logging never blocks. If a
//! line's class has no room, the line is dropped and counted, and the log reports the number when
//! it can be written again.

use std::io::{self, ErrorKind, Write};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use net::Trace;
use serde_json::Value;

use super::class::{Class, RateLimit};
use crate::terminal::{escaped, for_terminal};

/// The pause between two attempts to write to a non-blocking descriptor.
const RETRY: Duration = Duration::from_millis(10);
/// The least time between two reports of dropped lines.
const REPORT_PAUSE: Duration = Duration::from_secs(1);

/// A value for each class of lines.
type ByClass<T> = [T; Class::ALL.len()];

/// Lines to be written, in their order.
#[derive(Debug)]
pub(crate) struct Queue {
    state: Mutex<State>,
    /// Signalled when a line arrives or the first is dropped, and when all are written.
    changed: Condvar,
}

#[derive(Debug)]
struct State {
    waiting: Batch,
    /// Bytes of the waiting lines.
    bytes: ByClass<usize>,
    rates: ByClass<RateLimit>,
    /// Whether taken lines are still being written.
    is_writing: bool,
    /// Dropped lines that the log has not reported.
    dropped: ByClass<u64>,
}

#[derive(Debug)]
struct Batch {
    /// Complete lines with their line endings.
    text: Vec<u8>,
    classes: Vec<Class>,
}

impl Batch {
    const EMPTY: Batch = Batch { text: Vec::new(), classes: Vec::new() };
}

impl Queue {
    pub(crate) const fn new() -> Queue {
        let state = State {
            waiting: Batch::EMPTY,
            bytes: [0; _],
            rates: [RateLimit::UNUSED; _],
            is_writing: false,
            dropped: [0; _],
        };
        Queue { state: Mutex::new(state), changed: Condvar::new() }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a line if its class has room.
    fn push(&self, line: &[u8], class: Class) {
        let (mut state, index) = (self.lock(), class.index());
        let fits = state.bytes[index] + line.len() <= class.bytes_max()
            && (!class.has_rate_limit() || state.rates[index].admits(Instant::now()));
        if fits {
            state.bytes[index] += line.len();
            state.waiting.text.extend_from_slice(line);
            state.waiting.classes.push(class);
        } else {
            state.dropped[index] += 1;
        }
        let is_news = fits || state.dropped[index] == 1;
        drop(state);
        if !fits {
            class.dropped().increment(1);
        }
        if is_news {
            self.changed.notify_all();
        }
    }

    /// Writes lines as they arrive, forever.
    pub(crate) fn write_to(&self, out: &mut impl Write) -> ! {
        let (mut batch, mut is_torn) = (Batch::EMPTY, false);
        // `None` while the log cannot be written: a notice would be lost too.
        let mut report_at = Some(Instant::now());
        loop {
            self.take(&mut batch, report_at);
            let lost = write(out, &batch.text, &mut is_torn);
            let lost = &batch.classes[batch.classes.len().saturating_sub(lost)..];
            for class in lost {
                class.dropped().increment(1);
                self.lock().dropped[class.index()] += 1;
            }
            let now = Instant::now();
            if !lost.is_empty() {
                report_at = None;
            } else if report_at.is_none_or(|at| at <= now) {
                report_at = Some(if self.report() { now + REPORT_PAUSE } else { now });
            }
            self.lock().is_writing = false;
            self.changed.notify_all();
        }
    }

    /// Waits for lines and takes all of them. It takes none if only a report is due.
    fn take(&self, batch: &mut Batch, report_at: Option<Instant>) {
        batch.text.clear();
        batch.classes.clear();
        let mut state = self.lock();
        while state.waiting.text.is_empty() {
            let due = report_at.filter(|_| state.dropped.iter().any(|lines| 0 < *lines));
            state = match due.map(|at| at.saturating_duration_since(Instant::now())) {
                None => self.changed.wait(state).unwrap_or_else(PoisonError::into_inner),
                Some(Duration::ZERO) => break,
                Some(left) => {
                    self.changed.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0
                }
            };
        }
        std::mem::swap(&mut state.waiting, batch);
        state.bytes = [0; _];
        state.is_writing = true;
    }

    /// Logs the numbers of dropped lines. Returns whether there were any.
    fn report(&self) -> bool {
        let dropped = std::mem::take(&mut self.lock().dropped);
        for (class, lines) in Class::ALL.into_iter().zip(dropped).filter(|(_, lines)| 0 < *lines) {
            class.report(lines);
        }
        dropped.iter().any(|lines| 0 < *lines)
    }

    /// Reports dropped lines, and waits until all lines are written, for at most `time`.
    pub(crate) fn finish(&self, time: Duration) {
        self.report();
        let is_busy = |state: &mut State| state.is_writing || !state.waiting.text.is_empty();
        let waited = self.changed.wait_timeout_while(self.lock(), time, is_busy);
        drop(waited);
    }
}

/// Writes lines. Returns how many of them could not be written. `is_torn` is set if the last
/// written line is incomplete.
pub(crate) fn write(out: &mut impl Write, lines: &[u8], is_torn: &mut bool) -> usize {
    *is_torn = *is_torn && put(out, b"\n") == 0;
    let written = if *is_torn { 0 } else { put(out, lines) };
    if 0 < written {
        *is_torn = lines[written - 1] != b'\n';
    }
    lines[written..].iter().filter(|byte| **byte == b'\n').count()
}

/// Writes bytes until the output refuses more. Returns how many were written.
fn put(out: &mut impl Write, bytes: &[u8]) -> usize {
    let mut written = 0;
    while written < bytes.len() {
        match out.write(&bytes[written..]) {
            Ok(0) => break,
            Ok(more) => written += more,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => thread::sleep(RETRY),
            Err(_) => break,
        }
    }
    written
}

/// Receives the line that the subscriber writes in one call.
#[derive(Debug)]
pub(crate) struct Line<'a> {
    queue: &'a Queue,
    class: Class,
    is_json: bool,
}

impl<'a> Line<'a> {
    pub(crate) fn new(queue: &'a Queue, class: Class, is_json: bool) -> Line<'a> {
        Line { queue, class, is_json }
    }

    /// The line with the ids of its request as the last fields.
    fn traced(&self, line: &[u8], trace: &Trace) -> Vec<u8> {
        let end: &[u8] = if self.is_json { b"}\n" } else { b"\n" };
        let Some(start) = line.strip_suffix(end) else { return line.to_vec() };

        let mut traced = start.to_vec();
        for (name, id) in trace.fields() {
            let quoted = Value::from(id).to_string();
            let field = if self.is_json {
                format!(",\"{name}\":{quoted}")
            } else {
                format!(" {name}={}", escaped(&quoted))
            };
            traced.extend_from_slice(field.as_bytes());
        }
        traced.extend_from_slice(end);
        traced
    }

    fn push(&self, line: &[u8]) {
        // Without an early exit, the compiler checks many bytes at once.
        let is_plain = |all: bool, byte: &u8| all & matches!(byte, b' '..=b'~' | b'\n');
        if self.is_json && !line.iter().fold(true, is_plain) {
            let text = String::from_utf8_lossy(line);
            // JSON allows characters in strings that some readers take for the end of a line.
            self.queue.push(for_terminal(&text).as_bytes(), self.class);
        } else {
            self.queue.push(line, self.class);
        }
    }
}

impl Write for Line<'_> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match Trace::current() {
            Some(trace) => self.push(&self.traced(line, &trace)),
            None => self.push(line),
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
