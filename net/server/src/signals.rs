//! SIGTERM and SIGINT. The first signal transfers leaderships to other nodes, stops the server, and
//! gives it time to finish. The second one ends the process at once. No acknowledged event is lost
//! either way, because events are durable before they are acknowledged. Terminals and supervisors
//! often send one signal twice, so the same signal within a second is ignored.

use std::sync::{Arc, OnceLock, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use model::error::Fatal;
use node::Stopper;
use node::storage::starts::StartMark;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use crate::failure::Failure;
use crate::logging;
use crate::notify::Notifier;
use crate::second_signal::is_second_signal;

/// Added to the time a stop may take: the listeners have cut everything off by then, and the shards
/// finish what they were asked to.
const GRACE: Duration = node::DRAIN.saturating_add(Duration::from_secs(5));

/// How often the remaining leaderships are checked.
const TRANSFER_POLL: Duration = Duration::from_millis(10);

/// How long an exit waits for a disk that may hang.
const MARK_TIMEOUT: Duration = Duration::from_secs(1);

/// Handles signals.
#[derive(Debug, Clone)]
pub(crate) struct Guard {
    node: Arc<OnceLock<Stopper>>,
    mark: Arc<OnceLock<StartMark>>,
    notifier: Notifier,
}

impl Guard {
    /// Begins to handle signals; a stop may take `timeout`. Until the server runs, a signal ends
    /// the process.
    ///
    /// # Errors
    /// If the operating system refuses.
    pub(crate) fn start(timeout: Duration, notifier: Notifier) -> Result<Guard, Failure> {
        let refused = |error| Failure::failed(format!("cannot listen for signals: {error}"));
        let guard = Guard { node: Arc::default(), mark: Arc::default(), notifier };
        let mut signals = Signals::new([SIGTERM, SIGINT]).map_err(refused)?;
        let listener = guard.clone();
        let listen = move || listener.listen(&mut signals, timeout);
        thread::Builder::new().name("signals".to_owned()).spawn(listen).map_err(refused)?;
        Ok(guard)
    }

    /// From now on a signal stops this server.
    pub(crate) fn watch(&self, stopper: Stopper) {
        self.node.set(stopper).expect("a process has one server");
    }

    /// From now on a signal clears this mark: an exit that an operator has requested is no crash.
    pub(crate) fn clear_at_signal(&self, mark: StartMark) {
        self.mark.set(mark).expect("a process starts once");
    }

    /// Returns a receiver that disconnects once the mark is cleared.
    fn clear_mark(&self) -> mpsc::Receiver<()> {
        let (mark, (clearing, cleared)) = (self.mark.get().cloned(), mpsc::sync_channel(0));
        // Without a thread, the next start at worst counts one crash too many.
        let _ = thread::Builder::new().name("start-mark".to_owned()).spawn(move || {
            if let Some(mark) = mark {
                mark.clear();
            }
            drop(clearing);
        });
        cleared
    }

    fn listen(&self, signals: &mut Signals, timeout: Duration) {
        let mut signals = signals.forever();
        let Some(first) = signals.next() else { return };
        let received = Instant::now();
        self.notifier.stopping();
        let cleared = self.clear_mark();
        let Some(stopper) = self.node.get() else {
            tracing::info!("shutdown requested during startup");
            let _ = cleared.recv_timeout(MARK_TIMEOUT);
            end(None);
        };
        let stopper = stopper.clone();
        let milliseconds = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        tracing::info!(
            timeout_ms = milliseconds,
            "shutting down: finishing open requests; signal again to exit immediately"
        );
        let stop = stopper.clone();
        let late = move || {
            transfer_leaderships(&stop, timeout);
            stop.begin();
            thread::sleep(timeout + GRACE);
            tracing::warn!("the stop timed out; exiting");
            end(Some(Fatal::Failed));
        };
        if let Err(error) = thread::Builder::new().name("stop-timeout".to_owned()).spawn(late) {
            tracing::warn!(%error, "the stop has no time limit");
            stopper.begin();
        }
        if signals.any(|signal| is_second_signal((first, received), (signal, Instant::now()))) {
            tracing::warn!("second signal: exiting immediately, open requests are cut off");
            end(Some(Fatal::Failed));
        }
    }
}

/// Transfers leaderships to other nodes, until none is left or the timeout ends. Otherwise clients
/// of these groups would have to wait for an election.
fn transfer_leaderships(stopper: &Stopper, timeout: Duration) {
    let began = Instant::now();
    if !stopper.leave() {
        return;
    }
    while 0 < stopper.status().groups_to_give() {
        if timeout <= began.elapsed() {
            let groups = stopper.status().groups_to_give();
            tracing::warn!(
                groups,
                "leadership transfers timed out; stopping while this node still leads groups"
            );
            return;
        }
        thread::sleep(TRANSFER_POLL);
    }
}

#[expect(clippy::exit, reason = "the server has stopped, or must not be waited for")]
fn end(fatal: Option<Fatal>) -> ! {
    logging::finish();
    std::process::exit(fatal.map_or(0, |fatal| i32::from(fatal.status())))
}
