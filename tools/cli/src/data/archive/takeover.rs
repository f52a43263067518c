//! `archive take-over` and `archive discard`: an operator decides between two users of an archive.

use clap::Args;
use model::error::Fatal;
use model::fork::is_keeper;
use model::ids::{Micros, SessionId};
use model::life::Life;
use net::PositionQuery;

use super::not_found;
use super::restore::ownership::{Access, Claimant};
use crate::base::failure::Failure;
use crate::base::output;
use crate::data::export_format::{GivenArchive, now};
use crate::data::import::Target;
use crate::operate::ops::LocalServer;

#[derive(Debug, Args)]
pub(crate) struct TakeOver {
    #[command(flatten)]
    server: LocalServer,
}

#[derive(Debug, Args)]
pub(crate) struct Discard {
    /// The session's id.
    session: String,
    /// When the session was created, as `archive ls` or `archive verify` prints it.
    #[arg(long, value_name = "TIME")]
    created_at: Micros,
    #[command(flatten)]
    server: LocalServer,
}

impl TakeOver {
    pub(super) fn run(self, source: &GivenArchive) -> Result<(), Failure> {
        Claimant { source, target: &Target::new(self.server.console()?, false) }.take_over()?;
        output::line("the server owns the archive")
    }
}

impl Discard {
    pub(super) fn run(self, source: &GivenArchive) -> Result<(), Failure> {
        let (Discard { session: id, created_at, server }, browser) = (self, &source.browser);
        let invalid = || Failure::new(Fatal::Configuration, format!("`{id}` is no session's id"));
        let session =
            SessionId::new(id.as_str()).filter(|_| !is_keeper(&id)).ok_or_else(invalid)?;
        let refuse = |why: &str| Err(Failure::failed(format!("nothing was discarded: {why}")));
        let target = &Target::new(server.console()?, false);
        match (Claimant { source, target }).access()? {
            Access::Owner => {}
            Access::Rejected(_) => return refuse("another server owns the archive"),
            Access::None(why) => return refuse(&why),
        }
        let query = PositionQuery { session: id.clone(), created_at: Some(created_at.0) };
        let life = Life { session, created_at };
        let stored = browser.choose(&life).map_err(Failure::failed)?;
        for position in target.positions(&[query])? {
            if position.found.is_some_and(|found| found.created_at == created_at.0) {
                return refuse("the server has this session; use `starcite delete`");
            }
            // Its forks may still need the events.
            if position.is_deleted && stored.is_some() {
                return refuse("the server has deleted this session, and erases it by itself");
            }
        }
        if let Some(stored) = stored {
            browser.erase(&stored, now()).map_err(Failure::failed)?;
        } else if browser
            .refused()
            .map_err(Failure::failed)?
            .iter()
            .all(|it| it.incarnation != life)
        {
            return Err(not_found(&life));
        }
        browser.dismiss_refused(life).map_err(Failure::failed)?;
        output::line(&format!("session {id} of {created_at} was discarded"))
    }
}
