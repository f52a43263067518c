//! `restore`: fills a new cluster from backups, old data directories and the archive.
//!
//! The order of the steps follows from these rules:
//!
//! * A source's erasures reach the [`journal`] before any of its sessions reaches the cluster.
//! * A run's end and a redaction append an event, after which no source can continue the session.
//!   So they wait for the last source.
//! * A deleted session is imported and then deleted: a redaction reaches its forks only through it,
//!   and the cluster then remembers the deletion.
//! * Subscriptions deliver at once, so they follow the erasures.
//!
//! Each step can be repeated.

mod account;
mod erasures;
mod journal;
mod source;

use std::path::PathBuf;

use archive::Browser;
use clap::Args;
use model::config::{Adapter, ArchiveSettings};
use model::ids::Seq;
use model::life::Life;

use crate::base::failure::Failure;
use crate::base::output;
use crate::data::archive::restore::Restoring;
use crate::data::archive::restore::ownership::Claimant;
use crate::data::archive::{ArchiveFlags, require_archive};
use crate::data::export_format::GivenArchive;
use crate::data::import::{Lineage, Marks, Target};
use crate::data::repeat;
use crate::data::shortfall::Shortfall;
use crate::operate::ops::{ACCOUNT_JOURNAL, LocalServer, Wait};
use account::Account;
use erasures::{Erasure, Erasures};
use journal::Journal;
use source::Source;

/// How long the nodes may take to form their cluster.
const READY_MS: u64 = 10 * 60 * 1_000;

#[derive(Debug, Args)]
pub(crate) struct Restore {
    /// Backups and old data directories, in any order. For the directory of `backup --keep`, the
    /// newest copy counts.
    #[arg(value_name = "DIRECTORY")]
    directories: Vec<PathBuf>,
    /// Further directories follow in another run, on this node or another one. Only the last run,
    /// without this flag, restores the archive, erases, ends interrupted runs and admits clients.
    #[arg(long, conflicts_with = "take_over")]
    more: bool,
    /// Also apply this list: the output of `delete` or `deletions`, or a receipt on each line.
    /// Repeat the flag for further lists.
    #[arg(long, value_name = "FILE")]
    deletions: Vec<String>,
    /// The same for the output of `redact` or `redactions`.
    #[arg(long, value_name = "FILE")]
    redactions: Vec<String>,
    /// Make the server's cluster the owner of the archive, even if the present owner is running.
    /// That cluster then stops archiving, evicting and erasing.
    #[arg(long)]
    take_over: bool,
    /// Restore webhooks even if the server does not own the archive. They begin to deliver at once.
    #[arg(long, conflicts_with = "more")]
    webhooks: bool,
    #[command(flatten)]
    server: LocalServer,
    #[command(flatten)]
    archive: ArchiveFlags,
}

/// One run of the command.
#[derive(Debug)]
struct Run<'a> {
    target: &'a Target,
    /// `None` without an archive.
    settings: Option<&'a ArchiveSettings>,
    takes_webhooks: bool,
    skipped_webhooks: usize,
    erasures: Erasures<'a>,
    account: Account<'a>,
}

impl Restore {
    /// Checks all arguments before it changes anything.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let declines_archive = self.archive.declines();
        let settings = Some(self.archive.settings()?).filter(|it| it.adapter != Adapter::None);
        if self.take_over && settings.is_none() {
            return Err(Failure::configuration("no archive is configured").of_option("take-over"));
        }
        let (deletions, redactions) =
            repeat::read_checked_lists(&self.deletions, &self.redactions)?;
        let mut found = Vec::from_iter(redactions.into_iter().map(Erasure::Redaction));
        let listed = |line| Erasure::Deletion { line, generation: None };
        found.extend(deletions.into_iter().map(listed));
        let sources = Source::open_all(&self.directories, &mut found)?;

        let console = self.server.console()?;
        if !console.wait(Wait::Ready, READY_MS) {
            return Err(Failure::failed("the server is not ready; see `starcite status`"));
        }
        let cluster = console.cluster_id()?;
        let target = &Target::new(console, false);
        match (&settings, target.archive()?) {
            (Some(settings), own) => {
                let source = &open(settings)?;
                if !own.is_some_and(|own| own.is(source)) {
                    require_archive(&source.browser, settings)?;
                }
                if self.take_over {
                    Claimant { source, target }.take_over()?;
                } else if !self.more {
                    Claimant { source, target }.check_unclaimed()?;
                }
            }
            (None, Some(own)) if !declines_archive => {
                return Err(Failure::configuration(format!(
                    "the server has an archive ({}), but this command lacks its settings; pass \
                     `--env-file`, or `--archive-adapter none` to restore without the archive",
                    own.place
                )));
            }
            (None, _) => {}
        }

        let journal = Journal::open(target, cluster, "erasures")?;
        let account = Account::new(Journal::open(target, cluster, ACCOUNT_JOURNAL)?);
        let has_source = !sources.is_empty() || (settings.is_some() && !self.more);
        if !has_source && found.is_empty() && journal.is_empty() && account.is_empty() {
            return Err(Failure::configuration(
                "there is nothing to restore from; name a backup or an old data directory",
            ));
        }
        let erasures = Erasures::begin(target, journal, found).map_err(unfinished)?;
        let (settings, takes_webhooks) = (settings.as_ref(), self.webhooks);
        let mut run =
            Run { target, settings, takes_webhooks, skipped_webhooks: 0, erasures, account };
        run.import(&sources).map_err(unfinished)?;
        if self.more {
            let outcome = run.account.report_own();
            output::note(
                "the restore is not finished: nothing is erased until `starcite restore` has run \
                 without `--more`, on any node",
            );
            return outcome;
        }
        run.finish()
    }
}

impl Run<'_> {
    fn import(&mut self, sources: &[Source]) -> Result<(), Failure> {
        self.account.begin(sources.iter().map(|source| source.name.clone()))?;
        self.account.begin_round(self.target)?;
        let archive = self.settings.map(open).transpose()?;
        for source in sources {
            output::note(&format!("importing {}", source.name));
            let (mut sent, damage) = {
                let marks = Marks::of_import(archive.as_ref()).with_admission(&self.erasures);
                source.import(self.target, &marks, archive.as_ref())?
            };
            self.erasures.add_expired(std::mem::take(&mut sent.lineage))?;
            self.account.record(&source.name, sent, damage)?;
        }
        Ok(())
    }

    /// The steps of the last run.
    fn finish(mut self) -> Result<(), Failure> {
        let runs_ended = match self.settings {
            Some(settings) => self.complete_with_archive(settings),
            None => self.complete(),
        };
        let runs_ended = runs_ended.map_err(unfinished)?;
        if self.erasures.has_grown().map_err(unfinished)? {
            return Err(unfinished(Failure::failed("another run has added erasures meanwhile")));
        }
        let faults = self.account.faults(&self.erasures);
        self.target.open_gate().map_err(unfinished)?;

        self.account.print(&faults)?;
        let (erased, count) = (self.erasures.totals(), faults.len());
        let skipped = match self.skipped_webhooks {
            0 => String::new(),
            webhooks => format!(" webhooks_skipped={webhooks}"),
        };
        output::line(&format!("{erased} runs_ended={runs_ended} not_restored={count}{skipped}"))?;
        // It may hold users' text. The erasures hold only ids and numbers.
        self.account.erase().map_err(unfinished)?;
        self.erasures.finish().map_err(unfinished)?;
        if faults.is_empty() {
            return Ok(());
        }
        Err(Failure::failed(format!(
            "the restore is finished, but names {count} faults. The cluster remembers all \
             erasures, in case you repeat the command with a further source"
        )))
    }

    /// Returns the number of runs that it has ended.
    fn complete(&mut self) -> Result<u64, Failure> {
        self.account.settle(self.target, &[])?;
        self.erasures.delete_expired(&Lineage::default())?;
        let runs_ended = self.account.cut_runs().end(self.target, None, 0)?;
        self.erasures.apply_all(&Lineage::default())?;
        Ok(runs_ended)
    }

    /// The same.
    fn complete_with_archive(&mut self, settings: &ArchiveSettings) -> Result<u64, Failure> {
        let target = self.target;
        let check = || target.failure().cloned().map_or(Ok(()), Err);
        // An archive that has two sessions under one id gives back neither.
        self.discard(settings, &self.erasures.superseded()?)?;

        let source = &open(settings)?;
        let name = format!("the archive ({})", source.place);
        output::note(&format!("restoring {name}"));
        let marks = Marks::of_restore(source).with_admission(&self.erasures);
        let restoring = Restoring::new(source, target, marks, 0);
        let (mut listed, mut sent) = restoring.sessions(None, source.restrictions())?;
        check()?;
        let mut shortfalls = sent.shortfalls.clone();
        for refused in source.browser.refused().map_err(Failure::failed)? {
            // Nothing says how long it was, so any copy from a directory counts.
            let (life, why) = (&refused.incarnation, refused.to_string());
            shortfalls.push(Shortfall::new(&life.session, life.created_at, Some(Seq(0)), &why));
        }
        self.account.settle(target, &shortfalls)?;
        self.erasures.delete_expired(&sent.lineage)?;
        let mut cut_runs = self.account.cut_runs();
        cut_runs.append(std::mem::take(&mut sent.cut_runs));
        let runs_ended = restoring.end_runs(cut_runs)?;
        self.erasures.apply_all(&sent.lineage)?;
        self.account.begin_round(target)?;
        let (subscriptions, skipped) = restoring.subscriptions(&mut listed, self.takes_webhooks)?;
        self.skipped_webhooks = skipped;
        check()?;
        self.account.settle(target, &subscriptions.shortfalls)?;
        sent.add(subscriptions);

        // No node knows a deleted session that could not be restored, so none would erase it.
        let lives = sent.shortfalls.iter().filter_map(|it| it.life());
        let deleted: Vec<Life> = lives.filter(|life| self.erasures.deletes(life, None)).collect();
        self.discard(settings, &deleted)?;
        let mut damage = std::mem::take(&mut listed.damaged);
        if damage.is_empty() && self.account.missing(&self.erasures).is_empty() {
            damage.extend(restoring.clean_up(listed).err().map(|failure| failure.to_string()));
            check()?;
            restoring.await_recheck()?;
        } else {
            output::note(
                "the archive keeps what is left of deleted and expired sessions, until \
                 `starcite restore` finds no session missing",
            );
        }
        self.account.record(&name, sent, damage)?;
        Ok(runs_ended)
    }

    /// Erases deleted sessions that only the archive still has.
    fn discard(&self, settings: &ArchiveSettings, lives: &[Life]) -> Result<(), Failure> {
        if lives.is_empty() {
            return Ok(());
        }
        // Choosing among the sessions of an id spoils a browser for other reads.
        let claimant = Claimant { source: &open(settings)?, target: self.target };
        claimant.discard(lives, |found| self.erasures.deletes(&found.life, Some(found.generation)))
    }
}

fn open(settings: &ArchiveSettings) -> Result<GivenArchive, Failure> {
    let browser = Browser::new(settings).map_err(Failure::configuration)?;
    GivenArchive::new(browser, settings).map_err(|error| {
        Failure::failed(format!(
            "cannot read the archive ({}): {error}; if it is lost, pass `--archive-adapter none`",
            settings.adapter
        ))
    })
}

fn unfinished(cause: Failure) -> Failure {
    output::report(&cause);
    Failure::failed("the restore is not finished; repeat the command")
}
