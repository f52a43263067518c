//! Sends the parts of sessions to the server, and counts what became of the sessions.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use model::command::Command;
use model::error::Code;
use model::history::{Restore, RestoreStep, RestoredPart};
use model::ids::Micros;

use super::{CutRuns, Part};
use crate::base::failure::Failure;
use crate::base::output;
use crate::base::text::escaped;
use crate::operate::ops::{Console, Imported, Trouble};

/// The import fails if the server accepts nothing for this long.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The pause between two attempts to send a part.
const PAUSE: Duration = Duration::from_millis(200);

/// The server that all senders use.
#[derive(Debug)]
pub(crate) struct Target {
    console: Console,
    /// Whether it imports sessions that were deleted.
    takes_deleted: bool,
    /// Whether a sender has failed.
    has_failed: AtomicBool,
    /// Whether it runs a version without [`Restore`].
    is_earlier: AtomicBool,
}

/// Sends parts of sessions in order.
#[derive(Debug)]
pub(crate) struct Sender<'a> {
    target: &'a Target,
    /// `imported` or `restored`.
    verb: &'static str,
    /// Whether the present session is left out.
    skips: bool,
    /// Whether the present session has got anything new.
    is_new: bool,
    pub(crate) sum: Sum,
    pub(crate) cut_runs: CutRuns,
}

#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Sum {
    imported: u64,
    known: u64,
    differing: u64,
    /// Deleted sessions, and those that have expired.
    over: u64,
}

impl<'a> Sender<'a> {
    pub(crate) fn new(target: &'a Target, verb: &'static str) -> Sender<'a> {
        let (sum, cut_runs) = (Sum::default(), CutRuns::default());
        Sender { target, verb, skips: false, is_new: false, sum, cut_runs }
    }

    /// Sends the next part. Returns false if its session is left out.
    ///
    /// # Errors
    /// If the server cannot take it.
    pub(crate) fn send(&mut self, part: Part) -> Result<bool, Failure> {
        let Part { created_at, restored, is_first, expires_at, cut_run } = part;
        let (session, is_last) = (restored.part.session.clone(), restored.part.is_last);
        let verb = self.verb;
        let note = |why: &str| {
            output::note(&escaped(&format!("session {session} was not {verb}: {why}")));
        };
        if is_first {
            let expired_at = expires_at.filter(|time| is_past(*time));
            (self.skips, self.is_new) = (expired_at.is_some(), false);
            if let Some(time) = expired_at {
                note(&format!("it expired at {time}"));
                self.sum.over += 1;
            }
        }
        if self.skips {
            return Ok(false);
        }
        match self.target.send_part(created_at, restored)? {
            Ok(Imported::New) => self.is_new = true,
            Ok(Imported::Known) => {}
            Ok(Imported::Deleted) => (self.skips, self.sum.over) = (true, self.sum.over + 1),
            Err(why) => {
                note(&why);
                (self.skips, self.sum.differing) = (true, self.sum.differing + 1);
            }
        }
        if is_last && !self.skips {
            self.sum.imported += u64::from(self.is_new);
            self.sum.known += u64::from(!self.is_new);
            if let Some(cut) = cut_run {
                self.cut_runs.add(created_at, cut);
            }
        }
        Ok(!self.skips)
    }
}

impl Target {
    pub(crate) fn new(console: Console, takes_deleted: bool) -> Target {
        let (has_failed, is_earlier) = (AtomicBool::new(false), AtomicBool::new(false));
        Target { console, takes_deleted, has_failed, is_earlier }
    }

    /// Returns what became of a part, or why it conflicts with an existing session.
    fn send_part(
        &self,
        created_at: Micros,
        restored: RestoredPart,
    ) -> Result<Result<Imported, String>, Failure> {
        let earlier = || self.request(&restored.clone().into_import().into_command());
        let outcome = if self.is_earlier.load(Ordering::Relaxed) {
            earlier()
        } else {
            match self.restore(created_at, RestoreStep::Part(Box::new(restored.clone()))) {
                // A node of 0.2.0 cannot decode the command.
                Err(trouble) if is(&trouble, &[Code::InvalidParameter]) => {
                    earlier().inspect(|_| self.is_earlier.store(true, Ordering::Relaxed))
                }
                outcome => outcome,
            }
        };
        self.judge(outcome, &[Code::SessionExists, Code::SessionImporting, Code::IdInUse])
    }

    /// Returns whether a run was ended, or why it stays open.
    pub(super) fn end_run(
        &self,
        created_at: Micros,
        step: RestoreStep,
    ) -> Result<Result<Imported, String>, Failure> {
        let open = [Code::SessionImporting, Code::ClusterUpgrading, Code::InvalidParameter];
        self.judge(self.restore(created_at, step), &open)
    }

    fn restore(&self, created_at: Micros, step: RestoreStep) -> Result<Imported, Trouble> {
        self.request(&Command::Restore(Box::new(Restore { created_at, step, at: 0 })))
    }

    /// Separates refusals that concern one session from failures that end the command.
    fn judge(
        &self,
        outcome: Result<Imported, Trouble>,
        of_session: &[Code],
    ) -> Result<Result<Imported, String>, Failure> {
        let trouble = match outcome {
            Ok(imported) => return Ok(Ok(imported)),
            Err(trouble) => trouble,
        };
        if is(&trouble, of_session) {
            return Ok(Err(Failure::from(trouble).to_string()));
        }
        self.has_failed.store(true, Ordering::Relaxed);
        Err(Failure::failed(escaped(&Failure::from(trouble).to_string())))
    }

    /// Sends a command until the server has decided.
    fn request(&self, command: &Command) -> Result<Imported, Trouble> {
        // A restarted server has another token, and refuses this one until its file is read again.
        const PASSING: [Code; 4] = [
            Code::RaftTimeout,
            Code::RaftUnavailable,
            Code::EventStoreBackpressure,
            Code::Unauthorized,
        ];
        let began = Instant::now();
        loop {
            let trouble = match self.console.import(command, self.takes_deleted) {
                Ok(imported) => return Ok(imported),
                Err(trouble) => trouble,
            };
            let may_pass = !matches!(trouble, Trouble::Refused { .. }) || is(&trouble, &PASSING);
            if !may_pass || TIMEOUT <= began.elapsed() || self.has_failed.load(Ordering::Relaxed) {
                return Err(trouble);
            }
            thread::sleep(PAUSE);
        }
    }
}

impl Sum {
    pub(super) fn add(&mut self, other: Sum) {
        self.imported += other.imported;
        self.known += other.known;
        self.differing += other.differing;
        self.over += other.over;
    }

    /// # Errors
    /// If some sessions were not imported.
    pub(crate) fn complete(self) -> Result<(), Failure> {
        if self.differing == 0 {
            return Ok(());
        }
        let text =
            format!("{} sessions were not imported: other sessions have their ids", self.differing);
        Err(Failure::failed(text))
    }
}

impl fmt::Display for Sum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Sum { imported, known, differing, over } = self;
        write!(f, "imported={imported} already_there={known} differing={differing}")?;
        if 0 < *over { write!(f, " deleted_or_expired={over}") } else { Ok(()) }
    }
}

fn is(trouble: &Trouble, codes: &[Code]) -> bool {
    matches!(trouble, Trouble::Refused { code, .. } if codes.iter().any(|it| it.name() == code))
}

fn is_past(time: Micros) -> bool {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u128::from(time.0) <= now.as_micros()
}
