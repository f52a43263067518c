//! Removes the text of deleted sessions that a lost cluster has left in its archive: the objects of
//! its keepers, of expired sessions, and of deletions that it did not finish. Then waits until the
//! nodes have noticed the restore.
//!
//! Only sessions that had expired before the archive's newest activity are erased, because one
//! clock cannot prove a later expiry. The others are counted, and a later repetition erases them.

use std::sync::PoisonError;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use archive::ArchiveError;
use model::ending::NumberedLife;
use model::life::Life;
use net::{IMPORT_BATCH_SESSIONS_MAX, PositionQuery};

use super::ownership::{Access, Claimant};
use super::{Listed, RUN_WAIT_SECONDS, Restoring};
use crate::base::failure::Failure;
use crate::base::{output, parallel};
use crate::data::export_format::now;

/// Each node looks for the sessions that it has reported as missing at least every ten seconds.
const RECHECK_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

impl Restoring<'_> {
    /// The skipped sessions whose expiry is certain. No node would ever erase them.
    ///
    /// This machine's clock may be wrong, so a server's clock must agree: the archive must have
    /// activity from after the expiry.
    fn erasable_expired(&self) -> Vec<NumberedLife> {
        let expired = self.expired.lock().unwrap_or_else(PoisonError::into_inner);
        let (certain_until, doubt) = if self.run_wait_seconds > RUN_WAIT_SECONDS {
            (0, "a backup may have renewed them; after its import")
        } else {
            let doubt = "this machine's clock may be wrong; once a new session is archived";
            (self.active_at.load(Ordering::Relaxed), doubt)
        };

        let certain = expired.iter().filter(|(_, time)| time.0 <= certain_until);
        let certain: Vec<NumberedLife> = certain.map(|(life, _)| life.clone()).collect();
        if let count @ 1.. = expired.len() - certain.len() {
            output::note(&format!(
                "the archive keeps {count} expired sessions: {doubt}, run `archive restore --all` \
                 again to erase them"
            ));
        }
        certain
    }

    /// Runs after every session of the archive was restored. Erases the skipped ones, unless the
    /// cluster has them.
    pub(crate) fn clean_up(&self, listed: Listed) -> Result<(), Failure> {
        let skipped = [listed.leftovers, self.erasable_expired()].concat();
        let browser = &self.source.browser;
        let failed = |why: ArchiveError| {
            Failure::failed(format!(
                "all sessions were restored, but text of deleted sessions may remain in the \
                 archive: {why}; repeat the command"
            ))
        };
        if !self.target.archive()?.is_some_and(|server| server.is(self.source)) {
            return Ok(());
        }
        let mut marks = browser.all_deletions().map_err(failed)?;
        // The owner's regular sweep finishes the others.
        marks.retain(|mark| !mark.is_erasable);
        if skipped.is_empty() && marks.is_empty() {
            return Ok(());
        }
        let obstacle = if self.has_partial_fork.load(Ordering::Relaxed) {
            Some("the archive lacks events of a fork, which a backup may need".to_owned())
        } else {
            match self.claimant().access()? {
                Access::Owner => None,
                Access::Rejected(owner) => Some(format!("cluster {owner} owns the archive")),
                Access::None(why) => Some(why),
            }
        };
        if let Some(why) = obstacle {
            output::note(&format!("the archive keeps what is left of deleted sessions: {why}"));
            return Ok(());
        }
        let unused = self.claimant().unused(&skipped)?;
        let erased = parallel::map(&unused, |life| browser.erase(life, now()));
        erased.into_iter().collect::<Result<(), _>>().map_err(failed)?;
        let marked: Vec<_> = marks.into_iter().map(|mark| mark.incarnation).collect();
        let mut unused = self.claimant().unused(&marked)?;
        unused.sort_unstable();
        // A mark that is newer than the list belongs to this cluster.
        browser.finish_deletions(|life| unused.binary_search(life).is_err()).map_err(failed)
    }

    /// Waits for the nodes' next check, before which `status` would advise another restore.
    pub(crate) fn await_recheck(&self) -> Result<(), Failure> {
        let uses_source = self.target.archive()?.is_some_and(|server| server.is(self.source));
        let began = Instant::now();
        while uses_source && began.elapsed() < RECHECK_TIMEOUT && self.target.reports_unrestored() {
            thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }
}

impl Claimant<'_> {
    /// Erases those of these lives that are deleted and that only the archive has, if the server
    /// owns the archive. The browser then ignores all other lives.
    pub(crate) fn discard(
        &self,
        lives: &[Life],
        is_deleted: impl Fn(&NumberedLife) -> bool,
    ) -> Result<(), Failure> {
        let browser = &self.source.browser;
        let mut stored = Vec::new();
        for life in lives {
            match browser.choose(life) {
                Ok(found) => stored.extend(found.filter(&is_deleted)),
                // Damage hides the generation, which nearly all sessions lack.
                Err(_) => {
                    stored.push(NumberedLife { life: life.clone(), number: 0, generation: 0 })
                }
            }
        }
        let unused = self.unused(&stored)?;
        if unused.is_empty() || !matches!(self.access()?, Access::Owner) {
            return Ok(());
        }
        unused.iter().try_for_each(|life| browser.erase(life, now()).map_err(Failure::failed))
    }

    /// The lives that the cluster neither has nor deletes by itself.
    fn unused(&self, lives: &[NumberedLife]) -> Result<Vec<NumberedLife>, Failure> {
        let query = |life: &NumberedLife| PositionQuery {
            session: life.session().as_str().to_owned(),
            created_at: Some(life.life.created_at.0),
        };
        let mut unused = Vec::new();
        for some in lives.chunks(IMPORT_BATCH_SESSIONS_MAX) {
            let positions = self.target.positions(&some.iter().map(query).collect::<Vec<_>>())?;
            for (life, position) in some.iter().zip(positions) {
                let wanted = (life.life.created_at.0, life.generation);
                let has_it =
                    position.found.is_some_and(|it| (it.created_at, it.generation) == wanted);
                if !has_it && !position.is_deleted {
                    unused.push(life.clone());
                }
            }
        }
        Ok(unused)
    }
}
