//! Reads the standard input of `append` on a separate thread, so that events do not wait for later
//! ones, and none is left unsent after a signal.

use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use std::{io, thread};

use model::json::JsonBuf;
use model::limits::BODY_BYTES_MAX;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;
use signal_hook::low_level::emulate_default_handler;

use super::object;
use crate::base::failure::Failure;
use crate::base::input::TextLines;
use crate::base::second_signal::is_second_signal;

/// The events read so far are sent when the input pauses for this long.
const PAUSE: Duration = Duration::from_millis(100);
/// How long lines are still read after a signal, unless the input pauses.
const FINISH: Duration = Duration::from_secs(1);
/// Lines that wait to be sent.
const WAITING: usize = 16;

/// Payloads from standard input.
#[derive(Debug)]
pub(super) struct Payloads {
    read: Receiver<Read>,
    signal: Arc<OnceLock<(i32, Instant)>>,
}

/// What standard input provided.
#[derive(Debug)]
pub(super) enum Next {
    Payload(Payload),
    Pause,
    End,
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
    Payload(Payload),
    End(Result<(), Failure>),
    Signal,
}

impl Payloads {
    /// Begins to read, and to handle signals.
    ///
    /// # Errors
    /// If the operating system refuses.
    pub(super) fn start() -> Result<Payloads, Failure> {
        let (tell, read) = sync_channel(WAITING);
        let payloads = Payloads { read, signal: Arc::default() };
        let refused = |error| Failure::failed(format!("cannot read standard input: {error}"));
        let signals = Signals::new([SIGTERM, SIGINT]).map_err(refused)?;
        let (came, woken) = (Arc::clone(&payloads.signal), tell.clone());
        let listen = move || listen(signals, &came, &woken);
        thread::Builder::new().name("signals".to_owned()).spawn(listen).map_err(refused)?;
        let read_all = move || {
            let ended = read_all(&tell);
            // After the command has ended, the result of the input does not matter.
            let _ = tell.send(Read::End(ended));
        };
        thread::Builder::new().name("input".to_owned()).spawn(read_all).map_err(refused)?;
        Ok(payloads)
    }

    /// Waits for the next payload or event. Without events that wait to be sent, pauses are
    /// ignored.
    ///
    /// # Errors
    /// If a line cannot be read, with its position.
    pub(super) fn next(&self, has_waiting: bool) -> Result<Next, Failure> {
        loop {
            let signal = self.signal.get();
            if let Some((signal, at)) = signal
                && FINISH <= at.elapsed()
            {
                return Ok(Next::Signal(*signal));
            }
            let read = if has_waiting || signal.is_some() {
                self.read.recv_timeout(PAUSE)
            } else {
                self.read.recv().map_err(RecvTimeoutError::from)
            };
            return Ok(match (read, signal) {
                (Ok(Read::Signal), _) => continue,
                (Ok(Read::Payload(payload)), _) => Next::Payload(payload),
                (Ok(Read::End(ended)), _) => ended.map(|()| Next::End)?,
                (Err(_), Some((signal, _))) => Next::Signal(*signal),
                (Err(_), None) => Next::Pause,
            });
        }
    }

    /// The signal that arrived, if any.
    pub(super) fn signal(&self) -> Option<i32> {
        self.signal.get().map(|(signal, _)| *signal)
    }
}

fn read_all(tell: &SyncSender<Read>) -> Result<(), Failure> {
    let input = io::stdin().lock();
    let mut lines = TextLines::new("standard input".to_owned(), input, BODY_BYTES_MAX as u64);
    while let Some((line, text)) = lines.next()? {
        let json = object(text).map_err(|what| lines.wrong(line, what))?;
        if tell.send(Read::Payload(Payload { line, json })).is_err() {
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
