//! `archive restore`: sends sessions of an archive to a running server or cluster. Events that a
//! session already has are compared, so an interrupted restore can be repeated.

use archive::Browser;
use clap::{Args, value_parser};
use model::api::SessionRow;
use model::error::Fatal;
use model::ids::Seq;
use model::limits::RUN_TTL_SECONDS_MAX;

use crate::base::failure::Failure;
use crate::base::output;
use crate::base::text::escaped;
use crate::data::archive::messages::Messages;
use crate::data::archive::sessions;
use crate::data::export_format::{ArchivedSession, Replay};
use crate::data::import::{Sender, Splitter, Target};
use crate::operate::ops::LocalServer;

#[derive(Debug, Args)]
pub(crate) struct Restore {
    /// The sessions' ids.
    #[arg(value_name = "SESSION", required_unless_present = "all")]
    sessions: Vec<String>,
    /// Restore every session of the archive.
    #[arg(long, conflicts_with = "sessions")]
    all: bool,
    /// Restore deleted sessions too. By default, sessions that were deleted in the last 30 days
    /// stay deleted.
    #[arg(long)]
    deleted: bool,
    /// Seconds until a run that is unfinished in the archive ends as lost. During this time
    /// `import` can continue the run from a backup.
    #[arg(
        long,
        value_name = "SECONDS",
        default_value_t = 5,
        value_parser = value_parser!(u32).range(..=i64::from(RUN_TTL_SECONDS_MAX)),
    )]
    run_wait: u32,
    #[command(flatten)]
    server: LocalServer,
}

impl Restore {
    /// Restores the sessions one after another, and prints the results.
    pub(super) fn run(self, browser: &Browser) -> Result<(), Failure> {
        let target = Target::new(self.server.console()?, self.deleted);
        let mut sender = Sender::new(&target, "restored");
        let (mut missing, mut damaged) = (self.sessions, 0);
        let listed = sessions(browser, |row| {
            let id = row.id.as_str();
            if !self.all && !missing.iter().any(|wanted| wanted == id) {
                return Ok(());
            }
            missing.retain(|wanted| wanted != id);
            match restore(browser, row, &mut sender) {
                // The other sessions can still be restored.
                Err(failure) if failure.is_damage() && browser.id().is_ok() => {
                    output::note(&format!("{failure}; the session was not restored"));
                    damaged += 1;
                    Ok(())
                }
                done => done,
            }
        });
        let (sum, wait) = (sender.sum, self.run_wait);
        output::line(&sum.to_string())?;
        match sender.cut_runs.end(&target, None, wait) {
            Ok(0) => {}
            Ok(count) => output::note(&format!(
                "{count} runs were cut off; they end as lost after {wait} s, unless `import` \
                 continues them"
            )),
            Err(failure) => return listed.and(Err(failure)),
        }
        listed?;
        if let Some(id) = missing.first() {
            return Err(Failure::failed(format!("the archive has no session {id}")));
        }
        if 0 < damaged {
            let text =
                format!("{damaged} sessions were not restored: they are damaged in the archive");
            return Err(Failure::new(Fatal::Corruption, text));
        }
        sum.complete()
    }
}

fn restore(browser: &Browser, row: &SessionRow, sender: &mut Sender<'_>) -> Result<(), Failure> {
    let unreadable = |what: String| {
        Failure::new(Fatal::Corruption, escaped(&format!("session {}: {what}", row.id)))
    };
    let archived = ArchivedSession::open(browser, row.clone()).map_err(unreadable)?;
    let mut replay = begin(&archived).map_err(unreadable)?;
    let mut splitter = Splitter::new(replay.state());
    for event in archived.events(Seq(1), archived.last) {
        let (seq, json) = event.map_err(unreadable)?;
        let at = replay.add(seq, &json).map_err(unreadable)?;
        if splitter.is_full(json.len()) && !sender.send(splitter.cut())? {
            return Ok(());
        }
        splitter.add(&json, at);
    }
    splitter.set_state(replay.state());
    splitter.finish().into_iter().try_for_each(|part| sender.send(part).map(drop))
}

/// The state of a session before its first event.
fn begin(archived: &ArchivedSession<'_>) -> Result<Replay, String> {
    let last = archived.last;
    let newest = (Seq(0) < last).then(|| archived.event(last)).transpose()?;
    let messages = match archived.context()? {
        Some(context) => Some(Messages::from_state(context, last)),
        None => newest.as_deref().and_then(Messages::from_last),
    };
    Ok(Replay::new(archived.state(newest.as_deref())?, messages))
}
