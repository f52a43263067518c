//! `import`: sends the sessions of an export to a running server or cluster. Existing sessions are
//! compared and not changed, so an interrupted import can be repeated.

mod parts;
mod values;

use std::collections::hash_map::DefaultHasher;
use std::fmt;
use std::fs::File;
use std::hash::{Hash, Hasher};
use std::io::{self, BufRead, BufReader};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use clap::Args;
use model::command::Command;
use model::error::Code;
use model::expiry::Expiry;
use model::history::ImportWith;
use model::ids::{Micros, SessionId};
use parts::Parts;

use crate::failure::Failure;
use crate::ops::{Console, Imported, LocalServer, Trouble};
use crate::output;
use crate::text::{escaped, utf_8};
pub(crate) use parts::window_parts;
use values::Values;

/// Concurrent requests. Operators' requests have 16 connections a core.
const SENDERS: usize = 8;
/// Parts queued for each sender.
const WAITING_PARTS: usize = 2;
/// The import fails if the server accepts nothing for this long.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The pause between two attempts to send a part.
const PAUSE: Duration = Duration::from_millis(200);

#[derive(Debug, Args)]
pub(crate) struct Import {
    /// The output of `export`; standard input if no file is named.
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Import deleted sessions again too. Otherwise those that were deleted in the last 30 days stay
    /// deleted.
    #[arg(long)]
    deleted: bool,
    #[command(flatten)]
    server: LocalServer,
}

/// The results of one sender.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Sum {
    pub(crate) imported: u64,
    pub(crate) known: u64,
    pub(crate) differing: u64,
    /// Deleted sessions, and those that have expired.
    pub(crate) over: u64,
}

impl fmt::Display for Sum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Sum { imported, known, differing, over } = self;
        write!(f, "imported={imported} already_there={known} differing={differing}")?;
        if 0 < *over { write!(f, " deleted_or_expired={over}") } else { Ok(()) }
    }
}

impl Sum {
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

impl Import {
    /// Sends all sessions, and prints the result.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let console = self.server.console()?;
        let stopped = AtomicBool::new(false);
        let (read, sums) = thread::scope(|scope| {
            let (queues, senders): (Vec<SyncSender<ImportWith>>, Vec<_>) = (0..SENDERS)
                .map(|_| {
                    let (queue, parts) = sync_channel(WAITING_PARTS);
                    let takes_deleted = self.deleted;
                    let sender = Sender { console: &console, stopped: &stopped, takes_deleted };
                    (queue, scope.spawn(move || sender.run(&parts)))
                })
                .unzip();
            let read = read_all(&self.files, &queues);
            drop(queues);
            let sums: Result<Vec<Sum>, Failure> = senders.into_iter().map(ended).collect();
            (read, sums)
        });
        // The failure of a sender is the cause if reading stopped early.
        let sums = sums?;
        let sum = sums.into_iter().fold(Sum::default(), |all, sum| Sum {
            imported: all.imported + sum.imported,
            known: all.known + sum.known,
            differing: all.differing + sum.differing,
            over: all.over + sum.over,
        });
        output::line(&sum.to_string())?;
        read?;
        sum.complete()
    }
}

fn ended(sender: ScopedJoinHandle<'_, Result<Sum, Failure>>) -> Result<Sum, Failure> {
    sender.join().unwrap_or_else(|_| Err(Failure::failed("a thread of the import panicked")))
}

/// Distributes the parts of all files to the senders.
fn read_all(files: &[PathBuf], queues: &[SyncSender<ImportWith>]) -> Result<(), Failure> {
    let mut give = |part: ImportWith| {
        let mut hasher = DefaultHasher::new();
        part.part.session.as_str().hash(&mut hasher);
        // One sender gets all parts of a session, since they must be sent in order.
        let queue = hasher.finish() % queues.len() as u64;
        let queue = &queues[usize::try_from(queue).expect("there are few")];
        // A sender that has ended reports the reason itself.
        queue.send(part).map_err(|_| Failure::failed("the import has ended early"))
    };
    if files.is_empty() {
        return read("standard input", io::stdin().lock(), &mut give);
    }
    for path in files {
        let name = path.display().to_string();
        let file = File::open(path);
        let file = file.map_err(|error| Failure::failed(format!("cannot read {name}: {error}")))?;
        read(&name, BufReader::new(file), &mut give)?;
    }
    Ok(())
}

/// Reads one export to its end.
///
/// # Errors
/// If the export is malformed, with the position.
pub(crate) fn read(
    name: &str,
    input: impl BufRead,
    give: &mut impl FnMut(ImportWith) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let input = utf_8(input).map_err(|error| Failure::failed(format!("{name}: {error}")))?;
    let (mut values, mut parts) = (Values::new(name, input), Parts::default());
    while let Some(text) = values.next()? {
        let taken = parts.line(text);
        taken.map_err(|what| values.wrong(what))?;
        while let Some(part) = parts.take() {
            give(part)?;
        }
    }
    parts.end().map_err(|what| Failure::failed(format!("{name}: {what}")))?;
    if parts.is_unproven() {
        output::note(&format!(
            "{name} was rewritten by another program, and comes from a version whose exports have no digests: if that \
             program rounded numbers, they were imported so"
        ));
    }
    Ok(())
}

/// Sends parts of sessions in order.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Sender<'a> {
    pub(crate) console: &'a Console,
    /// Whether another sender has failed.
    pub(crate) stopped: &'a AtomicBool,
    /// Whether it imports sessions that were deleted.
    pub(crate) takes_deleted: bool,
}

impl Sender<'_> {
    fn run(self, parts: &Receiver<ImportWith>) -> Result<Sum, Failure> {
        let mut sum = Sum::default();
        let mut refused: Option<SessionId> = None;
        let mut is_new = false;
        for part in parts {
            let session = part.part.session.clone();
            if refused.as_ref() == Some(&session) {
                continue;
            }
            // Only the first part describes the session.
            let (is_first, is_last) = (part.part.made.is_some(), part.part.is_last);
            if is_first && let Some(time) = expired(&part) {
                output::note(&format!("session {session} was not imported: it expired at {time}"));
                sum.over += 1;
                refused = Some(session);
                continue;
            }
            is_new &= !is_first;
            match self.send(&part.into_command())? {
                Ok(Imported::New) => is_new = true,
                Ok(Imported::Known) => {}
                Ok(Imported::Deleted) => {
                    sum.over += 1;
                    refused = Some(session);
                    continue;
                }
                Err(why) => {
                    output::note(&escaped(&format!("session {session} was not imported: {why}")));
                    sum.differing += 1;
                    refused = Some(session);
                    continue;
                }
            }
            if is_last {
                sum.imported += u64::from(is_new);
                sum.known += u64::from(!is_new);
            }
        }
        Ok(sum)
    }

    /// Sends a part until the server has stored it. Returns what became of it, or why it conflicts
    /// with an existing session.
    pub(crate) fn send(self, part: &Command) -> Result<Result<Imported, String>, Failure> {
        let began = Instant::now();
        loop {
            let trouble = match self.console.import(part, self.takes_deleted) {
                Ok(imported) => return Ok(Ok(imported)),
                Err(trouble) => trouble,
            };
            let may_pass = match &trouble {
                Trouble::Refused { code, text, .. } => {
                    let is = |codes: &[Code]| codes.iter().any(|known| known.name() == code);
                    if is(&[Code::SessionExists, Code::SessionImporting, Code::IdInUse]) {
                        return Ok(Err(text.clone()));
                    }
                    // A restarted server has another token, and refuses this one until its file is
                    // read again.
                    is(&[Code::RaftTimeout, Code::RaftUnavailable, Code::EventStoreBackpressure])
                        || is(&[Code::Unauthorized])
                }
                Trouble::Silent(_) | Trouble::Failed(_) => true,
            };
            let is_over = TIMEOUT <= began.elapsed() || self.stopped.load(Ordering::Relaxed);
            if !may_pass || is_over {
                self.stopped.store(true, Ordering::Relaxed);
                return Err(trouble.into());
            }
            thread::sleep(PAUSE);
        }
    }
}

/// When a session expired, if its time is over.
fn expired(part: &ImportWith) -> Option<Micros> {
    let Some(Expiry::At(time)) = part.extras.expiry else { return None };
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    (u128::from(time.0) <= now.as_micros()).then_some(time)
}
