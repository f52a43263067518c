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
pub(super) mod ownership;
mod reader;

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
use model::limits::RUN_TTL_SECONDS_MAX;
use net::PositionQuery;

use crate::base::duration;
use crate::base::failure::Failure;
use crate::base::output;
use crate::base::parallel::{READERS, join};
use crate::base::progress::Progress;
use crate::base::text::escaped;
use crate::data::export_format::GivenArchive;
use crate::data::import::{CutRuns, Marks, Sender, Sum, Target};
use crate::operate::ops::LocalServer;
use reader::Listed;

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
struct Restoring<'a> {
    source: &'a GivenArchive,
    target: Target,
    marks: Marks<'a>,
    progress: Progress,
    run_wait_seconds: u32,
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
        let (restrictions, copies) = source.restrictions();
        for session in &named {
            super::choose(&source.browser, session, self.created_at)?;
        }
        for refused in source.browser.refused().map_err(Failure::failed)? {
            if self.all || named.contains(&refused.incarnation.session) {
                output::note(&refused.to_string());
            }
        }
        let restoring = Restoring {
            source,
            target: Target::new(self.server.console()?, self.deleted),
            marks: Marks::of_restore(source),
            progress: Progress::new("restore"),
            run_wait_seconds: self.run_wait,
            damaged: AtomicU64::new(0),
            short: AtomicU64::new(0),
            attached_runs: AtomicU64::new(0),
            has_partial_fork: AtomicBool::new(false),
            expired: Mutex::default(),
            active_at: AtomicU64::new(0),
        };
        if self.take_over {
            restoring.claimant().take_over()?;
        }
        named.iter().try_for_each(|session| restoring.discard_if_damaged(session))?;
        let attached = OnceLock::new();
        if self.all {
            restoring.restore_copies(copies, &attached)?;
        }
        restoring.target.restrict(&restrictions)?;
        let (mut listed, mut senders) =
            restoring.restore((!self.all).then_some(named), &attached)?;
        for named in std::mem::take(&mut listed.last) {
            if !named.is_empty() && restoring.target.failure().is_none() {
                senders.extend(restoring.restore(Some(named), &attached)?.1);
            }
        }
        let (mut sum, mut cut_runs) = (Sum::default(), CutRuns::default());
        for sender in senders {
            sum.add(sender.sum);
            cut_runs.append(sender.cut_runs);
        }
        output::line(&sum.to_string())?;
        if let short @ 1.. = restoring.short.load(Ordering::Relaxed) {
            output::note(&format!(
                "the archive lacks the newest events of {short} sessions; a backup may have them"
            ));
        }
        restoring.end_runs(cut_runs)?;
        if let Some(failure) = restoring.target.failure() {
            return Err(failure.clone());
        }
        listed.complete()?;
        let damaged = restoring.damaged.load(Ordering::Relaxed) + listed.damaged as u64;
        if 0 < damaged {
            let text =
                format!("{damaged} sessions were not restored: they are damaged in the archive");
            return Err(Failure::new(Fatal::Corruption, text));
        }
        sum.complete()?;
        if self.all {
            let expired = restoring.erasable_expired();
            restoring.clean_up(&[listed.keepers, expired].concat())?;
            restoring.await_recheck()?;
        }
        Ok(())
    }
}

impl Restoring<'_> {
    /// Restores the sessions that carry restrictions into the archive, so that the cluster
    /// continues them. A cluster with another archive may have its own under the same ids.
    fn restore_copies(
        &self,
        ids: Vec<SessionId>,
        attached: &OnceLock<Option<ArchiveId>>,
    ) -> Result<(), Failure> {
        for id in ids {
            let Some(row) = self.source.browser.session(&id).map_err(Failure::failed)? else {
                continue;
            };
            let query = PositionQuery { session: id.as_str().to_owned(), created_at: None };
            let found = self.target.positions(&[query])?.pop().and_then(|position| position.found);
            if found.is_none_or(|found| found.created_at == row.created_at.0) {
                self.restore(Some(vec![id]), attached)?;
            }
        }
        Ok(())
    }

    /// Has a single node give up a session whose record it cannot read. That may lose events, so
    /// the operator must name the session.
    fn discard_if_damaged(&self, session: &SessionId) -> Result<(), Failure> {
        if !self.target.damaged(session, None)? {
            return Ok(());
        }
        let known = self.source.browser.known_session(session);
        let unrestorable = |why| {
            let text = format!("session {session} is damaged on the server, and {why}");
            Failure::new(Fatal::Corruption, escaped(&text))
        };
        let known = known.map_err(|why| unrestorable(format!("in the archive: {why}")))?;
        let known = known.ok_or_else(|| unrestorable("the archive lacks it".to_owned()))?;
        if self.target.damaged(session, Some(&known))? {
            output::note(&escaped(&format!(
                "session {session} is damaged on the server, and is replaced by the archive's copy \
                 with {} events; any later events and changes are lost",
                known.last_seq
            )));
        }
        Ok(())
    }

    /// Runs the threads. A failure of one of them is left in `target`. `known` remembers the
    /// archive to attach.
    fn restore(
        &self,
        named: Option<Vec<SessionId>>,
        known: &OnceLock<Option<ArchiveId>>,
    ) -> Result<(Listed, Vec<Sender<'_>>), Failure> {
        thread::scope(|scope| {
            let (to_attachers, batches) = sync_channel(WAITING_BATCHES);
            let reader = scope.spawn(move || self.read(named, &to_attachers));
            let attached = known.get().copied().map_or_else(|| self.archive_to_attach(), Ok)?;
            known.get_or_init(|| attached);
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
            Ok((listed, threads.into_iter().map(join).chain([sender]).collect()))
        })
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
        Sender::new(&self.target, &self.marks, &self.progress, "restored")
    }

    /// Reports and remembers a session if it has expired. Returns whether it has.
    fn skips_expired(
        &self,
        sender: &mut Sender<'_>,
        (row, generation): (&SessionRow, u64),
        expires_at: Option<Micros>,
    ) -> bool {
        self.active_at.fetch_max(row.active_at().0, Ordering::Relaxed);
        let has_expired = sender.skips_expired(&row.id, expires_at);
        if let Some(time) = expires_at.filter(|_| has_expired) {
            let life = NumberedLife::of(row, 0).with_generation(generation);
            self.expired.lock().unwrap_or_else(PoisonError::into_inner).push((life, time));
        }
        has_expired
    }

    /// Reports a session that cannot be read. The other sessions can still be restored.
    ///
    /// # Errors
    /// If the whole archive is unavailable.
    fn skip_damaged(&self, session: &SessionId, why: &str) -> Result<(), Failure> {
        if self.source.browser.id().is_err() {
            return Err(Failure::new(Fatal::Corruption, format!("session {session}: {why}")));
        }
        output::note(&format!("session {session}: {why}; the session was not restored"));
        self.damaged.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    fn end_runs(&self, cut_runs: CutRuns) -> Result<(), Failure> {
        let wait = self.run_wait_seconds;
        let ended = cut_runs.end(&self.target, None, wait)?;
        match ended + self.attached_runs.load(Ordering::Relaxed) {
            0 => {}
            count => output::note(&format!(
                "{count} runs were cut off; they end as lost after {wait} s, unless `import` \
                 continues them"
            )),
        }
        Ok(())
    }
}
