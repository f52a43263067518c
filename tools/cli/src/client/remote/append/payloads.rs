//! Reads the standard input of `append` on a separate thread, so that events do not wait for later
//! ones, and none is left unsent after a signal.

use std::io::BufReader;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use std::{io, mem, thread, vec};

use model::json::JsonBuf;
use model::limits::BODY_BYTES_MAX;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;
use signal_hook::low_level::emulate_default_handler;

use crate::base::failure::Failure;
use crate::base::input::TextLines;
use crate::base::second_signal::is_second_signal;
use crate::client::remote::object;

/// The input has paused if no line arrives for this long.
const PAUSE: Duration = Duration::from_millis(100);
/// How long lines are still read after a signal, unless the input pauses.
const FINISH: Duration = Duration::from_secs(1);
/// The most bytes of one read. Its lines go to the main thread together.
const READ_BYTES: usize = 64 * 1024;
/// Reads whose lines wait for the main thread.
const WAITING: usize = 16;

/// Payloads from standard input.
#[derive(Debug)]
pub(super) struct Payloads {
    read: Receiver<Read>,
    arrived: vec::IntoIter<Payload>,
    signal: Arc<OnceLock<(i32, Instant)>>,
}

/// How long to wait for a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Wait {
    Never,
    UntilPause,
    Forever,
}

/// What standard input provided.
#[derive(Debug)]
pub(super) enum Next {
    Payload(Payload),
    /// No line has arrived in time.
    Pause,
    End(End),
}

/// Why there are no more lines.
#[derive(Debug)]
pub(super) enum End {
    Complete,
    /// The failure has the line's number.
    BadLine(Failure),
    /// The signal arrived, and the input pauses.
    Signal(i32),
}

/// A line of standard input.
#[derive(Debug)]
pub(super) struct Payload {
    /// Its number, from 1.
    pub(super) line: u64,
    /// The unchanged text.
    pub(super) json: JsonBuf,
}

/// A message of the reading threads.
#[derive(Debug)]
enum Read {
    Payloads(Vec<Payload>),
    End(End),
    Signal,
}

impl Payloads {
    /// Begins to read, and to handle signals.
    ///
    /// # Errors
    /// If the operating system refuses.
    pub(super) fn start() -> Result<Payloads, Failure> {
        let (tell, read) = sync_channel(WAITING);
        let payloads = Payloads { read, arrived: Vec::new().into_iter(), signal: Arc::default() };
        let refused = |error| Failure::failed(format!("cannot read standard input: {error}"));
        let signals = Signals::new([SIGTERM, SIGINT]).map_err(refused)?;
        let (came, woken) = (Arc::clone(&payloads.signal), tell.clone());
        let listen = move || listen(signals, &came, &woken);
        thread::Builder::new().name("signals".to_owned()).spawn(listen).map_err(refused)?;
        let read_all = move || {
            let mut arrived = Vec::new();
            let end = read_all(&tell, &mut arrived).map_or_else(End::BadLine, |()| End::Complete);
            // After the command has ended, the result of the input does not matter.
            let _ = tell.send(Read::Payloads(arrived)).and_then(|()| tell.send(Read::End(end)));
        };
        thread::Builder::new().name("input".to_owned()).spawn(read_all).map_err(refused)?;
        Ok(payloads)
    }

    /// The next payload. It must not be called after the end.
    pub(super) fn next(&mut self, wait: Wait) -> Next {
        loop {
            let signal = self.signal.get();
            if let Some((signal, at)) = signal
                && FINISH <= at.elapsed()
            {
                return Next::End(End::Signal(*signal));
            }
            if let Some(payload) = self.arrived.next() {
                return Next::Payload(payload);
            }
            let read = match (wait, signal) {
                (Wait::Never, _) => self.read.try_recv().ok(),
                (Wait::Forever, None) => self.read.recv().ok(),
                (Wait::UntilPause | Wait::Forever, _) => self.read.recv_timeout(PAUSE).ok(),
            };
            match (read, signal) {
                (Some(Read::Signal), _) => {}
                (Some(Read::Payloads(payloads)), _) => self.arrived = payloads.into_iter(),
                (Some(Read::End(end)), _) => return Next::End(end),
                (None, Some((signal, _))) if wait != Wait::Never => {
                    return Next::End(End::Signal(*signal));
                }
                (None, _) => return Next::Pause,
            }
        }
    }

    /// The signal that arrived, if any.
    pub(super) fn signal(&self) -> Option<i32> {
        self.signal.get().map(|(signal, _)| *signal)
    }
}

/// Passes lines on before each read that could wait. The last ones may stay in `arrived`.
fn read_all(tell: &SyncSender<Read>, arrived: &mut Vec<Payload>) -> Result<(), Failure> {
    let input = BufReader::with_capacity(READ_BYTES, io::stdin().lock());
    let mut lines = TextLines::new("standard input".to_owned(), input, BODY_BYTES_MAX as u64);
    while let Some((line, text)) = lines.next()? {
        let json = object(text).map_err(|what| lines.wrong(line, what))?;
        arrived.push(Payload { line, json });
        if !lines.has_buffered_line() && tell.send(Read::Payloads(mem::take(arrived))).is_err() {
            break;
        }
    }
    Ok(())
}

/// The first signal is passed to the main thread, the second one ends the process.
fn listen(mut signals: Signals, came: &OnceLock<(i32, Instant)>, woken: &SyncSender<Read>) {
    for signal in signals.forever() {
        let now = (signal, Instant::now());
        if is_second_signal(*came.get_or_init(|| now), now) {
            let _ = emulate_default_handler(signal);
        }
        // If the channel is full, the main thread is busy, and checks for the signal afterwards.
        let _ = woken.try_send(Read::Signal);
    }
}
