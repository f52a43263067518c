//! `archive restore`: sends sessions of an archive to a running server or cluster.
//!
//! ```text
//!  reader --batches--> attachers --sessions that need events--> copiers
//! ```
//!
//! Both kinds of thread first ask what the server has, so a repeated restore sends only the rest.

mod attach;
mod cleanup;
mod copy;
pub(crate) mod ownership;
mod reader;
mod subscriptions;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::thread;

use archive::Attachment;
use clap::Args;
use model::api::SessionRow;
use model::ending::NumberedLife;
use model::error::Fatal;
use model::ids::{ArchiveId, Micros, SessionId};
use model::intent::Restrictions;
use model::limits::RUN_TTL_SECONDS_MAX;
use net::PositionQuery;

use crate::base::duration;
use crate::base::failure::Failure;
use crate::base::output;
use crate::base::parallel::{READERS, join};
use crate::base::progress::Progress;
use crate::base::text::escaped;
use crate::data::export_format::GivenArchive;
use crate::data::import::{CutRuns, Expired, Marks, Sender, Sent, Target};
use crate::operate::ops::{Console, LocalServer};
pub(crate) use reader::Listed;

/// Threads that attach, each with one batch in flight.
const ATTACHERS: usize = 4;
/// Batches that the reader may be ahead of the attachers.
const WAITING_BATCHES: usize = 16;
/// The default of `--run-wait`. A longer wait announces an import.
const RUN_WAIT_SECONDS: u32 = 5;

#[derive(Debug, Args)]
pub(crate) struct Restore {
    /// The sessions' ids.
    #[arg(value_name = "SESSION", required_unless_present = "all")]
    sessions: Vec<String>,
    /// Restore every session of the archive.
    #[arg(long, conflicts_with = "sessions")]
    all: bool,
    /// If two clusters have used an id, restore the session that was created at this time.
    #[arg(long, value_name = "TIME", conflicts_with = "all")]
    created_at: Option<Micros>,
    /// Restore deleted sessions too, from a copy of the archive that is older than the deletion. By
    /// default, sessions that were deleted in the last 30 days stay deleted.
    #[arg(long)]
    deleted: bool,
    /// Make the server's cluster the owner of the archive, even if the present owner is running.
    /// That cluster then stops archiving, evicting and erasing.
    #[arg(long)]
    take_over: bool,
    /// Restore webhooks even if the server does not own the archive. They begin to deliver at once.
    #[arg(long, conflicts_with = "sessions")]
    webhooks: bool,
    /// Seconds until a run that is unfinished in the archive ends as lost. During this time
    /// `import` can continue the run from a backup.
    #[arg(
        long,
        value_name = "DURATION",
        default_value = "5s",
        value_parser = |text: &str| duration::seconds(text, 0..=RUN_TTL_SECONDS_MAX),
    )]
    run_wait: u32,
    #[command(flatten)]
    server: LocalServer,
}

/// What the threads of a restore share.
#[derive(Debug)]
pub(crate) struct Restoring<'a> {
    source: &'a GivenArchive,
    target: &'a Target,
    marks: Marks<'a>,
    progress: Progress,
    run_wait_seconds: u32,
    /// The archive to attach, once the server has said whether it owns that.
    attached: OnceLock<Option<ArchiveId>>,
    /// Sessions that cannot be read from the archive.
    damaged: AtomicU64,
    /// Sessions whose records count events that the archive lacks.
    short: AtomicU64,
    /// Runs that attached sessions cut through.
    attached_runs: AtomicU64,
    /// Whether the archive lacks events that a fork shared with its origin.
    has_partial_fork: AtomicBool,
    /// The sessions that were skipped because they have expired, and when they did.
    expired: Mutex<Vec<(NumberedLife, Micros)>>,
    /// The newest activity of the archive's sessions, in microseconds.
    active_at: AtomicU64,
}

impl Restore {
    /// Restores the sessions, and prints the results.
    pub(super) fn run(self, source: &GivenArchive) -> Result<(), Failure> {
        let empty = || Failure::new(Fatal::Configuration, "a session's id is empty");
        let named = self.sessions.into_iter().map(|id| SessionId::new(id).ok_or_else(empty));
        let named: Vec<SessionId> = named.collect::<Result<_, _>>()?;
        // A chosen `created_at` would hide them.
        let restrictions = source.restrictions();
        for session in &named {
            super::choose(&source.browser, session, self.created_at)?;
        }
        for refused in source.browser.refused().map_err(Failure::failed)? {
            if self.all || named.contains(&refused.incarnation.session) {
                output::note(&refused.to_string());
            }
        }
        let target = &Target::new(self.server.console()?, self.deleted);
        let restoring = Restoring::new(source, target, Marks::of_restore(source), self.run_wait);
        if self.take_over {
            restoring.claimant().take_over()?;
        }
        let mut restorable = Vec::new();
        for session in named {
            match restoring.discard_if_damaged(&session)? {
                Ok(()) => restorable.push(session),
                Err(why) => restoring.skip_damaged(&session, &why)?,
            }
        }
        let (mut listed, mut sent) =
            restoring.sessions((!self.all).then_some(restorable), restrictions)?;
        sent.add(restoring.subscriptions(&mut listed, self.webhooks)?.0);
        output::line(&sent.sum.to_string())?;
        match restoring.end_runs(sent.cut_runs)? {
            0 => {}
            count => output::note(&format!(
                "{count} runs were cut off; they end as lost after {} s, unless `import` \
                 continues them",
                self.run_wait
            )),
        }
        if let Some(failure) = target.failure() {
            return Err(failure.clone());
        }
        if self.all {
            if target.ask(Console::has_unfinished_restore)? {
                output::note(
                    "`starcite restore` is unfinished and has yet to apply its erasures, so a new \
                     cluster stays closed; run `starcite restore`",
                );
            } else {
                target.open_gate()?;
            }
        }
        listed.complete()?;
        let damaged = restoring.damaged.load(Ordering::Relaxed) + listed.damaged.len() as u64;
        if 0 < damaged {
            let text =
                format!("{damaged} sessions were not restored: they are damaged in the archive");
            return Err(Failure::new(Fatal::Corruption, text));
        }
        sent.sum.complete()?;
        if self.all {
            restoring.clean_up(listed)?;
            restoring.await_recheck()?;
        }
        Ok(())
    }
}

impl<'a> Restoring<'a> {
    pub(crate) fn new(
        source: &'a GivenArchive,
        target: &'a Target,
        marks: Marks<'a>,
        run_wait_seconds: u32,
    ) -> Restoring<'a> {
        Restoring {
            source,
            target,
            marks,
            progress: Progress::new("restore"),
            run_wait_seconds,
            attached: OnceLock::new(),
            damaged: AtomicU64::new(0),
            short: AtomicU64::new(0),
            attached_runs: AtomicU64::new(0),
            has_partial_fork: AtomicBool::new(false),
            expired: Mutex::default(),
            active_at: AtomicU64::new(0),
        }
    }

    /// Restores the archive's [restrictions](GivenArchive::restrictions), and then the named
    /// sessions, or all but the subscriptions. A failure of a thread is left in the target.
    pub(crate) fn sessions(
        &self,
        named: Option<Vec<SessionId>>,
        (restrictions, copies): (Restrictions, Vec<SessionId>),
    ) -> Result<(Listed, Sent), Failure> {
        if named.is_none() {
            self.restore_copies(copies)?;
        }
        self.target.restrict(&restrictions)?;
        let restored = self.restore(named)?;
        if let short @ 1.. = self.short.load(Ordering::Relaxed) {
            output::note(&format!(
                "the archive lacks the newest events of {short} sessions; a backup may have them"
            ));
        }
        Ok(restored)
    }

    /// Restores the sessions that carry restrictions into the archive, so that the cluster
    /// continues them. A cluster with another archive may have its own under the same ids.
    fn restore_copies(&self, ids: Vec<SessionId>) -> Result<(), Failure> {
        for id in ids {
            let Some(row) = self.source.browser.session(&id).map_err(Failure::failed)? else {
                continue;
            };
            let query = PositionQuery { session: id.as_str().to_owned(), created_at: None };
            let found = self.target.positions(&[query])?.pop().and_then(|position| position.found);
            if found.is_none_or(|found| found.created_at == row.created_at.0) {
                self.restore(Some(vec![id]))?;
            }
        }
        Ok(())
    }

    /// Has a single node give up a session whose record it cannot read. That may lose events, so
    /// the operator must name the session. The inner error says why the archive cannot replace it.
    fn discard_if_damaged(&self, session: &SessionId) -> Result<Result<(), String>, Failure> {
        if !self.target.damaged(session, None)? {
            return Ok(Ok(()));
        }
        let known = match self.source.browser.known_session(session) {
            Ok(Some(known)) => known,
            Ok(None) => {
                return Ok(Err("it is damaged on the server, and the archive lacks it".to_owned()));
            }
            Err(why) => {
                return Ok(Err(format!("it is damaged on the server, and in the archive: {why}")));
            }
        };
        if self.target.damaged(session, Some(&known))? {
            output::note(&escaped(&format!(
                "session {session} is damaged on the server, and is replaced by the archive's copy \
                 with {} events; any later events and changes are lost",
                known.last_seq
            )));
        }
        Ok(Ok(()))
    }

    /// Runs the threads. A failure of one of them is left in `target`.
    fn restore(&self, named: Option<Vec<SessionId>>) -> Result<(Listed, Sent), Failure> {
        thread::scope(|scope| {
            let (to_attachers, batches) = sync_channel(WAITING_BATCHES);
            let reader = scope.spawn(move || self.read(named, &to_attachers));
            let attached = self.attached()?;
            let (to_copiers, copies) = sync_channel(READERS);
            // A queue closes when its last thread ends, which releases the threads that fill it.
            let (batches, copies) = (Arc::new(Mutex::new(batches)), Arc::new(Mutex::new(copies)));
            let mut threads = Vec::new();
            for _ in 0..ATTACHERS {
                let (batches, to_copiers) = (Arc::clone(&batches), to_copiers.clone());
                threads.push(scope.spawn(move || {
                    self.work(&batches, |batch: Vec<Attachment>, sender| {
                        let rest = match attached {
                            Some(archive) => self.attach(archive, batch, sender)?,
                            None => batch,
                        };
                        // The queue closes only after a failure, which `target` has.
                        rest.into_iter().for_each(|session| drop(to_copiers.send(session)));
                        Ok(())
                    })
                }));
            }
            for _ in 0..READERS {
                let copies = Arc::clone(&copies);
                let copy = |session, sender: &mut Sender<'_>| self.copy(session, sender);
                threads.push(scope.spawn(move || self.work(&copies, copy)));
            }
            drop((batches, copies, to_copiers));
            let (listed, sender) = join(reader);
            let mut sent = sender.sent;
            threads.into_iter().for_each(|thread| sent.add(join(thread).sent));
            Ok((listed, sent))
        })
    }

    /// See [`Restoring::archive_to_attach`]. Only the first call asks the server.
    fn attached(&self) -> Result<Option<ArchiveId>, Failure> {
        let attached = self.attached.get().copied().map_or_else(|| self.archive_to_attach(), Ok)?;
        Ok(*self.attached.get_or_init(|| attached))
    }

    /// Takes items from a queue, until it is closed or any thread has failed.
    fn work<T>(
        &self,
        queue: &Mutex<Receiver<T>>,
        each: impl Fn(T, &mut Sender<'_>) -> Result<(), Failure>,
    ) -> Sender<'_> {
        let mut sender = self.sender();
        let next = || queue.lock().unwrap_or_else(PoisonError::into_inner).recv().ok();
        while let Some(item) = next().filter(|_| self.target.failure().is_none()) {
            if let Err(failure) = each(item, &mut sender) {
                self.target.fail(failure);
            }
        }
        sender
    }

    fn sender(&self) -> Sender<'_> {
        Sender::new(self.target, &self.marks, &self.progress, "restored")
    }

    /// Remembers a session's origin, and reports it if it has expired. Returns whether it has.
    fn skips_expired(
        &self,
        sender: &mut Sender<'_>,
        (row, generation): (&SessionRow, u64),
        expires_at: Option<Micros>,
    ) -> bool {
        self.active_at.fetch_max(row.active_at().0, Ordering::Relaxed);
        sender.sent.lineage.add_fork(&row.id, row.created_at, row.forked_from.as_deref());
        let has_expired = sender.skips_expired(&row.id, expires_at);
        if let Some(time) = expires_at.filter(|_| has_expired) {
            sender.sent.lineage.expired.push(Expired {
                life: (row.id.as_str().to_owned(), row.created_at),
                updated_at: row.updated_at,
                last_seq: row.last_seq,
            });
            let life = NumberedLife::of(row, 0).with_generation(generation);
            self.expired.lock().unwrap_or_else(PoisonError::into_inner).push((life, time));
        }
        has_expired
    }

    /// Reports a session that cannot be read. The other sessions can still be restored.
    ///
    /// # Errors
    /// If the whole archive is unavailable.
    fn note_damaged(&self, session: &SessionId, why: &str) -> Result<String, Failure> {
        let damage = format!("session {session}: {why}");
        if self.source.browser.id().is_err() {
            return Err(Failure::new(Fatal::Corruption, damage));
        }
        output::note(&format!("{damage}; the session was not restored"));
        Ok(damage)
    }

    /// The same, and counts the session.
    fn skip_damaged(&self, session: &SessionId, why: &str) -> Result<(), Failure> {
        self.note_damaged(session, why)?;
        self.damaged.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// Has these runs end as lost. Returns how many do, with those of the attached sessions.
    pub(crate) fn end_runs(&self, cut_runs: CutRuns) -> Result<u64, Failure> {
        let ended = cut_runs.end(self.target, None, self.run_wait_seconds)?;
        Ok(ended + self.attached_runs.load(Ordering::Relaxed))
    }
}
